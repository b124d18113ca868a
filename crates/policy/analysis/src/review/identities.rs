//! Finds what users and roles gain and lose through their own policies.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySet};

use super::{
    draft::{Draft, Kind},
    statements::{self, Entry, candidates, edited, prove},
};
use crate::{
    reachability::{
        Caller, Outcome, allow_all_policy,
        documents::DocumentCache,
        prove::{CallerClass, Query},
    },
    snapshot::{Account, Member},
};

const LIFTED: &str = "a Deny or boundary is lifted, and the input lacks some of the policies that \
                      it limited; pass an export with --account";

/// Compares each member of an account. The `partial` ones may have further policies.
pub(super) fn examine(accounts: [&Account; 2], partial: &BTreeSet<String>) -> Vec<Draft> {
    let [old, new] = accounts
        .map(|account| account.members.iter().map(|m| (&m.arn, m)).collect::<BTreeMap<_, _>>());
    let arns: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let ([_, account], mut drafts) = (accounts, Vec::new());
    for arn in arns {
        let members = [&old, &new].map(|members| members.get(arn).copied());
        let [before, after] = members.map(|member| {
            member.into_iter().flat_map(Member::slots).map(|(slot, p)| (slot.kind, p.text()))
        });
        if before.ne(after) {
            drafts.extend(compare(account, members, partial));
        }
        if let [Some(earlier), Some(member)] = members {
            drafts.extend(retagged(account, earlier, member));
        }
    }
    drafts
}

/// Reports the statements that test a changed tag of a member.
fn retagged(account: &Account, earlier: &Member, member: &Member) -> Option<Draft> {
    let [old, new] = [earlier, member].map(|m| m.principal.tags.iter().collect::<BTreeSet<_>>());
    if old == new {
        return None;
    }
    let changed: BTreeSet<_> = old.symmetric_difference(&new).map(|t| t.0.to_lowercase()).collect();
    let tests = |entry: &Entry, prefix: &str| {
        entry.has_key(|key| key.split_once(prefix).is_some_and(|(_, tag)| changed.contains(tag)))
    };
    let mut entries = statements::of_member(Some(member));
    entries.extend(statements::of_guardrails(account, PolicyKind::ServiceControl));
    let resources = account.resource_policies.keys();
    entries.extend(resources.flat_map(|arn| statements::of_resource(account, arn)));
    entries.retain(|entry| {
        let is_own_trust = entry.slot.kind == PolicyKind::Trust && *entry.slot.owner == *member.arn;
        tests(entry, if is_own_trust { ":resourcetag/" } else { ":principaltag/" })
    });
    let mut draft = Draft::new(Kind::Access, &member.arn, entries);
    draft.bounds.insert(format!("{new:?}"));
    (!draft.entries.is_empty()).then(|| draft.with_detail("a tag that a policy tests has changed"))
}

/// Returns a member's policies, even if they test an organization that is not known.
pub(super) fn policy_set(account: &Account, member: Option<&Member>) -> PolicySet {
    let policies = |kind| {
        let slots = member.into_iter().flat_map(Member::slots).filter(move |(s, _)| s.kind == kind);
        slots.filter_map(|(_, policy)| policy.compiled().ok().cloned())
    };
    PolicySet {
        identity: policies(PolicyKind::Identity).collect(),
        boundary: policies(PolicyKind::Boundary).next(),
        service_control: account.service_control.clone(),
        ..PolicySet::default()
    }
}

/// Compares two versions of a member, both under the SCPs of `account`.
fn compare(
    account: &Account,
    members: [Option<&Member>; 2],
    partial: &BTreeSet<String>,
) -> Vec<Draft> {
    let Some(member) = members.into_iter().flatten().next_back() else { return Vec::new() };
    let class = CallerClass::from(Caller::from_member(member));
    let marked = statements::mark(members.map(statements::of_member));
    let limits: Vec<Entry> = edited(&marked).filter(|entry| !entry.is_grant()).collect();
    let ([old, new], [before, after]) = (&marked, &members.map(|m| policy_set(account, m)));
    let documents = DocumentCache::new(&[before, after]);
    let is_partial =
        partial.contains(&*member.arn) || member.groups.iter().any(|g| partial.contains(&g.arn));
    let mut drafts = Vec::new();
    for (kind, own, other, allowing, denying) in
        [(Kind::Access, new, old, after, before), (Kind::Lost, old, new, before, after)]
    {
        let is_lifted = !limits.is_empty()
            && members.iter().all(Option::is_some)
            && has_looser_limits([allowing, denying], &class);
        let query = Query { denied_by: Some(denying), ..Query::new(&documents, allowing) };
        let grants = candidates(own, other, is_lifted).filter(|entry| {
            prove(&Query { statement: Some(&entry.reference), ..query }, &class) != Outcome::Proved
        });
        let lifted = if is_lifted { limits.clone() } else { Vec::new() };
        let draft = |kind, entries| {
            Draft::new(kind, &member.arn, entries).bounded_by(own.iter().filter(|e| !e.is_grant()))
        };
        if is_lifted && is_partial && kind == Kind::Access {
            drafts.push(draft(Kind::Unknown, lifted.clone()).with_detail(LIFTED));
        }
        drafts.push(draft(kind, lifted.into_iter().chain(grants).collect()));
    }
    drafts.retain(|draft| !draft.entries.is_empty());
    drafts
}

/// Returns `true` if the denies and the boundary of the first set may leave more open.
fn has_looser_limits(sets: [&PolicySet; 2], class: &CallerClass) -> bool {
    let [own, other] = sets.map(|set| {
        let identity = set.identity.iter().cloned().chain(allow_all_policy()).collect();
        PolicySet { identity, ..set.clone() }
    });
    let documents = DocumentCache::new(&[&own, &other]);
    let query = Query { denied_by: Some(&other), ..Query::new(&documents, &own) };
    prove(&query, class) != Outcome::Proved
}
