//! The `tidegate` command line. It runs the servers (`node`, `gateway`, `serve`, `agent`) itself,
//! and passes the other commands to `tidegate-cli` and `tidegate-dev`.
//!
//! [`run`], the only entry point, parses the arguments, runs the command and returns the exit code.
//! This is a library so that Cargo can compile it while its dependencies are in code generation.

mod commands;

use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
    time::Duration,
};

use tidegate_cli::{BoxError, commands::report::report};
use tidegate_net::telemetry::stderr;
use tokio::runtime::Runtime;

use crate::commands::Outcome;

/// How long a restart waits for the runtime's threads, some of which may be waiting for the disk.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Parses the process's arguments and runs the command.
pub fn run() -> ExitCode {
    // Connections and the store both need file descriptors, and the usual soft limit of 1,024
    // exists only for select(2). If it cannot be raised, continue with the current limit.
    let _descriptors = rlimit::increase_nofile_limit(u64::MAX).unwrap_or(0);
    run_or_restart().unwrap_or_else(|error| {
        let code = report(&BoxError::from(error));
        stderr::flush();
        code
    })
}

/// Runs the command. If a node must restart, re-executes the program so that no state survives.
fn run_or_restart() -> io::Result<ExitCode> {
    let runtime = Runtime::new()?;
    if let Outcome::Exit(code) = runtime.block_on(commands::run(std::env::args_os())) {
        return Ok(code);
    }
    // `exec` first stops ignoring SIGPIPE, so a task that then wrote to a closed connection would
    // kill the process.
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    Err(Command::new(std::env::current_exe()?).args(std::env::args_os().skip(1)).exec())
}
