//! Metrics of this crate, besides those of its exporters.

use std::{sync::LazyLock, time::Duration};

use opentelemetry::{KeyValue, global, metrics::Histogram};

use crate::names::{ERROR_TYPE, db};

static STATEMENTS: LazyLock<Histogram<f64>> = LazyLock::new(|| {
    global::meter("plumbline.telemetry")
        .f64_histogram("db.client.operation.duration")
        .with_description("Duration of database statements")
        .with_unit("s")
        .build()
});

pub(crate) fn record_statement(summary: &'static str, duration: Duration, failed: bool) {
    let attributes = [
        KeyValue::new(db::SYSTEM_NAME, db::POSTGRESQL),
        KeyValue::new(db::QUERY_SUMMARY, summary),
        KeyValue::new(ERROR_TYPE, "database"),
    ];
    STATEMENTS.record(duration.as_secs_f64(), if failed { &attributes } else { &attributes[..2] });
}
