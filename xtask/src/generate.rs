//! `cargo xtask generate`: writes the Rust code of the protocol files into `crates/proto`.

use std::{path::Path, process::Command};

/// Makes the test write the files that it otherwise checks.
const WRITE: &str = "TIDEGATE_GENERATE";

/// Lets the test `protocol` write the code. A test does it so that the protocol compiler is a
/// dependency of tests alone, and the other commands of this tool start without it.
pub(crate) fn generate(root: &Path) -> bool {
    let status = Command::new("cargo")
        .args(["test", "--quiet", "--workspace", "--test", "protocol"])
        .env(WRITE, "1")
        .current_dir(root)
        .status();
    status.is_ok_and(|status| status.success())
}
