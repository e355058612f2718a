//! The traces of everything that can happen to an order.

use std::collections::BTreeSet;

use audit::Check;
use contracts::order::OrderStatus;
use coordination::{Cluster, settings::Control};
use local::shop::{Config, Part, Service, Shop};
use testkit::ConsoleProducer;

use super::{
    TIMEOUT, crashes,
    customer::Customer,
    documented::DocumentedSpans,
    model::{Span, Trace, TraceResponse},
};
use crate::shop::{ScenarioRunner, TestShop};

pub(super) const INVENTORY: Part = Part::Service(Service::Inventory, None);
const ORDER: Part = Part::Service(Service::Order, None);
/// Let reservations expire after a second, and be released soon afterwards.
const SHORT_RESERVATIONS: [(&str, &str); 2] =
    [("inventory.reservation.ttl_seconds", "1"), ("inventory.sweep.interval_ms", "100")];

/// Configures a shop whose inventory instances crash after their first message. Orders wait long enough for a restart
/// of the database on a busy machine.
fn config(count: u16) -> Config {
    let instances = Service::ALL.into_iter().map(|service| (service, count)).collect();
    let env = [("PLUMBLINE_COMMIT_PATIENCE_SECONDS".to_owned(), TIMEOUT.as_secs().to_string())].into();
    Config { traces: true, instances, env, instance_env: crashes::crash_after_first_message(count), ..Config::test() }
}

/// Returns whether all effects of an order have happened: a confirmed order was processed by inventory and
/// recommendation, a rejected one by the order service.
pub(super) fn is_final(trace: &Trace) -> bool {
    match trace.outcomes("order", "process stock.v1")[..] {
        ["CONFIRMED"] => {
            trace.has("recommendation: process orders.v1")
                && trace.outcomes("inventory", "process orders.v1").contains(&"confirmed")
        }
        ["REJECTED"] => true,
        _ => false,
    }
}

/// An order that exceeds the available stock.
async fn insufficient_stock(customer: &Customer<'_>) {
    let placed = customer.place_order(900_000, &[("Prefer", "wait=20")]).await;
    assert_eq!(placed.body.status, OrderStatus::Rejected);
    let trace = customer.complete_trace(&placed.trace, is_final).await;
    assert_eq!(trace.outcomes("order", "commit order"), ["stored"]);
    assert_eq!(trace.outcomes("inventory", "process orders.v1"), ["rejected"]);
    assert_eq!(trace.outcomes("order", "process stock.v1"), ["REJECTED"]);
    assert_eq!(trace.spans_of("order", "send orders.v1").len(), 1, "no further event");
    assert!(trace.spans_of("order", "POST /orders")[0].wait("plumbline.wait.decision").is_some());
}

/// A repeated request with the same idempotency key.
async fn repeated_request(customer: &Customer<'_>) {
    let key = [("Idempotency-Key", "once-and-again")];
    let first = customer.place_order(1, &key).await;
    customer.complete_trace(&first.trace, is_final).await;
    let again = customer.place_order(1, &key).await;
    assert_eq!(again.body.id, first.body.id);
    assert_ne!(again.trace, first.trace);
    let trace = customer.complete_trace(&again.trace, |trace| trace.has("order: POST /orders")).await;
    let committed = trace.spans_of("order", "commit order")[0];
    assert_eq!(committed.text("plumbline.outcome"), Some("repeated"));
    assert_eq!(committed.text("plumbline.order.id"), Some(&*first.body.id.to_string()), "ID of the first order");
    assert_eq!(trace.spans_of("order", "SELECT idempotency").len(), 1);
    assert!(!trace.has("order: send orders.v1"), "unexpected event: {:?}", trace.span_counts());

    let other = customer.try_to_order(2, &key).await;
    assert_eq!(other.status, 422);
    let trace = customer.complete_trace(&other.trace, |trace| trace.has("order: POST /orders")).await;
    assert_eq!(trace.outcomes("order", "commit order"), ["key_taken"]);
}

/// A request with baggage.
async fn baggage(customer: &Customer<'_>) {
    let header = ("baggage", "secret=none%20of%20yours, plumbline.scenario=a%20late%20order;why=test");
    let placed = customer.place_order(1, &[header]).await;
    let trace = customer.complete_trace(&placed.trace, is_final).await;
    let spans = [
        trace.spans_of("order", "POST /orders"),
        trace.spans_of("inventory", "process orders.v1"),
        trace.spans_of("order", "process stock.v1"),
        trace.spans_of("recommendation", "process orders.v1"),
    ];
    for span in spans.into_iter().flatten() {
        assert_eq!(span.text("plumbline.scenario"), Some("a late order"), "{span:?}");
        assert_eq!(span.tag("secret"), None);
    }
}

/// Returns whether the order service has processed the release of the stock.
fn is_released(trace: &Trace) -> bool {
    trace.outcomes("order", "process stock.v1") == ["released"]
}

async fn cancellation_after_the_decision(customer: &Customer<'_>) {
    let placed = customer.place_order(1, &[("Prefer", "wait=20")]).await;
    assert_eq!(placed.body.status, OrderStatus::Confirmed);
    customer.complete_trace(&placed.trace, is_final).await;
    let cancelled = customer.cancel(&placed.body).await;
    let trace = customer.complete_trace(&cancelled.trace, is_released).await;
    let span = trace.spans_of("order", "cancel order")[0];
    assert_eq!(span.text("plumbline.outcome"), Some("cancelled"));
    assert_eq!(span.text("plumbline.order.id"), Some(&*placed.body.id.to_string()));
    assert!(span.wait("plumbline.wait.pool").is_some());
    for statement in ["SELECT orders FOR UPDATE", "UPDATE orders", "INSERT outbox", "COMMIT"] {
        let is_child = |child: &&&Span| child.parent(&trace.id) == Some(&span.id);
        assert_eq!(trace.spans_of("order", statement).iter().filter(is_child).count(), 1, "{statement}");
    }
    assert_eq!(trace.outcomes("inventory", "process orders.v1"), ["released"]);

    let again = customer.cancel(&placed.body).await;
    let trace = customer.complete_trace(&again.trace, |trace| trace.has("order: cancel order")).await;
    assert_eq!(trace.outcomes("order", "cancel order"), ["unchanged"]);
    assert!(!trace.has("order: send orders.v1"), "unexpected event: {:?}", trace.span_counts());
}

async fn cancellation_before_the_decision(customer: &Customer<'_>, shop: &Shop) {
    shop.pause(INVENTORY).await.unwrap();
    let placed = customer.place_order(1, &[]).await;
    let cancelled = customer.cancel(&placed.body).await;
    shop.resume(INVENTORY).await.unwrap();
    let trace = customer.complete_trace(&cancelled.trace, is_released).await;
    assert_eq!(trace.outcomes("inventory", "process orders.v1"), ["released"]);

    // Inventory's decision arrives after the cancellation.
    let is_processed = |trace: &Trace| !trace.outcomes("order", "process stock.v1").is_empty();
    let trace = customer.complete_trace(&placed.trace, is_processed).await;
    assert_eq!(trace.outcomes("inventory", "process orders.v1"), ["reserved"]);
    assert_eq!(trace.outcomes("order", "process stock.v1"), ["CANCELLED"]);
    assert!(!trace.has("recommendation: process orders.v1"), "unexpected confirmation: {:?}", trace.span_counts());
}

/// Applies [`SHORT_RESERVATIONS`], or restores the defaults.
async fn apply_settings(shop: &Shop, is_short: bool) {
    let endpoints = shop.coordinators().into_iter().map(|address| format!("http://{address}"));
    let control = Control::new(&Cluster::new(coordination::Config::new(endpoints, "plumbline")).unwrap());
    for (name, value) in SHORT_RESERVATIONS {
        control.set(&name.parse().unwrap(), is_short.then_some(value), "a test").await.unwrap();
    }
}

/// A reservation expires before the order is confirmed.
async fn expired_reservation(customer: &Customer<'_>, shop: &Shop) {
    shop.pause(INVENTORY).await.unwrap();
    let placed = customer.place_order(1, &[]).await;
    customer.wait_for_trace(&placed.trace, |trace| trace.has("order: send orders.v1")).await;
    shop.pause(ORDER).await.unwrap();
    shop.resume(INVENTORY).await.unwrap();
    apply_settings(shop, true).await;
    customer.wait_for_trace(&placed.trace, |trace| trace.has("inventory: expire reservation")).await;
    apply_settings(shop, false).await;
    shop.resume(ORDER).await.unwrap();

    let is_complete = |trace: &Trace| {
        trace.spans_of("inventory", "send stock.v1").len() == 2
            && trace.outcomes("order", "process stock.v1").len() == 2
    };
    let trace = customer.complete_trace(&placed.trace, is_complete).await;
    // Spans of an instance that finds another one sweeping have no outcome.
    let mut spans = trace.spans_of("inventory", "expire reservation").into_iter();
    let expired = spans.find(|span| span.text("plumbline.outcome") == Some("released")).unwrap();
    assert_eq!(trace.outcomes("inventory", "expire reservation"), ["released"]);
    let sweep = expired.links(&trace.id).next().unwrap();
    let swept = customer.complete_trace(&sweep.trace, |trace| trace.has("inventory: expire reservations")).await;
    assert!(swept.spans_of("inventory", "COMMIT").len() == 1, "{:?}", swept.span_counts());
    let sweep_span = swept.spans_of("inventory", "expire reservations")[0];
    assert!(sweep_span.links(&swept.id).any(|link| link.trace == trace.id && link.span == expired.id));
}

/// Traces that don't belong to an order: products, stock, coordinators and the recommendation model.
///
/// Checks that all traces except reads contain only documented spans, and that the expected ones exist.
async fn other_traces(test_shop: &TestShop, instances: u16) {
    let documented = DocumentedSpans::read();
    let mut seen = BTreeSet::new();
    for service in Service::ALL {
        let store = test_shop.shop.traces().unwrap();
        let url = format!("http://{store}/api/traces?service={}&limit=10000&lookback=1h", service.name());
        let response: TraceResponse = reqwest::get(url).await.unwrap().json().await.unwrap();
        for trace in response.data.iter().filter(|trace| !is_read(trace)) {
            trace.assert_ordered();
            documented.check(trace);
            seen.extend(trace.span_counts().into_keys());
        }
    }
    let mut expected = vec![
        "inventory: put product",
        "order: process catalog.v1",
        "inventory: adjust stock",
        "order: etcdserverpb.KV/Put",
        "inventory: etcdserverpb.KV/Txn",
        "inventory: etcdserverpb.KV/Range",
        "recommendation: etcdserverpb.Lease/LeaseGrant",
    ];
    if instances > 1 {
        expected.push("recommendation: GET");
    }
    for name in expected {
        assert!(seen.contains(name), "no {name} among {seen:?}");
    }
}

fn is_read(trace: &Trace) -> bool {
    trace.spans.iter().any(|span| span.operation_name.starts_with("GET /")) && trace.spans.len() == 1
}

fn dead_letter_spans<'a>(trace: &'a Trace, service: &str, topic: &str) -> Vec<&'a Span> {
    let spans = trace.spans_of(service, &format!("process {topic}")).into_iter();
    spans.filter(|span| span.text("error.type") == Some("dead_letter")).collect()
}

/// Invalid messages about an order become dead letters, which appear in its trace.
async fn dead_letters(customer: &Customer<'_>, shop: &Shop) {
    let placed = customer.place_order(1, &[]).await;
    let trace = customer.complete_trace(&placed.trace, is_final).await;

    let kafka = shop.audit_source().kafka.to_string();
    let order = placed.body.id.to_string();
    for (topic, sender, event) in [
        ("orders.v1", "order", "plumbline.order.cancelled.v1"),
        ("stock.v1", "inventory", "plumbline.stock.reserved.v1"),
    ] {
        let sent = trace.spans_of(sender, &format!("send {topic}"))[0];
        let traceparent = format!("00-{}-{}-01", trace.id, sent.id);
        let headers = [("ce_type", event), ("traceparent", &traceparent)];
        let mut producer = ConsoleProducer::start(&kafka, topic).await;
        producer.send(&headers, &order, "{\"order_id\": 7}").await;
        producer.finish().await;
    }

    let trace = customer
        .complete_trace(&placed.trace, |trace| {
            trace.has("inventory: send orders.v1.dlq") && trace.has("order: send stock.v1.dlq")
        })
        .await;
    for (service, topic) in [("inventory", "orders.v1"), ("order", "stock.v1")] {
        let [processed] = dead_letter_spans(&trace, service, topic)[..] else { panic!("{:?}", trace.span_counts()) };
        assert_eq!(processed.text("plumbline.outcome"), None, "a dead letter has no outcome");
        let [sent] = trace.spans_of(service, &format!("send {topic}.dlq"))[..] else {
            panic!("{:?}", trace.span_counts())
        };
        assert_eq!(sent.parent(&trace.id), Some(processed.id.as_str()));
        assert_eq!(sent.text("messaging.destination.name"), Some(format!("{topic}.dlq").as_str()));
    }
}

/// Runs all scenarios in one shop. They are independent of each other, except that the first message must come first
/// and the dead letters last.
async fn run_all(count: u16) {
    let test_shop = TestShop::start(config(count), 300).await;
    let (customer, shop) = (Customer::new(&test_shop), &test_shop.shop);
    let mut scenarios = ScenarioRunner::new(&test_shop);
    scenarios.run("redelivery of an order's event", crashes::redelivery(&customer, shop, count)).await;
    scenarios.run("insufficient stock", insufficient_stock(&customer)).await;
    scenarios.run("repeated request", repeated_request(&customer)).await;
    scenarios.run("baggage", baggage(&customer)).await;
    scenarios.run("cancellation after the decision", cancellation_after_the_decision(&customer)).await;
    scenarios.run("cancellation before the decision", cancellation_before_the_decision(&customer, shop)).await;
    scenarios
        .run("database crash while an order is stored", crashes::database_crash_while_storing(&customer, shop))
        .await;
    scenarios
        .run("database crash while an order is decided", crashes::database_crash_while_deciding(&customer, shop))
        .await;
    scenarios.run("expired reservation", expired_reservation(&customer, shop)).await;
    scenarios.run("traces of other requests", other_traces(&test_shop, count)).await;
    if count > 1 {
        scenarios.run("killed inventory instance", crashes::killed_instance(&test_shop)).await;
    }
    scenarios.run("audit before the dead letters", test_shop.assert_audit_passes()).await;
    scenarios.run("dead letters", dead_letters(&customer, shop)).await;
    scenarios.finish();
    test_shop.close_with_violation(Check::DeadLettersEmpty).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_one_instance_of_each_service() {
    run_all(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_two_instances_of_each_service() {
    run_all(2).await;
}
