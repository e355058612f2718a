//! Scenarios in which a process crashes: a consumer, the database or one of several instances.

use std::{collections::HashMap, time::Instant};

use local::{
    servers::Server,
    shop::{InstanceEnv, Part, Service, Shop},
};
use tokio::time::timeout;

use super::{
    TIMEOUT,
    customer::Customer,
    documented::DocumentedSpans,
    model::{Span, Trace},
    order_traces,
    scenarios::{INVENTORY, is_final},
    wait_for_order_traces,
};
use crate::shop::TestShop;

/// Number of consecutive orders without a redelivery after which the rebalance is over.
const MIN_WITHOUT_REDELIVERY: usize = 5;

const DATABASE: Part = Part::Server(Server::Postgres);
const FIRST_INVENTORY: Part = Part::Service(Service::Inventory, Some(1));

/// Makes each inventory instance crash after its first message.
pub(super) fn crash_after_first_message(count: u16) -> Vec<InstanceEnv> {
    let crash = |instance| InstanceEnv {
        service: Service::Inventory,
        instance,
        name: "PLUMBLINE_CRASH_AT".to_owned(),
        value: "consumer.handled:1".to_owned(),
        first_start_only: true,
    };
    (1..=count).map(crash).collect()
}

/// An event is not processed again although its consumer crashed before committing the group's offset.
///
/// Must be the first scenario in a shop with crashing instances.
pub(super) async fn redelivery(customer: &Customer<'_>, shop: &Shop, count: u16) {
    let first_pids = pids(shop).await;
    let placed = customer.place_order(1, &[]).await;
    let decided = |trace: &Trace| {
        let confirmed =
            trace.outcomes("order", "process stock.v1").iter().filter(|outcome| **outcome == "CONFIRMED").count();
        trace.has("inventory: process orders.v1") && confirmed == 1
    };
    let instances = (1..=count).map(|n| Part::Service(Service::Inventory, Some(n)));
    let crashes = |part| shop.crashes(part).unwrap();
    // The other instance may crash because of a later event. That is detected only after its first spans have arrived.
    let crashed =
        || instances.clone().filter(|part| crashes(*part) > 0).map(|part| first_pids[&part]).collect::<Vec<_>>();
    let is_complete = |trace: &Trace| decided(trace) && has_expected_orphans(trace, &crashed());
    let trace = customer.incomplete_trace(&placed.trace, is_complete).await;
    assert!(!crashed().is_empty());
    assert!(!trace.outcomes("inventory", "process orders.v1").contains(&"reserved"), "{:?}", trace.span_counts());
    // An instance that has not processed a message yet would crash in a later scenario.
    for part in instances.filter(|part| crashes(*part) == 0) {
        shop.restart(part).await.unwrap();
    }
    timeout(TIMEOUT, wait_until_rebalanced(customer)).await.expect("redeliveries don't stop");
}

/// Waits until the restarted instances have their partitions. Until then, events may also be redelivered in other
/// scenarios.
async fn wait_until_rebalanced(customer: &Customer<'_>) {
    let mut consecutive = 0;
    while consecutive < MIN_WITHOUT_REDELIVERY {
        let placed = customer.place_order(1, &[]).await;
        let trace = customer.complete_trace(&placed.trace, is_final).await;
        let is_redelivered = trace.spans_of("inventory", "process orders.v1").len() > 2;
        consecutive = if is_redelivered { 0 } else { consecutive + 1 };
    }
}

/// Returns the process ID of each part.
async fn pids(shop: &Shop) -> HashMap<Part, u64> {
    let status = shop.status().await.into_iter();
    status.filter_map(|part| Some((part.part, u64::from(part.pid?)))).collect()
}

/// Returns whether exactly the spans with a crashed parent are orphaned: spans that the crashed process exported
/// before, and the event that it published.
fn has_expected_orphans(trace: &Trace, crashed: &[u64]) -> bool {
    let orphans = trace.orphans();
    let (crashed_spans, other_spans): (Vec<&Span>, Vec<&Span>) =
        orphans.iter().copied().partition(|span| trace.pid(span).is_some_and(|pid| crashed.contains(&pid)));
    let named = |spans: &[&Span], name: &str| spans.iter().filter(|span| span.operation_name == name).count();
    let (sent, processed) = (named(&other_spans, "send stock.v1"), named(&other_spans, "process stock.v1"));
    // The event was sent by another instance, unless the crashed one had also deleted it from the outbox. The span of
    // that first send is lost, unless it was exported before the crash.
    let was_sent_before = processed > 0 || named(&crashed_spans, "send stock.v1") > 0;
    sent + processed == other_spans.len() && (sent == 1 || sent == 0 && was_sent_before)
}

/// Restarts the database. Retries, because processes of the killed server may keep its shared memory for a moment.
async fn restart_database(shop: &Shop) {
    let started_at = Instant::now();
    while let Err(error) = shop.restart(DATABASE).await {
        assert!(started_at.elapsed() < TIMEOUT, "{error}");
    }
}

/// Returns the `error.type` of each failed span with this name.
fn error_types<'a>(trace: &'a Trace, service: &str, name: &str) -> Vec<Option<&'a str>> {
    let spans = trace.spans_of(service, name).into_iter();
    spans.filter(|span| span.tag("error").is_some()).map(|span| span.text("error.type")).collect()
}

pub(super) async fn database_crash_while_storing(customer: &Customer<'_>, shop: &Shop) {
    shop.kill(DATABASE).await.unwrap();
    let (placed, _) = tokio::join!(customer.place_order(1, &[]), restart_database(shop));
    assert_eq!(placed.status, 202);
    let trace = customer.complete_trace(&placed.trace, is_final).await;
    let stored = trace.spans_of("order", "commit order")[0];
    let retries = stored.tag("plumbline.retries").and_then(|retries| retries.as_u64());
    let errors = error_types(&trace, "order", "commit orders");
    assert!(!errors.is_empty() && retries == Some(errors.len() as u64), "{retries:?} {errors:?}");
    assert!(errors.iter().all(|class| *class == Some("database")), "{errors:?}");
    assert!(stored.wait("plumbline.wait.retry").is_some_and(|waited| waited > 0));
    assert_eq!(stored.text("plumbline.outcome"), Some("stored"));
}

pub(super) async fn database_crash_while_deciding(customer: &Customer<'_>, shop: &Shop) {
    shop.pause(INVENTORY).await.unwrap();
    let placed = customer.place_order(1, &[]).await;
    customer.wait_for_trace(&placed.trace, |trace| trace.has("order: send orders.v1")).await;
    shop.kill(DATABASE).await.unwrap();
    shop.resume(INVENTORY).await.unwrap();
    let has_failed = |trace: &Trace| !error_types(trace, "inventory", "process orders.v1").is_empty();
    customer.wait_for_trace(&placed.trace, has_failed).await;
    restart_database(shop).await;

    let trace = customer.complete_trace(&placed.trace, is_final).await;
    let errors = error_types(&trace, "inventory", "process orders.v1");
    assert!(errors.iter().all(|class| *class == Some("database")), "{errors:?}");
    let spans = trace.spans_of("inventory", "process orders.v1");
    let (last_failed, reserved) = (spans[errors.len() - 1], spans[errors.len()]);
    assert_eq!(reserved.text("plumbline.outcome"), Some("reserved"));
    let retries = reserved.tag("plumbline.retries").and_then(|retries| retries.as_u64());
    assert_eq!(retries, Some(errors.len() as u64));
    assert!(reserved.wait("plumbline.wait.retry").is_some());
    assert!(reserved.start_time >= last_failed.end(), "attempts overlap: {last_failed:?} {reserved:?}");
}

/// An inventory instance is killed during a replay while another one is running.
pub(super) async fn killed_instance(test_shop: &TestShop) {
    let before = order_traces(test_shop).await.into_iter().map(|trace| trace.id).collect();
    let mut replay = test_shop.replay(40);
    replay.wait_for_acknowledged(60).await;
    test_shop.shop.kill(FIRST_INVENTORY).await.unwrap();
    let decided = |trace: &Trace| trace.has("order: process stock.v1");
    let traces = wait_for_order_traces(test_shop, &before, 300, decided).await;
    let documented = DocumentedSpans::read();
    traces.iter().for_each(|trace| documented.check(trace));
    test_shop.shop.restart(FIRST_INVENTORY).await.unwrap();
    test_shop.assert_settled(replay).await;
}
