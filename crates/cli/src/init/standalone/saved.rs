//! The settings that `tidegate restore` leaves in the directory of `tidegate serve`.
//!
//! Each setting has the name of its environment variable, so that a new flag needs no code here.

use std::{collections::BTreeMap, path::Path};

use super::check_permissions;
use crate::{
    BoxError,
    files::{exists, read_in},
    redact,
};

/// The file with the settings.
pub(crate) const SETTINGS: &str = "serve.toml";
/// The directory with the files that they name.
pub(crate) const FILES: &str = "serve";
/// The first lines of [`SETTINGS`].
pub(crate) const HEADER: &str = "\
    # The settings of `tidegate serve`, from a backup. Flags and variables take precedence.\n\
    # With --upstream, this file is ignored.\n";

/// The variables that locate an S3 bucket for backups, and give access to it.
pub const BUCKET_VARIABLES: [&str; 8] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "AWS_ALLOW_HTTP",
];
/// The variable of `--private-providers`.
pub const PRIVATE_PROVIDERS_VARIABLE: &str = "TIDEGATE_SERVE_PRIVATE_PROVIDERS";
const PREFIXES: [&str; 3] = ["TIDEGATE_GATEWAY_", "TIDEGATE_UPSTREAM_", "TIDEGATE_SERVE_"];

/// Returns true if a backup may set this environment variable.
pub fn is_setting(name: &str) -> bool {
    let is_plain = name.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_');
    let is_own = PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    (is_plain && is_own && name != "TIDEGATE_SERVE_DIR") || BUCKET_VARIABLES.contains(&name)
}

/// Reads the settings in `dir`. They are empty unless it was restored.
pub fn read(dir: &Path) -> Result<BTreeMap<String, String>, BoxError> {
    let path = dir.join(SETTINGS);
    if !exists(&path) {
        return Ok(BTreeMap::new());
    }
    check_permissions(dir)?;
    let invalid = |reason: &str| format!("invalid settings `{}`: {reason}", path.display());
    let values: BTreeMap<String, String> =
        redact::parse_toml(&read_in(dir, &path)?).map_err(|reason| invalid(&reason))?;
    if !values.keys().all(|name| is_setting(name)) {
        return Err(invalid("each name must be a variable in `tidegate serve --help`").into());
    }
    Ok(values)
}
