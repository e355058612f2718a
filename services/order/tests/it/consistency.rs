//! Reads of orders from the cache, the replica and the primary.

use contracts::{
    OrderId,
    consistency::{LEVEL_HEADER, Level, SERVED_BY_HEADER, SESSION_HEADER},
    order::{Order, OrderStatus, TimelineEntry},
    rest::Page,
};
use coordination::{Cluster, Name, settings::Control};
use local::servers::{self, Server, Servers};
use reqwest::Method;
use serde_json::json;
use testkit::ReplicatedPostgres;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::env::{Response, TestClient, TestEnv, TestInstance, order_request, wait_for};

const PRIMARY: &str = "primary";
const REPLICA: &str = "replica";

async fn read(client: &TestClient, path: &str, level: &str, token: Option<&str>) -> Response {
    let request = client.request(Method::GET, path).header(LEVEL_HEADER, level);
    client.send(token.into_iter().fold(request, |request, token| request.header(SESSION_HEADER, token))).await
}

/// Reads one order.
async fn read_order(client: &TestClient, id: OrderId, level: &str, token: Option<&str>) -> Response {
    read(client, &format!("/orders/{id}"), level, token).await
}

fn served_by(response: &Response) -> &str {
    response.header(SERVED_BY_HEADER).unwrap_or_else(|| panic!("no server named: {response}"))
}

fn token(response: &Response) -> &str {
    response.header(SESSION_HEADER).unwrap_or_else(|| panic!("no token: {response}"))
}

/// An instance with a replicated database.
struct ReplicaFixture {
    env: TestEnv,
    instance: TestInstance,
    servers: ReplicatedPostgres,
}

impl ReplicaFixture {
    /// Starts an instance whose replica has one pending order.
    async fn start() -> (Self, Order) {
        let servers = testkit::replicated_postgres().await;
        let (primary, replica) = servers.database("orders").await;
        let env = TestEnv::with_database(primary).await;
        let variables =
            [("PLUMBLINE_DATABASE_REPLICA_URL", &*replica), ("PLUMBLINE_SESSION_KEY", "a key of the tests alone")];
        let instance = env.instance_with(&variables).await;
        let order = instance.place(&[("A", 1)]).await;
        let fixture = Self { env, instance, servers };
        fixture.wait_until_replicated(order.id, OrderStatus::Pending).await;
        (fixture, order)
    }

    async fn wait_until_replicated(&self, id: OrderId, status: OrderStatus) {
        wait_for("the replica to show the order", || async {
            let response = read_order(&self.instance, id, "eventual", None).await;
            let found = response.status == 200 && response.json::<Order>().status == status;
            (found && served_by(&response) == "replica").then_some(())
        })
        .await;
    }

    async fn pause(&self) {
        self.servers.replica().pause_replay().await.unwrap();
    }

    /// Returns the replica's response to an eventual read. On an overloaded machine the replica may be marked
    /// unavailable for a while.
    async fn read_from_replica(&self, path: &str) -> Response {
        wait_for("the replica to serve the read", || async {
            let response = read(&self.instance, path, "eventual", None).await;
            (response.header(SERVED_BY_HEADER) == Some(REPLICA)).then_some(response)
        })
        .await
    }

    /// Returns the status of an order at the replica.
    async fn status_at_replica(&self, id: OrderId) -> Option<OrderStatus> {
        status(&self.read_from_replica(&format!("/orders/{id}")).await)
    }

    /// Returns which server serves a read, and the order's status there.
    async fn read_status(&self, id: OrderId, level: &str, token: Option<&str>) -> (String, Option<OrderStatus>) {
        let response = read_order(&self.instance, id, level, token).await;
        (served_by(&response).to_owned(), status(&response))
    }
}

/// Returns the order's status in a response, or `None` if the order was not found.
fn status(response: &Response) -> Option<OrderStatus> {
    let status = (response.status == 200).then(|| response.json::<Order>().status);
    assert!(status.is_some() || response.status == 404, "{response}");
    status
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_reads_its_own_order_before_the_replica_has_it() {
    let (fixture, _) = ReplicaFixture::start().await;
    fixture.pause().await;
    let placed = fixture.instance.post(&order_request(&[("A", 1)]), &[("Idempotency-Key", "k")]).await;
    let id = placed.order(202).id;
    assert_eq!(fixture.status_at_replica(id).await, None);
    let expected = (PRIMARY.to_owned(), Some(OrderStatus::Pending));
    for level in ["session", "monotonic", "strong"] {
        assert_eq!(fixture.read_status(id, level, Some(token(&placed))).await, expected, "{level}");
    }
    let retried = fixture.instance.post(&order_request(&[("A", 1)]), &[("Idempotency-Key", "k")]).await;
    assert_eq!(
        (retried.order(202).id, fixture.read_status(id, "session", Some(token(&retried))).await),
        (id, expected.clone())
    );

    let (timeline, list) = (format!("/orders/{id}/timeline"), "/orders?status=PENDING");
    assert_eq!(fixture.read_from_replica(&timeline).await.status, 404);
    let entries: Page<TimelineEntry> =
        read(&fixture.instance, &timeline, "session", placed.header(SESSION_HEADER)).await.json();
    assert_eq!(entries.items.len(), 1);
    assert_eq!(fixture.read_from_replica(list).await.json::<Page<Order>>().items.len(), 1);
    for level in ["session", "strong"] {
        let response = read(&fixture.instance, list, level, placed.header(SESSION_HEADER)).await;
        assert_eq!((response.json::<Page<Order>>().items.len(), served_by(&response)), (2, PRIMARY), "{level}");
    }

    fixture.servers.replica().resume_replay().await.unwrap();
    wait_for("the replica to be recent enough", || async {
        (fixture.read_status(id, "session", Some(token(&placed))).await.0 == REPLICA).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_reads_its_own_cancellation_and_awaited_decision() {
    let (fixture, order) = ReplicaFixture::start().await;
    fixture.pause().await;
    let cancelled = fixture.instance.cancel(order.id).await;
    assert_eq!(cancelled.order(200).status, OrderStatus::Cancelled);
    let retried = fixture.instance.cancel(order.id).await;
    assert_eq!(fixture.status_at_replica(order.id).await, Some(OrderStatus::Pending));
    for response in [&cancelled, &retried] {
        let read = fixture.read_status(order.id, "session", Some(token(response))).await;
        assert_eq!(read, (PRIMARY.to_owned(), Some(OrderStatus::Cancelled)));
    }

    // The order is placed and decided while the request waits, so the decision counts as read by the session.
    let waiting = {
        let client = fixture.instance.client.clone();
        tokio::spawn(async move { client.post(&order_request(&[("B", 1)]), &[("Prefer", "wait=30")]).await })
    };
    let placed = wait_for("the order to be there", || async {
        let page: Page<Order> = fixture.instance.get("/orders?status=PENDING").await.json();
        page.items.into_iter().find(|order| order.lines[0].sku.as_str() == "B")
    })
    .await;
    fixture.env.inventory.reserves(&placed).await;
    let decided = waiting.await.unwrap();
    assert_eq!(decided.order(200).status, OrderStatus::Confirmed);
    let read = fixture.read_status(placed.id, "monotonic", Some(token(&decided))).await;
    assert_eq!(read, (PRIMARY.to_owned(), Some(OrderStatus::Confirmed)));
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_survive_the_loss_of_the_replica_or_the_primary() {
    let (fixture, order) = ReplicaFixture::start().await;
    fixture.servers.kill(Server::Replica).await.unwrap();
    for level in Level::ALL {
        let read = fixture.read_status(order.id, level.as_str(), None).await;
        assert_eq!(read, (PRIMARY.to_owned(), Some(OrderStatus::Pending)), "{level}");
    }
    fixture.servers.restart(Server::Replica).await.unwrap();
    fixture.wait_until_replicated(order.id, OrderStatus::Pending).await;
    fixture.servers.kill(Server::Postgres).await.unwrap();
    assert_eq!(fixture.status_at_replica(order.id).await, Some(OrderStatus::Pending));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_consistency_headers_are_rejected_by_name() {
    let env = TestEnv::new().await;
    let instance = env.instance().await;
    let order = instance.place(&[("A", 1)]).await;
    let (one, timeline) = (format!("/orders/{}", order.id), format!("/orders/{}/timeline", order.id));
    for path in ["/orders", &one, &timeline] {
        for (header, value) in
            [(LEVEL_HEADER, "serializable"), (SESSION_HEADER, "AQAAAA"), (SESSION_HEADER, "nonsense!")]
        {
            let problem = instance.send(instance.request(Method::GET, path).header(header, value)).await.problem(400);
            assert_eq!(problem.errors[0].parameter.as_deref(), Some(header), "{path} {value}");
        }
    }
    let rejected = instance.post(&json!({"lines": [{"sku": "A", "quantity": 1}]}), &[(SESSION_HEADER, "AQAAAA")]).await;
    assert_eq!(rejected.problem(400).errors[0].parameter.as_deref(), Some(SESSION_HEADER));
    let cancel = instance.request(Method::POST, &format!("{one}/cancel")).header(SESSION_HEADER, "AQAAAA");
    assert_eq!(instance.send(cancel).await.problem(400).errors[0].parameter.as_deref(), Some(SESSION_HEADER));
    assert_eq!(instance.get("/orders").await.json::<Page<Order>>().items, [order]);
}

/// Two instances with a memcached server of their own and a ttl of one hour.
struct CacheFixture {
    memcached: Servers,
    cluster: Cluster,
    env: TestEnv,
    instances: [TestInstance; 2],
}

impl CacheFixture {
    async fn start() -> Self {
        let memcached = Servers::start(servers::Config::test([Server::Memcached]), |_| {}).await.unwrap();
        let coordinators = testkit::coordinators().await.endpoints();
        let cluster = testkit::cluster_at(coordinators);
        let (address, endpoints) = (memcached.memcached().address().to_string(), coordinators.join(","));
        let env = TestEnv::new().await;
        let start = async |name: &str| {
            let variables = [
                ("PLUMBLINE_MEMCACHED", &*address),
                ("PLUMBLINE_CACHE_TTL_MILLIS", "3600000"),
                ("PLUMBLINE_SESSION_KEY", "a key of the tests alone"),
                ("PLUMBLINE_COORDINATORS", &endpoints),
                ("PLUMBLINE_COORDINATION_PREFIX", &cluster.config().prefix),
                ("PLUMBLINE_INSTANCE", name),
            ];
            env.instance_with(&variables).await
        };
        let instances = [start("order-1").await, start("order-2").await];
        Self { memcached, cluster, env, instances }
    }

    /// Waits until an eventual read at an instance returns this status.
    async fn wait_for_read(&self, instance: usize, id: OrderId, status: OrderStatus) {
        wait_for("the order's status to change", || async {
            let response = read_order(&self.instances[instance], id, "eventual", None).await;
            (response.order(200).status == status).then_some(())
        })
        .await;
    }

    /// Waits until the cache serves an eventual read at an instance.
    async fn wait_until_cached(&self, instance: usize, id: OrderId) -> Order {
        wait_for("the cache to serve the read", || async {
            let response = read_order(&self.instances[instance], id, "eventual", None).await;
            (served_by(&response) == "cache").then(|| response.order(200))
        })
        .await
    }

    /// Returns the number of items in memcached.
    async fn items(&self) -> u64 {
        let mut stream = TcpStream::connect(self.memcached.memcached().address()).await.unwrap();
        stream.write_all(b"stats\r\nquit\r\n").await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix("STAT curr_items ")).unwrap();
        line.trim().parse().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_an_order_reach_every_instance_with_both_cache_policies() {
    let fixture = CacheFixture::start().await;
    for policy in ["aside", "write-through"] {
        Control::new(&fixture.cluster).set(&Name::literal("cache.policy"), Some(policy), "a test").await.unwrap();
        let order = fixture.instances[0].place(&[("A", 1)]).await;
        assert_eq!(fixture.wait_until_cached(1, order.id).await.status, OrderStatus::Pending);
        fixture.env.inventory.reserves(&order).await;
        fixture.wait_for_read(1, order.id, OrderStatus::Confirmed).await;
        assert_eq!(fixture.wait_until_cached(1, order.id).await.status, OrderStatus::Confirmed);
        fixture.instances[0].cancel(order.id).await.order(200);
        fixture.wait_for_read(1, order.id, OrderStatus::Cancelled).await;
        assert_eq!(fixture.wait_until_cached(1, order.id).await.status, OrderStatus::Cancelled);
        let strong = read_order(&fixture.instances[1], order.id, "strong", None).await;
        assert_eq!((served_by(&strong), strong.order(200).status), ("primary", OrderStatus::Cancelled));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_reads_its_own_changes_of_a_cached_order() {
    let fixture = CacheFixture::start().await;
    let placed = fixture.instances[0].post(&order_request(&[("A", 1)]), &[]).await;
    let id = placed.order(202).id;
    let token = placed.header(SESSION_HEADER).unwrap();
    for level in ["session", "monotonic"] {
        // The cached value may not be recent enough at first, because transactions of other tests hold back snapshot
        // positions.
        wait_for("the cache to be recent enough", || async {
            let response = read_order(&fixture.instances[1], id, level, Some(token)).await;
            assert_eq!(response.order(200).status, OrderStatus::Pending);
            (served_by(&response) == "cache").then_some(())
        })
        .await;
    }
    let cancelled = fixture.instances[0].cancel(id).await;
    let token = cancelled.header(SESSION_HEADER).unwrap();
    for level in ["session", "monotonic", "strong"] {
        let response = read_order(&fixture.instances[1], id, level, Some(token)).await;
        assert_eq!(response.order(200).status, OrderStatus::Cancelled, "{level}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_orders_that_were_read_are_cached_and_reads_survive_the_loss_of_memcached() {
    let fixture = CacheFixture::start().await;
    let read_one = fixture.instances[0].place(&[("A", 1)]).await;
    fixture.wait_until_cached(0, read_one.id).await;
    let items = fixture.items().await;
    let mut orders = Vec::new();
    for _ in 0..5 {
        orders.push(fixture.instances[0].place(&[("B", 1)]).await);
    }
    for order in orders.iter().chain([&read_one]) {
        fixture.env.inventory.reserves(order).await;
    }
    for order in &orders {
        fixture.instances[0].wait_for_status(order.id, OrderStatus::Confirmed).await;
    }
    fixture.wait_for_read(0, read_one.id, OrderStatus::Confirmed).await;
    assert_eq!(fixture.items().await, items, "only the order that was read is cached");

    fixture.memcached.kill(Server::Memcached).await.unwrap();
    for level in ["strong", "session", "monotonic", "eventual"] {
        for order in orders.iter().chain([&read_one]) {
            let response = read_order(&fixture.instances[1], order.id, level, None).await;
            assert_eq!(response.order(200).status, OrderStatus::Confirmed, "{level}");
        }
    }
    let ready = fixture.instances[0].get("/readyz").await;
    assert_eq!(ready.status, 200);
    fixture.memcached.restart(Server::Memcached).await.unwrap();
    assert_eq!(fixture.wait_until_cached(1, read_one.id).await.status, OrderStatus::Confirmed);
}
