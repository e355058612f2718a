//! Violations of the stock, also as concurrent instances cause them that decide without a lock, and by direct
//! reservations, which belong to no order.

use std::time::Duration;

use audit::{Check, Subject};
use contracts::OrderId;
use sqlx::PgPool;

use crate::world::{World, oversold, sku};

#[tokio::test(flavor = "multi_thread")]
async fn an_extra_unit_is_reported() {
    let world = World::new().await;
    world.inventory_sql("UPDATE stock SET available = available + 1 WHERE sku = 'A'").await;
    let found = "expected 5 available and 3 reserved (adjustments add up to 8, live reservations to 3), found 6 and 3";
    world.assert_violation(Check::StockAddsUp, sku("A"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_unit_reserved_without_a_reservation_is_reported() {
    let world = World::new().await;
    world.inventory_sql("UPDATE stock SET available = available - 1, reserved = reserved + 1 WHERE sku = 'B'").await;
    let found = "expected 4 available and 1 reserved (adjustments add up to 5, live reservations to 1), found 3 and 2; \
        lost update: 1 released unit is still counted as reserved";
    world.assert_violation(Check::StockAddsUp, sku("B"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_adjustment_is_reported() {
    let world = World::new().await;
    world.inventory_sql("DELETE FROM stock_adjustments WHERE delta = -2").await;
    let found = "expected 7 available and 3 reserved (adjustments add up to 10, live reservations to 3), found 5 and 3";
    world.assert_violation(Check::StockAddsUp, sku("A"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_stock_row_is_reported() {
    let world = World::new().await;
    world.inventory_sql("DELETE FROM stock WHERE sku = 'C'").await;
    let found = "expected a row of stock, found none, though adjustments add up to 3";
    world.assert_violation(Check::StockAddsUp, sku("C"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reservation_for_an_unknown_sku_is_reported() {
    let world = World::new().await;
    let (id, lines) = (world.orders.other, r#"'[{"sku": "Z", "quantity": 1}]'"#);
    world
        .order_sql(format!("UPDATE orders SET lines = jsonb_set(lines, '{{0,sku}}', '\"Z\"') WHERE id = '{id}'"))
        .await;
    world.inventory_sql(format!("UPDATE reservations SET lines = {lines} WHERE order_id = '{id}'")).await;
    world.update_stock().await;
    let no_row = "expected a row of stock, found none, though live reservations hold 1";
    let oversold = oversold(0, 1, &[("order", id, 1, 27)]);
    world.assert_violations(sku("Z"), &[(Check::StockAddsUp, no_row), (Check::StockNotOversold, &oversold)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn negative_stock_is_reported() {
    let world = World::new().await;
    // A constraint of the table prevents this otherwise.
    world.inventory_sql("ALTER TABLE stock DROP CONSTRAINT stock_available_check").await;
    world.inventory_sql("UPDATE stock_adjustments SET delta = 1 WHERE delta = 10").await;
    world.update_stock().await;
    let negative = "expected neither below 0, found -4 available and 3 reserved";
    let oversold = oversold(-1, 3, &[("order", world.orders.other, 1, 27), ("order", world.orders.confirmed, 2, 26)]);
    world
        .assert_violations(sku("A"), &[(Check::StockNotNegative, negative), (Check::StockNotOversold, &oversold)])
        .await;
}

/// Reads the stock of A, as an instance does before it decides.
async fn read_stock(inventory: &PgPool) -> (i64, i64) {
    sqlx::query_as("SELECT available, reserved FROM stock WHERE sku = 'A'").fetch_one(inventory).await.unwrap()
}

/// Writes the stock as an instance does that has reserved some units, overwriting any change since its read.
async fn write_stock(world: &World, (available, reserved): (i64, i64), units: i64) {
    let (available, reserved) = (available - units, reserved + units);
    world
        .inventory_sql(format!("UPDATE stock SET available = {available}, reserved = {reserved} WHERE sku = 'A'"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_update_is_reported_before_anything_is_oversold() {
    let world = World::new().await;
    let (one, other) = (read_stock(&world.inventory).await, read_stock(&world.inventory).await);
    world.insert_confirmed_order(1, 10).await;
    write_stock(&world, one, 1).await;
    world.insert_confirmed_order(2, 10).await;
    write_stock(&world, other, 2).await;
    let found = "expected 2 available and 6 reserved (adjustments add up to 8, live reservations to 6), found 3 and 5; \
        lost update: 1 reserved unit is still counted as available";
    world.assert_violation(Check::StockAddsUp, sku("A"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn units_sold_twice_are_reported_with_their_orders() {
    let world = World::new().await;
    let (one, other) = (read_stock(&world.inventory).await, read_stock(&world.inventory).await);
    let first = world.insert_confirmed_order(3, 10).await;
    write_stock(&world, one, 3).await;
    let second = world.insert_confirmed_order(2, 11).await;
    let third = world.insert_confirmed_order(2, 12).await;
    write_stock(&world, other, 4).await;
    let lost = "expected -2 available and 10 reserved (adjustments add up to 8, live reservations to 10), found 1 and \
        7; lost update: 3 reserved units are still counted as available";
    let found = oversold(8, 10, &[("order", third, 2, 38)]);
    world.assert_violations(sku("A"), &[(Check::StockAddsUp, lost), (Check::StockNotOversold, &found)]).await;

    // With less stock, more of the orders exceed it.
    world.inventory_sql("UPDATE stock_adjustments SET delta = 8 WHERE delta = 10").await;
    let lost =
        "expected -4 available and 10 reserved (adjustments add up to 6, live reservations to 10), found 1 and 7";
    let found = oversold(6, 10, &[("order", third, 2, 38), ("order", second, 2, 37)]);
    world.assert_violations(sku("A"), &[(Check::StockAddsUp, lost), (Check::StockNotOversold, &found)]).await;
    world.inventory_sql("UPDATE stock_adjustments SET delta = 7 WHERE delta = 8").await;
    let lost =
        "expected -5 available and 10 reserved (adjustments add up to 5, live reservations to 10), found 1 and 7";
    let found = oversold(5, 10, &[("order", third, 2, 38), ("order", second, 2, 37), ("order", first, 3, 36)]);
    world.assert_violations(sku("A"), &[(Check::StockAddsUp, lost), (Check::StockNotOversold, &found)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_oversold_units_is_reported_as_text_and_json() {
    let world = World::new().await;
    for minutes in 10..20 {
        world.insert_confirmed_order(1, minutes).await;
    }
    let report = world.audit(Duration::ZERO).await.unwrap();
    assert!(!report.passed());
    assert_eq!(report.counts.oversold, 5);
    let text = report.to_string();
    assert!(text.contains("with 4 adjustments, oversold by 5\n"), "{text}");
    assert!(text.contains("stock_not_oversold                   1 failed"), "{text}");
    let json = serde_json::to_value(&report).unwrap();
    let check = json["checks"].as_array().unwrap().iter().find(|check| check["name"] == "stock_not_oversold").unwrap();
    assert_eq!((&json["counts"]["oversold"], &check["violations"]), (&5.into(), &1.into()));
    let what = check["first"][0]["what"].as_str().unwrap();
    assert!(
        what.contains("found 13: oversold by 5; last came order ") && what.matches("with 1 at").count() == 5,
        "{what}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn released_and_rejected_reservations_do_not_count() {
    let world = World::new().await;
    let [cancelled, rejected] = [world.orders.cancelled, world.orders.rejected];
    let lines = r#"lines = '[{"sku": "C", "quantity": 900}]'"#;
    world
        .inventory_sql(format!("UPDATE reservations SET {lines} WHERE order_id IN ('{cancelled}', '{rejected}')"))
        .await;
    assert_eq!(world.violations().await, []);
}

impl World {
    /// Inserts a HELD direct reservation for some units of A. Does not update the stock row.
    async fn insert_direct_reservation(&self, units: i64) -> OrderId {
        let id = OrderId::generate();
        let lines = format!(r#"'[{{"sku": "A", "quantity": {units}}}]'"#);
        self.inventory_sql(format!(
            "INSERT INTO reservations (order_id, status, lines, decided_at, direct)
             VALUES ('{id}', 0, {lines}, '2010-12-01T08:55:00Z', true)"
        ))
        .await;
        id
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_reservations_need_no_order_and_are_counted() {
    let world = World::new().await;
    world.insert_direct_reservation(2).await;
    world.insert_direct_reservation(3).await;
    world.update_stock().await;
    let report = world.audit(Duration::ZERO).await.unwrap();
    assert!(report.passed(), "{report}");
    assert_eq!((report.counts.reservations.total(), report.counts.reservations.direct), (8, 2));
    let counts = "reservations              8  2 confirmed, 2 held, 2 rejected, 2 released, 2 without an order\n";
    assert!(report.to_string().contains(counts), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_reservations_count_as_reserved_stock() {
    let world = World::new().await;
    world.insert_direct_reservation(2).await;
    let found = "expected 3 available and 5 reserved (adjustments add up to 8, live reservations to 5), found 5 and 3; \
        lost update: 2 reserved units are still counted as available";
    world.assert_violation(Check::StockAddsUp, sku("A"), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn direct_reservations_can_oversell() {
    let world = World::new().await;
    let id = world.insert_direct_reservation(6).await;
    let lost = "expected -1 available and 9 reserved (adjustments add up to 8, live reservations to 9), found 5 and 3; \
        lost update: 6 reserved units are still counted as available";
    let found = oversold(8, 9, &[("direct reservation", id, 6, 55)]);
    world.assert_violations(sku("A"), &[(Check::StockAddsUp, lost), (Check::StockNotOversold, &found)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_reservation_with_an_order_is_reported() {
    let world = World::new().await;
    let id = world.orders.other;
    world.inventory_sql(format!("UPDATE reservations SET direct = true WHERE order_id = '{id}'")).await;
    let found = "expected no order for a direct reservation, found a CONFIRMED one";
    world.assert_violation(Check::ReservationHasOrder, Subject::Order(id), found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_other_reservation_needs_an_order() {
    let world = World::new().await;
    let id = world.insert_direct_reservation(1).await;
    world.update_stock().await;
    world.inventory_sql(format!("UPDATE reservations SET direct = false WHERE order_id = '{id}'")).await;
    world
        .assert_order_violation(Check::ReservationHasOrder, id, "expected an order, found only a HELD reservation")
        .await;
}
