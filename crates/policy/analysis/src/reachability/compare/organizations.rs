//! Compares two versions of an organization: who gains and loses what.
//!
//! A change to SCPs affects an account's principals, and a change to RCPs affects the callers of
//! its resources. A move can change both, and also the keys `aws:PrincipalOrgPaths` and
//! `aws:ResourceOrgPaths`, which the policies of every account can test.

use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicySet, Principal, PrincipalKind, catalog::ServiceDefinitions,
    internals::Key,
};

use self::{
    cache::{ComparisonCache, zip},
    report::{Collector, Subject},
};
use super::{
    AccessChange, CHANGES, CompareScope, Comparison, Coverage, SearchLimit,
    accounts::{Trust, outsider_scope, unknown_principals, uses_resource_tag},
    compare, compare_accounts, compare_all_actions, resource_policy,
};
use crate::{
    reachability::{Formula, Verdict, simplify::has_deny, who_can::foreign_set},
    snapshot::{Account, Member, PolicyLevels, Snapshot},
    used_keys::keys,
};

mod cache;
mod report;

pub use report::{AccessKind, DifferenceGroup, OrganizationComparison};

/// Compares what the root users, users and roles of two versions of an organization can do, and
/// whom its RCPs let in.
///
/// `only` selects the results for the principal with that ARN. Every change in every account is
/// still examined. Where the full result names a class of callers, such as a trusted account, the
/// principal is evaluated in its place.
pub fn compare_organizations(
    [old, new]: [&Snapshot; 2],
    only: Option<&str>,
    services: &ServiceDefinitions,
) -> OrganizationComparison {
    let pairs = old.accounts.iter().filter_map(|(id, a)| Some([a, new.accounts.get(id)?]));
    let is_read = |id| [old, new].iter().all(|all| !all.unread.contains_key(&id));
    let accounts: Vec<_> =
        pairs.map(|pair @ [a, _]| AccountChange::new(pair, is_read(a.id))).collect();
    // No resource policy replaces an identity policy in these services, other than trust policies.
    let grant = resource_policy(&json!({
        "Effect": "Allow", "Principal": "*", "Resource": "*",
        "NotAction": ["ec2:*", "iam:*", "organizations:*", "sts:*"],
    }));
    let (cache, mut found) = (ComparisonCache::default(), Collector::default());
    found.report.moved = accounts.iter().filter(|a| a.is_moved).map(|a| a.latest().id).collect();
    // These accounts matter to every principal, because their roles can trust anyone.
    for (one, other) in [(old, new), (new, old)] {
        for id in one.accounts.keys() {
            if !other.accounts.contains_key(id) {
                found.report.add_unknown(id.as_str(), "the account is active in only one version");
            } else if organization_id(one, *id) != organization_id(other, *id) {
                found.report.add_unknown(id.as_str(), "the organization's ID changed");
            } else if other.unread.contains_key(id) {
                found.report.add_unknown(id.as_str(), SearchLimit::UnreadAccount.description());
            }
        }
    }
    let lists_classes = only.is_none();
    let mut comparer =
        Comparer { accounts: &accounts, services, grant, lists_classes, cache, found };
    let is_compared = |id| [old, new].iter().any(|all| all.accounts.contains_key(&id));
    let outsider = only.and_then(|name| outsider_scope(name, is_compared));
    for account in &accounts {
        if let Some(scope) = &outsider {
            comparer.compare_outsider(account, scope);
        }
        // The full result lists the callers of a changed role when it compares that role.
        let may_be_caller = !lists_classes && account.has_new_trust;
        for arn in unknown_principals(account.versions, only).keys() {
            comparer.found.report.add_unknown(arn, SearchLimit::UnknownPolicy.description());
        }
        for (arn, versions) in account.members(only) {
            if may_be_caller || is_read(account.latest().id) && account.is_modified(&arn, &versions)
            {
                comparer.compare_modified(account, &arn);
            }
            if let [Some(before), Some(after)] = &versions {
                comparer.compare_member(account, [before, after]);
            }
        }
    }
    comparer.compare_outside_callers();
    comparer.found.finish()
}

fn organization_id(all: &Snapshot, account: AccountId) -> Option<&str> {
    Some(all.accounts.get(&account)?.organization.as_ref()?.id())
}

/// One account in both versions.
#[expect(clippy::struct_excessive_bools, reason = "the changes are independent")]
struct AccountChange<'a> {
    versions: [&'a Account; 2],
    is_moved: bool,
    has_new_scps: bool,
    has_new_rcps: bool,
    /// True if a role was created or deleted, or if its trust policy changed.
    has_new_trust: bool,
    /// True if the tags of a user or role changed.
    has_new_tags: bool,
    /// The roles of either version. Empty unless both versions were read.
    roles: Vec<Trust<'a>>,
}

impl<'a> AccountChange<'a> {
    fn new(versions @ [old, new]: [&'a Account; 2], is_read: bool) -> Self {
        let added = new.known_trust().filter(|(arn, _)| old.trust(arn).is_err());
        let roles = old.known_trust().chain(added).map(|(arn, _)| arn).filter(|_| is_read);
        let roles: Vec<_> = roles.map(|arn| Trust::new(versions, arn)).collect();
        let tags: BTreeMap<_, _> =
            old.members.iter().map(|m| (&m.arn, &m.principal.tags)).collect();
        let is_retagged =
            |m: &Member| tags.get(&m.arn).is_some_and(|old| **old != m.principal.tags);
        Self {
            versions,
            is_moved: old.organization != new.organization,
            has_new_scps: level_texts(&old.service_control) != level_texts(&new.service_control),
            has_new_rcps: level_texts(&old.resource_control) != level_texts(&new.resource_control),
            has_new_trust: roles.iter().any(|role| role.is_changed),
            has_new_tags: new.members.iter().any(is_retagged),
            roles,
        }
    }

    fn latest(&self) -> &'a Account {
        let [_, new] = self.versions;
        new
    }

    fn rcps(&self) -> impl Iterator<Item = &'a Arc<CompiledPolicy>> {
        self.versions.into_iter().flat_map(|account| account.resource_control.iter().flatten())
    }

    /// Returns both versions of each member, or of the one with the ARN `only`.
    fn members(&self, only: Option<&str>) -> BTreeMap<Arc<str>, [Option<Member>; 2]> {
        let all = self.versions.iter().flat_map(|account| &account.members);
        let arns = only.map_or_else(|| all.map(|member| &*member.arn).collect(), |arn| vec![arn]);
        let found = arns.into_iter().map(|arn| (arn.into(), self.versions.map(|a| a.member(arn))));
        found.filter(|(_, versions)| versions.iter().any(Option::is_some)).collect()
    }

    /// Returns `true` if a member was created, deleted or changed in IAM.
    fn is_modified(&self, arn: &str, versions: &[Option<Member>; 2]) -> bool {
        let [before, after] = zip(self.versions, versions.each_ref()).map(|(account, member)| {
            let member @ Member { principal, .. } = member.as_ref()?;
            let own = account.policy_set(member, None).map(|set| {
                [set.identity.as_slice(), set.boundary.as_slice()].map(|list| texts(list).concat())
            });
            let trust = account.trust(arn).ok().map(|policy| policy.text());
            let principal = Principal { organization: None, ..principal.clone() };
            Some((principal, own, trust))
        });
        before != after
    }
}

fn texts(policies: &[Arc<CompiledPolicy>]) -> Vec<&str> {
    policies.iter().map(|policy| policy.text()).collect()
}

fn level_texts(levels: &PolicyLevels) -> Vec<Vec<&str>> {
    levels.iter().map(|level| texts(level)).collect()
}

fn uses_principal_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| *key == Key::PrincipalOrgPaths)
}

fn uses_resource_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| matches!(key, Key::ResourceOrgPaths(_)))
}

/// Returns `true` if a policy tests the path of a third account, such as `aws:SourceOrgPaths`.
fn uses_other_path(policy: &Arc<CompiledPolicy>) -> bool {
    keys(policy).any(|key| matches!(key, Key::Context(name) if name.ends_with("orgpaths")))
}

/// Returns `true` if a member's access to the users and roles of `owner` can depend on their tags,
/// or on its own unique ID, and those changed. A comparison uses the same ones for both versions.
fn depends_on_changed_attributes(
    home: &AccountChange<'_>,
    [before, after]: [&Member; 2],
    owner: &AccountChange<'_>,
) -> bool {
    let trust = || owner.roles.iter().flat_map(|role| role.policies).flatten();
    let tests_tags = || {
        let sets = zip(home.versions, [before, after]).map(|(a, m)| a.policy_set(m, None));
        sets.iter().flatten().flat_map(PolicySet::all).any(uses_resource_tag)
            || trust().any(uses_resource_tag)
            || owner.rcps().any(uses_resource_tag)
    };
    let ids @ [old_id, new_id] = [before, after].map(|member| &*member.principal.entity_id);
    let names_id = |policy: &Arc<CompiledPolicy>| ids.iter().any(|id| policy.text().contains(id));
    owner.has_new_tags && tests_tags()
        || old_id != new_id && (trust().any(names_id) || owner.rcps().any(names_id))
}

/// Returns `true` if `verdict` allows only principals in the organization `id`.
fn requires_membership(verdict: &Verdict, id: &str) -> bool {
    let Verdict::When(formula) = verdict else { return false };
    formula.parts(true).iter().filter_map(Formula::equality).any(|(entry, is_required)| {
        is_required
            && Key::new(&entry.key) == Key::PrincipalOrgId
            && entry.values.iter().all(|value| &**value == id)
    })
}

struct Comparer<'a> {
    accounts: &'a [AccountChange<'a>],
    services: &'a ServiceDefinitions,
    /// The most that a resource policy can grant.
    grant: Option<Arc<CompiledPolicy>>,
    /// True if the result can name classes of callers instead of each member.
    lists_classes: bool,
    cache: ComparisonCache,
    found: Collector,
}

impl Comparer<'_> {
    /// Compares a member that changed in IAM, including who can assume it.
    fn compare_modified(&mut self, account: &AccountChange<'_>, arn: &str) {
        // The account's RCPs would hide a change in access to other accounts.
        let [old, new] = account.versions.map(|account| Account {
            resource_control: Vec::new(),
            services: self.services.clone(),
            ..account.clone()
        });
        let result = Rc::new(compare_accounts(&old, &new, Some(arn)));
        self.found.add(Subject::Entity(arn), &AccessKind::Identity, &result, &CHANGES);
    }

    /// Finds the effects of the organization's changes on one member.
    fn compare_member(&mut self, home: &AccountChange<'_>, member @ [_, latest]: [&Member; 2]) {
        let subject = Subject::Principal(latest, None);
        if !self.found.report.moved.is_empty() {
            let set = home.latest().policy_set(latest, None);
            if set.is_ok_and(|set| set.all().any(|p| uses_resource_path(p) || uses_other_path(p))) {
                self.found.report.add_unknown(&latest.arn, SearchLimit::Position.description());
            }
        }
        if home.has_new_scps || home.is_moved {
            let own = self.compare(home, member, None, &AccessKind::Identity);
            self.found.add(subject, &AccessKind::Identity, &own, &CHANGES);
            // A possible change is listed only for a principal that has no certain one.
            let rest: Vec<_> = CHANGES.into_iter().filter(|c| !own.has_change(*c)).collect();
            let granted = self.compare(home, member, None, &AccessKind::ResourcePolicy);
            self.found.add(subject, &AccessKind::ResourcePolicy, &granted, &rest);
        }
        for owner in self.accounts {
            if depends_on_changed_attributes(home, member, owner) {
                self.found.report.add_unknown(&latest.arn, SearchLimit::Attributes.description());
            }
            self.compare_access(home, member, owner);
        }
    }

    /// Compares a member's access to the resources and roles of `owner`.
    fn compare_access(
        &mut self,
        home: &AccountChange<'_>,
        member @ [_, latest]: [&Member; 2],
        owner: &AccountChange<'_>,
    ) {
        let is_own = owner.latest().id == home.latest().id;
        let is_rcp_moved = home.is_moved && owner.rcps().any(uses_principal_path);
        if is_own && (is_rcp_moved || owner.has_new_rcps) {
            let (subject, kind) = (Subject::Principal(latest, None), AccessKind::OwnAccount);
            let result = self.compare(home, member, Some(owner), &kind);
            self.found.add(subject, &kind, &result, &CHANGES);
        }
        if is_rcp_moved || owner.has_new_rcps && !self.lists_classes {
            let subject = Subject::Principal(latest, Some(owner.latest().id));
            let result = self.compare(home, member, Some(owner), &AccessKind::ResourcePolicy);
            self.found.add(subject, &AccessKind::ResourcePolicy, &result, &CHANGES);
        }
        // Within an account, `compare_modified` covers trust policies.
        let has_new_trust = owner.has_new_trust && !is_own;
        // The root user cannot assume roles.
        if latest.principal.kind == PrincipalKind::Root
            || !(home.is_moved
                || is_own && home.has_new_scps
                || owner.has_new_rcps
                || has_new_trust)
        {
            return;
        }
        for role in &owner.roles {
            let is_affected = is_rcp_moved
                || owner.has_new_rcps
                || has_new_trust && role.is_changed
                || home.is_moved && role.policies.into_iter().flatten().any(uses_principal_path);
            let sessions = latest.named_sessions(&role.documents).into_iter();
            let sessions: Vec<_> =
                sessions.map(|name| member.map(|member| member.with_session_name(name))).collect();
            for caller @ [_, session] in sessions.iter().map(<[_; 2]>::each_ref).chain([member]) {
                // In its own account, a named caller needs no identity policy.
                if is_own && role.names(session) || is_affected && role.matches(&session.principal)
                {
                    let kind = AccessKind::Role(role.arn.to_owned());
                    let result = self.compare(home, caller, Some(owner), &kind);
                    let subject = Subject::Principal(session, None);
                    self.found.add(subject, &kind, &result, &CHANGES);
                }
            }
        }
    }

    /// Compares one kind of a member's access. Without an `owner`, no RCPs apply.
    fn compare(
        &mut self,
        home: &AccountChange<'_>,
        member @ [_, latest]: [&Member; 2],
        owner: Option<&AccountChange<'_>>,
        kind: &AccessKind,
    ) -> Rc<Comparison> {
        let role = if let AccessKind::Role(arn) = kind { Some(arn.as_str()) } else { None };
        let owners = owner.map_or([None; 2], |owner| owner.versions.map(Some));
        let sets = zip(zip(home.versions, member), owners).map(|((home, member), owner)| {
            let trust = owner.zip(role).and_then(|(owner, role)| owner.trust(role).ok());
            let rcps = owner.map(|owner| owner.resource_control_for(role.unwrap_or("*")));
            let resource_control = rcps.unwrap_or_default();
            let mut set = PolicySet { resource_control, ..home.policy_set(member, trust).ok()? };
            if *kind == AccessKind::ResourcePolicy {
                set.resource.clone_from(&self.grant);
                // Within an account, the grant replaces the member's own allows.
                let is_foreign = owner.is_some_and(|owner| owner.id != home.id);
                set.identity.retain(|policy| is_foreign || has_deny(policy));
            }
            Some(set)
        });
        let [Some(before), Some(after)] = sets else {
            return Rc::new(Comparison::unknown(SearchLimit::UnknownPolicy));
        };
        let scope = CompareScope {
            owner: owner.map(|owner| owner.latest().id),
            policy_must_allow: role.is_some(),
            resource: role.map(str::to_owned),
            service: role.map(|_| "sts"),
            services: self.services.clone(),
            ..CompareScope::for_member(latest)
        };
        self.cache.compare(member, [before, after], owner.map(|owner| owner.versions), &scope)
    }

    /// Compares the access of one caller from outside to an account's roles and resources.
    fn compare_outsider(&mut self, account: &AccountChange<'_>, scope: &CompareScope) {
        let affects_all = account.has_new_rcps || account.has_new_tags;
        for role in account.roles.iter().filter(|role| affects_all || role.is_changed) {
            let result = Rc::new(role.compare_outsider(account.versions, scope));
            let kind = AccessKind::Role(role.arn.into());
            self.found.add(Subject::Entity(role.arn), &kind, &result, &CHANGES);
        }
        if account.has_new_rcps {
            let id = account.latest().id;
            let [old, new] = account.versions.map(|a| foreign_set(self.grant.as_ref(), a, id, "*"));
            let result =
                Rc::new(compare(&old, &new, &CompareScope { owner: Some(id), ..scope.clone() }));
            self.found.add(Subject::Resources(id), &AccessKind::ResourcePolicy, &result, &CHANGES);
        }
    }

    /// Finds the effects on callers whose own policies are not in the export.
    fn compare_outside_callers(&mut self) {
        let grant = resource_policy(&json!({
            "Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*",
        }));
        let (mut results, has_moves) = (BTreeMap::new(), !self.found.report.moved.is_empty());
        for account in self.accounts {
            let id = account.latest().id;
            let mut policies = account.rcps().chain(account.latest().known_trust().map(|(_, p)| p));
            if has_moves
                && policies.any(|p| uses_other_path(p) || account.is_moved && uses_resource_path(p))
            {
                self.found.report.add_unknown(id.as_str(), SearchLimit::Position.description());
            }
            if !(account.has_new_rcps && self.lists_classes) {
                continue;
            }
            let key = account.versions.map(|account| level_texts(&account.resource_control));
            let result = results.entry(key).or_insert_with(|| {
                let [old, new] = account.versions.map(|a| foreign_set(grant.as_ref(), a, id, "*"));
                Rc::new(compare_all_actions(
                    &old,
                    &new,
                    &CompareScope::all_callers(&old, &new, None),
                ))
            });
            self.found.add(Subject::Resources(id), &AccessKind::AnyCaller, result, &CHANGES);
            if result.differences.iter().flat_map(|d| &d.actions).any(|a| a.starts_with("sts:")) {
                account.roles.iter().for_each(|role| self.compare_trusted_outsiders(account, role));
            }
        }
    }

    /// Compares which callers from outside the organization can assume a role.
    fn compare_trusted_outsiders(&mut self, account: &AccountChange<'_>, role: &Trust<'_>) {
        let [old, new] = zip(account.versions, role.policies)
            .map(|(account, trust)| foreign_set(trust, account, account.id, role.arn));
        let scope = CompareScope::all_callers(&old, &new, Some(account.latest().id));
        let mut scope = CompareScope { coverage: Coverage::Listed, ..role.restrict(scope) };
        scope.callers.retain(|caller| {
            let is_home = |a: &AccountChange<'_>| caller.principal.account == Some(a.latest().id);
            role.matches(&caller.principal) && !self.accounts.iter().any(is_home)
        });
        let (kind, mut result) = (AccessKind::Role(role.arn.into()), compare(&old, &new, &scope));
        // The search chooses the ID and the path separately, but an outsider has neither of ours.
        if let Some(own) = &account.latest().organization {
            result.differences.retain(|found| {
                found.witness.principal.organization.as_ref().is_none_or(|other| {
                    other.id() != own.id() && !other.paths().iter().any(|p| p.starts_with(own.id()))
                })
            });
            for found in
                result.differences.iter_mut().filter(|d| d.change == AccessChange::Narrowed)
            {
                found.is_total |= requires_membership(&found.after, own.id());
            }
        }
        self.found.add(Subject::Entity(role.arn), &kind, &Rc::new(result), &CHANGES);
    }
}

#[cfg(test)]
mod tests;
