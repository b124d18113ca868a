//! The service layer's error type and its reasons.

use std::sync::Arc;

use tidegate_authn::AuthnError;
use tidegate_model::{Rejection, RejectionKind};

use crate::Denial;

/// The reason that a request failed. The discriminants match `ErrorReason` in
/// `proto/tidegate/common/v1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i32)]
#[expect(missing_docs, reason = "the variants are documented in common.proto")]
pub enum Reason {
    MissingAuthenticationToken = 1,
    IncompleteSignature = 2,
    SignatureDoesNotMatch = 3,
    InvalidClientTokenId = 4,
    RequestTimeTooSkewed = 5,
    ExpiredToken = 6,
    AccessDenied = 7,
    NoSuchEntity = 8,
    EntityAlreadyExists = 9,
    DeleteConflict = 10,
    LimitExceeded = 11,
    MalformedPolicyDocument = 12,
    ValidationError = 13,
    ConcurrentModification = 14,
    AccountNotFound = 15,
    IdempotencyMismatch = 16,
    NotYetPropagated = 17,
    TooStale = 18,
    NoQuorum = 19,
    UnknownOutcome = 20,
    Overloaded = 21,
    DiskFull = 22,
    InvalidToken = 23,
    DevelopmentOnly = 24,
    Internal = 25,
    UnmodifiableEntity = 26,
    TooLarge = 27,
    NotReady = 28,
    Quarantined = 29,
    SessionRevoked = 30,
    InvalidAuthenticationCode = 40,
    EntityTemporarilyUnmodifiable = 41,
    PasswordPolicyViolation = 42,
    UnsupportedPolicy = 43,
    PositionDropped = 90,
    AccountFenced = 91,
}

impl Reason {
    /// All reasons, in numeric order.
    pub const ALL: [Self; 36] = [
        Self::MissingAuthenticationToken,
        Self::IncompleteSignature,
        Self::SignatureDoesNotMatch,
        Self::InvalidClientTokenId,
        Self::RequestTimeTooSkewed,
        Self::ExpiredToken,
        Self::AccessDenied,
        Self::NoSuchEntity,
        Self::EntityAlreadyExists,
        Self::DeleteConflict,
        Self::LimitExceeded,
        Self::MalformedPolicyDocument,
        Self::ValidationError,
        Self::ConcurrentModification,
        Self::AccountNotFound,
        Self::IdempotencyMismatch,
        Self::NotYetPropagated,
        Self::TooStale,
        Self::NoQuorum,
        Self::UnknownOutcome,
        Self::Overloaded,
        Self::DiskFull,
        Self::InvalidToken,
        Self::DevelopmentOnly,
        Self::Internal,
        Self::UnmodifiableEntity,
        Self::TooLarge,
        Self::NotReady,
        Self::Quarantined,
        Self::SessionRevoked,
        Self::InvalidAuthenticationCode,
        Self::EntityTemporarilyUnmodifiable,
        Self::PasswordPolicyViolation,
        Self::UnsupportedPolicy,
        Self::PositionDropped,
        Self::AccountFenced,
    ];

    /// Returns the reason with the given protobuf number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|r| *r as i32 == number)
    }

    /// Returns the name used in `ErrorInfo.reason`, and whether a retry can succeed.
    pub fn row(self) -> (&'static str, bool) {
        match self {
            Self::MissingAuthenticationToken => ("MISSING_AUTHENTICATION_TOKEN", false),
            Self::IncompleteSignature => ("INCOMPLETE_SIGNATURE", false),
            Self::SignatureDoesNotMatch => ("SIGNATURE_DOES_NOT_MATCH", false),
            Self::InvalidClientTokenId => ("INVALID_CLIENT_TOKEN_ID", true),
            Self::RequestTimeTooSkewed => ("REQUEST_TIME_TOO_SKEWED", false),
            Self::ExpiredToken => ("EXPIRED_TOKEN", false),
            Self::AccessDenied => ("ACCESS_DENIED", false),
            Self::NoSuchEntity => ("NO_SUCH_ENTITY", false),
            Self::EntityAlreadyExists => ("ENTITY_ALREADY_EXISTS", false),
            Self::DeleteConflict => ("DELETE_CONFLICT", false),
            Self::LimitExceeded => ("LIMIT_EXCEEDED", false),
            Self::MalformedPolicyDocument => ("MALFORMED_POLICY_DOCUMENT", false),
            Self::ValidationError => ("VALIDATION_ERROR", false),
            Self::ConcurrentModification => ("CONCURRENT_MODIFICATION", false),
            Self::AccountNotFound => ("ACCOUNT_NOT_FOUND", true),
            Self::IdempotencyMismatch => ("IDEMPOTENCY_MISMATCH", false),
            Self::NotYetPropagated => ("NOT_YET_PROPAGATED", true),
            Self::TooStale => ("TOO_STALE", true),
            Self::NoQuorum => ("NO_QUORUM", true),
            Self::UnknownOutcome => ("UNKNOWN_OUTCOME", true),
            Self::Overloaded => ("OVERLOADED", true),
            Self::DiskFull => ("DISK_FULL", true),
            Self::InvalidToken => ("INVALID_TOKEN", false),
            Self::DevelopmentOnly => ("DEVELOPMENT_ONLY", false),
            Self::Internal => ("INTERNAL", false),
            Self::UnmodifiableEntity => ("UNMODIFIABLE_ENTITY", false),
            Self::TooLarge => ("TOO_LARGE", false),
            Self::NotReady => ("NOT_READY", true),
            Self::Quarantined => ("QUARANTINED", false),
            Self::SessionRevoked => ("SESSION_REVOKED", false),
            Self::InvalidAuthenticationCode => ("INVALID_AUTHENTICATION_CODE", false),
            Self::EntityTemporarilyUnmodifiable => ("ENTITY_TEMPORARILY_UNMODIFIABLE", true),
            Self::PasswordPolicyViolation => ("PASSWORD_POLICY_VIOLATION", false),
            Self::UnsupportedPolicy => ("UNSUPPORTED_POLICY", false),
            Self::PositionDropped => ("POSITION_DROPPED", false),
            Self::AccountFenced => ("ACCOUNT_FENCED", true),
        }
    }
}

/// A failed request. Nothing was changed, unless the reason is [`Reason::UnknownOutcome`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceError {
    /// The machine-readable reason.
    pub reason: Reason,
    /// The human-readable message.
    pub message: String,
    /// Details that AWS's message lacks; empty if there are none. `Display` appends them.
    pub hint: String,
    /// Entries for `ErrorInfo.metadata`, as `common.proto` defines them for the reason.
    pub details: Vec<(&'static str, String)>,
    /// The kind of the underlying rejection, if any. It can be more specific than `reason`.
    pub kind: Option<RejectionKind>,
    /// Details of the denial, if policies denied the request.
    pub denial: Option<Arc<Denial>>,
    /// True if the entity may not have propagated to this node yet, so a retry can succeed.
    pub may_be_stale: bool,
}

impl ServiceError {
    /// Creates an error without details.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            hint: String::new(),
            details: Vec::new(),
            kind: None,
            denial: None,
            may_be_stale: false,
        }
    }

    /// Adds details to a message that must remain exactly AWS's.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    /// Marks the error as possibly caused by a stale view, which makes it retryable.
    #[must_use]
    pub fn possibly_stale(mut self) -> Self {
        self.may_be_stale = true;
        self
    }

    /// Returns true if a retry can succeed.
    pub fn is_retryable(&self) -> bool {
        self.may_be_stale || self.reason.row().1
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn with_detail(mut self, key: &'static str, value: impl core::fmt::Display) -> Self {
        self.details.push((key, value.to_string()));
        self
    }

    /// Attaches the details of a policy denial.
    #[must_use]
    pub fn with_denial(mut self, denial: Denial) -> Self {
        self.denial = Some(Arc::new(denial));
        self
    }
}

impl core::fmt::Display for ServiceError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let separator = if self.message.is_empty() || self.hint.is_empty() { "" } else { " " };
        write!(f, "{}{separator}{}", self.message, self.hint)
    }
}

impl core::error::Error for ServiceError {}

impl From<AuthnError> for ServiceError {
    fn from(e: AuthnError) -> Self {
        let reason = match e {
            AuthnError::MissingAuthenticationToken => Reason::MissingAuthenticationToken,
            AuthnError::IncompleteSignature(_) => Reason::IncompleteSignature,
            AuthnError::SignatureDoesNotMatch | AuthnError::WrongScope(_) => {
                Reason::SignatureDoesNotMatch
            }
            AuthnError::RequestTimeTooSkewed { .. }
            | AuthnError::SignatureNotCurrent(_)
            | AuthnError::RequestExpired => Reason::RequestTimeTooSkewed,
        };
        Self::new(reason, e.to_string())
    }
}

impl From<tidegate_policy::Exhausted> for ServiceError {
    fn from(error: tidegate_policy::Exhausted) -> Self {
        Self::new(Reason::LimitExceeded, error.to_string())
    }
}

impl From<Rejection> for ServiceError {
    fn from(r: Rejection) -> Self {
        let reason = match r.kind() {
            RejectionKind::Unspecified => Reason::Internal,
            RejectionKind::NoSuchEntity => Reason::NoSuchEntity,
            RejectionKind::EntityAlreadyExists
            | RejectionKind::DuplicateCertificate
            | RejectionKind::DuplicateSshPublicKey => Reason::EntityAlreadyExists,
            RejectionKind::DeleteConflict => Reason::DeleteConflict,
            RejectionKind::LimitExceeded => Reason::LimitExceeded,
            RejectionKind::MalformedPolicyDocument => Reason::MalformedPolicyDocument,
            RejectionKind::ValidationError
            | RejectionKind::InvalidInput
            | RejectionKind::InvalidParameterValue
            | RejectionKind::PolicyNotAttachable => Reason::ValidationError,
            RejectionKind::AccessDenied => Reason::AccessDenied,
            RejectionKind::ConcurrentModification => Reason::ConcurrentModification,
            RejectionKind::AccountNotFound => Reason::AccountNotFound,
            RejectionKind::IdempotencyMismatch => Reason::IdempotencyMismatch,
            RejectionKind::InvalidClientTokenId => Reason::InvalidClientTokenId,
            RejectionKind::UnmodifiableEntity => Reason::UnmodifiableEntity,
            RejectionKind::Quarantined => Reason::Quarantined,
            RejectionKind::SessionRevoked => Reason::SessionRevoked,
            RejectionKind::AccessKeyExpired => Reason::ExpiredToken,
            RejectionKind::InvalidAuthenticationCode => Reason::InvalidAuthenticationCode,
            RejectionKind::EntityTemporarilyUnmodifiable => Reason::EntityTemporarilyUnmodifiable,
            RejectionKind::PasswordPolicyViolation => Reason::PasswordPolicyViolation,
            RejectionKind::AccountMigrated => Reason::NotReady,
        };
        Self { kind: Some(r.kind()), hint: r.hint, ..Self::new(reason, r.message) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_unique() {
        assert!(Reason::ALL.is_sorted_by_key(|r| *r as i32));
        for reason in Reason::ALL {
            assert_eq!(Reason::from_number(reason as i32), Some(reason));
        }
        let names: std::collections::BTreeSet<_> = Reason::ALL.iter().map(|r| r.row().0).collect();
        assert_eq!(names.len(), Reason::ALL.len());
    }
}
