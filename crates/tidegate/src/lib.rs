//! The `tidegate` command line. It runs the servers (`node`, `gateway`, `serve`, `agent`) itself,
//! and passes the other commands to `tidegate-cli` and `tidegate-dev`.
//!
//! [`run`], the only entry point, parses the arguments, runs the command and returns the exit code.
//! This is a library so that Cargo can compile it while its dependencies are in code generation.

mod commands;

use std::process::ExitCode;

/// Parses the process's arguments and runs the command.
///
/// # Panics
///
/// Panics if the async runtime cannot be started.
#[tokio::main]
pub async fn run() -> ExitCode {
    // Connections and the store both need file descriptors, and the usual soft limit of 1,024
    // exists only for select(2). If it cannot be raised, continue with the current limit.
    let _descriptors = rlimit::increase_nofile_limit(u64::MAX).unwrap_or(0);
    commands::run(std::env::args_os()).await
}
