//! The parts of an S3 URL that Signature Version 2 must cover.

use http::request::Parts;
use tidegate_base::UnixMillis;

use super::{fields, operation::Operation, uri};
use crate::{
    Error,
    signature::{self, Parsed},
};

/// Like [`signature::parse`], for a request that [`signature::is_version_2`]. `domains` are the
/// gateway's host names, and `region` is its S3 region.
///
/// # Errors
///
/// Fails if the signature is malformed or ambiguous, if the URL has expired or is valid for more
/// than seven more days, or if a parameter that affects the request is not signed.
pub fn parse_version_2(
    raw: &Parts,
    domains: &[String],
    region: &str,
    now: UnixMillis,
) -> Result<Parsed, Error> {
    signature::parse_url(raw, path_style(raw, domains)?, has_effect, region, now)
}

/// Returns the path that the request would have in path style. The key keeps its encoding, and a
/// bucket without a key ends with a slash.
fn path_style(head: &Parts, domains: &[String]) -> Result<String, Error> {
    let (host, path) = (uri::host(head)?, head.uri.path());
    let path = match uri::virtual_bucket(&host, domains) {
        Some(bucket) => format!("/{bucket}{path}"),
        None => path.to_owned(),
    };
    let is_bucket = path.len() > 1 && path.matches('/').count() == 1;
    Ok(if is_bucket { path + "/" } else { path })
}

/// Returns true if a query parameter selects an operation, or is an argument of one.
fn has_effect(name: &str) -> bool {
    // SDKs add `encoding-type` to every listing. It changes only how keys are written. No
    // permission depends on `id`, which matters only with the signed parameter `inventory`.
    !matches!(name, "encoding-type" | "id")
        && Operation::ALL.iter().any(|operation| fields::accepts_parameter(*operation, name))
}
