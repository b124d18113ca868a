//! The `tidegate` executable.

use std::process::ExitCode;

/// Nodes make many small, short-lived allocations. The system allocator took a fifth of their CPU
/// time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tidegate_commands::run()
}
