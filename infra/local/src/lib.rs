#![doc = include_str!("../README.md")]

mod account;
pub mod coordinators;
pub mod data_folder;
mod folder;
pub mod install;
pub mod ports;
pub mod process;
pub mod programs;
mod readiness;
mod secrets;
pub mod servers;
pub mod shop;
pub mod test_run;
pub mod trace_store;
