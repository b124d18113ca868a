//! Compares two versions of an account: identity policies and trust policies.
//!
//! A *member* is the root user, a user or a role of the account. An *outsider* is any other caller.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::{PolicyDocument, PolicySet, PrincipalKind};

use super::{
    AccessChange, CompareScope, Comparer, Comparison, SearchLimit, Versions,
    contexts::TrustPolicies,
    trust::{TrustChange, outsider_scope, unknown_trust},
};
use crate::{
    reachability::{
        documents::policies,
        references::{distinguishes, resource_tag},
    },
    snapshot::{Account, Member, Unknown},
};

const LIMITED_SESSION: &str = "in a session whose policy omits it";

/// Compares what each member can do and who can assume each role.
///
/// A member that is missing from one version can do nothing in it. `only` restricts the comparison
/// to the ARN of one member or role session and, for a role, to the effects of its trust policy. It
/// can also name a caller from outside, whose own account is assumed to allow everything.
pub fn compare_accounts(old: &Account, new: &Account, only: Option<&str>) -> Comparison {
    compare_accounts_with_progress(old, new, only, &|_, _| {})
}

/// Like [`compare_accounts`], but calls `on_progress` with the number of members and trust policies
/// that have been compared, and with their total.
pub fn compare_accounts_with_progress(
    old: &Account,
    new: &Account,
    only: Option<&str>,
    on_progress: &dyn Fn(usize, usize),
) -> Comparison {
    compare_with(Comparer::new(&|| true), Versions { old, new }, only, on_progress)
}

fn compare_with(
    comparer: Comparer<'_>,
    accounts: Versions<&Account>,
    only: Option<&str>,
    on_progress: &dyn Fn(usize, usize),
) -> Comparison {
    let is_compared = |id| accounts.iter().any(|account| account.id == id);
    let outsider = only.and_then(|name| outsider_scope(name, is_compared));
    let members = member_changes(accounts, if outsider.is_some() { None } else { only });
    let roles = trust_changes(accounts);
    let is_selected = |arn: &str| only.is_none_or(|only| only == arn);
    let steps = members.len() + roles.len();
    let mut total = Comparison::default();

    // Users and roles are also resources, which any policy can select by their tags.
    let resource_tags: BTreeSet<String> = members
        .iter()
        .filter_map(|member| member.versions.both())
        .flat_map(changed_tags)
        .map(str::to_lowercase)
        .collect();
    let lacks_trust = accounts.new.roles().any(|role| accounts.new.trust(role).is_err());
    let trusts_id = roles.iter().flat_map(|role| &role.documents).any(names_unique_id);
    for (done, member) in members.iter().enumerate() {
        if !is_selected(member.arn) {
            continue;
        }
        on_progress(done, steps);
        let may_have_trusted_id = trusts_id && member.latest().is_some_and(Member::has_unknown_id);
        let trust = if lacks_trust || may_have_trusted_id {
            TrustPolicies::Unknown
        } else {
            TrustPolicies::Known
        };
        total.merge(member.compare_own_policies(trust, comparer));
        if member.depends_on_changed_attributes(&resource_tags) {
            total.merge(Comparison::unknown(SearchLimit::Attributes));
        }
    }

    let member_names = Arc::new(member_names(accounts));
    for (done, role) in roles.iter().enumerate() {
        on_progress(members.len() + done, steps);
        if let Some(scope) = &outsider {
            total.merge(role.compare_outsider(scope));
        }
        let is_compared_alone = role.is_changed && is_selected(role.arn);
        if is_compared_alone {
            total.merge(role.compare(&member_names, comparer));
        }
        // A role that trusts a member only through its account needs an allow in both policies.
        // Comparing each of them is then enough, unless the changed trust policy was skipped.
        let callers =
            if role.is_changed && !is_compared_alone { Callers::All } else { Callers::Named };
        if callers == Callers::Named && role.is_only_for_services {
            continue;
        }
        for member in &members {
            let is_changed = member.is_changed || role.is_changed;
            if is_compared_alone || (is_changed && is_selected(member.arn)) {
                total.merge_overlapping(member.compare_access_to(role, callers, comparer));
            }
        }
    }

    let unknown_principals = unknown_principals(accounts, only);
    if !unknown_principals.is_empty() {
        let unknown = Comparison::unknown(SearchLimit::UnknownPolicy);
        total.merge(Comparison { unknown_principals, ..unknown });
    }
    total.differences.sort_by_key(|difference| difference.change);
    total
}

/// Returns the members of either version, followed by the role session `extra` if it is given.
fn member_changes<'a>(
    accounts: Versions<&'a Account>,
    extra: Option<&'a str>,
) -> Vec<MemberChange<'a>> {
    let members = accounts.new.members.iter().chain(&accounts.old.members);
    let arns = members.map(|member| &*member.arn).chain(extra);
    let mut seen = BTreeSet::new();
    arns.filter(|arn| seen.insert(*arn)).map(|arn| MemberChange::new(accounts, arn)).collect()
}

/// Returns the roles that have a known trust policy in either version.
fn trust_changes(accounts: Versions<&Account>) -> Vec<TrustChange<'_>> {
    let trust = accounts.into_iter().flat_map(Account::known_trust);
    let arns: BTreeSet<&String> = trust.map(|(arn, _)| arn).collect();
    arns.into_iter().map(|arn| TrustChange::new(accounts, arn)).collect()
}

/// Returns the ARNs and the unique IDs of the members of either version.
fn member_names(accounts: Versions<&Account>) -> BTreeSet<Arc<str>> {
    let members = accounts.into_iter().flat_map(|account| &account.members);
    members
        .flat_map(|member| [&member.arn, &member.principal.arn, &member.principal.entity_id])
        .filter(|name| !name.is_empty())
        .cloned()
        .collect()
}

/// Returns `true` if a principal is named by a unique ID, such as `AIDA…` or `AROA…`.
fn names_unique_id(document: &PolicyDocument) -> bool {
    document.aws_principals().any(|name| name.starts_with('A'))
}

/// Returns the keys of the tags that differ between the versions.
pub(super) fn changed_tags(member: Versions<&Member>) -> Vec<&str> {
    let old = &member.old.principal;
    let new = &member.new.principal;
    let keys = old.tags.iter().chain(new.tags.iter()).map(|(key, _)| &**key);
    keys.filter(|key| old.tag(key) != new.tag(key)).collect()
}

/// Returns the members that cannot be compared. A policy that is unknown in both versions counts,
/// because it may have changed. An unknown trust policy can name anyone, so `only` never hides it.
pub(super) fn unknown_principals(
    accounts: Versions<&Account>,
    only: Option<&str>,
) -> BTreeMap<Arc<str>, Unknown> {
    let mut unknown = BTreeMap::new();
    for account in accounts {
        // A member is not created or deleted just because one export lacks its list.
        for member in &account.members {
            let is_selected = only.is_none_or(|arn| *arn == *member.arn);
            let list = match member.principal.kind {
                PrincipalKind::AssumedRole => "RoleDetailList",
                PrincipalKind::User if is_selected => "UserDetailList",
                _ => continue,
            };
            if accounts.iter().any(|version| version.omitted.contains(&list)) {
                unknown.insert(Arc::clone(&member.arn), Unknown::missing(list));
            }
        }

        for role in account.roles() {
            if let Some(reason) = unknown_trust(accounts, role) {
                unknown.insert(Arc::clone(role), reason);
            }
        }

        if let Some(arn) = only {
            if let Some(member) = account.member(arn)
                && let Err(reason) = account.policy_set(&member, None)
            {
                unknown.insert(member.arn, reason);
            }
        } else {
            for (arn, reason) in account.unknown_members() {
                unknown.insert(Arc::clone(arn), reason);
            }
        }
    }
    unknown
}

/// The members whose access to a role is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Callers {
    All,
    /// Those that its trust policy names other than by their account.
    Named,
}

/// One member in the old and in the new account.
struct MemberChange<'a> {
    arn: &'a str,
    accounts: Versions<&'a Account>,
    versions: Versions<Option<Member>>,
    /// True if it is in only one version, or if its policies differ.
    is_changed: bool,
}

impl<'a> MemberChange<'a> {
    fn new(accounts: Versions<&'a Account>, arn: &'a str) -> Self {
        let versions = accounts.map(|account| account.member(arn));
        let mut change = Self { arn, accounts, versions, is_changed: true };
        if change.versions.both().is_some() {
            let sets = change.sets(None);
            let has_boundary = sets.as_ref().map(|set| set.boundary.is_some());
            let texts = sets.as_ref().map(|set| policies(set).map(|policy| policy.text()));
            change.is_changed = has_boundary.differ() || texts.old.ne(texts.new);
        }
        change
    }

    fn latest(&self) -> Option<&Member> {
        self.versions.new.as_ref().or(self.versions.old.as_ref())
    }

    /// Returns the member's policies in both versions, with the trust policy of `role` if given.
    /// Both sets are empty for one of the [`unknown_principals`], so that no difference is guessed.
    fn sets(&self, role: Option<&str>) -> Versions<PolicySet> {
        let sets = self.accounts.zip_with(self.versions.as_ref(), |account, member| {
            let Some(member) = member else { return Ok(PolicySet::default()) };
            account.policy_set(member, role.and_then(|role| account.trust(role).ok()))
        });
        match sets {
            Versions { old: Ok(old), new: Ok(new) } => Versions { old, new },
            _ => Versions { old: PolicySet::default(), new: PolicySet::default() },
        }
    }

    /// Compares what the member can do, other than through the known trust policies.
    fn compare_own_policies(&self, trust: TrustPolicies, comparer: Comparer<'_>) -> Comparison {
        let Some(member) = self.latest() else { return Comparison::unknown(SearchLimit::Callers) };
        let sets = self.sets(None);
        let sets = sets.as_ref();
        let services = self.accounts.new.services.clone();
        let scope = CompareScope { services, ..CompareScope::for_member(member) };

        let mut total = comparer.compare(sets, &scope);
        comparer.add_foreign_resources(&mut total, sets, &scope, self.accounts.new.id);
        if !self.is_changed || self.versions.both().is_none() {
            return total;
        }
        total.merge_overlapping(comparer.compare_with_resource_policy(sets, &scope, trust));

        // Even a boundary that allows everything changes how a `NotPrincipal` treats the member.
        let boundary_change = match (&sets.old.boundary, &sets.new.boundary) {
            (Some(_), None) => AccessChange::Widened,
            (None, Some(_)) => AccessChange::Narrowed,
            _ => return total,
        };
        if !total.has_change(boundary_change) {
            total.merge_overlapping(comparer.compare_with_exemption(sets, member));
        }
        total
    }

    /// Compares whether the member, with its own policies, can assume `role`. Each session of the
    /// member that the trust policy names is compared separately.
    fn compare_access_to(
        &self,
        role: &TrustChange<'_>,
        callers: Callers,
        comparer: Comparer<'_>,
    ) -> Comparison {
        let mut total = Comparison::default();
        let Some(member) = self.latest() else { return total };
        let names = member.named_sessions(&role.documents).into_iter();
        let sessions: Vec<Member> = names.map(|name| member.with_session_name(name)).collect();

        for caller in [member].into_iter().chain(&sessions) {
            if callers == Callers::Named && !role.names(caller) {
                continue;
            }
            let sets = self.sets(Some(role.arn));
            let scope = role.restrict(CompareScope::for_member(caller));
            total.merge_overlapping(comparer.compare(sets.as_ref(), &scope));

            if caller.principal.kind == PrincipalKind::AssumedRole {
                let limit_session = |set: &mut PolicySet| set.session = Some(Vec::new());
                let limited = comparer.compare_edited(sets.as_ref(), &scope, limit_session);
                total.merge_overlapping(limited.assuming(LIMITED_SESSION));
            }
        }
        total
    }

    /// Returns `true` if the member's access can depend on an attribute of its own that changed, or
    /// on one of the changed `resource_tags`, which are lowercase. A comparison evaluates both
    /// versions with the same attributes, so it cannot see such a change.
    fn depends_on_changed_attributes(&self, resource_tags: &BTreeSet<String>) -> bool {
        // A bucket or key policy can test any tag, and the account does not include those policies.
        if self.versions.both().is_some_and(|member| !changed_tags(member).is_empty()) {
            return true;
        }
        // A session keeps its ARN if its role is created again under another path.
        let principals = self.versions.both().map(|member| member.map(|member| &member.principal));
        let recreated = principals.filter(|Versions { old, new }| {
            old.entity_id != new.entity_id || old.entity_arn != new.entity_arn
        });
        if resource_tags.is_empty() && recreated.is_none() {
            return false;
        }

        let is_changed_tag = |tag: &str| resource_tags.contains(&tag.to_lowercase());
        let sets = self.sets(None);
        let trust = self.accounts.into_iter().flat_map(Account::known_trust);
        let mut all = sets.iter().flat_map(policies).chain(trust.map(|(_, policy)| policy));
        all.any(|policy| {
            policy.referenced_keys().filter_map(resource_tag).any(is_changed_tag)
                || recreated.is_some_and(|Versions { old, new }| distinguishes(policy, old, new))
        })
    }
}

#[cfg(test)]
mod random_tests;
#[cfg(test)]
mod tests;
