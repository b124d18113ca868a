//! Finds the new access that outsiders get by assuming a role, directly or through other roles.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{PolicySet, iam_arn};

use super::{
    draft::{Draft, Kind},
    identities::policy_set,
    resources::outsiders,
    statements::prove,
};
use crate::{
    glob::Glob,
    reachability::{
        Caller, Outcome, compare::literal_glob, documents::DocumentCache, prove::Query,
    },
    snapshot::{Account, Member, Snapshot},
};

/// Changes the kind of the new access that an outsider can use. The existing `administrators` have
/// nothing to gain, so no chain passes through them.
pub(super) fn promote(drafts: &mut [Draft], after: &Snapshot, administrators: &BTreeSet<String>) {
    let mut cache = BTreeMap::new();
    for draft in drafts.iter_mut().filter(|draft| draft.kind == Kind::Access) {
        let Some(principal) = draft.principal.clone() else { continue };
        let account = AccountId::in_arn(&principal).and_then(|id| after.accounts.get(&id));
        let Some(account) = account.filter(|_| iam_arn::has_type(&principal, "role")) else {
            continue;
        };
        let (mut seen, mut pending) = (administrators.clone(), vec![principal.clone()]);
        while let Some(role) = pending.pop() {
            if !seen.insert(role.clone()) {
                continue;
            }
            let (entrances, callers) = cache
                .entry(role.clone())
                .or_insert_with(|| (outsiders(account, &role), callers(account, &role)));
            pending.extend(callers.iter().cloned());
            let through =
                if role == principal { String::new() } else { format!(" through {role}") };
            for entrance in &*entrances {
                let name = entrance.principal.as_deref().unwrap_or_default();
                *draft = Draft { kind: Kind::Indirect, ..core::mem::take(draft) }
                    .with_detail(format!("{name} can assume it{through}"))
                    .bounded_by(&entrance.entries);
            }
        }
    }
}

/// Returns the roles of an account that may be able to assume `role`.
fn callers(account: &Account, role: &str) -> Vec<String> {
    let Ok(trust) = account.trust(role) else { return Vec::new() };
    let can_assume = |member: &&Member| {
        if trust.statements().iter().all(|s| s.match_principal(&member.principal, true).is_none()) {
            return false;
        }
        let set = PolicySet { resource: Some(trust.clone()), ..policy_set(account, Some(member)) };
        let documents = DocumentCache::new(&[&set]);
        let query = Query {
            actions: &[Glob::new("sts:assumerole")],
            resources: &[literal_glob(role)],
            owner: Some(account.id),
            policy_must_allow: true,
            ..Query::new(&documents, &set)
        };
        prove(&query, &Caller::from_member(member).into()) != Outcome::Proved
    };
    let roles = account.members.iter().filter(|member| member.is_any_session());
    roles.filter(can_assume).map(|member| member.arn.to_string()).collect()
}
