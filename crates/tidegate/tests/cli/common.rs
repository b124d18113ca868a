//! Shared helpers for the CLI tests.

use std::{path::Path, process::Command};

/// Runs `tidegate` in `dir`, and returns the exit code, stdout and stderr.
pub(crate) fn run(dir: &Path, args: &str) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_tidegate"))
        .args(args.split(' '))
        .current_dir(dir)
        .env_remove("TIDEGATE_OUTPUT")
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}
