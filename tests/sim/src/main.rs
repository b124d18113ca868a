//! `tidegate-sim`: simulates a cluster from a seed and reports invariant violations.

mod cli;

use std::process::ExitCode;

// Runs are dominated by small, short-lived allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::run()
}
