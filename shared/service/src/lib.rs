#![doc = include_str!("../README.md")]

pub mod body;
pub mod config;
pub mod consistency;
pub mod coordination_client;
pub mod env;
pub mod group_commit;
pub mod health;
pub mod http;
pub mod idempotency;
mod metric_definitions;
pub mod middleware;
pub mod parameters;
pub mod problem;
mod retry;
mod run;

pub use coordination_client::CoordinationClient;
pub use http::Resource;
/// The global allocator of all services. Requests make many small allocations, which other threads free in a different
/// order. With the C library's allocator, the order service spent a third of its processor time on them.
pub use mimalloc::MiMalloc as Allocator;
pub use retry::retry_until_available;
pub use run::{Application, raise_open_file_limit, run};
