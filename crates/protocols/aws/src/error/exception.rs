//! The names under which `CloudTrail` records errors.

use super::Code;

impl Code {
    /// Returns the `errorCode` of an audit record: the name of the exception in the service model
    /// of IAM or STS. For errors common to all services, returns the response's error code.
    pub fn exception_name(self) -> &'static str {
        match self {
            Self::ConcurrentModification => "ConcurrentModificationException",
            Self::DeleteConflict => "DeleteConflictException",
            Self::DuplicateCertificate => "DuplicateCertificateException",
            Self::DuplicateSshPublicKey => "DuplicateSSHPublicKeyException",
            Self::EntityAlreadyExists => "EntityAlreadyExistsException",
            Self::EntityTemporarilyUnmodifiable => "EntityTemporarilyUnmodifiableException",
            Self::FeatureDisabled => "FeatureDisabledException",
            Self::FeatureEnabled => "FeatureEnabledException",
            Self::IdpCommunicationError => "IDPCommunicationErrorException",
            Self::IdpRejectedClaim => "IDPRejectedClaimException",
            Self::InvalidAuthenticationCode => "InvalidAuthenticationCodeException",
            Self::InvalidCertificate => "InvalidCertificateException",
            Self::InvalidIdentityToken => "InvalidIdentityTokenException",
            Self::InvalidInput => "InvalidInputException",
            Self::InvalidPublicKey => "InvalidPublicKeyException",
            Self::InvalidUserType => "InvalidUserTypeException",
            Self::KeyPairMismatch => "KeyPairMismatchException",
            Self::LimitExceeded => "LimitExceededException",
            Self::MalformedCertificate => "MalformedCertificateException",
            Self::MalformedPolicyDocument => "MalformedPolicyDocumentException",
            Self::NoSuchEntity => "NoSuchEntityException",
            Self::NotSupportedService => "ServiceNotSupportedException",
            Self::PackedPolicyTooLarge => "PackedPolicyTooLargeException",
            Self::PasswordPolicyViolation => "PasswordPolicyViolationException",
            Self::PolicyEvaluation => "PolicyEvaluationException",
            Self::PolicyNotAttachable => "PolicyNotAttachableException",
            Self::ReportExpired => "CredentialReportExpiredException",
            Self::ReportInProgress => "CredentialReportNotReadyException",
            Self::ReportNotPresent => "CredentialReportNotPresentException",
            Self::ServiceFailure => "ServiceFailureException",
            Self::UnmodifiableEntity => "UnmodifiableEntityException",
            Self::UnrecognizedPublicKeyEncoding => "UnrecognizedPublicKeyEncodingException",
            other => other.row().0,
        }
    }
}
