//! Finds the principals of all of an organization's accounts that can access a target.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    Action, CompiledPolicy, Context, PolicySet, Principal, Request, internals::Key,
};

use super::{AccessEvaluator, PrincipalAccess, Target, add_foreign_access, target_glob, who_can};
use crate::{
    reachability::{caller::CallerKind, documents::DocumentCache, simplify::Simplifier},
    snapshot::{Account, Member, Snapshot},
};

/// Like [`who_can`], but evaluates callers from the organization's other accounts with their own
/// policies and SCPs, if the resource's policy or trust policy names them.
///
/// If the target has no known owner, each account is analyzed as its owner in turn. The users and
/// roles of unread accounts are not listed.
pub fn who_can_in_organization(
    organization: &Snapshot,
    target: &Target<'_>,
) -> Vec<PrincipalAccess> {
    let mut finder = Finder { organization, simplifier: Simplifier::default() };
    let accounts = &organization.accounts;
    let Some(owner) = target.known_owner() else {
        let mut rows: Vec<_> =
            accounts.values().flat_map(|owner| finder.access_to(owner, target)).collect();
        for account in accounts.values() {
            add_foreign_access(account, target, &mut rows);
        }
        return rows;
    };

    let lacks_trust = target.is_only_roles()
        && target.policy.is_none()
        && organization.unread.contains_key(&owner);
    if !lacks_trust && let Some(owner) = accounts.get(&owner) {
        return finder.access_to(owner, target);
    }

    // Nothing is known about the owner, so each account answers for its own principals.
    let own_rows = |account: &Account| {
        let mut rows = who_can(account, target);
        rows.retain(|row| row.caller.principal.account == Some(account.id));
        rows
    };
    accounts.values().flat_map(own_rows).collect()
}

struct Finder<'a> {
    organization: &'a Snapshot,
    simplifier: Simplifier,
}

impl Finder<'_> {
    /// Returns everyone's access to the matching resources of `owner`.
    fn access_to(&mut self, owner: &Account, target: &Target<'_>) -> Vec<PrincipalAccess> {
        let is_any_role = target.is_only_roles() && target.known_owner().is_none();
        let is_owner_assumed = target.is_owner_assumed || target.known_owner().is_none();
        let target = &Target { owner: Some(owner.id), is_owner_assumed, ..*target };
        let owner = &self.resolve(owner, owner);
        let mut rows = who_can(owner, target);
        if is_any_role && owner.roles().all(|role| owner.trust(role).is_ok()) {
            // A pattern for the roles of all accounts need not match one in each of them.
            rows.retain(|row| row.role.is_some());
        }

        // The policies that govern the target, by the role that each belongs to.
        let mut policies: BTreeMap<Option<String>, &Arc<CompiledPolicy>> = BTreeMap::new();
        for role in rows.iter().map(|row| &row.role) {
            let policy = role.as_ref().map_or(target.policy, |role| owner.trust(role).ok());
            if let Some(policy) = policy {
                policies.insert(role.clone(), policy);
            }
        }

        let Snapshot { accounts, unread } = self.organization;
        let is_other = |id: &AccountId| *id != owner.id && !unread.contains_key(id);
        // The rows that assume an allow in a known account are replaced by its actual principals.
        rows.retain(|PrincipalAccess { caller, .. }| {
            let home = caller.principal.account.filter(is_other).and_then(|id| accounts.get(&id));
            home.is_none_or(|home| {
                caller.kind != CallerKind::Account && home.member(&caller.name).is_none()
            })
        });
        if policies.is_empty() {
            return rows;
        }

        for home in accounts.values().filter(|home| is_other(&home.id)) {
            let home = self.resolve(home, owner);
            for (role, policy) in &policies {
                let resource = role.as_deref().unwrap_or(target.resource);
                let target = Target { resource, policy: Some(policy), ..*target };
                for row in named_members(&home, owner, &target) {
                    rows.push(PrincipalAccess { role: role.clone(), ..row });
                }
            }
        }
        rows
    }

    /// Evaluates the conditions on the resource's organization in an account's SCPs and RCPs.
    fn resolve(&mut self, account: &Account, owner: &Account) -> Account {
        let principal = Principal::anonymous();
        let action = Action::placeholder();
        let context = Context::default();
        let facts = owner.resource_facts();
        let request = Request {
            resource_facts: Some(&facts),
            ..Request::new(&principal, &action, "*", &context)
        };
        let set = PolicySet {
            service_control: account.service_control.clone(),
            resource_control: account.resource_control.clone(),
            ..PolicySet::default()
        };
        let is_fixed = |key: &Key| matches!(key, Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_));
        let PolicySet { service_control, resource_control, .. } =
            self.simplifier.resolve(&set, &request, is_fixed);
        Account { service_control, resource_control, ..account.clone() }
    }
}

/// Returns the access of the members of `home` that the policy of another account's `target`
/// matches.
fn named_members(home: &Account, owner: &Account, target: &Target<'_>) -> Vec<PrincipalAccess> {
    let Some(policy) = target.policy else { return Vec::new() };
    let document = policy.document();
    let is_matched = |caller: &Member| {
        let has_boundary = caller.boundary.is_some();
        let mut statements = policy.statements().iter();
        statements
            .any(|statement| statement.match_principal(&caller.principal, has_boundary).is_some())
    };
    let mut documents = DocumentCache::default();
    let resource = target_glob(home, target);
    let mut evaluator = AccessEvaluator::new(owner, target, resource, &mut documents, &|| true);

    let mut rows = Vec::new();
    for member in &home.members {
        let names = member.named_sessions(&document).into_iter();
        let sessions: Vec<_> = names.map(|name| member.with_session_name(name)).collect();
        for caller in [member].into_iter().chain(&sessions) {
            if is_matched(caller) {
                rows.push(evaluator.evaluate_member(home, caller));
            }
        }
    }
    rows
}
