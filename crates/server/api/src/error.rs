//! The error type of every handler.

use core::fmt;

use tidegate_authn::{AuthnError, SignatureDetails};
use tidegate_aws_protocol::{AwsError, Code};
use tidegate_model::Rejection;
use tidegate_service::{AuthenticationError, Reason, ServiceError};

/// A failed request, in the form of each protocol. AWS protocols report an error code, and gRPC
/// reports a [`Reason`]; whichever the error was created with determines the other.
#[derive(Clone, Debug)]
pub struct ApiError(Box<Representations>);

#[derive(Clone, Debug)]
struct Representations {
    aws: AwsError,
    service: ServiceError,
    /// Kept apart from the messages, which are logged and audited.
    signature: Option<SignatureDetails>,
}

impl ApiError {
    /// Creates an error from an AWS error code.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        AwsError::new(code, message).into()
    }

    fn from_parts(aws: AwsError, service: ServiceError) -> Self {
        Self(Box::new(Representations { aws, service, signature: None }))
    }

    /// Creates a `ValidationError`.
    pub fn invalid(message: impl Into<String>) -> Self {
        ServiceError::new(Reason::ValidationError, message).into()
    }

    /// Creates the error for a request that exceeds a concurrency limit.
    pub fn throttled() -> Self {
        Self::from_parts(
            AwsError::new(Code::Throttling, "Rate exceeded"),
            ServiceError::new(Reason::Overloaded, "too many requests are in progress"),
        )
    }

    /// Logs a server-side bug and creates an error that does not reveal it.
    pub fn internal(cause: impl fmt::Display) -> Self {
        tracing::error!(%cause, "request failed with an internal error");
        Self::new(
            Code::InternalFailure,
            "The request processing has failed because of an unknown error, exception or failure.",
        )
    }

    /// Adds details to a message that must remain exactly AWS's. AWS clients get them in a header,
    /// and all others after the message.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.0.aws.hint = hint.into();
        self.0.service.hint.clone_from(&self.0.aws.hint);
        self
    }

    /// Adds an entry to the metadata of the gRPC status.
    #[must_use]
    pub(crate) fn with_detail(mut self, key: &'static str, value: &str) -> Self {
        self.0.service.details.push((key, value.to_owned()));
        self
    }

    /// Begins the message with the part of the request that it is about.
    #[must_use]
    pub(crate) fn with_prefix(mut self, part: &str) -> Self {
        self.0.aws.message = format!("{part}: {}", self.0.aws.message);
        self.0.service.message = format!("{part}: {}", self.0.service.message);
        self
    }

    /// Attaches the details of a signature mismatch, which are not part of the message.
    #[must_use]
    pub(crate) fn with_signature_details(mut self, details: Option<SignatureDetails>) -> Self {
        self.0.signature = details;
        self
    }

    /// Returns the details of a signature mismatch. Never log them.
    pub fn signature_details(&self) -> Option<&SignatureDetails> {
        self.0.signature.as_ref()
    }

    /// Appends the details of a signature mismatch to the message. Never log the result.
    #[must_use]
    pub fn for_client(mut self) -> Self {
        if let Some(suffix) = self.0.signature.take().map(|details| details.message_suffix()) {
            self.0.aws.message.push_str(&suffix);
            self.0.service.message.push_str(&suffix);
        }
        self
    }

    /// Returns the error as AWS protocols report it.
    pub fn aws(&self) -> &AwsError {
        &self.0.aws
    }

    /// Returns the error as gRPC and the console report it.
    pub fn service(&self) -> &ServiceError {
        &self.0.service
    }

    /// Returns true if the error says nothing about the client, so that another node may succeed.
    pub(crate) fn is_node_failure(&self) -> bool {
        matches!(
            self.service().reason,
            Reason::AccountFenced
                | Reason::DiskFull
                | Reason::Internal
                | Reason::NoQuorum
                | Reason::NotReady
                | Reason::NotYetPropagated
                | Reason::TooStale
                | Reason::UnknownOutcome
        )
    }

    /// Returns the service-specific exception name, which errors of JSON protocols have.
    pub fn exception(&self) -> Option<&str> {
        self.detail("exception")
    }

    /// Returns the reason code that some of those exceptions have, such as `INVALID_PATTERN`.
    pub fn exception_reason(&self) -> Option<&str> {
        self.detail("exception_reason")
    }

    /// Returns an entry of the gRPC status's metadata.
    pub(crate) fn detail(&self, name: &str) -> Option<&str> {
        let detail = self.0.service.details.iter().find(|(key, _)| *key == name);
        detail.map(|(_, value)| value.as_str())
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.service, f)
    }
}

impl core::error::Error for ApiError {}

impl From<ServiceError> for ApiError {
    fn from(service: ServiceError) -> Self {
        Self::from_parts(service.clone().into(), service)
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        ServiceError::from(rejection).into()
    }
}

impl From<AuthnError> for ApiError {
    fn from(error: AuthnError) -> Self {
        Self::from_parts(error.clone().into(), error.into())
    }
}

impl From<AuthenticationError> for ApiError {
    fn from(error: AuthenticationError) -> Self {
        match error {
            AuthenticationError::Signature(error) => error.into(),
            AuthenticationError::Credentials(error) => error.into(),
        }
    }
}

impl From<AwsError> for ApiError {
    fn from(aws: AwsError) -> Self {
        let mut service = ServiceError::new(reason(aws.code), aws.message.clone());
        service.hint.clone_from(&aws.hint);
        service.denial.clone_from(&aws.denial);
        Self::from_parts(aws, service)
    }
}

impl From<ApiError> for ServiceError {
    fn from(error: ApiError) -> Self {
        error.0.service
    }
}

/// Maps an AWS error code to the closest gRPC reason.
fn reason(code: Code) -> Reason {
    match code {
        Code::AccessDenied => Reason::AccessDenied,
        Code::ConcurrentModification => Reason::ConcurrentModification,
        Code::DeleteConflict => Reason::DeleteConflict,
        Code::EntityAlreadyExists => Reason::EntityAlreadyExists,
        Code::EntityTemporarilyUnmodifiable => Reason::EntityTemporarilyUnmodifiable,
        Code::ExpiredToken | Code::ExpiredTokenException => Reason::ExpiredToken,
        Code::IncompleteSignature => Reason::IncompleteSignature,
        Code::InvalidAuthenticationCode => Reason::InvalidAuthenticationCode,
        Code::InvalidClientTokenId => Reason::InvalidClientTokenId,
        Code::LimitExceeded | Code::PackedPolicyTooLarge => Reason::LimitExceeded,
        Code::MalformedPolicyDocument => Reason::MalformedPolicyDocument,
        Code::MissingAuthenticationToken => Reason::MissingAuthenticationToken,
        Code::NoSuchEntity => Reason::NoSuchEntity,
        Code::PasswordPolicyViolation => Reason::PasswordPolicyViolation,
        Code::RequestEntityTooLarge => Reason::TooLarge,
        Code::ServiceUnavailable => Reason::NotReady,
        Code::SignatureDoesNotMatch => Reason::SignatureDoesNotMatch,
        Code::Throttling => Reason::Overloaded,
        Code::UnmodifiableEntity => Reason::UnmodifiableEntity,
        other => match other.row() {
            (_, 403, _) => Reason::AccessDenied,
            (_, _, true) => Reason::ValidationError,
            (_, _, false) => Reason::Internal,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_preserves_client_error_flag() {
        for code in Code::ALL.iter().filter(|code| **code != Code::Throttling) {
            let round_trip = AwsError::from(ApiError::new(*code, "why").service().clone());
            assert_eq!(round_trip.code.row().2, code.row().2, "{code:?}");
        }
    }
}
