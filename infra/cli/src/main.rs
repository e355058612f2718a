#![doc = include_str!("../README.md")]

mod cli;
mod commands;
mod completion;
mod control;
mod cpu_time;
mod data_folder;
mod detached;
mod error;
mod file_options;
mod interrupt;
mod output;
mod shop_options;
mod start_options;
mod supervisor;
mod temporary_settings;
mod undo;

use std::{env, path::Path, process::ExitCode};

use clap::Parser;

pub(crate) use self::error::CommandError;

#[global_allocator]
static ALLOCATOR: service::Allocator = service::Allocator;

fn main() -> ExitCode {
    // Servers inherit the limit.
    service::raise_open_file_limit();
    run_by_name().unwrap_or_else(|| {
        completion::answer_shell();
        command_line()
    })
}

#[tokio::main]
async fn command_line() -> ExitCode {
    let cli = cli::Cli::parse();
    match cli.run().await {
        Ok(code) => code,
        // The reader closed the pipe, as in `./plumbline logs | head`.
        Err(error) if error.is_broken_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            output::error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Runs the program whose name this process was started with, or returns `None` if it is the command line.
///
/// One binary contains all programs, so that a first build links and optimizes their common dependencies once.
fn run_by_name() -> Option<ExitCode> {
    let started_as = env::args_os().next()?;
    let program = find(Path::new(&started_as).file_name()?.to_str()?)?;
    Some(program())
}

fn find(name: &str) -> Option<fn() -> ExitCode> {
    match name {
        "plumbline-order" => Some(order::main),
        "plumbline-inventory" => Some(inventory::main),
        "plumbline-recommendation" => Some(recommendation::main),
        "plumbline-coordinator" => Some(coordinator::main),
        "plumbline-traces" => Some(traces::main),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_linked_name_selects_a_program() {
        assert!(local::programs::NAMES.iter().all(|name| find(name).is_some()));
        assert!(find("plumbline").is_none());
    }
}
