//! Compares two versions of an account: identity policies and trust policies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{AccessChange, CompareScope, Comparison, Effort, SearchLimit, compare, isolate_policy};
use crate::{
    cases::PrincipalSpec,
    reachability::{documents::policies, who_can::foreign_set},
    snapshot::{Account, Member, Unknown},
    used_keys::keys,
};
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, Principal, PrincipalKind,
    internals::{Key, PrincipalMatch},
};

const LIMITED_SESSION: &str = "in a session whose policy omits it";

/// Compares what each member can do and who can assume each role.
///
/// A member that is missing from one version can do nothing in it. `only` restricts the comparison
/// to the ARN of one member or role session and, for a role, to the effects of its trust policy. It
/// can also name a caller from outside, whose own account is assumed to allow everything.
pub fn compare_accounts(old: &Account, new: &Account, only: Option<&str>) -> Comparison {
    compare_with_effort([old, new], only, Effort::listing(&|| true))
}

fn compare_with_effort(
    accounts: [&Account; 2],
    only: Option<&str>,
    effort: Effort<'_>,
) -> Comparison {
    let [old, new] = accounts;
    let all = || new.members.iter().chain(&old.members);
    let outsider = only.and_then(|name| outsider_scope(name, |id| id == old.id || id == new.id));
    let mut seen = BTreeSet::new();
    let arns = all()
        .map(|member| &*member.arn)
        .chain(only.filter(|_| outsider.is_none()))
        .filter(|arn| seen.insert(*arn));
    let members: Vec<Versions<'_>> = arns.map(|arn| Versions::new(accounts, arn)).collect();
    let is_selected = |arn: &str| only.is_none_or(|only| only == arn);
    // Users and roles are also resources, which any policy can select by their tags.
    let resource_keys: Vec<String> =
        members.iter().flat_map(|member| member.changed_tags("ResourceTag")).collect();
    let roles: BTreeSet<&String> =
        old.known_trust().chain(new.known_trust()).map(|(arn, _)| arn).collect();
    let roles: Vec<Trust<'_>> = roles.into_iter().map(|role| Trust::new(accounts, role)).collect();
    let mut documents = roles.iter().flat_map(|role| &role.documents);
    let trusts_id = documents.any(|d| d.aws_principals().any(|name| name.starts_with('A')));
    let lacks_trust = new.roles().any(|role| new.trust(role).is_err());
    let mut total = Comparison::default();
    for member in members.iter().filter(|member| is_selected(member.arn)) {
        let may_be_trusted =
            lacks_trust || trusts_id && member.latest().is_some_and(Member::has_unknown_id);
        total.merge(member.compare_own_policies(may_be_trusted, effort));
        if member.depends_on_changed_attributes(&resource_keys) {
            total.merge(Comparison::unknown(SearchLimit::Attributes));
        }
    }
    let names = all().flat_map(|m| [&m.arn, &m.principal.arn, &m.principal.entity_id]);
    let names = Arc::new(names.filter(|name| !name.is_empty()).cloned().collect());
    for role in &roles {
        if let Some(scope) = &outsider {
            total.merge(role.compare_outsider(accounts, scope));
        }
        let is_listed = role.is_changed && is_selected(role.arn);
        if is_listed {
            total.merge(role.compare(&names, effort));
        }
        for member in &members {
            let is_changed = member.is_changed || role.is_changed;
            if is_listed || is_changed && is_selected(member.arn) {
                // A changed trust policy has been compared on its own only if it is listed.
                let needs_name = is_listed || !role.is_changed;
                total.merge_overlapping(member.compare_access_to(role, needs_name, effort));
            }
        }
    }
    let unknown_principals = unknown_principals(accounts, only);
    if !unknown_principals.is_empty() {
        total.merge(Comparison {
            unknown_principals,
            ..Comparison::unknown(SearchLimit::UnknownPolicy)
        });
    }
    total.differences.sort_by_key(|difference| difference.change);
    total
}

/// Returns the scope of the caller `name`, unless it is malformed or in a compared account.
pub(super) fn outsider_scope(
    name: &str,
    is_compared: impl Fn(AccountId) -> bool,
) -> Option<CompareScope> {
    let principal = PrincipalSpec::new(name).principal().ok()?;
    let principal = principal.in_partition(ArnRef::parse(name).map_or("aws", |arn| arn.partition));
    (!principal.account.is_some_and(is_compared)).then(|| CompareScope::for_arn(principal))
}

/// Returns the members that cannot be compared. A policy that is unknown in both versions counts,
/// because it may have changed. An unknown trust policy can name anyone, so `only` never hides it.
pub(super) fn unknown_principals(
    accounts: [&Account; 2],
    only: Option<&str>,
) -> BTreeMap<Arc<str>, Unknown> {
    let mut all = BTreeMap::new();
    for account in accounts {
        // A member is not created or deleted just because one export lacks its list.
        for member in &account.members {
            let list = match member.principal.kind {
                PrincipalKind::AssumedRole => "RoleDetailList",
                PrincipalKind::User if only.is_none_or(|arn| *arn == *member.arn) => {
                    "UserDetailList"
                }
                _ => continue,
            };
            if accounts.iter().any(|version| version.omitted.contains(&list)) {
                all.insert(Arc::clone(&member.arn), Unknown::missing(list));
            }
        }
        for role in account.roles() {
            all.extend(unknown_trust(accounts, role).map(|reason| (Arc::clone(role), reason)));
        }
        match only.map(|arn| account.member(arn)) {
            None => all.extend(account.unknown_members().map(|(arn, why)| (Arc::clone(arn), why))),
            Some(Some(member)) => {
                all.extend(account.policy_set(&member, None).err().map(|why| (member.arn, why)));
            }
            Some(None) => {}
        }
    }
    all
}

/// Returns the reason why a role's trust policies cannot be compared. A policy that neither version
/// gives, as a policy directory permits, is not part of the comparison.
fn unknown_trust(accounts: [&Account; 2], role: &str) -> Option<Unknown> {
    accounts.iter().find(|account| account.resource_policies.contains_key(role))?;
    accounts.iter().find_map(|a| a.trust(role).err().filter(|_| a.member(role).is_some()))
}

pub(super) fn uses_resource_tag(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| match key {
        Key::Context(name) => name.contains(":resourcetag/"),
        _ => matches!(key, Key::ResourceTag(..)),
    })
}

/// A role's trust policy in the old and in the new account.
pub(super) struct Trust<'a> {
    pub(super) arn: &'a str,
    owner: &'a Account,
    pub(super) policies: [Option<&'a Arc<CompiledPolicy>>; 2],
    pub(super) documents: Vec<PolicyDocument>,
    pub(super) is_changed: bool,
}

impl<'a> Trust<'a> {
    pub(super) fn new(accounts: [&'a Account; 2], arn: &'a str) -> Self {
        let is_known = unknown_trust(accounts, arn).is_none();
        let policies = accounts.map(|account| account.trust(arn).ok().filter(|_| is_known));
        let documents = policies.iter().flatten().filter_map(|policy| policy.document()).collect();
        let ([before, after], [_, owner]) = (policies.map(|p| p.map(|p| p.text())), accounts);
        Self { arn, owner, policies, documents, is_changed: before != after }
    }

    /// Restricts `scope` to the requests that the trust policy governs.
    pub(super) fn restrict(&self, scope: CompareScope) -> CompareScope {
        CompareScope {
            owner: Some(self.owner.id),
            policy_must_allow: true,
            resource: Some(self.arn.to_owned()),
            service: Some("sts"),
            ..scope
        }
    }

    /// Compares whom the versions trust. What they waive is compared only for principals other than
    /// the `members`, whose own policies are known.
    fn compare(&self, members: &Arc<BTreeSet<Arc<str>>>, effort: Effort<'_>) -> Comparison {
        let isolate = |policy| isolate_policy(policy, PolicyKind::Trust);
        let [before, after] = self.policies.map(|policy| policy.map_or_default(isolate));
        let scope = self.restrict(CompareScope::all_callers(&before, &after, Some(self.owner.id)));
        // No other principal can have the unique ID of a member.
        let ids = members.iter().filter(|name| !name.starts_with("arn:")).cloned().collect();
        let mut total = effort.compare([&before, &after], &scope.clone().except(&Arc::new(ids)));
        total.merge_overlapping(effort.compare_waivers([&before, &after], &scope.except(members)));
        total
    }

    /// Compares whether the caller of an [`outsider_scope`] can assume the role.
    pub(super) fn compare_outsider(
        &self,
        [old, new]: [&Account; 2],
        scope: &CompareScope,
    ) -> Comparison {
        let [before, after] = self.policies;
        let [before, after] = [(old, before), (new, after)]
            .map(|(owner, trust)| foreign_set(trust, owner, owner.id, self.arn));
        let mut found = compare(&before, &after, &self.restrict(scope.clone()));
        let is_retagged = !Versions::new([old, new], self.arn).changed_tags("").is_empty();
        if is_retagged && before.all().chain(after.all()).any(uses_resource_tag) {
            found.merge(Comparison::unknown(SearchLimit::Attributes));
        }
        found
    }

    /// Returns `true` if a statement of either version can apply to `principal`.
    pub(super) fn matches(&self, principal: &Principal) -> bool {
        let mut statements = self.policies.iter().flatten().flat_map(|policy| policy.statements());
        statements.any(|statement| statement.match_principal(principal, true).is_some())
    }

    /// Returns `true` if either version names `member` other than by its account.
    pub(super) fn names(&self, member: &Member) -> bool {
        // A `NotPrincipal` matches the most callers if they have a boundary.
        self.policies.iter().flatten().flat_map(|policy| policy.statements()).any(|statement| {
            statement.match_principal(&member.principal, true) > Some(PrincipalMatch::Account)
        })
    }
}

/// One member in the old and in the new account.
struct Versions<'a> {
    arn: &'a str,
    accounts: [&'a Account; 2],
    members: [Option<Member>; 2],
    /// True if it is in only one version, or if its policies differ.
    is_changed: bool,
}

impl<'a> Versions<'a> {
    fn new(accounts: [&'a Account; 2], arn: &'a str) -> Self {
        let members = accounts.map(|account| account.member(arn));
        let versions = Self { arn, accounts, members, is_changed: true };
        let [before, after] = versions.sets(None);
        let is_changed = versions.members.iter().any(Option::is_none)
            || before.boundary.is_some() != after.boundary.is_some()
            || policies(&before).map(|p| p.text()).ne(policies(&after).map(|p| p.text()));
        Self { is_changed, ..versions }
    }

    fn latest(&self) -> Option<&Member> {
        self.members.iter().flatten().next_back()
    }

    /// Returns the member's policies in both versions, with the trust policy of `role` if given.
    /// Both sets are empty for one of the [`unknown_principals`], so that no difference is guessed.
    fn sets(&self, role: Option<&str>) -> [PolicySet; 2] {
        let ([old, new], [before, after]) = (self.accounts, &self.members);
        let [before, after] = [(old, before), (new, after)].map(|(account, member)| {
            let trust = role.and_then(|role| account.trust(role).ok());
            member
                .as_ref()
                .map_or_else(|| Ok(PolicySet::default()), |m| account.policy_set(m, trust))
        });
        before.and_then(|before| Ok([before, after?])).unwrap_or_default()
    }

    /// Compares what the member can do, other than through the account's trust policies.
    /// `may_be_trusted` is set if it is unknown whether one of those names the member.
    fn compare_own_policies(&self, may_be_trusted: bool, effort: Effort<'_>) -> Comparison {
        let Some(member) = self.latest() else { return Comparison::unknown(SearchLimit::Callers) };
        let (sets, [_, new]) = (self.sets(None), self.accounts);
        let services = new.services.clone();
        let scope = CompareScope { services, ..CompareScope::for_member(member) };
        let mut total = effort.compare(sets.each_ref(), &scope);
        effort.add_foreign_resources(&mut total, sets.each_ref(), &scope, new.id);
        if self.is_changed && self.members.iter().all(Option::is_some) {
            let found =
                effort.compare_with_resource_policy(sets.each_ref(), &scope, may_be_trusted);
            total.merge_overlapping(found);
            let change = match sets.each_ref().map(|set| set.boundary.is_some()) {
                [true, false] => AccessChange::Widened,
                [false, true] => AccessChange::Narrowed,
                _ => return total,
            };
            if !total.has_change(change) {
                total.merge_overlapping(effort.compare_with_exemption(sets.each_ref(), member));
            }
        }
        total
    }

    /// Compares whether the member, with its own policies, can assume `role`. If `needs_name` is
    /// set, skips a member that the role trusts at most through its account: both policies must
    /// then allow, so comparing each of them is enough.
    fn compare_access_to(
        &self,
        role: &Trust<'_>,
        needs_name: bool,
        effort: Effort<'_>,
    ) -> Comparison {
        let mut total = Comparison::default();
        let Some(member) = self.latest() else { return total };
        let sessions = member.named_sessions(&role.documents).into_iter();
        let sessions: Vec<Member> = sessions.map(|name| member.with_session_name(name)).collect();
        for caller in [member].into_iter().chain(&sessions) {
            if needs_name && !role.names(caller) {
                continue;
            }
            let sets = self.sets(Some(role.arn));
            let scope = role.restrict(CompareScope::for_member(caller));
            total.merge_overlapping(effort.compare(sets.each_ref(), &scope));
            if caller.principal.kind == PrincipalKind::AssumedRole {
                let limit = |set: &mut PolicySet| set.session = Some(Vec::new());
                let found = effort.compare_edited(sets.each_ref(), &scope, limit);
                total.merge_overlapping(found.assuming(LIMITED_SESSION));
            }
        }
        total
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

    /// Returns `true` if the member's tags changed, or if one of its policies or a trust policy, in
    /// either version, refers to one of `resource_keys` or to an ID of the member that changed. A
    /// comparison evaluates both versions with the same attributes, so it cannot see such a change.
    fn depends_on_changed_attributes(&self, resource_keys: &[String]) -> bool {
        // A bucket or key policy can test any tag, and the account does not include those policies.
        if !self.changed_tags("aws:PrincipalTag").is_empty() {
            return true;
        }
        let mut keys = resource_keys.to_vec();
        if let [Some(old), Some(new)] = &self.members {
            let (old, new) = (&old.principal, &new.principal);
            if old.entity_id != new.entity_id {
                keys.extend([&*old.entity_id, &*new.entity_id, "aws:userid"].map(str::to_owned));
            }
            // A session keeps its ARN if its role is created again under another path.
            if old.entity_arn != new.entity_arn {
                let changed = [&*old.entity_arn, &*new.entity_arn, "aws:PrincipalArn"];
                keys.extend(changed.map(str::to_owned));
            }
        }
        let sets = self.sets(None);
        let trust = self.accounts.iter().flat_map(|account| account.known_trust().map(|(_, p)| p));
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
mod random_tests;
#[cfg(test)]
mod tests;
