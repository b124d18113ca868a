//! Whether reviews and reports count an identity as an administrator, and why.
//!
//! The serving node determines this with the escalation path search. The state machine only
//! stores the result, which is small enough for a full batch of decisions to fit in a log entry.

use core::fmt;

use prost::Enumeration;

/// Whether an identity is an administrator. A greater value needs more of a reviewer's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdministratorStatus {
    No,
    Unknown,
    Yes,
}

/// The reason for an [`AdministratorStatus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Basis {
    /// Unknown: the search did not finish, or did not run.
    Incomplete = 0,
    /// Unknown: a path with more changes than the search tries may exist.
    LongerPath = 1,
    /// Unknown: the identity may be able to assume a role in another account.
    OtherAccount = 2,
    /// None of the documented steps leads to an administrator.
    NoPath = 3,
    /// The identity has every permission that the SCPs leave open.
    FullAccess = 4,
    CertainPath = 5,
    ConditionalPath = 6,
    /// No path to full access is known, but one of its policies allows granting permissions.
    GrantingPolicy = 7,
    /// No path to full access is known, but it can assume a role that has such a policy.
    GrantingRole = 8,
    /// The path rests on a guess, such as that a function already has a role.
    PossiblePath = 9,
    /// Unknown: the identity can pass a privileged role to a service, by no documented step.
    PassedRole = 10,
    /// The identity is allowed everything but the actions or resources that its policies name.
    WithExceptions = 11,
}

impl Basis {
    /// Returns the name used in the result of a review.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Incomplete => "incomplete",
            Self::LongerPath => "longer-path",
            Self::OtherAccount => "other-account",
            Self::NoPath => "no-path",
            Self::FullAccess => "full-access",
            Self::WithExceptions => "with-exceptions",
            Self::CertainPath => "certain-path",
            Self::ConditionalPath => "conditional-path",
            Self::PossiblePath => "possible-path",
            Self::PassedRole => "passed-role",
            Self::GrantingPolicy => "granting-policy",
            Self::GrantingRole => "granting-role",
        }
    }
}

messages! {
    /// The result of the search for one identity. The default is unknown. It names no resource,
    /// statement or condition, because its readers need no permission to read policies.
    Administrator {
        basis: i32 = (enumeration = "Basis", tag = "1");
        /// The action of the path's main step, or empty if there is none.
        action: String = (string, tag = "2");
    }
}

impl From<Basis> for Administrator {
    fn from(basis: Basis) -> Self {
        Self { basis: basis.into(), action: String::new() }
    }
}

impl Administrator {
    /// Returns whether the identity counts as an administrator.
    pub fn status(&self) -> AdministratorStatus {
        match self.basis() {
            Basis::NoPath => AdministratorStatus::No,
            Basis::Incomplete | Basis::LongerPath | Basis::OtherAccount | Basis::PassedRole => {
                AdministratorStatus::Unknown
            }
            Basis::FullAccess
            | Basis::WithExceptions
            | Basis::CertainPath
            | Basis::ConditionalPath
            | Basis::PossiblePath
            | Basis::GrantingPolicy
            | Basis::GrantingRole => AdministratorStatus::Yes,
        }
    }
}

impl fmt::Display for Administrator {
    /// Formats the reason as a phrase that can follow the identity's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.basis() {
            Basis::Incomplete => "was not fully examined by the search for escalation paths",
            Basis::LongerPath => "may have a path to administrator with more than two changes",
            Basis::OtherAccount => "may reach a role in another account, which was not examined",
            Basis::NoPath => "has no path to administrator among the documented steps",
            Basis::FullAccess => "has full access",
            Basis::WithExceptions => "is an administrator with exceptions",
            Basis::CertainPath => "has a path to administrator",
            Basis::ConditionalPath => "has a conditional path to administrator",
            Basis::PossiblePath => "has a possible path to administrator",
            Basis::PassedRole => "may be able to make a service use a privileged role",
            Basis::GrantingPolicy => "has a policy that allows granting permissions",
            Basis::GrantingRole => "can assume a role whose policy allows granting permissions",
        })?;
        if self.action.is_empty() { Ok(()) } else { write!(f, " through {}", self.action) }
    }
}
