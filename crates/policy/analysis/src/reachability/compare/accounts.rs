//! Compares two versions of an account: identity policies and trust policies.

use std::{collections::BTreeSet, sync::Arc};

use super::{CompareScope, Comparison, Difference, SearchLimit, compare, isolate_policy};
use crate::reachability::{
    account::{Account, Member},
    documents::policies,
};
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet, internals::PrincipalMatch};

/// Compares what each member can do in its own account and who can assume each role.
///
/// A member that is missing from one version has no policies in it. `only` restricts the comparison
/// to the ARN of one member or role session.
pub fn compare_accounts(old: &Account, new: &Account, only: Option<&str>) -> Comparison {
    let mut total = Comparison::default();
    let mut seen = BTreeSet::new();
    let mut arns: Vec<&str> = new.members.iter().chain(&old.members).map(|m| &*m.arn).collect();
    arns.retain(|arn| seen.insert(*arn));
    let versions =
        |arn: &str| Versions { accounts: [old, new], members: [old.member(arn), new.member(arn)] };
    let mut members: Vec<Versions<'_>> = arns.into_iter().map(versions).collect();
    // Users and roles are also resources, which any policy can select by their tags.
    let resource_keys: Vec<String> =
        members.iter().flat_map(|member| member.changed_tags("ResourceTag")).collect();
    if let Some(arn) = only {
        members = vec![versions(arn)];
    }
    for member in &members {
        total.merge(member.compare_own_policies());
        if member.depends_on_changed_attributes(&resource_keys) {
            total.merge(Comparison::unknown(SearchLimit::Attributes));
        }
    }
    let roles: BTreeSet<&String> = old.trust.keys().chain(new.trust.keys()).collect();
    for role in roles.iter().filter(|role| only.is_none_or(|only| only == role.as_str())) {
        total.merge(compare_trust(old, new, role));
    }
    // A trust policy that names a member needs no allow in the member's policies, so their denies
    // and its boundary matter even where they allow nothing.
    for member in members.iter().filter(|member| only.is_some() || member.has_changed_policies()) {
        for role in roles.iter().filter(|role| only.is_some() || member.is_named_by(role)) {
            let mut found = member.compare_access_to(role);
            let is_same = |a: &Difference, b: &Difference| {
                (a.change, &a.callers, &a.resources) == (b.change, &b.callers, &b.resources)
            };
            found.differences.retain(|a| !total.differences.iter().any(|b| is_same(a, b)));
            total.merge(found);
        }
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
    compare(&before, &after, &scope)
}

/// One member in the old and in the new account.
struct Versions<'a> {
    accounts: [&'a Account; 2],
    members: [Option<Member>; 2],
}

impl Versions<'_> {
    fn latest(&self) -> Option<&Member> {
        self.members.iter().flatten().next_back()
    }

    /// Returns the member's policies in both versions, with the trust policy of `role` if given.
    fn sets(&self, role: Option<&str>) -> [PolicySet; 2] {
        let ([old, new], [before, after]) = (self.accounts, &self.members);
        [(old, before), (new, after)].map(|(account, member)| {
            let trust = role.and_then(|role| account.trust.get(role));
            member.as_ref().map(|member| account.policy_set(member, trust)).unwrap_or_default()
        })
    }

    fn compare_own_policies(&self) -> Comparison {
        let Some(member) = self.latest() else { return Comparison::unknown(SearchLimit::Callers) };
        let [before, after] = self.sets(None);
        let [_, new] = self.accounts;
        let services = new.services.clone();
        compare(&before, &after, &CompareScope { services, ..CompareScope::for_member(member) })
    }

    fn compare_access_to(&self, role: &str) -> Comparison {
        let Some(member) = self.latest() else { return Comparison::default() };
        let scope = CompareScope {
            owner: member.principal.account,
            policy_must_allow: true,
            resource: Some(role.to_owned()),
            service: Some("sts"),
            ..CompareScope::for_member(member)
        };
        let [before, after] = self.sets(Some(role));
        compare(&before, &after, &scope)
    }

    fn has_changed_policies(&self) -> bool {
        let [before, after] = self.sets(None);
        self.members.iter().any(Option::is_none)
            || before.boundary.is_some() != after.boundary.is_some()
            || policies(&before).map(|p| p.text()).ne(policies(&after).map(|p| p.text()))
    }

    /// Returns `true` if the trust policy of `role` names the member other than by its account.
    fn is_named_by(&self, role: &str) -> bool {
        let Some(member) = self.latest() else { return false };
        let trust = self.accounts.iter().filter_map(|account| account.trust.get(role));
        trust.flat_map(|policy| policy.statements()).any(|statement| {
            statement.match_principal(&member.principal, false) > Some(PrincipalMatch::Account)
        })
    }

    /// Returns `prefix/key` for each tag that differs between the versions.
    fn changed_tags(&self, prefix: &str) -> Vec<String> {
        let [Some(old), Some(new)] = &self.members else { return Vec::new() };
        let (old, new) = (&old.principal, &new.principal);
        let keys = old.tags.iter().chain(new.tags.iter()).map(|(key, _)| key);
        keys.filter(|key| old.tag(key) != new.tag(key))
            .map(|key| format!("{prefix}/{key}"))
            .collect()
    }

    /// Returns `true` if one of the member's policies or a trust policy, in either version, refers
    /// to one of `resource_keys` or to a tag or an ID of the member that changed. A comparison
    /// evaluates both versions with the same attributes, so it cannot see such a change.
    fn depends_on_changed_attributes(&self, resource_keys: &[String]) -> bool {
        let mut keys = self.changed_tags("aws:PrincipalTag");
        keys.extend_from_slice(resource_keys);
        if let [Some(old), Some(new)] = &self.members {
            let (old, new) = (&*old.principal.entity_id, &*new.principal.entity_id);
            if old != new {
                keys.extend([old, new, "aws:userid"].map(str::to_owned));
            }
        }
        let sets = self.sets(None);
        let trust = self.accounts.iter().flat_map(|account| account.trust.values());
        let mut texts = (sets.iter().flat_map(policies).chain(trust))
            .map(|policy| policy.text().to_ascii_lowercase());
        // A JSON escape could spell any key.
        !keys.is_empty()
            && texts.any(|text| {
                text.contains('\\')
                    || keys.iter().any(|key| text.contains(&key.to_ascii_lowercase()))
            })
    }
}

#[cfg(test)]
mod tests;
