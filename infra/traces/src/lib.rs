#![doc = include_str!("../README.md")]

pub mod app;
pub mod config;
mod cors;
mod http;
mod jaeger;
pub mod journal;
mod otlp;
pub mod protobuf;
mod query_endpoint;
pub mod store;

pub use self::app::main;
