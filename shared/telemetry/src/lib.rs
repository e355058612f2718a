#![doc = include_str!("../README.md")]

pub mod attribute;
pub mod baggage;
pub mod context;
pub mod export;
pub mod logs;
mod metric_definitions;
pub mod metrics;
pub mod names;
mod protobuf;
pub mod sampling;
mod setup;
pub mod spans;

pub use setup::{Error, TelemetryConfig, TelemetryGuard, init};
