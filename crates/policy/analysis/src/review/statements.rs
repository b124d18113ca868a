//! The statements of two versions, and the ones that make a difference.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet, PolicySource, StatementRef};

use crate::{
    escalation::Rule,
    reachability::{
        Outcome,
        documents::DocumentCache,
        prove::{Budget, CallerClass, Query, all_classes},
    },
    snapshot::{Account, Member, Slot, Snapshot},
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

/// A statement and its location.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) edit: Edit,
    pub(super) rule: Rule,
    /// The part of the statement that the other version lacks.
    pub(super) shown: Rule,
    pub(super) slot: Slot,
    pub(super) sid: Option<String>,
    pub(super) reference: StatementRef,
}

impl Entry {
    /// Returns `true` if the statement gives access, and `false` if it only limits access.
    pub(super) fn is_grant(&self) -> bool {
        use PolicyKind::{Identity, Resource, Trust};
        self.rule.is_allow() && matches!(self.slot.kind, Identity | Resource | Trust)
    }

    /// Returns `true` if `test` holds for the lowercase key of a condition or variable.
    pub(super) fn has_key(&self, test: impl Fn(&str) -> bool) -> bool {
        self.rule.keys().any(|key| test(&key.to_lowercase()))
    }
}

/// Iterates over both versions of each account.
pub(super) fn account_pairs([old, new]: &[Snapshot; 2]) -> impl Iterator<Item = [&Account; 2]> {
    new.accounts.iter().filter_map(|(id, after)| Some([old.accounts.get(id)?, after]))
}

/// Lists a policy's statements. The substitute for an unreadable policy has none.
pub(super) fn of_policy(slot: &Slot, policy: &Arc<CompiledPolicy>) -> Vec<Entry> {
    let document = policy.document().filter(|_| !matches!(policy.source(), PolicySource::Input(_)));
    let Some(document) = document else { return Vec::new() };
    let entries = document.statements().iter().enumerate().map(|(index, statement)| {
        let rule = Rule::new(statement, document.version());
        Entry {
            edit: Edit::Kept,
            shown: rule.clone(),
            rule,
            slot: slot.clone(),
            sid: statement.sid.as_deref().map(str::to_owned),
            reference: StatementRef { policy: Arc::clone(policy), index },
        }
    });
    entries.collect()
}

/// Lists the statements of a member's identity policies and boundary.
pub(super) fn of_member(member: Option<&Member>) -> Vec<Entry> {
    let slots = member.into_iter().flat_map(Member::slots);
    slots.filter_map(|(slot, p)| Some(of_policy(&slot, p.compiled().ok()?))).flatten().collect()
}

/// Lists the statements of a resource policy or trust policy.
pub(super) fn of_resource(account: &Account, arn: &str) -> Vec<Entry> {
    let policy = account.resource_policies.get(arn).and_then(|policy| policy.compiled().ok());
    policy.map_or_default(|policy| of_policy(&Slot::of_resource(arn), policy))
}

/// Lists the statements of an account's SCPs or RCPs.
pub(super) fn of_guardrails(account: &Account, kind: PolicyKind) -> Vec<Entry> {
    let slot = Slot::new(kind, account.id.as_str(), "");
    let all = account.guardrails(kind).iter().flatten().flat_map(|p| of_policy(&slot, p));
    // Every level has `RCPFullAWSAccess`.
    all.filter(|entry| kind == PolicyKind::ServiceControl || !entry.rule.is_allow()).collect()
}

/// Marks the statements that only one version has. Their order and location do not matter.
pub(super) fn mark([old, new]: [Vec<Entry>; 2]) -> [Vec<Entry>; 2] {
    [(&old, &new, Edit::Removed), (&new, &old, Edit::Added)].map(|(own, other, edit)| {
        let other: BTreeSet<_> = other.iter().map(|entry| (entry.slot.kind, &entry.rule)).collect();
        let mut marked = own.clone();
        for entry in &mut marked {
            if !other.contains(&(entry.slot.kind, &entry.rule)) {
                entry.edit = edit;
            }
        }
        marked
    })
}

/// Iterates over the added and then the removed statements.
pub(super) fn edited([old, new]: &[Vec<Entry>; 2]) -> impl Iterator<Item = Entry> {
    new.iter().chain(old).filter(|entry| entry.edit != Edit::Kept).cloned()
}

/// Iterates over the grants in `own` that may allow more than `other`. An unchanged one can do so
/// only if a limit `is_lifted`.
pub(super) fn candidates<'a>(
    own: &'a [Entry],
    other: &'a [Entry],
    is_lifted: bool,
) -> impl Iterator<Item = Entry> {
    let grants = own.iter().filter(move |e| e.is_grant() && (is_lifted || e.edit != Edit::Kept));
    grants.map(move |entry| {
        let earlier = other.iter().filter(|e| e.is_grant() && !is_lifted);
        Entry {
            shown: earlier.fold(entry.rule.clone(), |r, e| r.without(&e.rule)),
            ..entry.clone()
        }
    })
}

/// Searches for a request of one class of callers.
pub(super) fn prove(query: &Query<'_>, class: &CallerClass) -> Outcome {
    query.prove([class], &Budget::new(&|| true)).outcome()
}

/// Returns `true` unless `own` is proved to allow no request of any caller that `other` denies.
pub(super) fn may_allow_more(own: &PolicySet, other: &PolicySet) -> bool {
    let documents = DocumentCache::new(&[own, other]);
    let query = Query { denied_by: Some(other), ..Query::new(&documents, own) };
    all_classes(&documents.all(), &[], &[])
        .is_none_or(|classes| classes.iter().any(|class| prove(&query, class) != Outcome::Proved))
}
