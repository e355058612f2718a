//! Integration tests with real memcached servers and coordinators.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod env;
mod load_races;
mod model;
mod outages;
mod policy_switch;
mod read;
mod read_through;
mod shared_loads;
mod spans_and_metrics;
mod stale_values;

/// The roles of child processes, which run only this test.
mod child {
    use testkit::child::role;

    use crate::{shared_loads, spans_and_metrics};

    /// Runs the role of a child process. Does nothing in the test process itself.
    #[test]
    fn child() {
        let Some(role) = role() else { return };
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let words: Vec<&str> = role.split(' ').collect();
        match words.as_slice() {
            ["load", address] => shared_loads::load_forever(&runtime, address),
            ["telemetry", address] => spans_and_metrics::record_telemetry(&runtime, address),
            other => panic!("unknown role {other:?}"),
        }
    }
}
