//! Databases and topics for one test, with a few consistent orders.

use std::time::Duration;

use audit::{AcknowledgedOrder, AuditError, AuditSource, Check, Report, Subject, Violation, audit_prefixed};
use contracts::OrderId;
use messaging::{TopicNames, topics};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, PgPool};
pub(crate) use testkit::wait_until;
use tokio::sync::OnceCell;

const ORDER_TABLES: &str = include_str!("../../../../services/order/migrations/0001_orders.sql");
const INVENTORY_TABLES: [&str; 3] = [
    include_str!("../../../../services/inventory/migrations/0001_inventory.sql"),
    include_str!("../../../../services/inventory/migrations/0002_traces.sql"),
    include_str!("../../../../services/inventory/migrations/0003_locks.sql"),
];

/// Sets the stock to the sum of adjustments less live reservations.
const UPDATE_STOCK: &str = "
    UPDATE stock SET available = coalesce(adjusted, 0) - coalesce(held, 0), reserved = coalesce(held, 0)
      FROM stock AS kept
           LEFT JOIN (SELECT sku, sum(delta) AS adjusted FROM stock_adjustments GROUP BY sku) AS adjustments USING (sku)
           LEFT JOIN (SELECT line ->> 'sku' AS sku, sum((line ->> 'quantity')::bigint) AS held
                        FROM reservations, jsonb_array_elements(lines) AS line
                       WHERE status IN (0, 1) GROUP BY 1) AS live USING (sku)
     WHERE stock.sku = kept.sku";

/// Prefix of the topics that the tests share; an audit writes to none.
static EMPTY_TOPICS: OnceCell<String> = OnceCell::const_new();

/// Products with their price in pence and their stock adjustments.
const PRODUCTS: [(&str, i64, &[i64]); 3] = [("A", 255, &[10, -2]), ("B", 100, &[5]), ("C", 10, &[3])];

/// Inserts a reservation, decided this many minutes after the first.
const DECIDE: &str = "INSERT INTO reservations (order_id, status, lines, decided_at)
     VALUES ($1, $2, $3, '2010-12-01T08:26:00Z'::timestamptz + make_interval(mins => $4))";

const PLACE: &str = "INSERT INTO orders (id, status, lines, total_minor, currency, placed_at, rejection)
     VALUES ($1, $2, $3, $4, 'GBP', '2010-12-01T08:26:00Z', $5)";

pub(crate) struct World {
    pub(crate) order: PgPool,
    pub(crate) inventory: PgPool,
    pub(crate) source: AuditSource,
    pub(crate) prefix: String,
    pub(crate) orders: Orders,
    /// The driver's acknowledgement log: every order with a key, and one key without an order.
    pub(crate) acknowledged: Vec<AcknowledgedOrder>,
}

impl World {
    /// Creates databases without violations.
    pub(crate) async fn new() -> Self {
        let (source, prefix) = empty_databases().await;
        let order = PgPool::connect(&source.order_database).await.unwrap();
        let inventory = PgPool::connect(&source.inventory_database).await.unwrap();
        for (database, tables) in [(&order, &[ORDER_TABLES][..]), (&inventory, &INVENTORY_TABLES)] {
            sqlx::raw_sql(messaging::SCHEMA).execute(database).await.unwrap();
            for tables in tables {
                sqlx::raw_sql(*tables).execute(database).await.unwrap();
            }
        }
        let orders = Orders::default();
        let acknowledged = orders.store(&order, &inventory).await;
        let world = Self { order, inventory, source, prefix, orders, acknowledged };
        world.update_stock().await;
        world
    }

    /// Updates the stock to match the other tables.
    pub(crate) async fn update_stock(&self) {
        sqlx::raw_sql(UPDATE_STOCK).execute(&self.inventory).await.unwrap();
    }

    /// Inserts a CONFIRMED order for some units of A with its CONFIRMED reservation, decided this many minutes after
    /// the first of [`Orders`]. Does not update the stock row.
    pub(crate) async fn insert_confirmed_order(&self, units: i32, minutes: i32) -> OrderId {
        let id = OrderId::generate();
        confirm(id, units, minutes, &self.order, &self.inventory).await;
        id
    }

    /// Changes rows in the order service's database.
    pub(crate) async fn order_sql(&self, sql: impl Into<String>) {
        change(&self.order, sql.into()).await;
    }

    /// Changes rows in the inventory service's database.
    pub(crate) async fn inventory_sql(&self, sql: impl Into<String>) {
        change(&self.inventory, sql.into()).await;
    }

    pub(crate) async fn audit(&self, timeout: Duration) -> Result<Report, AuditError> {
        audit_prefixed(&self.source, &self.prefix, &self.acknowledged, timeout).await
    }

    /// Returns the violations that an audit without a timeout finds, by check.
    pub(crate) async fn violations(&self) -> Vec<(Check, Vec<Violation>)> {
        let report = self.audit(Duration::ZERO).await.unwrap();
        let named: u64 = report.checks.iter().map(|check| check.first.len() as u64).sum();
        assert_eq!(report.violations(), named);
        let violations = report.checks.into_iter().filter(|check| check.violations > 0);
        violations.map(|check| (check.name, check.first)).collect()
    }

    /// Asserts that an audit finds this violation and no other.
    pub(crate) async fn assert_violation(&self, check: Check, subject: Subject, what: &str) {
        let violations = self.violations().await;
        assert_eq!(violations, [(check, vec![Violation { subject, what: what.to_owned() }])]);
    }

    /// Asserts that an audit finds these violations of one subject, in the order of the report, and no others.
    pub(crate) async fn assert_violations(&self, subject: Subject, found: &[(Check, &str)]) {
        let violation = |what: &str| vec![Violation { subject: subject.clone(), what: what.to_owned() }];
        let expected: Vec<_> = found.iter().map(|(check, what)| (*check, violation(what))).collect();
        assert_eq!(self.violations().await, expected);
    }

    /// Asserts that an audit finds this violation of an order and no other.
    pub(crate) async fn assert_order_violation(&self, check: Check, order: OrderId, what: &str) {
        self.assert_violation(check, Subject::Order(order), what).await;
    }
}

/// Creates two empty databases, and returns them with the prefix of empty topics.
pub(crate) async fn empty_databases() -> (AuditSource, String) {
    let servers = testkit::servers().await;
    let kafka = servers.kafka_bootstrap().to_owned();
    let prefix = EMPTY_TOPICS.get_or_init(|| topics(&kafka)).await.clone();
    let order_database = servers.database("audit_order").await.url().to_owned();
    let inventory_database = servers.database("audit_inventory").await.url().to_owned();
    (AuditSource { order_database, inventory_database, kafka }, prefix)
}

/// Creates topics and returns the prefix of their names.
pub(crate) async fn topics(kafka: &str) -> String {
    let prefix = testkit::unique_prefix();
    topics::create_topics(kafka, &TopicNames::with_prefix(&prefix)).await.unwrap();
    prefix
}

/// Runs a statement and panics if it changes nothing, which is a mistake in the test.
async fn change(database: &PgPool, sql: String) {
    let changed = sqlx::raw_sql(AssertSqlSafe(sql.clone())).execute(database).await;
    let changed = changed.unwrap_or_else(|error| panic!("{sql}: {error}")).rows_affected();
    assert!(changed > 0 || sql.starts_with("ALTER"), "changed nothing: {sql}");
}

/// Returns the subject for a SKU.
pub(crate) fn sku(sku: &str) -> Subject {
    Subject::Sku(sku.to_owned())
}

/// Returns the message for an oversold SKU. `last` holds the latest reservations with their units and minutes.
pub(crate) fn oversold(adjusted: i64, held: i64, last: &[(&str, OrderId, i64, u8)]) -> String {
    let last = last.iter().map(|(what, id, units, at)| format!("{what} {id} with {units} at 2010-12-01T08:{at}:00Z"));
    let last: Vec<String> = last.collect();
    format!(
        "expected live reservations to hold at most {adjusted}, which adjustments add up to, found {held}: oversold by \
         {}; last came {}",
        held - adjusted,
        last.join(", ")
    )
}

/// Orders in every final status, with their reservations and keys.
pub(crate) struct Orders {
    /// CONFIRMED: 2 of A and 1 of B.
    pub(crate) confirmed: OrderId,
    /// CONFIRMED: 1 of A.
    pub(crate) other: OrderId,
    /// REJECTED: 9 of C, with 3 in stock.
    pub(crate) rejected: OrderId,
    /// REJECTED: its reservation for 1 of B expired. The driver got no response.
    pub(crate) expired: OrderId,
    /// CANCELLED: had a reservation for 1 of A.
    pub(crate) cancelled: OrderId,
    /// CANCELLED before its 9 of C were found to exceed the stock. Placed without a key.
    pub(crate) unkeyed: OrderId,
}

impl Default for Orders {
    fn default() -> Self {
        let [confirmed, other, rejected, expired, cancelled, unkeyed] = [0; 6].map(|_| OrderId::generate());
        Self { confirmed, other, rejected, expired, cancelled, unkeyed }
    }
}

impl Orders {
    /// Stores all orders and returns the driver's acknowledgement log.
    async fn store(&self, order: &PgPool, inventory: &PgPool) -> Vec<AcknowledgedOrder> {
        stock(inventory).await;
        let lacked = json!({"reason": "insufficient_stock", "lines": [{"sku": "C", "requested": 9, "available": 3}]});
        let expired = json!({"reason": "reservation_expired"});
        let all = [
            (self.confirmed, 1, lines(&[("A", 2), ("B", 1)]), 610, None, 1),
            (self.other, 1, lines(&[("A", 1)]), 255, None, 1),
            (self.rejected, 2, lines(&[("C", 9)]), 90, Some(lacked.clone()), 2),
            (self.expired, 2, lines(&[("B", 1)]), 100, Some(expired), 3),
            (self.cancelled, 3, lines(&[("A", 1)]), 255, None, 3),
            (self.unkeyed, 3, lines(&[("C", 9)]), 90, Some(lacked), 2),
        ];
        for (minutes, (id, status, lines, total, rejection, reservation)) in (0..).zip(all) {
            let placed = sqlx::query(PLACE).bind(id.as_uuid()).bind(status).bind(&lines).bind(total).bind(rejection);
            placed.execute(order).await.unwrap();
            decide(id, reservation, &lines, minutes, inventory).await;
        }
        self.acknowledge(order).await
    }

    async fn acknowledge(&self, order: &PgPool) -> Vec<AcknowledgedOrder> {
        let keyed = [self.confirmed, self.other, self.rejected, self.expired, self.cancelled];
        let mut entries = Vec::new();
        for (n, id) in keyed.into_iter().enumerate() {
            let key = format!("r1-{n}");
            sqlx::query("INSERT INTO idempotency (key, body_hash, order_id) VALUES ($1, '', $2)")
                .bind(&key)
                .bind(id.as_uuid())
                .execute(order)
                .await
                .unwrap();
            entries.push(AcknowledgedOrder { run: "r1".into(), id: (id != self.expired).then_some(id), key });
        }
        entries.push(AcknowledgedOrder { run: "r1".into(), id: None, key: "r1-lost".into() });
        entries
    }
}

/// Stores a CONFIRMED order for some units of A.
async fn confirm(id: OrderId, units: i32, minutes: i32, order: &PgPool, inventory: &PgPool) {
    let lines = lines(&[("A", units.into())]);
    let placed = sqlx::query(PLACE).bind(id.as_uuid()).bind(1).bind(&lines).bind(255 * units).bind(None::<Value>);
    placed.execute(order).await.unwrap();
    decide(id, 1, &lines, minutes, inventory).await;
}

async fn decide(id: OrderId, status: i32, lines: &Value, minutes: i32, inventory: &PgPool) {
    let decided = sqlx::query(DECIDE).bind(id.as_uuid()).bind(status).bind(without_prices(lines)).bind(minutes);
    decided.execute(inventory).await.unwrap();
}

async fn stock(inventory: &PgPool) {
    for (sku, price, deltas) in PRODUCTS {
        sqlx::query("INSERT INTO products (sku, name, price_minor, currency, version) VALUES ($1, $1, $2, 'GBP', 1)")
            .bind(sku)
            .bind(price)
            .execute(inventory)
            .await
            .unwrap();
        sqlx::query("INSERT INTO stock (sku) VALUES ($1)").bind(sku).execute(inventory).await.unwrap();
        sqlx::query(
            "INSERT INTO stock_adjustments
                (id, sku, delta, reason, available_after, reserved_after, version_after, adjusted_at)
             SELECT gen_random_uuid(), $1, delta, 'count', 0, 0, 0, now() FROM unnest($2::bigint[]) AS delta",
        )
        .bind(sku)
        .bind(deltas)
        .execute(inventory)
        .await
        .unwrap();
    }
}

fn lines(wanted: &[(&str, i64)]) -> Value {
    let price = |sku: &str| PRODUCTS.iter().find(|(known, ..)| *known == sku).unwrap().1;
    let line = |(sku, quantity): &(&str, i64)| {
        let unit_price = json!({"minor": price(sku), "currency": "GBP"});
        json!({"sku": sku, "quantity": quantity, "unit_price": unit_price})
    };
    wanted.iter().map(line).collect()
}

fn without_prices(lines: &Value) -> Value {
    let line = |line: &Value| json!({"sku": line["sku"], "quantity": line["quantity"]});
    lines.as_array().unwrap().iter().map(line).collect()
}
