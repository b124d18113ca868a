//! AWS error codes with their HTTP status and fault type, and the mapping from internal errors.

mod exception;
mod federation;

use std::sync::Arc;

use tidegate_authn::AuthnError;
use tidegate_service::{Denial, Reason, RejectionKind, ServiceError};

macro_rules! codes {
    ($($code:ident $name:literal $status:literal $sender:literal;)*) => {
        /// An AWS error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(
            missing_docs,
            reason = "the variants are AWS error codes, documented in the AWS API references"
        )]
        pub enum Code { $($code,)* }

        impl Code {
            /// All error codes.
            pub const ALL: &[Self] = &[$(Self::$code,)*];

            /// Returns the wire name, the HTTP status, and whether it is a sender fault.
            pub fn row(self) -> (&'static str, u16, bool) {
                match self { $(Self::$code => ($name, $status, $sender),)* }
            }
        }
    };
}

codes! {
    AccessDenied "AccessDenied" 403 true;
    AccountNotManagementOrDelegatedAdministrator
        "AccountNotManagementOrDelegatedAdministratorException" 400 true;
    CallerIsNotManagementAccount "CallerIsNotManagementAccountException" 400 true;
    ConcurrentModification "ConcurrentModification" 409 true;
    DeleteConflict "DeleteConflict" 409 true;
    DuplicateCertificate "DuplicateCertificate" 409 true;
    DuplicateSshPublicKey "DuplicateSSHPublicKey" 400 true;
    EntityAlreadyExists "EntityAlreadyExists" 409 true;
    EntityTemporarilyUnmodifiable "EntityTemporarilyUnmodifiable" 409 true;
    ExpiredToken "ExpiredToken" 403 true;
    ExpiredTokenException "ExpiredTokenException" 400 true;
    FeatureDisabled "FeatureDisabled" 404 true;
    FeatureEnabled "FeatureEnabled" 409 true;
    IdpCommunicationError "IDPCommunicationError" 400 true;
    IdpRejectedClaim "IDPRejectedClaim" 403 true;
    IncompleteSignature "IncompleteSignature" 403 true;
    InternalFailure "InternalFailure" 500 false;
    InvalidAction "InvalidAction" 400 true;
    InvalidAuthenticationCode "InvalidAuthenticationCode" 403 true;
    InvalidAuthorizationMessage "InvalidAuthorizationMessageException" 400 true;
    InvalidCertificate "InvalidCertificate" 400 true;
    InvalidClientTokenId "InvalidClientTokenId" 403 true;
    InvalidIdentityToken "InvalidIdentityToken" 400 true;
    InvalidInput "InvalidInput" 400 true;
    InvalidParameterValue "InvalidParameterValue" 400 true;
    InvalidPublicKey "InvalidPublicKey" 400 true;
    JwtPayloadSizeExceeded "JWTPayloadSizeExceededException" 400 true;
    InvalidUserType "InvalidUserType" 400 true;
    KeyPairMismatch "KeyPairMismatch" 400 true;
    LimitExceeded "LimitExceeded" 409 true;
    MalformedCertificate "MalformedCertificate" 400 true;
    MalformedInput "MalformedInput" 400 true;
    MalformedPolicyDocument "MalformedPolicyDocument" 400 true;
    MalformedQueryString "MalformedQueryString" 400 true;
    MissingAction "MissingAction" 400 true;
    MissingAuthenticationToken "MissingAuthenticationToken" 403 true;
    NoSuchEntity "NoSuchEntity" 404 true;
    NoSuchVersion "NoSuchVersion" 400 true;
    NotSupportedService "NotSupportedService" 404 true;
    OutboundFederationDisabled "OutboundWebIdentityFederationDisabledException" 403 true;
    OrganizationNotFound "OrganizationNotFoundException" 400 true;
    PackedPolicyTooLarge "PackedPolicyTooLarge" 400 true;
    PasswordPolicyViolation "PasswordPolicyViolation" 400 true;
    PolicyEvaluation "PolicyEvaluation" 500 false;
    PolicyNotAttachable "PolicyNotAttachable" 400 true;
    ReportExpired "ReportExpired" 410 true;
    ReportInProgress "ReportInProgress" 404 true;
    ReportNotPresent "ReportNotPresent" 410 true;
    RequestEntityTooLarge "RequestEntityTooLarge" 413 true;
    RequestExpired "RequestExpired" 400 true;
    ServiceAccessNotEnabled "ServiceAccessNotEnabledException" 400 true;
    ServiceFailure "ServiceFailure" 500 false;
    ServiceUnavailable "ServiceUnavailable" 503 false;
    SessionDurationEscalation "SessionDurationEscalationException" 403 true;
    SignatureDoesNotMatch "SignatureDoesNotMatch" 403 true;
    Throttling "Throttling" 400 true;
    UnmodifiableEntity "UnmodifiableEntity" 400 true;
    UnrecognizedPublicKeyEncoding "UnrecognizedPublicKeyEncoding" 400 true;
    UnsupportedOperation "UnsupportedOperation" 400 true;
    ValidationError "ValidationError" 400 true;
}

/// An error response as an AWS client sees it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct AwsError {
    /// The error code.
    pub code: Code,
    /// The human-readable message; empty if AWS sends none.
    pub message: String,
    /// Details that AWS's message lacks; empty if there are none. They are sent in a header.
    pub hint: String,
    /// Details of the denial, if policies denied the request.
    pub denial: Option<Arc<Denial>>,
}

impl AwsError {
    /// Creates an error without denial details.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), hint: String::new(), denial: None }
    }
}

/// AWS's exact message for a signature mismatch. Clients match on it.
const SIGNATURE_MISMATCH_MESSAGE: &str = "The request signature we calculated does not match the \
     signature you provided. Check your AWS Secret Access Key and signing method. Consult the \
     service documentation for details.";

fn code(reason: Reason) -> Code {
    match reason {
        Reason::MissingAuthenticationToken => Code::MissingAuthenticationToken,
        Reason::IncompleteSignature => Code::IncompleteSignature,
        Reason::SignatureDoesNotMatch | Reason::RequestTimeTooSkewed => Code::SignatureDoesNotMatch,
        Reason::InvalidClientTokenId | Reason::AccountNotFound => Code::InvalidClientTokenId,
        // This code makes clients refresh their credentials.
        Reason::ExpiredToken | Reason::SessionRevoked => Code::ExpiredToken,
        Reason::AccessDenied | Reason::Quarantined => Code::AccessDenied,
        Reason::NoSuchEntity => Code::NoSuchEntity,
        Reason::EntityAlreadyExists => Code::EntityAlreadyExists,
        Reason::DeleteConflict => Code::DeleteConflict,
        Reason::LimitExceeded => Code::LimitExceeded,
        Reason::MalformedPolicyDocument => Code::MalformedPolicyDocument,
        Reason::ValidationError
        | Reason::UnsupportedPolicy
        | Reason::InvalidToken
        | Reason::IdempotencyMismatch
        | Reason::PositionDropped => Code::ValidationError,
        Reason::InvalidAuthenticationCode => Code::InvalidAuthenticationCode,
        Reason::EntityTemporarilyUnmodifiable => Code::EntityTemporarilyUnmodifiable,
        Reason::PasswordPolicyViolation => Code::PasswordPolicyViolation,
        Reason::ConcurrentModification => Code::ConcurrentModification,
        Reason::UnmodifiableEntity => Code::UnmodifiableEntity,
        Reason::TooLarge => Code::RequestEntityTooLarge,
        Reason::DevelopmentOnly => Code::UnsupportedOperation,
        // AWS clients retry this code automatically.
        Reason::NotYetPropagated
        | Reason::TooStale
        | Reason::AccountFenced
        | Reason::NoQuorum
        | Reason::UnknownOutcome
        | Reason::Overloaded
        | Reason::DiskFull
        | Reason::NotReady => Code::ServiceUnavailable,
        Reason::Internal => Code::InternalFailure,
    }
}

impl From<ServiceError> for AwsError {
    fn from(e: ServiceError) -> Self {
        let message = match e.reason {
            Reason::SignatureDoesNotMatch => SIGNATURE_MISMATCH_MESSAGE.to_owned(),
            Reason::InvalidClientTokenId | Reason::AccountNotFound => {
                "The security token included in the request is invalid.".to_owned()
            }
            // AWS has no maximum key age, so it has no message for an expired key.
            Reason::ExpiredToken if e.kind != Some(RejectionKind::AccessKeyExpired) => {
                "The security token included in the request is expired".to_owned()
            }
            Reason::MissingAuthenticationToken => {
                "Request is missing Authentication Token".to_owned()
            }
            _ => e.message,
        };
        let specific = e.kind.and_then(specific_code);
        let code = specific.unwrap_or_else(|| code(e.reason));
        Self { hint: e.hint, denial: e.denial, ..Self::new(code, message) }
    }
}

/// Returns the code for a rejection kind that is more specific than its `Reason`.
fn specific_code(kind: RejectionKind) -> Option<Code> {
    Some(match kind {
        RejectionKind::InvalidInput => Code::InvalidInput,
        RejectionKind::InvalidParameterValue => Code::InvalidParameterValue,
        RejectionKind::DuplicateCertificate => Code::DuplicateCertificate,
        RejectionKind::DuplicateSshPublicKey => Code::DuplicateSshPublicKey,
        RejectionKind::PolicyNotAttachable => Code::PolicyNotAttachable,
        _ => return None,
    })
}

impl From<AuthnError> for AwsError {
    fn from(e: AuthnError) -> Self {
        match e {
            AuthnError::RequestExpired => Self::new(Code::RequestExpired, e.to_string()),
            // AWS reports which part is missing and how large the clock skew is.
            AuthnError::IncompleteSignature(message) => {
                Self::new(Code::IncompleteSignature, message)
            }
            AuthnError::SignatureNotCurrent(_) | AuthnError::WrongScope(_) => {
                Self::new(Code::SignatureDoesNotMatch, e.to_string())
            }
            AuthnError::MissingAuthenticationToken
            | AuthnError::SignatureDoesNotMatch
            | AuthnError::RequestTimeTooSkewed { .. } => ServiceError::from(e).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Service;

    #[test]
    fn codes_match_service_models() {
        for service in Service::ALL {
            for error in service.api().operations().flat_map(|o| &o.errors) {
                let ours = Code::ALL.iter().map(|c| c.row()).find(|r| r.0 == error.code);
                if let Some((name, status, sender)) = ours {
                    assert_eq!((status, sender), (error.status, error.is_sender_fault), "{name}");
                }
            }
        }
    }

    #[test]
    fn maps_every_reason_and_code_names_are_unique() {
        for reason in Reason::ALL {
            let error = AwsError::from(ServiceError::new(reason, "why"));
            assert_eq!(error.code.row().1 >= 500, !error.code.row().2, "{reason:?}");
        }
        let names: std::collections::BTreeSet<_> = Code::ALL.iter().map(|c| c.row().0).collect();
        assert_eq!(names.len(), Code::ALL.len());
    }
}
