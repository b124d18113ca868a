//! Finds the new access that outsiders get by assuming a role, directly or through other roles.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::{PolicySet, iam_arn};

use super::{
    draft::{Draft, Kind},
    identities::policy_set,
    resources::outsiders,
    statements::{Edit, account_pairs, prove},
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
pub(super) fn promote(
    drafts: &mut Vec<Draft>,
    snapshots: &[Snapshot; 2],
    administrators: &BTreeSet<String>,
) {
    let ([_, after], mut cache, mut implied) = (snapshots, BTreeMap::new(), Vec::<Draft>::new());
    for accounts in account_pairs(snapshots) {
        implied.extend(drafts.iter().flat_map(|draft| unnamed_roles(accounts, draft)));
    }
    implied.retain(|new| !drafts.iter().any(|d| d.kind == new.kind && d.key() == new.key()));
    for draft in drafts.iter_mut().chain(&mut implied).filter(|draft| draft.kind == Kind::Access) {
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
    drafts.extend(implied.into_iter().filter(|draft| draft.kind == Kind::Indirect));
}

/// Restates new access to a resource for each role that gains it without being its `Principal`.
///
/// Other than in an existing trust policy, a grant to the whole account is left out. Every new key
/// has one.
fn unnamed_roles(accounts: [&Account; 2], draft: &Draft) -> Vec<Draft> {
    const CALLER_KEYS: [&str; 3] = ["aws:principalarn", "aws:principaltag/", "aws:userid"];
    let (Kind::Access, [Some(name), Some(arn)]) = (draft.kind, draft.key()) else {
        return Vec::new();
    };
    let [old, new] = accounts.map(|account| {
        account.resource_policies.get(arn).and_then(|policy| policy.compiled().ok()).cloned()
    });
    let ([_, account], is_role) = (accounts, iam_arn::has_type(arn, "role"));
    let session = account.member(name).filter(|_| name.contains(":assumed-role/"));
    let selects = draft.entries.iter().any(|entry| {
        entry.edit == Edit::Removed
            || entry.has_key(|key| CALLER_KEYS.iter().any(|k| key.starts_with(*k)))
    });
    let applies = if is_role { old.is_some() } else { selects || session.is_some() };
    if !applies || old.is_none() && new.is_none() {
        return Vec::new();
    }
    let target = Vec::from_iter(is_role.then(|| literal_glob(arn)));
    let mut drafts = Vec::new();
    for role in account.members.iter().filter(|m| m.is_any_session() && *m.arn != *arn) {
        let [before, after] = [&old, &new].map(|policy| PolicySet {
            resource: policy.clone(),
            ..policy_set(account, Some(role))
        });
        let documents = DocumentCache::new(&[&before, &after]);
        let query = Query {
            denied_by: Some(&before),
            resources: &target,
            owner: Some(account.id),
            policy_must_allow: is_role || arn.contains(":kms:"),
            ..Query::new(&documents, &after)
        };
        let own = session.as_ref().filter(|s| s.principal.entity_arn == role.principal.entity_arn);
        if prove(&query, &Caller::from_member(own.unwrap_or(role)).into()) != Outcome::Proved {
            drafts.push(Draft { principal: Some(role.arn.to_string()), ..draft.clone() });
        }
    }
    drafts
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
