//! Applies `PolicyExclusionList` to a principal's policies.

use super::{InlinePolicyIdentifier, PolicyExclusion, SimulationError};
use crate::{PolicySet, PolicySource};

/// Maximum number of exclusions per request.
const MAX_EXCLUSIONS: usize = 256;

/// A validated exclusion.
enum Exclusion<'a> {
    Inline,
    AwsManaged,
    UserManaged,
    Boundary,
    ServiceControl,
    ResourceControl,
    Arn(&'a str),
    InlinePolicy(&'a InlinePolicyIdentifier),
}

/// Removes the listed policies from `set`.
pub(super) fn apply(set: &mut PolicySet, list: &[PolicyExclusion]) -> Result<(), SimulationError> {
    if list.len() > MAX_EXCLUSIONS {
        let name = "PolicyExclusionList";
        return Err(SimulationError::TooMany { name, found: list.len(), max: MAX_EXCLUSIONS });
    }
    for (n, item) in list.iter().enumerate() {
        let excluded = Exclusion::parse(item).ok_or(SimulationError::Exclusion(n + 1))?;
        excluded.apply(set);
    }
    Ok(())
}

impl<'a> Exclusion<'a> {
    fn parse(item: &'a PolicyExclusion) -> Option<Self> {
        match (&item.policy_type, &item.policy_arn, &item.inline_policy_identifier) {
            (Some(policy_type), None, None) => Some(match policy_type.as_str() {
                "inline" => Self::Inline,
                "aws-managed" => Self::AwsManaged,
                "user-managed" => Self::UserManaged,
                "permission-boundary" => Self::Boundary,
                "scp" => Self::ServiceControl,
                "rcp" => Self::ResourceControl,
                _ => return None,
            }),
            (None, Some(arn), None) => Some(Self::Arn(arn)),
            (None, None, Some(identifier)) => {
                matches!(identifier.attachment_type.as_str(), "user" | "group" | "role")
                    .then_some(Self::InlinePolicy(identifier))
            }
            _ => None,
        }
    }

    fn apply(&self, set: &mut PolicySet) {
        match self {
            Self::Boundary => set.boundary = None,
            Self::ServiceControl => set.service_control.clear(),
            Self::ResourceControl => set.resource_control.clear(),
            _ => {}
        }
        set.identity.retain(|policy| !self.matches(policy.source()));
        set.boundary.take_if(|policy| self.matches(policy.source()));
        for levels in [&mut set.service_control, &mut set.resource_control] {
            // Drop a level whose policies were all excluded. Otherwise it would deny everything.
            levels.retain_mut(|level| {
                let before = level.len();
                level.retain(|policy| !self.matches(policy.source()));
                before == 0 || !level.is_empty()
            });
        }
    }

    fn matches(&self, source: &PolicySource) -> bool {
        let inline = |kind: &str, owner: &str, name: &str| match self {
            Self::Inline => true,
            Self::InlinePolicy(identifier) => {
                (
                    &*identifier.attachment_type,
                    &*identifier.attachment_name,
                    &*identifier.policy_name,
                ) == (kind, owner, name)
            }
            _ => false,
        };
        match source {
            PolicySource::Managed(arn) => match self {
                Self::AwsManaged => arn.account() == "aws",
                Self::UserManaged => arn.account() != "aws",
                Self::Arn(text) => arn.as_str() == *text,
                _ => false,
            },
            PolicySource::Boundary(arn) => matches!(self, Self::Arn(text) if arn.as_str() == *text),
            PolicySource::ServiceControl(id) | PolicySource::ResourceControl(id) => {
                matches!(self, Self::Arn(text) if **id == **text)
            }
            PolicySource::UserInline { user, name } => inline("user", user, name),
            PolicySource::GroupInline { group, name } => inline("group", group, name),
            PolicySource::RoleInline { role, name } => inline("role", role, name),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
