//! Flash sales, lock benchmarks, consistency checks and read loads.

use std::process::Stdio;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::installation::{Installation, Outcome, send_signal, wait_until};

#[test]
fn shop_can_be_scaled_and_sells_out_without_overselling() {
    let shop = Installation::new();
    shop.up();
    let ready = |part: &str| {
        let status = shop.run(&["status", "--json"]).success();
        let parts: Vec<Value> = serde_json::from_str(&status.stdout).unwrap();
        parts.iter().any(|found| found["part"] == part && found["state"] == "ready")
    };

    let scaled = shop.run(&["scale", "inventory=3"]).success();
    assert!(scaled.stdout.contains("inventory: 3 instances"), "{}", scaled.stdout);
    assert!(ready("inventory#2") && ready("inventory#3"));
    shop.run(&["scale", "inventory=2"]).success();
    assert!(ready("inventory#2") && !ready("inventory#3"));

    let sale = ["--stock", "50", "--buyers", "200", "--rate", "400"];
    let options = ["--instances", "3", "--others", "50", "--before", "1"];
    let sold = shop.run(&[&["load", "flash-sale"], &sale[..], &options[..]].concat()).success();
    for words in ["sold                   50 confirmed", "rejected              150", "audit: no new violations"] {
        assert!(sold.stdout.contains(words), "{words}: {}", sold.stdout);
    }
    assert!(sold.stdout.contains("background") && sold.stdout.contains("× at p99"), "{}", sold.stdout);
    assert!(ready("inventory#3"));

    let again = shop.run(&[&["load", "flash-sale", "--json"], &sale[..]].concat()).success();
    let again: Value = serde_json::from_str(&again.stdout).unwrap();
    assert_eq!(
        (&again["sold"], &again["rejected"], &again["oversold"]),
        (&50.into(), &150.into(), &0.into()),
        "{again}"
    );
    assert_eq!(
        (&again["audit"]["violations"], &again["strategy"], &again["others"]),
        (&0.into(), &Value::Null, &Value::Null)
    );

    benchmark_strategies(&shop);
    interrupt_sales(&shop);
    let held = shop.run(&["locks", "show", "--json"]).success();
    let held: Value = serde_json::from_str(&held.stdout).unwrap();
    assert_eq!(held["silent"], Value::Array(Vec::new()), "{held}");
}

/// Sends a signal to a command once a condition is true, and returns its outcome.
fn interrupt(shop: &Installation, command: &str, signal: Signal, is_under_way: impl FnMut() -> bool) -> Outcome {
    let mut command = shop.command(&Vec::from_iter(command.split(' ')));
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    wait_until("the command is under way", is_under_way);
    send_signal(child.id(), signal);
    child.wait_with_output().unwrap().into()
}

/// However a sale without locks ends, the strategy is restored and the stock repaired.
fn interrupt_sales(shop: &Installation) {
    let strategy = || shop.run(&["settings", "get", "inventory.locks.strategy", "--json"]).success();
    let before = strategy().json();
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let sale = format!("load flash-sale --strategy none --stock 20 --rate 200 --json --sku {signal}");
        let sold_out = || shop.get(8082, &format!("/stock/{signal}"))["reserved"] == 20;
        let (outcome, after) = (interrupt(shop, &sale, signal, sold_out), strategy());
        assert_eq!(after.json(), before, "{outcome:#?}");
        if signal == Signal::SIGKILL {
            assert!(after.stderr.contains("did not finish; restored inventory.locks.strategy"), "{after:#?}");
        } else {
            let report = outcome.failure(1, &["restored", "recounted"]).json();
            assert!(report["interrupted"] == true && report["sold"].as_u64() > Some(0), "{report:#}");
        }
        shop.run(&["audit"]).success();
    }
    let orders = || shop.get(8081, "/orders?sort=newest&limit=1");
    let before = orders();
    let load = interrupt(shop, "load synthetic --rate 50 --skus 20 --for 600", Signal::SIGTERM, || orders() != before);
    assert!(load.failure(1, &[]).stdout.starts_with("INTERRUPTED"));
}

/// Benchmarks all strategies. The duration is long enough for the coordinators to create an epoch and leases on a busy
/// machine.
fn benchmark_strategies(shop: &Installation) {
    let options = ["--contenders", "6", "--processes", "2", "--for", "4s"];
    let output = shop.run(&[&["locks", "bench", "--json"], &options[..]].concat()).success();
    let rows: Vec<Value> = serde_json::from_str(&output.stdout).unwrap();
    let strategies: Vec<_> = rows.iter().map(|row| row["way"].as_str().unwrap()).collect();
    assert_eq!(strategies, ["polling", "none", "redis", "redis-fenced", "redlock", "coordination"]);
    assert!(rows.iter().all(|row| row["locks"].as_u64().unwrap() > 0), "{rows:#?}");
}

#[test]
fn every_consistency_level_holds_despite_faults() {
    let shop = Installation::new();
    let up = ["up", "--detach", "--replica", "--instances", "inventory=2", &shop.port_offset()];
    shop.run(&up).success();

    let output = shop.run(&["consistency", "check", "--faults", "--operations", "6000", "--skus", "4", "--json"]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:#?}"));
    assert_eq!(
        (output.code, &report["violations"], &report["passed"]),
        (Some(0), &0.into(), &true.into()),
        "{report:#}"
    );
    assert_eq!(report["operations"], 6_000);
    for fault in
        ["memcached killed", "memcached stopped", "replica held back", "inventory#1 killed", "inventory#2 killed"]
    {
        assert!(report["faults"][fault].as_u64() > Some(0), "{fault}: {report:#}");
    }
    for level in report["levels"].as_array().unwrap() {
        assert!(level["reads"].as_u64() > Some(500), "{level:#}");
    }
    assert!(report["levels"][3]["behind_strong"].as_u64() > Some(0), "no eventual read was stale: {report:#}");
    let is_killed = || shop.run(&["status"]).stdout.contains("killed");
    interrupt(&shop, "consistency check --faults --skus 4 --clients 1", Signal::SIGKILL, is_killed);
    wait_until("all parts are ready again", || {
        let status: Vec<Value> = serde_json::from_str(&shop.run(&["status", "--json"]).success().stdout).unwrap();
        status.iter().all(|part| part["state"] == "ready")
    });

    let output = shop.run(&["load", "browse", "--rate", "200", "--for", "2", "--json"]).success();
    let results: Value = serde_json::from_str(&output.stdout).unwrap();
    assert!(results[0]["reads"].as_u64() > Some(300) && results[0]["writes"].as_u64() > Some(0), "{results:#}");
    assert!(results[0]["postgres_ms_per_thousand_reads"].as_f64().is_some(), "{results:#}");
}
