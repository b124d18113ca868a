//! Operations that a proxy or an API server calls with the credentials of its own client.
//!
//! The caller itself is not authenticated, so a response reveals nothing unless those credentials
//! are valid.

use super::operation;
use crate::operation::Operation;

/// Kubernetes' authentication webhook.
pub const TOKEN_REVIEW: Operation = operation!(Tidegate, TokenReview, Decision, Unsigned);
/// Envoy's external authorization.
pub const EXT_AUTHZ: Operation = operation!(Tidegate, ExtAuthz, Decision, Unsigned);

/// Every such operation.
pub static OPERATIONS: &[Operation] = &[TOKEN_REVIEW, EXT_AUTHZ];
