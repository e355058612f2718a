//! Lists of orders.

use std::collections::HashSet;

use contracts::{
    OrderId,
    order::{Order, OrderStatus},
    rest::Page,
};
use serde_json::json;

use crate::env::{TestClient, TestEnv};

#[tokio::test(flavor = "multi_thread")]
async fn pages_list_orders_oldest_first() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let mut placed = Vec::new();
    for _ in 0..7 {
        placed.push(order_service.place(&[("A", 1)]).await);
    }
    let first: Page<Order> = order_service.get("/orders?limit=3").await.json();
    assert_eq!(first.items, placed[..3]);
    let second: Page<Order> =
        order_service.get(&format!("/orders?limit=4&cursor={}", first.next_cursor.unwrap())).await.json();
    assert_eq!(second.items, placed[3..]);
    assert_eq!(second.next_cursor, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_apply_together() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let mut orders = Vec::new();
    for n in 0..6 {
        let body = json!({"customer_id": format!("c{}", n % 2), "lines": [{"sku": "A", "quantity": 1}]});
        orders.push(order_service.post(&body, &[]).await.order(202));
    }
    for order in &orders[..2] {
        env.inventory.reserves(order).await;
        order_service.wait_for_status(order.id, OrderStatus::Confirmed).await;
    }
    let middle = orders[2].placed_at;
    let expected = [
        ("customer_id=c0".to_owned(), vec![0, 2, 4]),
        ("customer_id=nobody".to_owned(), vec![]),
        ("status=CONFIRMED".to_owned(), vec![0, 1]),
        ("status=REJECTED".to_owned(), vec![]),
        ("status=PENDING&customer_id=c1".to_owned(), vec![3, 5]),
        (format!("placed_after={middle}"), vec![3, 4, 5]),
        (format!("placed_after={middle}&customer_id=c1&status=PENDING"), vec![3, 5]),
        ("placed_after=1901-01-01T00:00:00Z".to_owned(), vec![0, 1, 2, 3, 4, 5]),
        ("placed_after=2999-01-01T00:00:00%2B01:00".to_owned(), vec![]),
    ];
    for (filters, numbers) in expected {
        let expected_ids: Vec<OrderId> = numbers.into_iter().map(|n: usize| orders[n].id).collect();
        assert_eq!(all(&order_service, &filters, 1000).await, expected_ids, "{filters}");
        assert_eq!(all(&order_service, &filters, 1).await, expected_ids, "{filters}, one by one");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn paging_while_orders_arrive_returns_each_once() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let client = order_service.client.clone();
    let placing = tokio::spawn(async move {
        let mut placed = Vec::new();
        for _ in 0..60 {
            placed.push(client.place(&[("A", 1)]).await.id);
        }
        placed
    });
    // The orders are placed one after another, so none can appear before a cursor that was already returned.
    let (mut listed, mut cursor) = (Vec::new(), String::new());
    while listed.len() < 60 {
        let page: Page<Order> = order_service.get(&format!("/orders?limit=7{cursor}")).await.json();
        listed.extend(page.items.iter().map(|order| order.id));
        if let Some(last) = listed.last() {
            cursor = format!("&cursor={last}");
        }
    }
    assert_eq!(listed, placing.await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rare_status_is_found_among_many_orders() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    // More than two search windows of decided orders, followed by two pending ones.
    sqlx::query(
        "INSERT INTO orders (id, status, lines, total_minor, currency, placed_at, decided_at)
         SELECT lpad(to_hex(n), 32, '0')::uuid, 1, '[]', 1, 'GBP', now(), now() FROM generate_series(1, 45000) AS n",
    )
    .execute(&env.database)
    .await
    .unwrap();
    let pending = [order_service.place(&[("A", 1)]).await.id, order_service.place(&[("A", 1)]).await.id];
    assert_eq!(all(&order_service, "status=PENDING", 1000).await, pending);
    assert_eq!(all(&order_service, "status=PENDING", 1).await, pending);
    let confirmed = all(&order_service, "status=CONFIRMED", 1000).await;
    assert_eq!((confirmed.len(), confirmed.iter().collect::<HashSet<_>>().len()), (45_000, 45_000));
}

/// Returns the ids of all orders in a list, page by page.
async fn all(client: &TestClient, filters: &str, limit: u16) -> Vec<OrderId> {
    let (mut ids, mut cursor) = (Vec::new(), String::new());
    loop {
        let response = client.get(&format!("/orders?{filters}&limit={limit}{cursor}")).await;
        assert_eq!(response.status, 200, "{response}");
        let page: Page<Order> = response.json();
        assert!(page.items.len() <= usize::from(limit));
        ids.extend(page.items.into_iter().map(|order| order.id));
        match page.next_cursor {
            Some(next) => cursor = format!("&cursor={next}"),
            None => return ids,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_are_listed_newest_first_on_request() {
    let env = TestEnv::new().await;
    let instance = env.instance().await;
    let mut expected = Vec::new();
    for _ in 0..3 {
        expected.insert(0, instance.place(&[("A", 1)]).await);
    }
    for filter in ["", "&status=PENDING&customer_id=17850&placed_after=2020-01-01T00:00:00Z"] {
        let path = format!("/orders?sort=newest&limit=2{filter}");
        let first: Page<Order> = instance.get(&path).await.json();
        let last: Page<Order> = instance.get(&format!("{path}&cursor={}", first.next_cursor.unwrap())).await.json();
        assert_eq!(([first.items, last.items].concat(), last.next_cursor), (expected.clone(), None));
    }
    instance.get("/orders?sort=up").await.problem(400);
}
