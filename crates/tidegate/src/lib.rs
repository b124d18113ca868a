//! The commands of the one executable: `node`, `dev`, `demo`, and the client's.
//!
//! A library, so that it is compiled while the last of what it needs still is.

mod check;
mod commands;
mod dev;
mod http;
mod login;
mod metadata;
mod profile;

use std::process::ExitCode;

/// Any error that is reported to the user.
pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Runs the command that the process was started with.
pub async fn run() -> ExitCode {
    // Connections and the store share the process's descriptors, and the usual soft limit of 1,024 is for programs that call select(2).
    // Where it can't be raised the process runs with what it has.
    let _descriptors = rlimit::increase_nofile_limit(u64::MAX).unwrap_or(0);
    commands::run(std::env::args_os()).await
}
