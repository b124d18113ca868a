//! The places in which an account has policies.

use core::fmt;
use std::sync::Arc;

use tidegate_policy::{PolicyKind, iam_arn};

use super::{
    account::{Account, PolicyLevels},
    member::{Attachment, Group, Member},
    policy::StoredPolicy,
};

/// The location of a policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    pub(crate) kind: PolicyKind,
    /// The ARN of an entity or resource, or an account's ID.
    pub(crate) owner: String,
    /// The name of an inline policy, or the ARN of a managed one. Otherwise empty.
    pub(crate) name: String,
}

/// A function that returns the replacement of a policy, or `None` to keep it.
pub(crate) type Replace<'a> = dyn FnMut(&Slot, &StoredPolicy) -> Option<StoredPolicy> + 'a;

impl Slot {
    pub(crate) fn new(kind: PolicyKind, owner: &str, name: &str) -> Self {
        Self { kind, owner: owner.to_owned(), name: name.to_owned() }
    }

    pub(crate) fn of_resource(arn: &str) -> Self {
        let is_role = iam_arn::has_type(arn, "role");
        Self::new(if is_role { PolicyKind::Trust } else { PolicyKind::Resource }, arn, "")
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            PolicyKind::Identity if self.name.is_empty() => write!(f, "policy of {}", self.owner),
            PolicyKind::Identity | PolicyKind::Session => write!(f, "policy {}", self.name),
            PolicyKind::Boundary => write!(f, "boundary {}", self.name),
            PolicyKind::Trust => f.write_str("trust policy"),
            PolicyKind::Resource => f.write_str("resource policy"),
            PolicyKind::ServiceControl => f.write_str("SCP"),
            PolicyKind::ResourceControl => f.write_str("RCP"),
        }
    }
}

impl Member {
    /// Iterates over the member's own policies, those of its groups, and its boundary.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (Slot, &StoredPolicy)> {
        let groups = self.groups.iter().map(|g| (PolicyKind::Identity, &*g.arn, &*g.policies));
        let own = (PolicyKind::Identity, &*self.arn, &*self.policies);
        let boundary = (PolicyKind::Boundary, &*self.arn, self.boundary.as_slice());
        [own].into_iter().chain(groups).chain([boundary]).flat_map(|(kind, owner, list)| {
            list.iter().map(move |one| (Slot::new(kind, owner, &one.name), &one.policy))
        })
    }
}

impl Account {
    /// Returns the SCPs if `kind` is theirs, and otherwise the RCPs.
    pub(crate) fn guardrails(&self, kind: PolicyKind) -> &PolicyLevels {
        if kind == PolicyKind::ServiceControl {
            &self.service_control
        } else {
            &self.resource_control
        }
    }

    /// Returns a copy with some policies replaced. An invalid SCP or RCP replaces nothing.
    pub(super) fn map_policies(&self, replace: &mut Replace<'_>) -> Self {
        let mut account = self.clone();
        let mut visit = |slot: Slot, policy: &mut StoredPolicy| {
            if let Some(new) = replace(&slot, policy) {
                *policy = new;
            }
        };
        for (arn, versions) in Arc::make_mut(&mut account.managed_policies) {
            for (_, policy) in versions {
                visit(Slot::new(PolicyKind::Identity, arn, arn), policy);
            }
        }
        for (arn, policy) in &mut account.resource_policies {
            visit(Slot::of_resource(arn), policy);
        }
        for (kind, levels) in [
            (PolicyKind::ServiceControl, &mut account.service_control),
            (PolicyKind::ResourceControl, &mut account.resource_control),
        ] {
            for policy in levels.iter_mut().flatten() {
                let mut stored = Arc::clone(policy).into();
                visit(Slot::new(kind, self.id.as_str(), ""), &mut stored);
                *policy = Arc::clone(stored.compiled().unwrap_or(policy));
            }
        }
        let mut visit_all = |kind, owner: &str, list: &mut [Attachment]| {
            for Attachment { name, policy } in list {
                visit(Slot::new(kind, owner, name), policy);
            }
        };
        for member in &mut account.members {
            visit_all(PolicyKind::Identity, &member.arn, &mut member.policies);
            visit_all(PolicyKind::Boundary, &member.arn, member.boundary.as_mut_slice());
        }
        let joined = account.members.iter_mut().flat_map(|member| &mut member.groups);
        for group in joined.chain(&mut account.groups) {
            let Group { arn, policies } = Arc::make_mut(group);
            visit_all(PolicyKind::Identity, arn, policies);
        }
        account
    }
}
