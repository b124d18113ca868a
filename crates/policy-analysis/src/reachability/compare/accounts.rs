//! Compares two versions of an account: identity policies and trust policies.

use std::{collections::BTreeSet, sync::Arc};

use super::{AccessChange, CompareScope, Comparison, compare, isolate_policy};
use crate::reachability::account::Account;
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet};

/// Compares what each member can do in its own account and who can assume each role.
///
/// A member that is missing from one version has no policies in it. `only` restricts the comparison
/// to one member's ARN.
pub fn compare_accounts(old: &Account, new: &Account, only: Option<&str>) -> Comparison {
    let mut total = Comparison::default();
    let mut seen = BTreeSet::new();
    let is_selected = |arn: &str| only.is_none_or(|only| only == arn);
    let members = new.members.iter().chain(&old.members);
    for member in members.filter(|member| is_selected(&member.arn)) {
        if !seen.insert(Arc::clone(&member.arn)) {
            continue;
        }
        let set = |account: &Account| {
            let known = account.members.iter().find(|other| other.arn == member.arn);
            known.map_or_else(PolicySet::default, |known| account.policy_set(known, None))
        };
        // If a member's tags or ID changed, use the new ones.
        merge(&mut total, compare(&set(old), &set(new), &CompareScope::for_member(member)));
    }
    let roles: BTreeSet<&String> = old.trust.keys().chain(new.trust.keys()).collect();
    for role in roles.into_iter().filter(|role| is_selected(role)) {
        merge(&mut total, compare_trust(old, new, role));
    }
    total.differences.sort_by_key(|difference| difference.change);
    total
}

fn compare_trust(old: &Account, new: &Account, role: &str) -> Comparison {
    let set = |account: &Account| match account.trust.get(role) {
        Some(policy) => isolate_policy(policy, PolicyKind::Trust),
        None => PolicySet::default(),
    };
    let same = |a: &Arc<CompiledPolicy>, b: &Arc<CompiledPolicy>| a.text() == b.text();
    if old.trust.get(role).zip(new.trust.get(role)).is_some_and(|(a, b)| same(a, b)) {
        return Comparison::default();
    }
    let (before, after) = (set(old), set(new));
    let mut scope = CompareScope::all_callers(&before, &after, Some(new.id));
    scope.resource = Some(role.to_owned());
    // Trust policies govern only STS actions.
    scope.service = Some("sts");
    let mut comparison = compare(&before, &after, &scope);
    // A role that does not exist cannot be used, even by the root user, which otherwise needs no
    // policy.
    let exists = |account: &Account| account.trust.contains_key(role);
    comparison.differences.retain(|difference| match difference.change {
        AccessChange::Widened => exists(new),
        AccessChange::Narrowed => exists(old),
    });
    comparison
}

fn merge(total: &mut Comparison, part: Comparison) {
    total.differences.extend(part.differences);
    total.limits.extend(part.limits);
}

#[cfg(test)]
mod tests;
