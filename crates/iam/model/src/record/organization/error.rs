//! The exceptions of the Organizations API.

use crate::{Rejection, RejectionKind};

/// Generates [`OrganizationError`] from each exception's name, nearest IAM error and message.
macro_rules! errors {
    ($($name:ident, $kind:ident, $message:literal;)*) => {
        /// An exception of the Organizations API, named as in AWS without the suffix `Exception`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OrganizationError {
            $(#[doc = $message] $name,)*
        }

        impl OrganizationError {
            fn row(self) -> (&'static str, RejectionKind, &'static str) {
                match self {
                    $(Self::$name => {
                        (concat!(stringify!($name), "Exception"), RejectionKind::$kind, $message)
                    })*
                }
            }
        }
    };
}

errors! {
    AWSOrganizationsNotInUse, NoSuchEntity, "Your account is not a member of an organization.";
    AccessDenied, AccessDenied, "You don't have permissions to access this resource.";
    AccountAlreadyClosed, DeleteConflict, "The account is already closed.";
    AccountAlreadyRegistered, EntityAlreadyExists,
        "The account is already a delegated administrator for this service.";
    AccountNotFound, NoSuchEntity, "You specified an account that doesn't exist.";
    AccountNotRegistered, NoSuchEntity, "The account is not a registered delegated administrator.";
    AlreadyInOrganization, EntityAlreadyExists,
        "The account is already a member of an organization.";
    ChildNotFound, NoSuchEntity, "You specified a child that doesn't exist.";
    ConcurrentModification, ConcurrentModification,
        "The target is being modified by another request. Try again later.";
    ConstraintViolation, LimitExceeded, "The request would violate a constraint.";
    CreateAccountStatusNotFound, NoSuchEntity,
        "You specified a request to create an account that doesn't exist.";
    DestinationParentNotFound, NoSuchEntity,
        "You specified a destination parent that doesn't exist.";
    DuplicateAccount, EntityAlreadyExists,
        "That account is already present in the specified destination.";
    DuplicateOrganizationalUnit, EntityAlreadyExists, "An OU with the same name already exists.";
    DuplicatePolicy, EntityAlreadyExists, "A policy with the same name already exists.";
    DuplicatePolicyAttachment, EntityAlreadyExists,
        "The policy is already attached to the specified target.";
    InvalidInput, InvalidInput, "You provided a value that is not valid.";
    MalformedPolicyDocument, MalformedPolicyDocument, "The policy document is not valid.";
    MasterCannotLeaveOrganization, DeleteConflict,
        "The management account cannot be removed. Delete the organization instead.";
    OrganizationNotEmpty, DeleteConflict,
        "The organization has member accounts. Remove or close them first.";
    OrganizationalUnitNotEmpty, DeleteConflict,
        "The OU is not empty. Move its accounts and delete its OUs first.";
    OrganizationalUnitNotFound, NoSuchEntity,
        "You specified an organizational unit that doesn't exist.";
    ParentNotFound, NoSuchEntity, "You specified a parent that doesn't exist.";
    PolicyInUse, DeleteConflict, "The policy is attached to one or more targets. Detach it first.";
    PolicyNotAttached, NoSuchEntity, "The policy isn't attached to the specified target.";
    PolicyNotFound, NoSuchEntity, "You specified a policy that doesn't exist.";
    PolicyTypeAlreadyEnabled, EntityAlreadyExists, "The specified policy type is already enabled.";
    PolicyTypeNotEnabled, InvalidInput,
        "This operation can be performed only for enabled policy types.";
    RootNotFound, NoSuchEntity, "You specified a root that doesn't exist.";
    SourceParentNotFound, NoSuchEntity,
        "The source parent doesn't exist or doesn't contain the account.";
    TargetNotFound, NoSuchEntity, "You specified a target that doesn't exist.";
}

impl OrganizationError {
    /// Returns the name on the wire, such as `PolicyNotFoundException`.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Creates a rejection with AWS's `Reason`, such as `OU_DEPTH_LIMIT_EXCEEDED`, and a message.
    pub fn because(self, reason: &str, message: impl Into<String>) -> Rejection {
        Rejection { exception_reason: reason.to_owned(), message: message.into(), ..self.into() }
    }

    /// Reports the rejection of a rule that is shared with IAM as this exception.
    pub(crate) fn wrap(self, reason: &str, rejection: Rejection) -> Rejection {
        self.because(reason, rejection.message).with_hint(rejection.hint)
    }
}

impl From<OrganizationError> for Rejection {
    fn from(error: OrganizationError) -> Self {
        let (name, kind, message) = error.row();
        Self { exception: name.to_owned(), ..Self::new(kind, message) }
    }
}
