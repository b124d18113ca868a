//! `cargo xtask generate`: derives the Rust code in `crates/base/proto`, the action catalog and the
//! permissions reference from the `.proto` files.

use std::{path::Path, process::Command};

/// Makes the test write the files instead of checking them.
const WRITE: &str = "TIDEGATE_GENERATE";

/// Runs the `protocol` test in write mode. Using a test keeps the protobuf compiler a
/// dev-dependency, so the other commands do not have to build it.
pub(crate) fn generate(root: &Path) -> bool {
    let status = Command::new("cargo")
        .args(["test", "--quiet", "--workspace", "--test", "protocol"])
        .env(WRITE, "1")
        .current_dir(root)
        .status();
    status.is_ok_and(|status| status.success())
}
