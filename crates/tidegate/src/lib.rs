//! The subcommands of the `tidegate` executable: `node`, `dev`, `demo` and the API client commands.
//!
//! This is a library so that Cargo can start compiling it before its dependencies have finished
//! code generation. [`run`] is the only entry point.

mod check;
mod commands;
mod dev;
mod http;
mod login;
mod metadata;
mod profile;

use std::process::ExitCode;

/// An error to report to the user.
pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Parses the process's arguments and runs the command.
pub async fn run() -> ExitCode {
    // Connections and the store both need file descriptors, and the usual soft limit of 1,024
    // exists only for select(2). If it cannot be raised, continue with the current limit.
    let _descriptors = rlimit::increase_nofile_limit(u64::MAX).unwrap_or(0);
    commands::run(std::env::args_os()).await
}
