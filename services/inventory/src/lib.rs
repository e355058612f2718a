#![doc = include_str!("../README.md")]

pub mod app;
mod catalogue;
pub mod config;
pub mod domain;
pub mod locking;
mod metric_definitions;
pub mod operations;
pub mod order_events;
pub mod reserver;
pub mod routes;
pub mod store;
pub mod sweep;

use std::process::ExitCode;

use coordination::Name;

/// Name of the service in service discovery, and prefix of its live settings and elections.
pub const SERVICE: Name = Name::literal("inventory");

/// CloudEvents `source` of the events that this service publishes.
pub const SOURCE: &str = "/plumbline/inventory";

/// Runs the inventory service as this process.
pub fn main() -> ExitCode {
    service::run::<app::App>()
}
