//! Audits without violations, violations that disappear once events in flight arrive, and errors that end an audit.

use std::time::Duration;

use audit::{AuditError, AuditSource, Counts, Database, OrderCounts, Report, ReservationCounts, audit, audit_prefixed};
use sqlx::PgPool;

use crate::world::{self, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_consistent_shop_passes_and_all_rows_are_counted() {
    let world = World::new().await;
    let report = world.audit(Duration::from_secs(30)).await.unwrap();
    assert!(report.passed(), "{report}");
    assert_eq!(report.passes, 1);
    let counts = Counts {
        orders: OrderCounts { pending: 0, confirmed: 2, rejected: 2, cancelled: 2 },
        reservations: ReservationCounts { held: 0, confirmed: 2, rejected: 2, released: 2, direct: 0 },
        skus: 3,
        oversold: 0,
        adjustments: 4,
        idempotency_keys: 5,
        acknowledged: 4,
        unanswered: 2,
    };
    assert_eq!(report.counts, counts);
    let examined: Vec<_> = report.checks.iter().map(|check| (check.name.name(), check.examined)).collect();
    let expected = [
        ("stock_adds_up", 3),
        ("stock_not_negative", 3),
        ("stock_not_oversold", 3),
        ("confirmed_is_reserved", 2),
        ("confirmed_is_settled", 2),
        ("rejected_or_cancelled_holds_nothing", 4),
        ("reservation_has_order", 6),
        ("totals_add_up", 6),
        ("rejection_says_why", 4),
        ("every_order_is_final", 6),
        ("acknowledged_exists", 11),
        ("outbox_empty", 2),
        ("dead_letters_empty", 3),
    ];
    assert_eq!(examined, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_needs_no_acknowledgement_log() {
    let world = World::new().await;
    let report = audit_prefixed(&world.source, &world.prefix, &[], Duration::ZERO).await.unwrap();
    assert!(report.passed(), "{report}");
    assert_eq!((report.counts.acknowledged, report.counts.unanswered), (0, 0));
}

/// More rows than fit on a page in both databases, and orders without a reservation in between.
#[tokio::test(flavor = "multi_thread")]
async fn many_orders_are_read_page_by_page() {
    let world = World::new().await;
    world
        .order_sql(
            r#"INSERT INTO orders (id, status, lines, total_minor, currency, placed_at)
             SELECT ('00000000-0000-7000-8000-' || lpad(to_hex(n), 12, '0'))::uuid, 1 + n % 2 * 2,
                    '[{"sku": "A", "quantity": 1, "unit_price": {"minor": 255, "currency": "GBP"}}]',
                    255, 'GBP', now()
               FROM generate_series(1, 5000) AS n"#,
        )
        .await;
    world
        .order_sql(
            "INSERT INTO idempotency (key, body_hash, order_id)
             SELECT id, '', id FROM orders WHERE id < '00000001-0000-0000-0000-000000000000'",
        )
        .await;
    world
        .inventory_sql(
            r#"INSERT INTO reservations (order_id, status, lines, decided_at)
             SELECT ('00000000-0000-7000-8000-' || lpad(to_hex(n), 12, '0'))::uuid, 1,
                    '[{"sku": "A", "quantity": 1}]', now()
               FROM generate_series(2, 5000, 2) AS n"#,
        )
        .await;
    world
        .inventory_sql(
            "INSERT INTO stock_adjustments
                (id, sku, delta, reason, available_after, reserved_after, version_after, adjusted_at)
             VALUES (gen_random_uuid(), 'A', 2500, 'count', 0, 0, 0, now())",
        )
        .await;
    world.update_stock().await;
    let report = world.audit(Duration::ZERO).await.unwrap();
    assert!(report.passed(), "{report}");
    assert_eq!((report.counts.orders.total(), report.counts.reservations.total()), (5_006, 2_506));
    assert_eq!(report.counts.idempotency_keys, 5_005);
}

/// Audits while the stock table is locked. When the first pass has its snapshots and waits for the lock, runs
/// `meanwhile` and releases the lock.
async fn audit_and(world: &World, timeout: Duration, meanwhile: impl AsyncFnOnce()) -> Report {
    let mut lock = world.inventory.begin().await.unwrap();
    sqlx::query("LOCK TABLE stock IN ACCESS EXCLUSIVE MODE").execute(&mut *lock).await.unwrap();
    let release = async {
        wait_until("the first pass waits", async || waits(&world.order, &world.inventory).await).await;
        meanwhile().await;
        lock.commit().await.unwrap();
    };
    let (report, ()) = tokio::join!(world.audit(timeout), release);
    report.unwrap()
}

/// Returns whether the audit has an open transaction in one database and waits for a lock in the other.
async fn waits(order: &PgPool, inventory: &PgPool) -> bool {
    let open = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND
        application_name = 'plumbline-audit' AND xact_start IS NOT NULL";
    let open: i64 = sqlx::query_scalar(open).fetch_one(order).await.unwrap();
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND
        application_name = 'plumbline-audit' AND wait_event_type = 'Lock'";
    let waiting: i64 = sqlx::query_scalar(waiting).fetch_one(inventory).await.unwrap();
    (open, waiting) == (1, 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_violation_that_disappears_between_two_passes_does_not_count() {
    let world = World::new().await;
    let id = world.orders.confirmed;
    world.order_sql(format!("UPDATE orders SET status = 0 WHERE id = '{id}'")).await;
    let confirm = async || world.order_sql(format!("UPDATE orders SET status = 1 WHERE id = '{id}'")).await;
    let report = audit_and(&world, Duration::from_secs(60), confirm).await;
    assert!(report.passed(), "{report}");
    assert_eq!((report.passes, report.counts.orders.pending), (2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_violation_new_in_the_second_pass_does_not_count_even_without_a_timeout() {
    let world = World::new().await;
    let (id, next) = (world.orders.confirmed, world.orders.other);
    world.order_sql(format!("UPDATE orders SET status = 0 WHERE id = '{id}'")).await;
    let change = async || {
        let status = format!("CASE id WHEN '{id}' THEN 1 ELSE 0 END");
        world.order_sql(format!("UPDATE orders SET status = {status} WHERE id IN ('{id}', '{next}')")).await;
    };
    let report = audit_and(&world, Duration::ZERO, change).await;
    assert!(report.passed(), "{report}");
    assert_eq!((report.passes, report.counts.orders.pending), (2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn passes_repeat_until_the_timeout_while_a_violation_remains() {
    let world = World::new().await;
    let id = world.orders.confirmed;
    world.order_sql(format!("UPDATE orders SET status = 0 WHERE id = '{id}'")).await;
    let report = world.audit(Duration::from_millis(500)).await.unwrap();
    assert_eq!(report.violations(), 1);
    assert!(report.passes >= 2 && report.seconds >= 0.5, "{report}");
    assert!(report.to_string().contains(&format!("order {id}: expected a decision")), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_tables_are_named() {
    let mut world = World::new().await;
    world.order_sql("ALTER TABLE idempotency RENAME TO was_idempotency").await;
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the order database has no table idempotency; start the order service once to create its tables"
    );
    world.order_sql("ALTER TABLE was_idempotency RENAME TO idempotency").await;

    world.source.inventory_database = world::empty_databases().await.0.inventory_database;
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    let expected = ["reservations", "stock", "stock_adjustments", "outbox"];
    assert!(matches!(error, AuditError::NoTables { database: Database::Inventory, missing } if missing == expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_password_is_not_shown() {
    let mut world = World::new().await;
    world.source.order_database = with_password(&world.source.order_database, "hush-hush");
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    assert!(matches!(error, AuditError::Connect { database: Database::Order, .. }), "{error}");
    assert!(error.to_string().starts_with("can't connect to the order database: "), "{error}");
    for text in [error.to_string(), format!("{error:?}")] {
        assert!(!text.contains("hush-hush"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_url_is_not_shown() {
    for url in
        ["mysql://auditor:hush-hush@localhost/orders", "postgres://auditor:hush-hush/x@localhost/orders", "hush-hush"]
    {
        let source =
            AuditSource { order_database: url.into(), inventory_database: url.into(), kafka: "localhost:1".into() };
        let error = audit(&source, &[], Duration::ZERO).await.unwrap_err();
        assert!(matches!(error, AuditError::Url { .. }), "{error}");
        assert!(!format!("{error} {error:?} {source:?}").contains("hush"), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_row_is_named_by_its_order() {
    let world = World::new().await;
    let id = world.orders.other;
    world.order_sql(format!("UPDATE orders SET lines = '[{{\"sku\": \"A\"}}]' WHERE id = '{id}'")).await;
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    let begin = format!("the order database: the row of orders for order {id} can't be read: ");
    assert!(error.to_string().starts_with(&begin), "{error}");
    assert!(error.to_string().contains("missing field `quantity`"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_kafka_is_named() {
    let mut world = World::new().await;
    world.source.kafka = "127.0.0.1:1".into();
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    assert!(error.to_string().starts_with("could not count the dead letters at 127.0.0.1:1: "), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_dead_letter_topics_are_an_error() {
    let mut world = World::new().await;
    world.prefix = testkit::unique_prefix();
    let error = world.audit(Duration::ZERO).await.unwrap_err();
    assert!(matches!(error, AuditError::Kafka { .. }), "{error}");
}

fn with_password(url: &str, password: &str) -> String {
    let (before, host) = url.rsplit_once('@').unwrap();
    let (role, _) = before.rsplit_once(':').unwrap();
    format!("{role}:{password}@{host}")
}
