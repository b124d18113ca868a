//! The service layer's error type and its reasons.

use std::sync::Arc;

use tidegate_authn::AuthnError;
use tidegate_model::{Rejection, RejectionKind};

use crate::Denial;

/// Defines [`Reason`] from rows of variant, protobuf number, name, and whether a retry can succeed.
macro_rules! reasons {
    ($($variant:ident = $number:literal, $name:literal, $is_retryable:literal;)*) => {
        /// The reason that a request failed. The discriminants match `ErrorReason` in
        /// `proto/tidegate/common/v1`, which documents the variants.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i32)]
        pub enum Reason {
            $(#[doc = concat!("`", $name, "`.")] $variant = $number,)*
        }

        impl Reason {
            /// All reasons, in numeric order.
            pub const ALL: [Self; [$($number),*].len()] = [$(Self::$variant),*];

            /// Returns the name used in `ErrorInfo.reason`, and whether a retry can succeed.
            pub fn row(self) -> (&'static str, bool) {
                match self {
                    $(Self::$variant => ($name, $is_retryable),)*
                }
            }
        }
    };
}

reasons! {
    MissingAuthenticationToken = 1, "MISSING_AUTHENTICATION_TOKEN", false;
    IncompleteSignature = 2, "INCOMPLETE_SIGNATURE", false;
    SignatureDoesNotMatch = 3, "SIGNATURE_DOES_NOT_MATCH", false;
    InvalidClientTokenId = 4, "INVALID_CLIENT_TOKEN_ID", true;
    RequestTimeTooSkewed = 5, "REQUEST_TIME_TOO_SKEWED", false;
    ExpiredToken = 6, "EXPIRED_TOKEN", false;
    AccessDenied = 7, "ACCESS_DENIED", false;
    NoSuchEntity = 8, "NO_SUCH_ENTITY", false;
    EntityAlreadyExists = 9, "ENTITY_ALREADY_EXISTS", false;
    DeleteConflict = 10, "DELETE_CONFLICT", false;
    LimitExceeded = 11, "LIMIT_EXCEEDED", false;
    MalformedPolicyDocument = 12, "MALFORMED_POLICY_DOCUMENT", false;
    ValidationError = 13, "VALIDATION_ERROR", false;
    ConcurrentModification = 14, "CONCURRENT_MODIFICATION", false;
    AccountNotFound = 15, "ACCOUNT_NOT_FOUND", true;
    IdempotencyMismatch = 16, "IDEMPOTENCY_MISMATCH", false;
    NotYetPropagated = 17, "NOT_YET_PROPAGATED", true;
    TooStale = 18, "TOO_STALE", true;
    NoQuorum = 19, "NO_QUORUM", true;
    UnknownOutcome = 20, "UNKNOWN_OUTCOME", true;
    Overloaded = 21, "OVERLOADED", true;
    DiskFull = 22, "DISK_FULL", true;
    InvalidToken = 23, "INVALID_TOKEN", false;
    DevelopmentOnly = 24, "DEVELOPMENT_ONLY", false;
    Internal = 25, "INTERNAL", false;
    UnmodifiableEntity = 26, "UNMODIFIABLE_ENTITY", false;
    TooLarge = 27, "TOO_LARGE", false;
    NotReady = 28, "NOT_READY", true;
    Quarantined = 29, "QUARANTINED", false;
    SessionRevoked = 30, "SESSION_REVOKED", false;
    InvalidAuthenticationCode = 40, "INVALID_AUTHENTICATION_CODE", false;
    EntityTemporarilyUnmodifiable = 41, "ENTITY_TEMPORARILY_UNMODIFIABLE", true;
    PasswordPolicyViolation = 42, "PASSWORD_POLICY_VIOLATION", false;
    UnsupportedPolicy = 43, "UNSUPPORTED_POLICY", false;
    PositionDropped = 90, "POSITION_DROPPED", false;
    AccountFenced = 91, "ACCOUNT_FENCED", true;
}

impl Reason {
    /// Returns the reason with the given protobuf number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|r| *r as i32 == number)
    }
}

/// Returns a [`Reason::ValidationError`].
pub(crate) fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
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

    /// Creates a [`Reason::Internal`] error whose message is `cause`.
    pub fn internal(cause: impl core::fmt::Display) -> Self {
        Self::new(Reason::Internal, cause.to_string())
    }

    /// Creates a [`Reason::AccessDenied`] error.
    pub(crate) fn denied(message: impl Into<String>) -> Self {
        Self::new(Reason::AccessDenied, message)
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
            RejectionKind::ConcurrentModification | RejectionKind::GuardrailsOutdated => {
                Reason::ConcurrentModification
            }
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
        let kind = Some(r.kind());
        let index = |index: Option<u32>| index.map_or_default(|index| index.to_string());
        let details = [
            ("exception", r.exception),
            ("exception_reason", r.exception_reason),
            ("step", index(r.step)),
            ("precondition", index(r.precondition)),
        ];
        let details = details.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        Self { kind, hint: r.hint, details, ..Self::new(reason, r.message) }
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
