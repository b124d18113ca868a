//! Compares two versions of an organization: who gains and loses what.
//!
//! A change to SCPs affects an account's principals, and a change to RCPs affects the callers of
//! its resources. A move can change both, and also the keys `aws:PrincipalOrgPaths` and
//! `aws:ResourceOrgPaths`, which the policies of every account can test.
//!
//! In a request, `home` is the account of the caller, and `owner` is the account of the resource.

use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, Organization, PolicySet, PrincipalKind, catalog::ServiceDefinitions,
    internals::Key,
};

use self::{
    account_change::{
        AccountChange, depends_on_changed_attributes, level_texts, uses_other_path,
        uses_principal_path, uses_resource_path,
    },
    cache::ComparisonCache,
    report::{Collector, Subject},
};
use super::{
    AccessChange, CHANGES, CompareScope, Comparer, Comparison, Coverage, Detail, Difference,
    SearchLimit, Versions,
    accounts::unknown_principals,
    compare, compare_accounts, resource_policy,
    trust::{TrustChange, outsider_scope},
};
use crate::{
    reachability::{Formula, Verdict, simplify::has_deny},
    snapshot::{Account, Member, Snapshot},
};

mod account_change;
mod cache;
mod report;

pub use report::{AccessKind, DifferenceGroup, OrganizationComparison};

/// Compares what the root users, users and roles of two versions of an organization can do, and
/// whom its RCPs let in.
///
/// `only` selects the results for the principal with that ARN. Every change in every account is
/// still examined. Where the full result names a class of callers, such as a trusted account, the
/// principal is evaluated in its place.
///
/// `on_progress` receives the number of principals that have been compared, and their total.
pub fn compare_organizations(
    [old, new]: [&Snapshot; 2],
    only: Option<&str>,
    services: &ServiceDefinitions,
    on_progress: &dyn Fn(usize, usize),
) -> OrganizationComparison {
    let snapshots = Versions { old, new };
    let accounts = AccountChange::all(snapshots);
    let mut comparer = OrganizationComparer::new(&accounts, services, only);
    add_unknown_accounts(&mut comparer.collector.report, old, new);
    add_unknown_accounts(&mut comparer.collector.report, new, old);

    let is_compared = |id| snapshots.iter().any(|snapshot| snapshot.accounts.contains_key(&id));
    let outsider = only.and_then(|name| outsider_scope(name, is_compared));
    let total = accounts.iter().map(|account| account.member_arns(only).len()).sum();
    let mut done = 0;
    for account in &accounts {
        if let Some(scope) = &outsider {
            comparer.compare_outsider(account, scope);
        }
        for arn in unknown_principals(account.versions, only).keys() {
            comparer.collector.report.add_unknown(arn, SearchLimit::UnknownPolicy.description());
        }
        for arn in account.member_arns(only) {
            on_progress(done, total);
            comparer.compare_member(account, arn);
            done += 1;
        }
    }

    comparer.compare_outside_callers();
    comparer.collector.finish()
}

/// Records the accounts of `version` that cannot be compared with `other`. They matter to every
/// principal, because their roles can trust anyone.
fn add_unknown_accounts(report: &mut OrganizationComparison, version: &Snapshot, other: &Snapshot) {
    for (id, account) in &version.accounts {
        let Some(counterpart) = other.accounts.get(id) else {
            report.add_unknown(id.as_str(), "the account is active in only one version");
            continue;
        };
        if organization_id(account) != organization_id(counterpart) {
            report.add_unknown(id.as_str(), "the organization's ID changed");
        } else if other.unread.contains_key(id) {
            report.add_unknown(id.as_str(), SearchLimit::UnreadAccount.description());
        }
    }
}

fn organization_id(account: &Account) -> Option<&str> {
    account.organization.as_deref().map(Organization::id)
}

/// The state of [`compare_organizations`].
struct OrganizationComparer<'a> {
    accounts: &'a [AccountChange<'a>],
    services: &'a ServiceDefinitions,
    /// The most that a resource policy can grant.
    widest_grant: Option<Arc<CompiledPolicy>>,
    /// True if the result is for one principal, so it cannot name classes of callers.
    is_for_one_principal: bool,
    cache: ComparisonCache,
    collector: Collector,
}

impl<'a> OrganizationComparer<'a> {
    fn new(
        accounts: &'a [AccountChange<'a>],
        services: &'a ServiceDefinitions,
        only: Option<&str>,
    ) -> Self {
        // In these services, only trust policies can replace an identity policy.
        let widest_grant = resource_policy(&json!({
            "Effect": "Allow", "Principal": "*", "Resource": "*",
            "NotAction": ["ec2:*", "iam:*", "organizations:*", "sts:*"],
        }));
        let mut collector = Collector::default();
        let moved = accounts.iter().filter(|account| account.is_moved);
        collector.report.moved = moved.map(AccountChange::id).collect();
        Self {
            accounts,
            services,
            widest_grant,
            is_for_one_principal: only.is_some(),
            cache: ComparisonCache::default(),
            collector,
        }
    }

    fn has_moves(&self) -> bool {
        !self.collector.report.moved.is_empty()
    }

    /// Compares the member of `home` with this ARN, if either version has it.
    fn compare_member(&mut self, home: &AccountChange<'_>, arn: &str) {
        let member = home.versions.map(|account| account.member(arn));
        if member.iter().all(Option::is_none) {
            return;
        }
        // The full result lists the callers of a changed role when it compares that role.
        let may_be_new_caller = self.is_for_one_principal && home.has_new_trust;
        if may_be_new_caller || (home.is_read && home.is_modified(arn, &member)) {
            self.compare_modified(home, arn);
        }
        if let Some(member) = member.both() {
            self.compare_guardrails(home, member);
        }
    }

    /// Compares a member that changed in IAM, including who can assume it.
    fn compare_modified(&mut self, home: &AccountChange<'_>, arn: &str) {
        // The account's RCPs would hide a change in access to other accounts.
        let accounts = home.versions.map(|account| Account {
            resource_control: Vec::new(),
            services: self.services.clone(),
            ..account.clone()
        });
        let result = Rc::new(compare_accounts(&accounts.old, &accounts.new, Some(arn)));
        self.collector.add(Subject::Entity(arn), &AccessKind::Identity, &result, &CHANGES);
    }

    /// Finds the effects of the organization's changes on one member.
    fn compare_guardrails(&mut self, home: &AccountChange<'_>, member: Versions<&Member>) {
        let arn = &member.new.arn;
        if self.has_moves()
            && let Ok(set) = home.versions.new.policy_set(member.new, None)
            && set.all().any(|policy| uses_resource_path(policy) || uses_other_path(policy))
        {
            self.collector.report.add_unknown(arn, SearchLimit::Position.description());
        }

        if home.has_new_scps || home.is_moved {
            let subject = Subject::Principal(member.new, None);
            let own = self.compare(home, member, None, &AccessKind::Identity);
            self.collector.add(subject, &AccessKind::Identity, &own, &CHANGES);

            // A possible change is listed only for a principal that has no certain one.
            let rest: Vec<_> =
                CHANGES.into_iter().filter(|change| !own.has_change(*change)).collect();
            let granted = self.compare(home, member, None, &AccessKind::ResourcePolicy);
            self.collector.add(subject, &AccessKind::ResourcePolicy, &granted, &rest);
        }

        for owner in self.accounts {
            if depends_on_changed_attributes(home, member, owner) {
                self.collector.report.add_unknown(arn, SearchLimit::Attributes.description());
            }
            self.compare_access_to_resources(home, member, owner);
            // The root user cannot assume roles.
            if member.new.principal.kind != PrincipalKind::Root {
                self.compare_access_to_roles(home, member, owner);
            }
        }
    }

    /// Compares how the RCPs of `owner` restrict a member.
    fn compare_access_to_resources(
        &mut self,
        home: &AccountChange<'_>,
        member: Versions<&Member>,
        owner: &AccountChange<'_>,
    ) {
        let rcps_see_move = owner.rcps_see_move_of(home);
        if owner.id() == home.id() && (rcps_see_move || owner.has_new_rcps) {
            let result = self.compare(home, member, Some(owner), &AccessKind::OwnAccount);
            let subject = Subject::Principal(member.new, None);
            self.collector.add(subject, &AccessKind::OwnAccount, &result, &CHANGES);
        }
        // In the full result, `compare_outside_callers` covers new RCPs.
        if rcps_see_move || (owner.has_new_rcps && self.is_for_one_principal) {
            let result = self.compare(home, member, Some(owner), &AccessKind::ResourcePolicy);
            let subject = Subject::Principal(member.new, Some(owner.id()));
            self.collector.add(subject, &AccessKind::ResourcePolicy, &result, &CHANGES);
        }
    }

    /// Compares which roles of `owner` a member can assume.
    fn compare_access_to_roles(
        &mut self,
        home: &AccountChange<'_>,
        member: Versions<&Member>,
        owner: &AccountChange<'_>,
    ) {
        let is_own_account = owner.id() == home.id();
        // Within an account, `compare_modified` covers trust policies.
        let has_new_trust = owner.has_new_trust && !is_own_account;
        let has_new_scps = home.has_new_scps && is_own_account;
        if !(home.is_moved || has_new_scps || owner.has_new_rcps || has_new_trust) {
            return;
        }

        let affects_all_roles = owner.has_new_rcps || owner.rcps_see_move_of(home);
        for role in owner.roles.iter().filter(|role| !role.is_only_for_services) {
            let is_affected = affects_all_roles
                || (has_new_trust && role.is_changed)
                || (home.is_moved && role.policies().any(uses_principal_path));
            let mut sessions = Vec::new();
            for name in member.new.named_sessions(&role.documents) {
                sessions.push(member.map(|member| member.with_session_name(name)));
            }

            for caller in sessions.iter().map(Versions::as_ref).chain([member]) {
                // In its own account, a named caller needs no identity policy.
                let is_named = is_own_account && role.names(caller.new);
                if is_named || (is_affected && role.matches(&caller.new.principal)) {
                    let kind = AccessKind::Role(role.arn.to_owned());
                    let result = self.compare(home, caller, Some(owner), &kind);
                    let subject = Subject::Principal(caller.new, None);
                    self.collector.add(subject, &kind, &result, &CHANGES);
                }
            }
        }
    }

    /// Compares one kind of a member's access. Without an `owner`, no RCPs apply.
    fn compare(
        &mut self,
        home: &AccountChange<'_>,
        member: Versions<&Member>,
        owner: Option<&AccountChange<'_>>,
        kind: &AccessKind,
    ) -> Rc<Comparison> {
        let owners = owner.map(|owner| owner.versions);
        let old = self.policy_set(home.versions.old, member.old, owners.map(|it| it.old), kind);
        let new = self.policy_set(home.versions.new, member.new, owners.map(|it| it.new), kind);
        let (Some(old), Some(new)) = (old, new) else {
            return Rc::new(Comparison::unknown(SearchLimit::UnknownPolicy));
        };

        let mut scope = CompareScope {
            owner: owner.map(AccountChange::id),
            services: self.services.clone(),
            ..CompareScope::for_member(member.new)
        };
        if let AccessKind::Role(role) = kind {
            scope.policy_must_allow = true;
            scope.resource = Some(role.clone());
            scope.service = Some("sts");
        }
        self.cache.compare(member, Versions { old, new }, owners, &scope)
    }

    /// Returns the policies that decide one kind of a member's access in one version, or `None` if
    /// one of them is unknown.
    fn policy_set(
        &self,
        home: &Account,
        member: &Member,
        owner: Option<&Account>,
        kind: &AccessKind,
    ) -> Option<PolicySet> {
        let mut set = home.policy_set(member, None).ok()?;
        set.resource_control = owner.map_or_default(|owner| owner.resource_control.clone());
        match (kind, owner) {
            (AccessKind::Role(role), Some(owner)) => {
                set.resource = owner.trust(role).ok().cloned();
                set.resource_control = owner.resource_control_for(role);
            }
            (AccessKind::ResourcePolicy, _) => {
                set.resource.clone_from(&self.widest_grant);
                // Within an account, the grant replaces the member's own allows.
                if owner.is_none_or(|owner| owner.id == home.id) {
                    set.identity.retain(|policy| has_deny(policy));
                }
            }
            _ => {}
        }
        Some(set)
    }

    /// Compares the access of one caller from outside to an account's roles and resources.
    fn compare_outsider(&mut self, owner: &AccountChange<'_>, scope: &CompareScope) {
        let affects_all_roles = owner.has_new_rcps || owner.has_new_tags;
        for role in &owner.roles {
            if affects_all_roles || role.is_changed {
                let result = Rc::new(role.compare_outsider(scope));
                let kind = AccessKind::Role(role.arn.into());
                self.collector.add(Subject::Entity(role.arn), &kind, &result, &CHANGES);
            }
        }

        if owner.has_new_rcps {
            let sets = owner.outsider_sets(self.widest_grant.as_ref());
            let scope = CompareScope { owner: Some(owner.id()), ..scope.clone() };
            let result = Rc::new(compare(&sets.old, &sets.new, &scope));
            let subject = Subject::Resources(owner.id());
            self.collector.add(subject, &AccessKind::ResourcePolicy, &result, &CHANGES);
        }
    }

    /// Finds the effects on callers whose own policies are not in the export.
    fn compare_outside_callers(&mut self) {
        let allow_everyone = resource_policy(&json!({
            "Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*",
        }));
        // Most accounts inherit the same RCPs.
        let mut results_by_rcps = BTreeMap::new();
        for owner in self.accounts {
            if self.has_moves() && owner.tests_paths_that_can_move() {
                let reason = SearchLimit::Position.description();
                self.collector.report.add_unknown(owner.id().as_str(), reason);
            }
            if !owner.has_new_rcps || self.is_for_one_principal {
                continue;
            }

            let rcps = owner.versions.map(|account| level_texts(&account.resource_control));
            let result = results_by_rcps.entry(rcps).or_insert_with(|| {
                let sets = owner.outsider_sets(allow_everyone.as_ref());
                let scope = CompareScope::all_callers(&sets.old, &sets.new, None);
                Rc::new(Comparer::with_detail(Detail::AllActions).compare(sets.as_ref(), &scope))
            });
            let subject = Subject::Resources(owner.id());
            self.collector.add(subject, &AccessKind::AnyCaller, result, &CHANGES);

            let mut actions = result.differences.iter().flat_map(|difference| &difference.actions);
            if actions.any(|action| action.starts_with("sts:")) {
                for role in &owner.roles {
                    self.compare_trusted_outsiders(owner, role);
                }
            }
        }
    }

    /// Compares which callers from outside the organization can assume a role.
    fn compare_trusted_outsiders(&mut self, owner: &AccountChange<'_>, role: &TrustChange<'_>) {
        let sets = role.outsider_sets();
        let scope = CompareScope::all_callers(&sets.old, &sets.new, Some(owner.id()));
        let mut scope = CompareScope { coverage: Coverage::Listed, ..role.restrict(scope) };
        let is_compared = |id: AccountId| self.accounts.iter().any(|account| account.id() == id);
        scope.callers.retain(|caller| {
            role.matches(&caller.principal) && !caller.principal.account.is_some_and(is_compared)
        });

        let mut result = compare(&sets.old, &sets.new, &scope);
        if let Some(id) = organization_id(owner.versions.new) {
            result.differences.retain(|difference| is_by_outsider(difference, id));
            for difference in &mut result.differences {
                if difference.change == AccessChange::Narrowed {
                    difference.is_total |= requires_membership(&difference.after, id);
                }
            }
        }
        let kind = AccessKind::Role(role.arn.into());
        self.collector.add(Subject::Entity(role.arn), &kind, &Rc::new(result), &CHANGES);
    }
}

/// Returns `true` if the example's caller has neither the ID nor a path of the organization `id`.
/// The search chooses the two separately.
fn is_by_outsider(difference: &Difference, id: &str) -> bool {
    let Some(organization) = &difference.witness.principal.organization else { return true };
    organization.id() != id && !organization.paths().iter().any(|path| path.starts_with(id))
}

/// Returns `true` if `verdict` allows only principals in the organization `id`.
fn requires_membership(verdict: &Verdict, id: &str) -> bool {
    let Verdict::When(formula) = verdict else { return false };
    formula.conjuncts().iter().filter_map(Formula::equality).any(|equality| {
        equality.must_match
            && Key::new(&equality.entry.key) == Key::PrincipalOrgId
            && equality.entry.values.iter().all(|value| &**value == id)
    })
}

#[cfg(test)]
mod tests;
