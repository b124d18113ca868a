//! `cargo demo`: runs `tidegate demo` with the given arguments.
//!
//! This is a test target because only those are built with the same features as the tests. The two
//! commands therefore share all their artifacts. `cargo test` itself does not run it.

use std::{
    io,
    process::{Command, ExitCode},
};

fn main() -> io::Result<ExitCode> {
    let mut demo = Command::new(env!("CARGO_BIN_EXE_tidegate"));
    let status = demo.arg("demo").args(std::env::args_os().skip(1)).status()?;
    Ok(if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
