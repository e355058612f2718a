#![doc = include_str!("../../README.md")]

mod cargo_metadata;
mod dependencies;
mod external_crates;
mod line_endings;
mod metrics;
