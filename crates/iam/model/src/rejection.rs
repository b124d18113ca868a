//! Errors for rejected commands, with AWS's codes and messages.

use tidegate_policy::PolicyError;

/// The reason that a command was rejected. The numbers are stored in idempotency records and must
/// not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RejectionKind {
    /// Never used.
    Unspecified = 0,
    /// The named entity does not exist.
    NoSuchEntity = 1,
    /// The name is already in use.
    EntityAlreadyExists = 2,
    /// Other entities still depend on this one.
    DeleteConflict = 3,
    /// A quota is exhausted.
    LimitExceeded = 4,
    /// A policy document is invalid.
    MalformedPolicyDocument = 5,
    /// A value violates a constraint.
    ValidationError = 6,
    /// The caller is not authorized.
    AccessDenied = 7,
    /// The entity has changed since it was read.
    ConcurrentModification = 8,
    /// The account does not exist in this Raft group.
    AccountNotFound = 9,
    /// The request ID was already used for a different request.
    IdempotencyMismatch = 10,
    /// The caller's access key or session is no longer valid.
    InvalidClientTokenId = 11,
    /// The entity is protected from changes.
    UnmodifiableEntity = 12,
    /// A value is well formed but not valid for this operation.
    InvalidInput = 13,
    /// The caller is quarantined.
    Quarantined = 30,
    /// The caller's session was issued before its role's revocation time.
    SessionRevoked = 31,
    /// The caller's access key is older than the account's maximum key age.
    AccessKeyExpired = 35,
    /// The certificate already exists in the account.
    DuplicateCertificate = 50,
    /// The user already has this SSH public key.
    DuplicateSshPublicKey = 51,
    /// The policy is reserved for service-linked roles.
    PolicyNotAttachable = 52,
    /// A parameter has an invalid value.
    InvalidParameterValue = 53,
    /// An MFA code is wrong, expired or already used.
    InvalidAuthenticationCode = 40,
    /// The entity was replaced or changed after the serving node read it.
    EntityTemporarilyUnmodifiable = 41,
    /// A password does not satisfy the account's password policy.
    PasswordPolicyViolation = 42,
    /// The account has migrated to another Raft group, or its migration is in progress.
    AccountMigrated = 140,
    /// The caller or a target is not what the serving node checked SCPs and RCPs against.
    GuardrailsOutdated = 141,
}

messages! {
    /// The error for a rejected command. A rejected command changes nothing.
    Rejection {
        kind: i32 = (enumeration = "RejectionKind", tag = "1");
        /// The message for the caller.
        message: String = (string, tag = "2");
        /// Details that AWS's message lacks; empty if there are none.
        hint: String = (string, tag = "3");
        /// The name of an [`OrganizationError`](crate::organization::OrganizationError), or empty.
        exception: String = (string, tag = "4");
        /// That exception's `Reason`, or empty.
        exception_reason: String = (string, tag = "5");
        /// The index of the rejected step, in a change set.
        step: Option<u32> = (uint32, optional, tag = "6");
        /// The index of the failed precondition, in a change set.
        precondition: Option<u32> = (uint32, optional, tag = "7");
    }
}

impl Rejection {
    /// Creates a rejection.
    pub fn new(kind: RejectionKind, message: impl Into<String>) -> Self {
        Self { kind: kind.into(), message: message.into(), ..Self::default() }
    }

    /// Adds details to a message that must remain exactly AWS's.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    /// Creates an `InvalidInput` error: "ARN X is not valid."
    pub fn invalid_arn(arn: &str) -> Self {
        Self::invalid_input(format!("ARN {arn} is not valid."))
    }

    /// Creates the `MalformedPolicyDocument` error for an invalid policy.
    pub fn malformed(error: &PolicyError) -> Self {
        Self::new(RejectionKind::MalformedPolicyDocument, error.aws_message())
            .with_hint(error.hint())
    }

    /// Creates the `MalformedPolicyDocument` error for a principal that does not exist. `kind` is
    /// `AWS` or `SERVICE`.
    pub fn invalid_principal(kind: &str, name: &str) -> Self {
        let message = format!("Invalid principal in policy: \"{kind}\":\"{name}\"");
        Self::new(RejectionKind::MalformedPolicyDocument, message)
    }

    /// Creates the `NoSuchEntity` error for an MFA device.
    pub fn no_such_device(serial: &str) -> Self {
        Self::not_found(format!("MFA Device with serial number {serial} does not exist."))
    }

    /// Creates a `NoSuchEntity` error: "The user with name X cannot be found."
    pub fn no_such(entity: &str, name: &str) -> Self {
        Self::not_found(format!("The {entity} with name {name} cannot be found."))
    }

    /// Creates an `EntityAlreadyExists` error: "User with name X already exists."
    pub fn exists(entity: &str, name: &str) -> Self {
        Self::duplicate(format!("{entity} with name {name} already exists."))
    }

    /// Creates a `LimitExceeded` error: "Cannot exceed quota for X: n"
    pub fn limit(quota: &str, max: usize) -> Self {
        Self::new(RejectionKind::LimitExceeded, format!("Cannot exceed quota for {quota}: {max}"))
    }

    /// Creates a `DeleteConflict` error: "Cannot delete entity, ..."
    pub fn conflict(reason: &str) -> Self {
        Self::new(RejectionKind::DeleteConflict, format!("Cannot delete entity, {reason}."))
    }

    /// Creates a `ValidationError`.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(RejectionKind::ValidationError, message)
    }

    /// Creates an `AccessDenied` error.
    pub(crate) fn denied(message: impl Into<String>) -> Self {
        Self::new(RejectionKind::AccessDenied, message)
    }

    /// Creates a `NoSuchEntity` error.
    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(RejectionKind::NoSuchEntity, message)
    }

    /// Creates an `InvalidInput` error.
    pub(crate) fn invalid_input(message: impl Into<String>) -> Self {
        Self::new(RejectionKind::InvalidInput, message)
    }

    /// Creates an `EntityAlreadyExists` error.
    pub(crate) fn duplicate(message: impl Into<String>) -> Self {
        Self::new(RejectionKind::EntityAlreadyExists, message)
    }
}

impl core::fmt::Display for Rejection {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let separator = if self.hint.is_empty() { "" } else { " " };
        write!(f, "{}{separator}{}", self.message, self.hint)
    }
}

impl core::error::Error for Rejection {}
