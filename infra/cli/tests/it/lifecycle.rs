//! The life of a shop from `up` to `down`, and of its replica.

use std::{fs, os::unix::fs::PermissionsExt, process::Stdio};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::installation::{Installation, Outcome, send_signal, wait_until};

/// Ten orders of one customer, one return, and a postage charge.
const ORDERS_FILE: &str = "tests/it/orders.csv";

#[test]
fn shop_can_be_started_used_audited_and_stopped() {
    let mut shop = Installation::new();
    let up = shop.up();
    for words in ["postgres", "kafka", "inventory#1", "ready in", "operator token"] {
        assert!(up.stdout.contains(words), "{words}: {}", up.stdout);
    }
    let token = fs::metadata(shop.data_dir().join("operator-token")).unwrap();
    assert_eq!(token.permissions().mode() & 0o777, 0o600);
    shop.run(&["up", "--detach"]).failure(1, &["already running", "./plumbline down", "--data-dir"]);

    let file = format!("{}/{ORDERS_FILE}", env!("CARGO_MANIFEST_DIR"));
    let unseeded = shop.run(&["load", "replay", &file, "--rate", "50"]).failure(1, &["expected duration"]);
    assert!(unseeded.stdout.contains("400"), "{unseeded:#?}");
    let seeded = shop.run(&["seed", &file, "--stock-cover", "3"]).success();
    assert!(seeded.stdout.contains("seeded 2 products (2 new or changed)"), "{}", seeded.stdout);
    let again = shop.run(&["seed", &file, "--stock-cover", "3"]).success();
    assert!(again.stdout.contains("stock added for 0, unchanged for 2"), "{}", again.stdout);

    let order = shop.run(&["order", "85123A=2", "--key", "k1"]).success();
    for words in ["CONFIRMED", "placed", "published", "received", "reserved", "confirmed"] {
        assert!(order.stdout.contains(words), "{words}: {}", order.stdout);
    }
    let excessive = shop.run(&["order", "85123A=1000000"]).success();
    assert!(
        excessive.stdout.contains("REJECTED") && excessive.stdout.contains("insufficient stock of 85123A"),
        "{}",
        excessive.stdout
    );
    shop.run(&["order", "NOSUCH=1"]).failure(1, &["status 400", "/lines/0/sku"]);

    let traced = traced_order(&shop);
    let shown = shop.run(&["order", "show", traced["order"]["id"].as_str().unwrap(), "--json"]).success().json();
    assert_eq!((&shown["order"], &shown["timeline"]), (&traced["order"], &traced["timeline"]));
    shop.run(&["restart", "recommendation"]).success();
    traced_order(&shop);
    assert_eq!(recommendation_spans(&shop, &traced), 1, "reading the topic again adds no spans");
    assert_eq!(Vec::from_iter(shop.complete(&["kill", "inv"]).lines()), ["inventory", "inventory#1"]);
    assert!(shop.complete(&["settings", "set", "inventory.lo"]).contains("inventory.locks.strategy"));

    shop.run(&["kill", "inventory"]).success();
    let status = shop.run(&["status"]).success();
    assert!(
        status.stdout.lines().any(|line| line.starts_with("inventory#1") && line.contains("killed")),
        "{status:#?}"
    );
    let waiting = shop.run(&["order", "85123A=1", "--wait", "0"]).success();
    assert!(waiting.stdout.contains("PENDING"), "{}", waiting.stdout);
    assert_pending_order_fails_the_audit(&shop);
    shop.run(&["restart", "inventory"]).success();

    let replay = shop.run(&["load", "replay", &file, "--rate", "50"]).success();
    assert!(replay.stdout.contains("acknowledged"), "{}", replay.stdout);
    let audit = shop.run(&["audit"]).success();
    assert!(audit.stdout.contains("no violations"), "{}", audit.stdout);
    let logs = shop.run(&["logs", "order", "-n", "5"]).success();
    assert!(!logs.stdout.is_empty());
    shop.run(&["logs", "till"]).failure(1, &["no log for till", "kafka"]);

    shop.run(&["down"]).success();
    // The supervisor exits some milliseconds after it has released the data folder.
    wait_until("all processes have exited", || shop.processes().is_empty());
    shop.run(&["status"]).failure(1, &["no shop is running in"]);

    let kafka = fs::read_to_string(shop.data_dir().join("servers/kafka/server.properties")).unwrap();
    assert!(kafka.contains("log.flush.interval.messages=1\n"), "a single broker must sync each write");

    shop.change_ports();
    fs::remove_dir_all(shop.data_dir().join("servers/kafka")).unwrap();
    shop.up();
    let kept = shop.run(&["audit"]).success();
    assert_eq!(counts(&kept), counts(&audit), "the data are kept");
    assert_eq!(recommendation_spans(&shop, &traced), 1, "traces are kept");
    wait_until("the catalogue is published again", || shop.run(&["order", "85123A=1"]).code == Some(0));
    traced_order(&shop);
    shop.run(&["audit"]).success();

    shop.run(&["reset"]).failure(1, &["--yes"]);
    fs::write(shop.data_dir().join("notes.txt"), "mine").unwrap();
    shop.run(&["reset", "--yes"]).success();
    let left = fs::read_dir(shop.data_dir()).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(Vec::from_iter(left.filter(|name| !name.ends_with(".lock"))), ["notes.txt"]);
}

/// Returns the lines with the numbers of audited rows.
fn counts(audit: &Outcome) -> Vec<&str> {
    audit.stdout.lines().take(5).collect()
}

fn assert_pending_order_fails_the_audit(shop: &Installation) {
    let audit = shop.run(&["audit", "--patience", "0"]).failure(1, &[]);
    assert!(audit.stdout.contains("every_order_is_final") && audit.stdout.contains("PENDING"), "{audit:#?}");
    assert!(shop.run(&["audit", "--patience", "0", "--json"]).failure(1, &[]).json().is_object());
}

/// Returns the number of spans that the recommendation service has in the trace of an order.
fn recommendation_spans(shop: &Installation, order: &Value) -> usize {
    let trace = &shop.get(16686, &format!("/api/traces/{}", order["trace_id"].as_str().unwrap()))["data"][0];
    let spans = trace["spans"].as_array().into_iter().flatten();
    spans
        .filter(|span| trace["processes"][span["processID"].as_str().unwrap()]["serviceName"] == "recommendation")
        .count()
}

/// Places an order, and waits until it is confirmed and the recommendation service has reported it.
fn traced_order(shop: &Installation) -> Value {
    let order = shop.run(&["order", "85123A=1", "--json", "--wait", "30"]).success().json();
    assert_eq!(order["order"]["status"], "CONFIRMED");
    wait_until("the trace is complete", || recommendation_spans(shop, &order) > 0);
    order
}

#[test]
fn demo_ends_with_an_audit_and_leaves_the_shop_running() {
    let shop = Installation::new();
    let file = format!("{}/{ORDERS_FILE}", env!("CARGO_MANIFEST_DIR"));
    let demo = ["demo", &shop.port_offset(), "--file", &file, "--rate", "20"];
    let first = shop.run(&demo).success();
    for words in ["no violations", "/docs", "./plumbline down", "stock added for 2"] {
        assert!(first.stdout.contains(words), "{words}: {}", first.stdout);
    }
    let second = shop.run(&demo).success();
    assert!(second.stdout.contains("already running"), "{}", second.stdout);
    shop.run(&["status"]).success();
}

#[test]
fn no_process_is_left_after_ctrl_c_or_a_crash() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let shop = Installation::new();
        let mut up = shop.command(&["up", &shop.port_offset()]);
        let mut child = up.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_until("the shop is ready", || shop.run(&["status"]).code == Some(0));
        send_signal(child.id(), signal);
        child.wait().unwrap();
        wait_until("all processes have exited", || shop.processes().is_empty());
    }
}

#[test]
fn port_conflict_names_the_process_and_leaves_nothing_running() {
    let shop = Installation::new();
    let holder = format!("process {}", std::process::id());
    for (port, part) in [(8081, "order#1"), (8092, "coordinator#2"), (8096, "coordinator#3")] {
        let listener = std::net::TcpListener::bind(("127.0.0.1", shop.port(port))).unwrap();
        shop.run(&["up", "--detach", &shop.port_offset()]).failure(1, &[part, &holder, "--port-offset"]);
        assert_eq!(shop.processes(), Vec::<String>::new());
        drop(listener);
    }
}

fn replication_status(shop: &Installation) -> Value {
    serde_json::from_str(&shop.run(&["replica", "show", "--json"]).success().stdout).unwrap()
}

#[test]
fn replica_can_be_paused_killed_and_restarted() {
    let shop = Installation::new();
    shop.run(&["up", "--detach", "--replica", &shop.port_offset()]).success();
    let status = shop.run(&["status"]).success();
    let address = format!("127.0.0.1:{}", shop.port(15433));
    let is_replica = |line: &&str| line.starts_with("replica") && line.contains(&address);
    assert!(status.stdout.lines().find(is_replica).is_some_and(|line| line.contains("ready")), "{status:#?}");
    wait_until("the replica has no lag", || replication_status(&shop)["behind_bytes"] == 0);

    let paused = shop.run(&["replica", "pause"]).success();
    assert!(paused.stdout.contains("paused"), "{paused:#?}");
    let seeded = shop.run(&["seed", &format!("{}/{ORDERS_FILE}", env!("CARGO_MANIFEST_DIR"))]).success();
    assert!(seeded.stdout.contains("2 products"), "{seeded:#?}");
    let lagging = replication_status(&shop);
    assert!(lagging["behind_bytes"].as_u64() > Some(0) && lagging["written"] != lagging["replayed"], "{lagging}");
    let resumed = shop.run(&["replica", "resume"]).success();
    assert!(!resumed.stdout.contains("paused"), "{resumed:#?}");
    wait_until("the replica has caught up", || replication_status(&shop)["behind_bytes"] == 0);

    shop.run(&["kill", "replica"]).success();
    shop.run(&["replica", "show"]).failure(1, &["replica unavailable"]);
    let order = shop.run(&["order", "85123A=1"]).success();
    assert!(order.stdout.contains("CONFIRMED"), "{order:#?}");
    shop.run(&["restart", "replica"]).success();
    wait_until("the replica has caught up again", || replication_status(&shop)["behind_bytes"] == 0);
}

#[test]
fn replica_command_requires_a_running_shop() {
    Installation::new().run(&["replica", "show"]).failure(1, &["no shop is running in"]);
}
