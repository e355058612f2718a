//! Tests of the driver against an HTTP server that can stall, fail and close connections.
#![expect(clippy::unwrap_used, reason = "tests panic on failure, also in helper functions")]

mod consistency;
mod failures;
mod file_formats;
mod flash_sale;
mod load_runs;
mod reading;
mod retail;
mod server;
