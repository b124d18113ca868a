//! The one place where an error becomes a gRPC status.

use tidegate_api::ApiError;
use tidegate_aws_protocol::Code as AwsCode;
use tidegate_service::Reason;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The domain of `google.rpc.ErrorInfo`.
const DOMAIN: &str = "tidegate.dev";
/// The maximum length of a status message. Clients discard a status whose trailers exceed 8 KiB,
/// and those contain the message twice: percent-encoded, and in base64.
const MESSAGE_BYTES_MAX: usize = 1_536;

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

/// Creates an error that is reported as `UNIMPLEMENTED`, which has no [`Reason`].
pub(super) fn unimplemented(message: &str) -> ApiError {
    ApiError::new(AwsCode::InvalidAction, message)
}

/// Returns the status of an error, with `google.rpc.ErrorInfo`.
#[expect(clippy::disallowed_types, reason = "tonic-types takes a HashMap; its order is irrelevant")]
pub(super) fn from_error(error: &ApiError) -> Status {
    let message = tidegate_audit::elide(&error.to_string(), MESSAGE_BYTES_MAX);
    if error.aws().code == AwsCode::InvalidAction {
        return Status::unimplemented(message);
    }
    let error = error.service();
    let details = error.details.iter().map(|(key, value)| ((*key).to_owned(), value.clone()));
    let metadata: std::collections::HashMap<String, String> =
        details.chain([("retryable".to_owned(), error.is_retryable().to_string())]).collect();
    let details = ErrorDetails::with_error_info(error.reason.row().0, DOMAIN, metadata);
    Status::with_error_details(code(error.reason), message, details)
}
