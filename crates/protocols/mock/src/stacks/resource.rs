//! A stack's resource, and the policies that its declaration sets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    references::{Reference, service_of},
    services::Probe,
};

/// A resource of a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The type, such as `AWS::IAM::Role`.
    pub kind: String,
    /// The physical ID, which is empty for some types.
    pub id: String,
    /// The trust policy of a role, the policy of a key or managed policy, or the four Block Public
    /// Access settings of a bucket, as JSON. It is `None` if the template's is not known.
    pub document: Option<String>,
    /// The other policies that it sets, as JSON.
    pub policies: Vec<(Slot, String)>,
    /// True if the resource outlives its stack.
    pub is_retained: bool,
    /// True if the stack created it. moto also lists an existing resource of the same name.
    pub(super) is_own: bool,
    /// The first values of the properties that moto does not update.
    pub(super) fixed: BTreeMap<String, String>,
}

impl Resource {
    /// Returns the permissions boundary that a role was first declared with, if it is known.
    pub fn boundary(&self) -> Option<String> {
        serde_json::from_str(self.fixed.get("PermissionsBoundary")?).ok()
    }
}

/// A role or user, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    Role(String),
    User(String),
}

/// The place of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Slot {
    /// An attachment of the managed policy with this ARN. It has no document.
    Attachment(Holder, String),
    /// An inline policy with this name.
    Inline(Holder, String),
    /// The role of an instance profile. It has no document.
    ProfileRole { profile: String, role: String },
    /// The policy of the resource with this ARN.
    Resource(String),
    /// A function's ARN, and the ID of a statement in its policy.
    Statement(String, String),
}

/// A set of permissions in an account that may differ from those that AWS would have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Doubt {
    /// All permissions.
    All,
    /// The permissions of the role with this name, or of any role.
    Role(Option<String>),
    /// The policies of keys.
    Keys,
    /// The policy of the resource with this ARN, or of any resource of the service with this name.
    /// The second value limits the doubt to one service principal.
    Policy(String, Option<String>),
}

impl Doubt {
    /// Returns whether the doubt can be the reason why `action` fails for a reference.
    pub fn explains(&self, reference: &Reference, action: &str) -> bool {
        match self {
            Self::All => true,
            Self::Role(name) => reference
                .role
                .as_ref()
                .is_some_and(|arn| name.is_none() || arn.rsplit('/').next() == name.as_deref()),
            Self::Keys => action.starts_with("kms:"),
            Self::Policy(subject, principal) => {
                let arn = Probe::new(&reference.target).map(|found| found.registered_arn());
                [arn, service_of(&reference.target)].contains(&Some(subject.as_str()))
                    && principal.as_deref().is_none_or(|name| name == reference.principal())
            }
        }
    }
}
