//! The script that `tidegate env` and `tidegate dev env` print when they fail.
//!
//! `eval "$(tidegate env)"` succeeds if the command prints nothing. The calling script would then
//! continue with its earlier credentials, which can be those of a real AWS account.

use std::io::{self, IsTerminal as _};

use super::inherited_selectors;
use crate::commands::output;

/// The endpoint is not a URL, so a client fails without connecting, and quotes it in its error.
const SETTINGS: [(&str, &str); 7] = [
    ("AWS_ACCESS_KEY_ID", "invalid"),
    ("AWS_SECRET_ACCESS_KEY", "invalid"),
    ("AWS_ENDPOINT_URL", "tidegate-env-failed"),
    ("AWS_CONFIG_FILE", "/dev/null"),
    ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("BOTO_CONFIG", "/dev/null"),
];
/// The variables that point Tidegate's client libraries at an earlier cluster.
const OWN_VARIABLES: [&str; 2] = ["TIDEGATE_AUTHZEN_URL", "TIDEGATE_ENDPOINTS"];

/// Prints a script that leaves AWS clients without credentials or an endpoint, and then fails.
/// Prints nothing to a terminal.
pub fn print_failure() {
    if io::stdout().is_terminal() {
        return;
    }
    let exports = SETTINGS.map(|(name, value)| format!("{name}={value}")).join(" ");
    let unsets: Vec<_> = inherited_selectors().chain(OWN_VARIABLES.map(str::to_owned)).collect();
    // One line also works in an unquoted `eval $(...)`.
    let script = format!("unset {}; export {exports}; false\n", unsets.join(" "));
    let _already_failed = output::print(&script);
}
