//! The places in which an account has policies.
//!
//! A *slot* is one such place, for example an inline policy of a role or the policy of a bucket. It
//! has the same value in two snapshots, so it pairs the old version of a policy with the new one.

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

    /// Returns the slot of a resource's policy, which for a role is its trust policy.
    pub(crate) fn of_resource(arn: &str) -> Self {
        let is_role = iam_arn::has_type(arn, "role");
        let kind = if is_role { PolicyKind::Trust } else { PolicyKind::Resource };
        Self::new(kind, arn, "")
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
        let own = attachment_slots(PolicyKind::Identity, &self.arn, &self.policies);
        let inherited = self
            .groups
            .iter()
            .flat_map(|group| attachment_slots(PolicyKind::Identity, &group.arn, &group.policies));
        let boundary = attachment_slots(PolicyKind::Boundary, &self.arn, self.boundary.as_slice());
        own.chain(inherited).chain(boundary)
    }
}

fn attachment_slots<'a>(
    kind: PolicyKind,
    owner: &'a str,
    attachments: &'a [Attachment],
) -> impl Iterator<Item = (Slot, &'a StoredPolicy)> {
    attachments
        .iter()
        .map(move |Attachment { name, policy }| (Slot::new(kind, owner, name), policy))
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

        for (arn, versions) in Arc::make_mut(&mut account.managed_policies) {
            for (_, policy) in versions {
                replace_policy(&Slot::new(PolicyKind::Identity, arn, arn), policy, replace);
            }
        }
        for (arn, policy) in &mut account.resource_policies {
            replace_policy(&Slot::of_resource(arn), policy, replace);
        }

        let scps = Slot::new(PolicyKind::ServiceControl, self.id.as_str(), "");
        replace_guardrails(&scps, &mut account.service_control, replace);
        let rcps = Slot::new(PolicyKind::ResourceControl, self.id.as_str(), "");
        replace_guardrails(&rcps, &mut account.resource_control, replace);

        for Member { arn, policies, boundary, .. } in &mut account.members {
            replace_attachments(PolicyKind::Identity, arn, policies, replace);
            replace_attachments(PolicyKind::Boundary, arn, boundary.as_mut_slice(), replace);
        }
        // Each member has its own reference to a group, besides the account's.
        let joined = account.members.iter_mut().flat_map(|member| &mut member.groups);
        for group in joined.chain(&mut account.groups) {
            let Group { arn, policies } = Arc::make_mut(group);
            replace_attachments(PolicyKind::Identity, arn, policies, replace);
        }
        account
    }
}

fn replace_policy(slot: &Slot, policy: &mut StoredPolicy, replace: &mut Replace<'_>) {
    if let Some(replacement) = replace(slot, policy) {
        *policy = replacement;
    }
}

fn replace_attachments(
    kind: PolicyKind,
    owner: &str,
    attachments: &mut [Attachment],
    replace: &mut Replace<'_>,
) {
    for Attachment { name, policy } in attachments {
        replace_policy(&Slot::new(kind, owner, name), policy, replace);
    }
}

fn replace_guardrails(slot: &Slot, levels: &mut PolicyLevels, replace: &mut Replace<'_>) {
    for policy in levels.iter_mut().flatten() {
        if let Some(replacement) = replace(slot, &Arc::clone(policy).into())
            && let Ok(compiled) = replacement.compiled()
        {
            *policy = Arc::clone(compiled);
        }
    }
}
