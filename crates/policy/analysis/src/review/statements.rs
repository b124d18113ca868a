//! Lists the statements of two versions, and marks those that only one of them has.
//!
//! A *grant* is an Allow in an identity, resource or trust policy. Every other statement is a
//! *limit*: a Deny, or any statement of a boundary, SCP or RCP.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use tidegate_policy::{
    ActionBlock, CompiledPolicy, PolicyKind, PolicySource, ResourceBlock, Statement, StatementRef,
};

use super::versions::{Direction, Versions};
use crate::{
    escalation::Rule,
    glob::Glob,
    snapshot::{Account, Member, Slot},
};

/// The effect of a change on one statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    Added,
    Removed,
    /// The statement is the same, but a change to another one alters its effect.
    Kept,
}

/// A statement, its location, and the effect of the change on it.
#[derive(Clone, Debug)]
pub(super) struct PolicyStatement {
    pub(super) edit: Edit,
    pub(super) parsed: Statement,
    /// The canonical form, in which statements are compared and printed.
    pub(super) rule: Rule,
    /// The part of `rule` that the other version lacks. The report shows only this.
    pub(super) shown: Rule,
    /// The removed grants that this one takes the place of. The report shows them next to it.
    pub(super) replaces: Vec<PolicyStatement>,
    /// The policy that contains the statement.
    pub(super) slot: Slot,
    /// The statement's handle for the prover.
    pub(super) reference: StatementRef,
}

impl PolicyStatement {
    /// Returns `true` if the statement gives access, and `false` if it only limits access.
    pub(super) fn is_grant(&self) -> bool {
        use PolicyKind::{Identity, Resource, Trust};
        self.rule.is_allow() && matches!(self.slot.kind, Identity | Resource | Trust)
    }

    pub(super) fn is_limit(&self) -> bool {
        !self.is_grant()
    }

    /// Returns `true` if both statements may apply to the same action on the same resource.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let actions_overlap = match (&self.parsed.actions, &other.parsed.actions) {
            (ActionBlock::Action(own), ActionBlock::Action(others)) => any_intersect(own, others),
            _ => true,
        };
        let resources_overlap = match (&self.parsed.resources, &other.parsed.resources) {
            (ResourceBlock::Resource(own), ResourceBlock::Resource(others)) => {
                any_intersect(own, others)
            }
            _ => true,
        };
        actions_overlap && resources_overlap
    }

    /// Returns `true` if both statements name the same principal.
    pub(super) fn shares_principal(&self, other: &Self) -> bool {
        self.rule.principals().any(|name| other.rule.principals().any(|theirs| theirs == name))
    }

    /// Returns `true` if `predicate` holds for the lowercase key of a condition or variable.
    pub(super) fn tests_key(&self, predicate: impl Fn(&str) -> bool) -> bool {
        self.rule.keys().any(|key| predicate(&key.to_lowercase()))
    }
}

/// Returns `true` if some text may match a pattern of each list, ignoring case.
fn any_intersect(first: &[Box<str>], second: &[Box<str>]) -> bool {
    // A variable can have any value.
    let glob = |pattern: &str| match pattern.split_once("${") {
        Some((head, _)) => Glob::new(&format!("{}*", head.to_lowercase())),
        None => Glob::new(&pattern.to_lowercase()),
    };
    let second: Vec<Glob> = second.iter().map(|pattern| glob(pattern)).collect();
    first.iter().map(|pattern| glob(pattern)).any(|one| second.iter().any(|g| g.intersects(&one)))
}

/// Lists a policy's statements. The substitute for an unreadable policy has none.
pub(super) fn of_policy(slot: &Slot, policy: &Arc<CompiledPolicy>) -> Vec<PolicyStatement> {
    if matches!(policy.source(), PolicySource::Input(_)) {
        return Vec::new();
    }
    let Some(document) = policy.document() else { return Vec::new() };

    let mut statements = Vec::new();
    for (index, parsed) in document.statements().iter().enumerate() {
        let rule = Rule::new(parsed, document.version());
        statements.push(PolicyStatement {
            edit: Edit::Kept,
            parsed: parsed.clone(),
            shown: rule.clone(),
            replaces: Vec::new(),
            rule,
            slot: slot.clone(),
            reference: StatementRef { policy: Arc::clone(policy), index },
        });
    }
    statements
}

/// Lists the statements of a member's identity policies and boundary.
pub(super) fn of_member(member: Option<&Member>) -> Vec<PolicyStatement> {
    let mut statements = Vec::new();
    for (slot, policy) in member.into_iter().flat_map(Member::slots) {
        if let Ok(compiled) = policy.compiled() {
            statements.extend(of_policy(&slot, compiled));
        }
    }
    statements
}

/// Lists the statements of a resource policy or trust policy.
pub(super) fn of_resource(account: &Account, arn: &str) -> Vec<PolicyStatement> {
    let policy = resource_policy(account, arn);
    policy.map_or_default(|policy| of_policy(&Slot::of_resource(arn), policy))
}

/// Returns the policy of a resource or the trust policy of a role, if there is a valid one.
pub(super) fn resource_policy<'a>(
    account: &'a Account,
    arn: &str,
) -> Option<&'a Arc<CompiledPolicy>> {
    account.resource_policies.get(arn)?.compiled().ok()
}

/// Lists the statements of an account's SCPs or RCPs.
pub(super) fn of_guardrails(account: &Account, kind: PolicyKind) -> Vec<PolicyStatement> {
    let slot = Slot::new(kind, account.id.as_str(), "");
    let policies = account.guardrails(kind).iter().flatten();
    let mut statements: Vec<_> = policies.flat_map(|policy| of_policy(&slot, policy)).collect();
    if kind == PolicyKind::ResourceControl {
        // The only Allow is that of `RCPFullAWSAccess`, which every level has.
        statements.retain(|statement| !statement.rule.is_allow());
    }
    statements
}

/// The statements of both versions, each marked as added, removed or kept.
pub(super) struct Diff(pub(super) Versions<Vec<PolicyStatement>>);

impl Diff {
    /// Compares two lists of statements. Their order and location do not matter.
    pub(super) fn new(mut lists: Versions<Vec<PolicyStatement>>) -> Self {
        mark_missing(&mut lists.before, &lists.after, Edit::Removed);
        mark_missing(&mut lists.after, &lists.before, Edit::Added);

        let mut after = core::mem::take(&mut lists.after);
        let mut diff = Self(lists);
        for grant in after.iter_mut().filter(|new| new.edit == Edit::Added && new.is_grant()) {
            grant.replaces = diff.replaced_by(grant);
        }
        diff.0.after = after;
        diff
    }

    /// Iterates over the added and then the removed statements.
    pub(super) fn edited(&self) -> impl Iterator<Item = &PolicyStatement> {
        let all = self.0.after.iter().chain(&self.0.before);
        all.filter(|statement| statement.edit != Edit::Kept)
    }

    /// Returns the added and the removed limits.
    pub(super) fn edited_limits(&self) -> Vec<PolicyStatement> {
        self.edited().filter(|statement| statement.is_limit()).cloned().collect()
    }

    /// Iterates over the limits of the version that allows the requests which `direction` finds.
    pub(super) fn limits(&self, direction: Direction) -> impl Iterator<Item = &PolicyStatement> {
        self.0.allowing(direction).iter().filter(|statement| statement.is_limit())
    }

    /// Returns the grants that may allow a request which the other version denies.
    ///
    /// These are the edited grants, each reduced to the actions or resources that the other version
    /// lacks. If the other version has stricter limits, any grant may allow more, so all are
    /// returned in full.
    pub(super) fn candidate_grants(
        &self,
        direction: Direction,
        has_looser_limits: bool,
    ) -> Vec<PolicyStatement> {
        let grants = self.0.allowing(direction).iter().filter(|statement| statement.is_grant());
        if has_looser_limits {
            return grants.cloned().collect();
        }

        let mut candidates = Vec::new();
        for grant in grants.filter(|grant| grant.edit != Edit::Kept) {
            let mut candidate = grant.clone();
            for other in self.0.denying(direction).iter().filter(|other| other.is_grant()) {
                candidate.shown = candidate.shown.without(&other.rule);
            }
            candidates.push(candidate);
        }
        candidates
    }

    /// Iterates over the grants that only the old version has.
    fn removed_grants(&self) -> impl Iterator<Item = &PolicyStatement> {
        self.0.before.iter().filter(|old| old.edit == Edit::Removed && old.is_grant())
    }

    /// Returns the removed grants of the same policy that `grant` takes the place of.
    ///
    /// They have its `Sid`, or else overlap with it. Those that share a principal are preferred.
    fn replaced_by(&self, grant: &PolicyStatement) -> Vec<PolicyStatement> {
        let removed: Vec<_> = self.removed_grants().filter(|old| old.slot == grant.slot).collect();
        let select = |matches: &dyn Fn(&PolicyStatement) -> bool| -> Vec<PolicyStatement> {
            removed.iter().copied().filter(|old| matches(old)).cloned().collect()
        };
        let sid = grant.parsed.sid.as_deref().filter(|sid| !sid.is_empty());

        let mut replaced = select(&|old| sid.is_some() && old.parsed.sid.as_deref() == sid);
        if replaced.is_empty() {
            replaced = select(&|old| old.overlaps(grant) && old.shares_principal(grant));
        }
        if replaced.is_empty() {
            replaced = select(&|old| old.overlaps(grant));
        }
        replaced
    }
}

/// Marks the statements that `others` lacks with `edit`.
fn mark_missing(statements: &mut [PolicyStatement], others: &[PolicyStatement], edit: Edit) {
    let others: BTreeSet<_> = others.iter().map(|other| (other.slot.kind, &other.rule)).collect();
    for statement in statements {
        if !others.contains(&(statement.slot.kind, &statement.rule)) {
            statement.edit = edit;
        }
    }
}
