//! The `OpenID` `AuthZEN` Authorization API 1.0, mapped onto IAM requests. It does no I/O.
//!
//! - [`Route::parse`] reads a URL's path. Its [`Scope`] selects how names become ARNs and actions.
//! - [`Request::parse`] turns a body into one [`Evaluation`] per item.
//! - [`encode_response`] encodes the decisions, and [`http_status`] classifies errors.
//!
//! `docs/guides/authzen.md` describes the mapping.
//!
//! # Invariants
//!
//! - Under a service's base URL, a resource's ARN always has that service, the caller's account and
//!   the request's resource type. No ID is read as an ARN.
//! - The subject is never empty, so it never defaults to the caller.
//! - Only the subject's properties can set a condition key that describes the principal, and no
//!   member can replace a key that another part of the request sets.
//! - Policies see a scalar and an array of one under the same keys.
//! - An error is never encoded as an allow, or as a deny without an `error` member.

mod json;
mod properties;
mod request;
mod response;
mod route;

use tidegate_service::{Reason, ServiceError};

pub use request::{Account, Evaluation, Mode, Principal, Request};
pub use response::{Metadata, Outcome, Statement, encode_response, error_header, http_status};
pub use route::{Endpoint, Route, Scope, discovery_document};

/// The audience that a bearer token must have.
pub const AUDIENCE: &str = "tidegate-authzen";

/// The media type of requests and responses.
pub const CONTENT_TYPE: &str = "application/json";

/// Checks the `Content-Type` header of a request.
///
/// # Errors
/// `ValidationError` unless it is JSON.
pub fn check_content_type(header: Option<&str>) -> Result<(), ServiceError> {
    let media_type = header.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if media_type.eq_ignore_ascii_case(CONTENT_TYPE) {
        return Ok(());
    }
    Err(invalid(format!("the Content-Type must be {CONTENT_TYPE}")))
}

/// How much of an invalid value an error message repeats.
const QUOTED_CHARS: usize = 100;

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

fn quote(text: &str) -> String {
    format!("`{}`", text.chars().take(QUOTED_CHARS).collect::<String>())
}

/// Returns true if `name` is valid for an IAM user or role.
fn is_entity_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte))
}
