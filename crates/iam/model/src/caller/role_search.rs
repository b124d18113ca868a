//! Finds a role that can grant permissions and that a principal may reach by assuming roles.
//!
//! Conditions, denies and boundaries are ignored: a false alarm is better than a missed one.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use tidegate_policy::{Action, CompiledPolicy, Context, Principal, Request, StatementEffect};

use crate::{AccountState, EntityKind, compliance::reviews::CUT_OFF_TRUST_POLICY, record::Role};

/// Maximum number of roles that one search examines. If there are more, it returns one anyway.
const ROLES_MAX: usize = 256;

/// Returns `true` if a policy may allow assuming the role with this ARN, or any role if it is
/// `None`.
pub(super) fn may_assume(
    principal: &Principal,
    policies: &[Arc<CompiledPolicy>],
    arn: Option<&str>,
) -> bool {
    static PROBE: LazyLock<(Option<Action>, Context)> =
        LazyLock::new(|| (Action::parse("sts:AssumeRole").ok(), Context::default()));
    let (Some(action), context) = &*PROBE else { return true };
    let request = Request::new(principal, action, arn.unwrap_or("*"), context);
    policies.iter().flat_map(|policy| policy.statements()).any(|statement| {
        statement.effect == StatementEffect::Allow
            && statement.covers_action(&request)
            && (arn.is_none() || statement.covers_resource(&request))
    })
}

/// A search through the roles of one account.
pub(super) struct RoleSearch<'a> {
    account: &'a AccountState,
    /// The roles that were reached but not yet examined.
    pending: Vec<&'a Role>,
    /// The IDs of all roles that were reached.
    reached: BTreeSet<&'a str>,
    examined: usize,
}

impl<'a> RoleSearch<'a> {
    pub(super) fn new(account: &'a AccountState) -> Self {
        Self { account, pending: Vec::new(), reached: BTreeSet::new(), examined: 0 }
    }

    /// Adds a role, unless an access review has revoked it.
    pub(super) fn add(&mut self, role: &'a Role) {
        if role.trust_policy != CUT_OFF_TRUST_POLICY && self.reached.insert(&role.id) {
            self.pending.push(role);
        }
    }

    /// Adds the roles that a principal with these identity policies may assume.
    pub(super) fn add_assumable(
        &mut self,
        principal: &Principal,
        policies: &[Arc<CompiledPolicy>],
    ) {
        let (account, id) = (self.account, &*principal.entity_id);
        let may_assume_any = may_assume(principal, policies, None);
        if id.is_empty() && !may_assume_any {
            return;
        }
        let account_id = account.id();
        for role in account.roles().map(|role| &role.value) {
            let trusts_account = || {
                role.trust_policy.contains(account_id.as_str())
                    || role.trust_policy.contains("\"*\"")
            };
            // The ID of a session starts with that of its role.
            if role.trusted.iter().any(|t| !id.is_empty() && t.id.split(':').next() == Some(id)) {
                self.add(role);
            } else if may_assume_any && trusts_account() {
                self.examined += 1;
                let arn = account.arn(EntityKind::Role, &role.path, &role.name);
                if self.examined > ROLES_MAX || may_assume(principal, policies, Some(&arn)) {
                    self.add(role);
                }
            }
        }
    }

    /// Returns a role that can grant permissions, among those that were added and those that they
    /// may assume.
    pub(super) fn find_granting(mut self) -> Option<&'a Role> {
        while let Some(role) = self.pending.pop() {
            self.examined += 1;
            if self.examined > ROLES_MAX || self.account.can_grant(EntityKind::Role, &role.name) {
                return Some(role);
            }
            if let Some(session) = self.account.resolve_role_session(&role.id, "alarm") {
                self.add_assumable(&session.principal, &session.policies.identity);
            }
        }
        None
    }
}

impl AccountState {
    /// Returns `true` if the user or role may be able to assume, directly or through other roles, a
    /// role that can grant permissions. For a group or a managed policy, returns `true` if it may
    /// allow that.
    pub fn can_assume_administrator(&self, arn: &str) -> bool {
        let mut search = RoleSearch::new(self);
        match self.find_entity_by_arn(arn) {
            Some((EntityKind::User, name)) => {
                if let Some(user) = self.resolve_user(&name.to_ascii_lowercase()) {
                    search.add_assumable(&user.principal, &user.policies.identity);
                }
            }
            Some((EntityKind::Role, name)) => {
                if let Some(role) = self.role(name) {
                    search.add(&role.value);
                }
            }
            Some((EntityKind::Group, name)) => {
                let policies = self.group_policies(name).unwrap_or_default();
                search.add_assumable(&Principal::anonymous(), &policies);
            }
            None => search.add_assumable(&Principal::anonymous(), self.managed(arn).as_slice()),
        }
        search.find_granting().is_some()
    }
}
