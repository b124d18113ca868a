//! The one table from errors to gRPC statuses.

use tidegate_service::{Reason, ServiceError};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The domain of `google.rpc.ErrorInfo`.
const DOMAIN: &str = "tidegate.dev";
/// The maximum length of a status message. Clients discard a status whose trailers exceed 8 KiB,
/// and those contain the message twice: percent-encoded, and in base64.
const MESSAGE_BYTES_MAX: usize = 1_536;
/// The maximum length of the details of a signature mismatch. In base64, they must fit in the 4 KiB
/// that nginx allows for all response headers by default.
const SIGNATURE_DETAILS_BYTES_MAX: usize = 2 << 10;

fn code(reason: Reason) -> Code {
    match reason {
        Reason::MissingAuthenticationToken
        | Reason::IncompleteSignature
        | Reason::SignatureDoesNotMatch
        | Reason::InvalidClientTokenId
        | Reason::RequestTimeTooSkewed
        | Reason::ExpiredToken
        | Reason::SessionRevoked => Code::Unauthenticated,
        Reason::AccessDenied | Reason::Quarantined | Reason::InvalidAuthenticationCode => {
            Code::PermissionDenied
        }
        Reason::NoSuchEntity | Reason::AccountNotFound => Code::NotFound,
        Reason::EntityAlreadyExists => Code::AlreadyExists,
        Reason::DeleteConflict
        | Reason::NotYetPropagated
        | Reason::TooStale
        | Reason::DevelopmentOnly
        | Reason::PositionDropped
        | Reason::UnmodifiableEntity => Code::FailedPrecondition,
        Reason::LimitExceeded | Reason::DiskFull | Reason::TooLarge => Code::ResourceExhausted,
        Reason::MalformedPolicyDocument
        | Reason::PasswordPolicyViolation
        | Reason::UnsupportedPolicy
        | Reason::ValidationError
        | Reason::InvalidToken
        | Reason::IdempotencyMismatch => Code::InvalidArgument,
        Reason::ConcurrentModification | Reason::EntityTemporarilyUnmodifiable => Code::Aborted,
        Reason::NoQuorum | Reason::Overloaded | Reason::NotReady | Reason::AccountFenced => {
            Code::Unavailable
        }
        Reason::UnknownOutcome => Code::DeadlineExceeded,
        Reason::Internal => Code::Internal,
    }
}

/// Shortens `message` to fit in a status.
pub fn status_message(message: &str) -> String {
    tidegate_audit::elide(message, MESSAGE_BYTES_MAX)
}

/// Returns the status of an error, with `google.rpc.ErrorInfo`.
pub fn to_status(error: &ServiceError, message: &str) -> Status {
    Status::with_error_details(code(error.reason), status_message(message), error_info(error))
}

/// Like [`to_status`], for a signature mismatch. Adds `signature_details` as
/// `google.rpc.DebugInfo`, unless they are too large. Never log the result.
pub fn to_mismatch_status(error: &ServiceError, message: &str, signature_details: &str) -> Status {
    let mut details = error_info(error);
    if signature_details.len() <= SIGNATURE_DETAILS_BYTES_MAX {
        details.set_debug_info(Vec::new(), signature_details);
    }
    Status::with_error_details(code(error.reason), status_message(message), details)
}

#[expect(clippy::disallowed_types, reason = "tonic-types takes a HashMap; its order is irrelevant")]
fn error_info(error: &ServiceError) -> ErrorDetails {
    let details = error.details.iter().map(|(key, value)| ((*key).to_owned(), value.clone()));
    let metadata: std::collections::HashMap<String, String> =
        details.chain([("retryable".to_owned(), error.is_retryable().to_string())]).collect();
    ErrorDetails::with_error_info(error.reason.row().0, DOMAIN, metadata)
}
