//! Commands that use the coordinators: `cluster`, `settings` and `load --start-with`.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use coordination::{
    Cluster, Name,
    settings::{self, Definitions, Integer, SettingsSync},
};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::installation::{Installation, Outcome, send_signal, wait_until};

/// Client ports of the coordinators, without the offset.
const CLIENT_PORTS: [u16; 3] = [8091, 8092, 8093];
const SETTING: &str = "test.batch";

fn json(outcome: &Outcome) -> Value {
    serde_json::from_str(&outcome.stdout).unwrap_or_else(|error| panic!("{error}: {outcome:#?}"))
}

/// Returns the role of each member in order of their names.
fn roles(shop: &Installation) -> Vec<String> {
    let members = json(&shop.run(&["cluster", "--json"]));
    members.as_array().unwrap().iter().map(|member| member["role"].as_str().unwrap().to_owned()).collect()
}

/// Returns a part's status as JSON.
fn part(shop: &Installation, name: &str) -> Value {
    let parts = json(&shop.run(&["status", "--json"]).success());
    parts.as_array().unwrap().iter().find(|part| part["part"] == name).unwrap().clone()
}

/// Publishes a setting like a service, until the returned handle is dropped.
async fn publish(shop: &Installation) -> SettingsSync {
    let endpoints = CLIENT_PORTS.map(|port| format!("http://127.0.0.1:{}", shop.port(port)));
    let cluster = Cluster::new(coordination::Config::new(endpoints, "plumbline")).unwrap();
    let mut definitions = Definitions::new();
    let batch = Integer { default: 500, range: 1..=5_000 };
    let name = SETTING.parse::<Name>().unwrap();
    definitions.define(name, batch, "orders", "Largest batch").unwrap();
    let sync = settings::follow(&cluster, definitions);
    let control = settings::Control::new(&cluster);
    let published =
        async || control.definitions().await.is_ok_and(|all| all.iter().any(|d| d.name.as_str() == SETTING));
    while !published().await {
        tokio::task::yield_now().await;
    }
    sync
}

#[tokio::test(flavor = "multi_thread")]
async fn drivers_settings_and_members_are_coordinated() {
    let shop = Installation::new();
    let up = shop.up();
    for words in ["coordinator#1", "coordinator#2", "coordinator#3", "coordinators"] {
        assert!(up.stdout.contains(words), "{words}: {}", up.stdout);
    }
    drivers_start_together_at_a_barrier(&shop);
    settings_can_be_changed_and_are_kept(&shop).await;
    coordinators_can_be_killed_and_restarted(&shop);
}

fn coordinators_can_be_killed_and_restarted(shop: &Installation) {
    let table = shop.run(&["cluster"]).success();
    for words in ["coordinator-1", "coordinator-3", "leader", "follower", "TERM", "LAG", &shop.port(8092).to_string()] {
        assert!(table.stdout.contains(words), "{words}: {}", table.stdout);
    }
    let members = json(&shop.run(&["cluster", "--json"]).success());
    for field in ["term", "revision", "raft_index", "applied_index", "lag", "size_bytes"] {
        assert!(members.as_array().unwrap().iter().all(|member| member[field].is_u64()), "{field}: {members}");
    }

    let leader = roles(shop).iter().position(|role| role == "leader").unwrap();
    let name = format!("coordinator#{}", leader + 1);
    shop.run(&["kill", &name]).success();
    assert_eq!(part(shop, &name)["state"], "killed");
    wait_until("there is a new leader", || roles(shop).iter().any(|role| role == "leader"));
    let table = shop.run(&["cluster"]).success();
    assert!(table.stdout.lines().nth(leader + 1).unwrap().contains("down"), "{}", table.stdout);
    shop.run(&["restart", &name]).success();
    assert!(shop.run(&["logs", &name]).success().stdout.len() > 1);

    shop.run(&["kill", "coordinator#2"]).success();
    shop.run(&["kill", "coordinator#3"]).success();
    shop.run(&["settings", "list"]).failure(1, &["no quorum: 1 of 3 coordinators up"]);
    shop.run(&["kill", "coordinator"]).success();
    let status = shop.run(&["cluster"]);
    assert_eq!((status.code, status.stdout.matches("down").count()), (Some(1), 3), "{status:#?}");
    shop.run(&["restart", "coordinator#1"]).failure(1, &["1 of 3 coordinators are running", "restart coordinator"]);
    shop.run(&["restart", "coordinator"]).success();
    assert!(!roles(shop).contains(&"down".to_owned()));

    let pid = part(shop, "coordinator#2")["pid"].as_u64().unwrap();
    send_signal(u32::try_from(pid).unwrap(), Signal::SIGKILL);
    wait_until("the coordinator is restarted", || {
        let second = part(shop, "coordinator#2");
        second["crashes"] == 1 && second["state"] == "ready"
    });
    shop.run(&["kill", "coordinator#4"]).failure(1, &["no instance coordinator#4", "3 are running"]);
    shop.run(&["down"]).success();
    wait_until("all processes have exited", || shop.processes().is_empty());
}

async fn settings_can_be_changed_and_are_kept(shop: &Installation) {
    let _sync = publish(shop).await;

    let list = shop.run(&["settings", "list"]).success();
    let line = list.stdout.lines().find(|line| line.starts_with(SETTING)).unwrap();
    assert!(line.contains("500") && line.contains("1–5000 orders"), "{}", list.stdout);
    let set = shop.run(&["settings", "set", SETTING, "50", "--as", "ann"]).success();
    assert_eq!(set.stdout, format!("{SETTING}: 500 (default) → 50\n"));
    let get = shop.run(&["settings", "get", SETTING]).success();
    assert!(get.stdout.starts_with(&format!("{SETTING} = 50\n")), "{}", get.stdout);

    let mut watch = shop.command(&["settings", "watch", SETTING]).stdout(Stdio::piped()).spawn().unwrap();
    let mut changes = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert_eq!(changes.next().unwrap().unwrap(), format!("{SETTING} = 50"));

    shop.run(&["settings", "set", SETTING, "0"]).failure(1, &["invalid value \"0\"", "from 1 to 5000"]);
    shop.run(&["settings", "set", SETTING, "-5"]).failure(1, &["invalid value \"-5\"", "from 1 to 5000"]);
    shop.run(&["settings", "set", "test.bench", "1"]).failure(1, &["unknown setting test.bench", SETTING]);
    shop.run(&["settings", "get", "test.bench"]).failure(1, &["unknown setting test.bench", SETTING]);
    shop.run(&["settings", "history", "test.bench"]).failure(1, &["unknown setting test.bench"]);
    shop.run(&["settings", "get", "a/b"]).failure(2, &["a/b", "invalid name"]);

    let unset = shop.run(&["settings", "unset", SETTING, "--as", "ben", "--json"]).success();
    assert_eq!(
        (&json(&unset)["who"], &json(&unset)["from"], &json(&unset)["to"]),
        (&"ben".into(), &"50".into(), &Value::Null)
    );
    assert_eq!(changes.next().unwrap().unwrap(), format!("{SETTING} = 500 (default)"));
    watch.kill().unwrap();
    watch.wait().unwrap();

    shop.run(&["settings", "set", SETTING, "70"]).success();
    shop.run(&["down"]).success();
    shop.up();
    let kept = json(&shop.run(&["settings", "get", SETTING, "--json"]).success());
    assert_eq!((&kept["value"], &kept["is_set"], &kept["most"]), (&"70".into(), &true.into(), &5_000.into()), "{kept}");
    let history = json(&shop.run(&["settings", "history", SETTING, "--json"]).success());
    let values: Vec<_> = history.as_array().unwrap().iter().map(|change| &change["to"]).collect();
    assert_eq!(values, [&Value::from("50"), &Value::Null, &Value::from("70")]);
}

#[test]
fn coordinators_and_replica_are_optional() {
    let shop = Installation::new();
    shop.run(&["up", "--detach", "--coordinators=1", &shop.port_offset()]).success();
    assert_eq!(roles(&shop), ["leader"]);
    shop.run(&["down"]).success();
    shop.run(&["up", "--detach", "--coordinators=0", &shop.port_offset()]).success();
    shop.run(&["cluster"]).failure(1, &["no coordinators", "--coordinator-url"]);
    shop.run(&["restart", "coordinator"]).failure(1, &["no instance coordinator"]);
    shop.run(&["replica", "pause"]).failure(1, &["no replica", "up -d --replica"]);
}

fn drivers_start_together_at_a_barrier(shop: &Installation) {
    let load = ["load", "synthetic", "--rate=50", "--for=1", "--skus=5", "--json", "--start-with=evening:2"];
    let mut first = shop.command(&load).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(first.stderr.take().unwrap()).lines();
    let line = lines.find(|line| line.as_ref().unwrap().contains("waiting at barrier \"evening\" for 2 drivers"));
    assert!(line.is_some());
    let before_second = time::OffsetDateTime::now_utc();
    assert_eq!(first.try_wait().unwrap(), None, "one driver alone does not start");

    let second = json(&shop.run(&load).success());
    let first = json(&Outcome::from(first.wait_with_output().unwrap()).success());
    let started_at = |summary: &Value| {
        let text = summary["started_at"].as_str().unwrap();
        time::OffsetDateTime::parse(text, &time::format_description::well_known::Rfc3339).unwrap()
    };
    assert!(started_at(&first) > before_second && started_at(&second) > before_second, "{first} {second}");
    // Each driver is notified by its own connection, on a machine that may be busy.
    assert!((started_at(&first) - started_at(&second)).abs() < time::Duration::seconds(1), "{first} {second}");
    assert_ne!(first["run"], second["run"]);
    shop.run(&load).failure(1, &["barrier \"evening\" was already used", "choose another name"]);
    let audit = shop.run(&["audit"]).success();
    assert!(audit.stdout.contains("no violations"), "{}", audit.stdout);
}
