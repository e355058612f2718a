//! The wait queue in Redis: runs the scripts step by step and compares them with a model.
//!
//! No key has two holders, requests are served in order, and a release wakes every waiter that can proceed and is
//! subscribed. Waiters find out by retrying if a lock expires or a waiter hangs, since no script runs then.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use proptest::{prelude::*, test_runner::TestRunner};
use redis::{Script, aio::MultiplexedConnection, aio::PubSub};
use testkit::PrivateRedis;

use crate::env::{TIMEOUT, connection};

const CLIENTS: usize = 4;
const PREFIX: &str = "line:test:";
const ACQUIRE: &str = concat!(
    include_str!("../../src/redis_server/scripts/wait_queue.lua"),
    include_str!("../../src/redis_server/scripts/acquire.lua")
);
const RELEASE: &str = concat!(
    include_str!("../../src/redis_server/scripts/wait_queue.lua"),
    include_str!("../../src/redis_server/scripts/release.lua")
);

#[derive(Debug, Clone)]
enum Event {
    /// Requests these keys, or retries the current request.
    Request(usize, BTreeSet<u8>),
    /// Requests these keys without waiting.
    Try(usize, BTreeSet<u8>),
    /// Releases the keys, or leaves the wait queue.
    Release(usize),
    /// Loses its place in the queue because it does not retry.
    Stall(usize),
    /// Dies and is replaced by another client. Its keys stay locked until they expire.
    Crash(usize),
    /// All keys of dead clients expire.
    Expire,
    /// Unsubscribes from wake-ups, or subscribes again.
    Subscribe(usize, bool),
    Flush,
}

fn event() -> impl Strategy<Value = Event> {
    let client = 0..CLIENTS;
    let keys = || prop::collection::btree_set(0..4u8, 1..3);
    prop_oneof![
        12 => (client.clone(), keys()).prop_map(|(client, keys)| Event::Request(client, keys)),
        2 => (client.clone(), keys()).prop_map(|(client, keys)| Event::Try(client, keys)),
        8 => client.clone().prop_map(Event::Release),
        1 => client.clone().prop_map(Event::Stall),
        1 => client.clone().prop_map(Event::Crash),
        1 => Just(Event::Expire),
        3 => (client, prop::bool::weighted(0.7)).prop_map(|(client, subscribes)| Event::Subscribe(client, subscribes)),
        1 => Just(Event::Flush),
    ]
}

#[derive(Debug, Clone, Default)]
struct Client {
    owner: String,
    keys: BTreeSet<u8>,
    holds: bool,
    ticket: Option<u64>,
    /// Whether its place in the wait queue is valid.
    is_queued: bool,
    is_unsubscribed: bool,
}

impl Client {
    fn is_waiting(&self) -> bool {
        self.ticket.is_some() && !self.holds
    }

    fn shares(&self, keys: &BTreeSet<u8>) -> bool {
        !self.keys.is_disjoint(keys)
    }
}

/// The model, and the server it is compared with.
struct Model {
    commands: MultiplexedConnection,
    pubsub: PubSub,
    clients: Vec<Client>,
    /// Keys of holders that have died.
    orphans: BTreeMap<u8, usize>,
    last_ticket: u64,
    acquisitions: usize,
}

type ModelResult = Result<(), TestCaseError>;

impl Model {
    async fn new(redis: &PrivateRedis) -> Self {
        let mut commands = connection(redis).await;
        let () = redis::cmd("FLUSHALL").query_async(&mut commands).await.unwrap();
        let mut pubsub = redis::Client::open(redis.url()).unwrap().get_async_pubsub().await.unwrap();
        pubsub.subscribe("end").await.unwrap();
        let mut model = Self {
            commands,
            pubsub,
            clients: vec![Client::default(); CLIENTS],
            orphans: BTreeMap::new(),
            last_ticket: 0,
            acquisitions: 0,
        };
        for client in 0..CLIENTS {
            model.start_request(client);
            model.set_subscribed(client, true).await;
        }
        model
    }

    /// Starts a new request of the same process.
    fn start_request(&mut self, client: usize) {
        self.acquisitions += 1;
        let (owner, is_unsubscribed) =
            (format!("{client:016x}{:016x}", self.acquisitions), self.clients[client].is_unsubscribed);
        self.clients[client] = Client { owner, is_unsubscribed, ..Client::default() };
    }

    async fn set_subscribed(&mut self, client: usize, subscribes: bool) {
        let channel = format!("{PREFIX}turn:{client:016x}");
        self.clients[client].is_unsubscribed = !subscribes;
        if subscribes {
            self.pubsub.subscribe(&channel).await.unwrap();
        } else {
            self.pubsub.unsubscribe(&channel).await.unwrap();
        }
    }

    async fn apply(&mut self, event: Event) -> ModelResult {
        match event {
            Event::Request(client, keys) => self.request(client, keys).await,
            Event::Try(client, keys) => self.try_once(client, &keys).await,
            Event::Release(client) => self.release(client).await,
            Event::Stall(client) => self.stall(client).await,
            Event::Crash(client) => self.crash(client).await,
            Event::Expire => self.expire().await,
            Event::Subscribe(client, subscribes) => {
                self.set_subscribed(client, subscribes).await;
                Ok(())
            }
            Event::Flush => self.flush().await,
        }
    }

    async fn acquire(&mut self, owner: &str, keys: &BTreeSet<u8>, ticket: &str) -> Vec<String> {
        let script = Script::new(ACQUIRE);
        let mut invocation = script.prepare_invoke();
        invocation.key(format!("{PREFIX}fence"));
        for key in keys {
            invocation.key(format!("{PREFIX}key:{key}"));
        }
        for argument in [owner, PREFIX, "600000", "0 test", ticket, "0", "600000", "600000"] {
            invocation.arg(argument);
        }
        invocation.invoke_async(&mut self.commands).await.unwrap()
    }

    fn is_free(&self, key: u8) -> bool {
        !self.orphans.contains_key(&key)
            && !self.clients.iter().any(|client| client.holds && client.keys.contains(&key))
    }

    /// Returns whether a request with this ticket, or without one, could acquire the keys now.
    fn can_acquire(&self, owner: &str, keys: &BTreeSet<u8>, ticket: Option<u64>) -> bool {
        let is_ahead = |other: &Client| {
            let earlier = ticket.is_none_or(|ticket| other.ticket < Some(ticket));
            other.owner != owner && other.is_waiting() && other.is_queued && earlier && other.shares(keys)
        };
        keys.iter().all(|key| self.is_free(*key)) && !self.clients.iter().any(is_ahead)
    }

    async fn request(&mut self, number: usize, keys: BTreeSet<u8>) -> ModelResult {
        let client = self.clients[number].clone();
        if client.holds {
            return Ok(());
        }
        let keys = if client.ticket.is_some() { client.keys.clone() } else { keys };
        let expected = self.can_acquire(&client.owner, &keys, client.ticket);
        let answer = self.acquire(&client.owner, &keys, &client.ticket.unwrap_or(0).to_string()).await;
        prop_assert_eq!(answer[0] == "taken", expected, "{:?} by {:?}", &answer, &client);
        let mut after = Client { keys, holds: expected, ..client };
        if !expected {
            let assigned: u64 = answer[2].parse().unwrap();
            match after.ticket {
                Some(ticket) => prop_assert_eq!(assigned, ticket),
                None => prop_assert!(assigned > self.last_ticket, "{} after {}", assigned, self.last_ticket),
            }
            self.last_ticket = self.last_ticket.max(assigned);
            (after.ticket, after.is_queued) = (Some(assigned), true);
        }
        self.clients[number] = after;
        Ok(())
    }

    async fn try_once(&mut self, number: usize, keys: &BTreeSet<u8>) -> ModelResult {
        let client = self.clients[number].clone();
        if client.holds || client.is_waiting() {
            return Ok(());
        }
        let expected = self.can_acquire(&client.owner, keys, None);
        let answer = self.acquire(&client.owner, keys, "-").await;
        prop_assert_eq!(answer[0] == "taken", expected, "{:?} by {:?}", &answer, &client);
        if expected {
            self.clients[number] = Client { keys: keys.clone(), holds: true, ..client };
        }
        Ok(())
    }

    async fn release(&mut self, number: usize) -> ModelResult {
        let client = self.clients[number].clone();
        if client.keys.is_empty() {
            return Ok(());
        }
        let ready_before = self.ready_waiters();
        let vacated =
            if client.holds || client.is_queued { client.keys.clone() } else { self.stale_entries(&client).await };
        let script = Script::new(RELEASE);
        let mut invocation = script.prepare_invoke();
        for key in &client.keys {
            invocation.key(format!("{PREFIX}key:{key}"));
        }
        let answer: usize = invocation.arg(&client.owner).arg(PREFIX).invoke_async(&mut self.commands).await.unwrap();
        prop_assert_eq!(answer, if client.holds { client.keys.len() } else { 0 });
        self.start_request(number);
        let woken = self.woken().await;
        let has_unsubscribed = self.drop_unsubscribed(&vacated);
        for now in self.ready_waiters().difference(&ready_before) {
            // A waiter behind an unsubscribed one is only woken for the released keys. For others it must retry.
            let by_retrying = has_unsubscribed && !woken.contains(now);
            prop_assert!(woken.contains(now) || by_retrying, "{now} is not woken, only {woken:?}: {:?}", &self.clients);
        }
        for owner in &woken {
            let known = self.clients.iter().find(|client| client.owner == *owner);
            prop_assert!(
                known.is_some_and(|client| client.is_waiting() && client.is_queued),
                "{owner} is woken without waiting"
            );
        }
        Ok(())
    }

    /// Returns the keys whose queues still list a waiter that has lost its place. The scripts remove such entries
    /// lazily, and leaving one wakes the next waiter.
    async fn stale_entries(&mut self, client: &Client) -> BTreeSet<u8> {
        let mut keys = BTreeSet::new();
        for &key in &client.keys {
            let ticket: Option<f64> = redis::cmd("ZSCORE")
                .arg(format!("{PREFIX}line:{key}"))
                .arg(&client.owner)
                .query_async(&mut self.commands)
                .await
                .unwrap();
            keys.extend(ticket.map(|_| key));
        }
        keys
    }

    /// Removes unsubscribed clients at the front of the queues, as a release does. They get their place back when they
    /// retry. Returns whether there were any.
    fn drop_unsubscribed(&mut self, keys: &BTreeSet<u8>) -> bool {
        let mut any = false;
        for key in keys.iter().filter(|key| self.is_free(**key)).copied().collect::<Vec<_>>() {
            while let Some(first) = self.first_in(key).filter(|first| self.clients[*first].is_unsubscribed) {
                self.clients[first].is_queued = false;
                any = true;
            }
        }
        any
    }

    fn first_in(&self, key: u8) -> Option<usize> {
        let is_candidate = |number: &usize| {
            let client = &self.clients[*number];
            client.is_waiting() && client.is_queued && client.keys.contains(&key)
        };
        (0..CLIENTS).filter(is_candidate).min_by_key(|number| self.clients[*number].ticket)
    }

    /// Returns all waiters that could acquire their keys now.
    fn ready_waiters(&self) -> BTreeSet<String> {
        let is_ready = |client: &&Client| {
            client.is_waiting() && client.is_queued && self.can_acquire(&client.owner, &client.keys, client.ticket)
        };
        self.clients.iter().filter(is_ready).map(|client| client.owner.clone()).collect()
    }

    /// Returns the owners woken since the last call.
    async fn woken(&mut self) -> BTreeSet<String> {
        let () = redis::cmd("PUBLISH").arg("end").arg("").query_async(&mut self.commands).await.unwrap();
        let (mut woken, mut messages) = (BTreeSet::new(), self.pubsub.on_message());
        loop {
            let message = tokio::time::timeout(TIMEOUT, messages.next()).await.unwrap().unwrap();
            if message.get_channel_name() == "end" {
                return woken;
            }
            woken.insert(message.get_payload().unwrap());
        }
    }

    async fn stall(&mut self, number: usize) -> ModelResult {
        let name = format!("{PREFIX}waiter:{}", self.clients[number].owner);
        let () = redis::cmd("DEL").arg(name).query_async(&mut self.commands).await.unwrap();
        self.clients[number].is_queued = false;
        Ok(())
    }

    async fn crash(&mut self, number: usize) -> ModelResult {
        if self.clients[number].holds {
            let keys = self.clients[number].keys.clone();
            self.orphans.extend(keys.into_iter().map(|key| (key, number)));
        }
        self.stall(number).await?;
        self.start_request(number);
        Ok(())
    }

    async fn expire(&mut self) -> ModelResult {
        for key in std::mem::take(&mut self.orphans).into_keys() {
            let () = redis::cmd("DEL").arg(format!("{PREFIX}key:{key}")).query_async(&mut self.commands).await.unwrap();
        }
        Ok(())
    }

    /// Deletes all data. Holders learn that they have lost their locks, and waiters keep their tickets.
    async fn flush(&mut self) -> ModelResult {
        let () = redis::cmd("FLUSHALL").query_async(&mut self.commands).await.unwrap();
        self.orphans.clear();
        for number in 0..CLIENTS {
            self.clients[number].is_queued = false;
            if self.clients[number].holds {
                self.start_request(number);
            }
        }
        Ok(())
    }

    /// Checks that all clients can finish, one after the other, without a deadlock.
    async fn finish(mut self) -> ModelResult {
        self.expire().await?;
        for _ in 0..CLIENTS {
            for client in 0..CLIENTS {
                if self.clients[client].is_waiting() {
                    self.request(client, BTreeSet::new()).await?;
                }
                if self.clients[client].holds {
                    self.release(client).await?;
                }
            }
        }
        prop_assert!(self.clients.iter().all(|client| client.keys.is_empty()), "{:?}", self.clients);
        let remaining: Vec<String> =
            redis::cmd("KEYS").arg(format!("{PREFIX}*")).query_async(&mut self.commands).await.unwrap();
        // A queue that only contains dead clients expires.
        let remaining = remaining.iter().filter(|name| name.contains(":key:") || name.contains(":waiter:"));
        prop_assert_eq!(remaining.collect::<Vec<_>>(), Vec::<&String>::new());
        Ok(())
    }
}

async fn run(redis: &PrivateRedis, events: Vec<Event>) -> ModelResult {
    let mut model = Model::new(redis).await;
    for event in events {
        model.apply(event).await?;
    }
    model.finish().await
}

#[test]
fn scripts_match_the_model() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let redis = runtime.block_on(testkit::private_redis());
    let mut runner = TestRunner::new(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) });
    let ran = runner.run(&prop::collection::vec(event(), 1..60), |events| runtime.block_on(run(&redis, events)));
    ran.unwrap();
}

#[tokio::test]
async fn a_waiter_that_lost_its_place_wakes_nobody_when_it_leaves() {
    let request = |client, keys: &[u8]| Event::Request(client, keys.iter().copied().collect());
    let lost = [request(0, &[2]), request(3, &[2]), Event::Flush];
    let left = [request(2, &[1]), request(1, &[1, 2]), Event::Subscribe(1, false), Event::Release(3), request(0, &[2])];
    run(&testkit::private_redis().await, lost.into_iter().chain(left).collect()).await.unwrap();
}

#[tokio::test]
async fn a_stalled_waiter_that_is_still_listed_wakes_the_next_when_it_leaves() {
    let request = |client, keys: &[u8]| Event::Request(client, keys.iter().copied().collect());
    let queued = [request(1, &[0]), request(3, &[0, 3]), Event::Subscribe(0, false), request(0, &[3])];
    let left = [Event::Stall(3), Event::Release(3), request(2, &[3])];
    run(&testkit::private_redis().await, queued.into_iter().chain(left).collect()).await.unwrap();
}
