//! A stack's resource, and the policies that its declaration sets.
//!
//! `tidegate dev` saves these types, so the serialized names of their members must not change.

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
    pub policies: Vec<(PolicyLocation, String)>,
    /// True if the resource outlives its stack.
    pub is_retained: bool,
    /// True if the stack created it. moto also lists an existing resource of the same name.
    pub(super) is_own: bool,
    /// The first deployment's values of the properties that moto does not update, as JSON.
    #[serde(rename = "fixed")]
    pub(super) initial_values: BTreeMap<String, String>,
}

impl Resource {
    /// Returns the permissions boundary that a role was first declared with, if it is known.
    pub fn boundary(&self) -> Option<String> {
        serde_json::from_str(self.initial_values.get("PermissionsBoundary")?).ok()
    }

    /// Records a property's value at the first deployment. At a later one, returns whether the
    /// value differs from the recorded one.
    pub(super) fn differs_from_initial(&mut self, property: &str, value: &str) -> bool {
        let initial = self.initial_values.entry(property.to_owned());
        initial.or_insert_with(|| value.to_owned()) != value
    }
}

/// An IAM role or user, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    Role(String),
    User(String),
}

/// The place in an account where a policy is stored or attached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyLocation {
    /// An attachment of the managed policy with this ARN. It has no document.
    Attachment(Identity, String),
    /// An inline policy with this name.
    Inline(Identity, String),
    /// The role of an instance profile. It has no document.
    ProfileRole { profile: String, role: String },
    /// The policy of the resource with this ARN.
    Resource(String),
    /// A function's ARN, and the ID of a statement in its policy.
    Statement(String, String),
}

/// A set of permissions in an account that may differ from those that AWS would have, because a
/// part of a stack was not applied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Uncertainty {
    /// All permissions.
    All,
    /// The permissions of the role with this name, or of any role.
    Role(Option<String>),
    /// The policies of keys.
    Keys,
    /// The policy of the resource with this ARN, or of any resource of the service with this name.
    /// The second value, if there is one, is the only service principal that is affected.
    Policy(String, Option<String>),
}

impl Uncertainty {
    /// Returns the uncertainty about the permissions of one identity.
    pub(super) fn about(identity: &Identity) -> Self {
        let (Identity::Role(name) | Identity::User(name)) = identity;
        Self::Role(Some(name.clone()))
    }

    /// Returns whether this can be the reason why `action` fails for a reference.
    pub fn explains(&self, reference: &Reference, action: &str) -> bool {
        match self {
            Self::All => true,
            Self::Role(name) => {
                let Some(role_arn) = &reference.role else { return false };
                name.is_none() || role_arn.rsplit('/').next() == name.as_deref()
            }
            Self::Keys => action.starts_with("kms:"),
            Self::Policy(arn_or_service, principal) => {
                let affected = Some(arn_or_service.as_str());
                let target_arn = Probe::new(&reference.target).map(|probe| probe.registered_arn());
                let covers_target =
                    affected == target_arn || affected == service_of(&reference.target);
                let covers_principal =
                    principal.as_deref().is_none_or(|name| name == reference.principal());
                covers_target && covers_principal
            }
        }
    }
}
