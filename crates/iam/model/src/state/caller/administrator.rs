//! Identifies administrators from the actions in their policies, without a search for paths.
//!
//! Admission, audit reserves and the lockout checks count only principals that can grant
//! permissions. Alarms also count those that are allowed any other step of an escalation path.

use std::{
    collections::BTreeSet,
    ops::Deref,
    sync::{Arc, LazyLock},
};

use tidegate_policy::{
    Action, CompiledPolicy, Context, Effect, Principal, Request, StatementEffect, global_keys,
};

use super::escalation::allows_step;
use crate::{
    AccountState, EntityKind,
    ids::entity_of,
    record::{Role, User, node_local::ROOT_ENTITY},
    state::compliance::reviews::access::CUT_OFF_TRUST_POLICY,
};

/// Actions that allow a principal to grant arbitrary permissions.
pub(super) const GRANTING_ACTIONS: [&str; 7] = [
    "iam:AttachUserPolicy",
    "iam:AttachGroupPolicy",
    "iam:AttachRolePolicy",
    "iam:PutUserPolicy",
    "iam:PutGroupPolicy",
    "iam:PutRolePolicy",
    "iam:CreatePolicyVersion",
];
/// Maximum number of attached entities to examine for a managed policy.
const ATTACHED_ENTITIES_MAX: usize = 64;

/// Maximum number of roles that one search examines. If there are more, it returns one anyway.
const ROLES_MAX: usize = 256;

/// Returns `false` if no statement of a valid policy document can match an IAM or STS action. This
/// is much cheaper than parsing the document, and errs toward `true`.
pub(crate) fn may_allow_iam_or_sts(document: &str) -> bool {
    let may_match = |pattern: &str| {
        let mut letters = pattern.trim_start().bytes().map(|b| b.to_ascii_lowercase());
        match (letters.next(), letters.next()) {
            (Some(b'i'), Some(b'a' | b'*' | b'?')) | (Some(b's'), Some(b't' | b'*' | b'?')) => true,
            (Some(first), Some(_)) => !first.is_ascii_alphanumeric(),
            _ => true,
        }
    };
    // Without escape sequences, the text between the quotes alternates between strings and syntax.
    if document.contains('\\') {
        return true;
    }
    let mut parts = document.split('"').skip(1);
    let (mut is_in_action, mut has_action) = (false, false);
    while let (Some(string), Some(syntax)) = (parts.next(), parts.next()) {
        if syntax.trim_start().starts_with(':') {
            if string.eq_ignore_ascii_case("NotAction") {
                return true;
            }
            is_in_action = string.eq_ignore_ascii_case("Action");
            has_action |= is_in_action;
        } else if is_in_action && may_match(string) {
            return true;
        }
    }
    !has_action
}

/// Decides whether a policy makes its holder an administrator.
type PolicyTest<'a> = &'a dyn Fn(&CompiledPolicy) -> bool;

/// Like [`allows_step`], for a policy that is not a particular user's.
fn allows_any_step(policy: &CompiledPolicy) -> bool {
    allows_step(policy, "")
}

fn allows_granting(policy: &CompiledPolicy) -> bool {
    static PROBE: LazyLock<(Principal, Vec<Action>, Context)> = LazyLock::new(|| {
        let actions = GRANTING_ACTIONS.into_iter().filter_map(|name| Action::parse(name).ok());
        (Principal::anonymous(), actions.collect(), Context::default())
    });
    let (anonymous, actions, context) = &*PROBE;
    policy.may_allow_service("iam")
        && actions
            .iter()
            .any(|action| policy.may_allow(&Request::new(anonymous, action, "*", context)))
}

/// Returns `true` if a policy may allow assuming the role with this ARN, or any role if it is
/// `None`.
fn may_assume(
    principal: &Principal,
    policies: &[impl Deref<Target = CompiledPolicy>],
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

/// Returns `true` if the role's trust policy names the user or role with this ID.
fn trusts_entity(role: &Role, id: &str) -> bool {
    !id.is_empty() && role.trusted.iter().any(|t| entity_of(&t.id) == id)
}

/// A search for an administrator role that a principal may reach by assuming roles.
///
/// Conditions, denies and boundaries are ignored: a false alarm is better than a missed one.
struct RoleSearch<'a> {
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
    fn add(&mut self, role: &'a Role) {
        if role.trust_policy != CUT_OFF_TRUST_POLICY && self.reached.insert(&role.id) {
            self.pending.push(role);
        }
    }

    /// Adds the roles that a principal with these identity policies may assume.
    fn add_assumable(&mut self, principal: &Principal, policies: &[Arc<CompiledPolicy>]) {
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
            if trusts_entity(role, id) {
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

    /// Returns a role with a policy that passes `test`, among those that were added and those that
    /// they may assume.
    fn find(mut self, test: PolicyTest<'_>) -> Option<&'a Role> {
        while let Some(role) = self.pending.pop() {
            self.examined += 1;
            if self.examined > ROLES_MAX
                || self.account.has_policy_that(EntityKind::Role, &role.name, test)
            {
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
    /// Returns `true` if the user, group or role has a policy that allows granting permissions,
    /// ignoring resources, conditions and denies.
    ///
    /// For a managed policy, returns `true` if it allows granting permissions or is attached to an
    /// entity that can grant them.
    pub fn is_administrator(&self, arn: &str) -> bool {
        self.is_administrator_by(arn, &allows_granting)
    }

    /// Returns `true` if a change to this user, group, role or managed policy raises an alarm: it
    /// is allowed a step of an escalation path, or may assume a role that is.
    pub fn may_escalate(&self, arn: &str) -> bool {
        self.is_administrator_by(arn, &|policy| allows_step(policy, arn))
            || self.can_assume_role_that(arn, &allows_any_step)
    }

    /// Returns `true` if `arn` is a managed policy that allows a step of an escalation path.
    pub fn policy_may_escalate(&self, arn: &str) -> bool {
        self.is_policy_that(arn, &allows_any_step)
    }

    fn is_administrator_by(&self, arn: &str, test: PolicyTest<'_>) -> bool {
        let (prefix, path) = arn.split_once('/').unwrap_or_default();
        let kinds = [
            (":user", EntityKind::User),
            (":group", EntityKind::Group),
            (":role", EntityKind::Role),
        ];
        if let Some((_, kind)) = kinds.into_iter().find(|(suffix, _)| prefix.ends_with(suffix)) {
            // Few entities can grant, so check that before comparing the full ARN.
            let name = path.rsplit('/').next().unwrap_or_default();
            return self.has_policy_that(kind, name, test)
                && self.find_entity_by_arn(arn).is_some();
        }
        self.is_policy_that(arn, test)
            || self
                .entities_for(arn)
                .take(ATTACHED_ENTITIES_MAX)
                .any(|(kind, name)| self.has_policy_that(kind, name, test))
    }

    /// Returns `true` if the user can grant permissions, directly or by assuming a role. Unlike
    /// [`Self::is_administrator`], this honors resources, denies and the permissions boundary.
    pub(crate) fn administers(&self, user: &User) -> bool {
        let name = user.name.to_ascii_lowercase();
        let Some(resolved) = self.resolve_user(&name) else { return false };
        let principal = &resolved.principal;
        if !self.can_grant(EntityKind::User, &name) {
            return self.can_assume_role_that(&principal.arn, &allows_granting);
        }
        // Administrators are often required to use MFA, which is within their power.
        let context = Context::default()
            .with(global_keys::MULTI_FACTOR_AUTH_PRESENT, true)
            .with(global_keys::SECURE_TRANSPORT, true);
        GRANTING_ACTIONS.into_iter().filter_map(|name| Action::parse(name).ok()).any(|action| {
            let request = Request::new(principal, &action, &principal.arn, &context);
            resolved.authorize(&request).effect == Effect::Allow
        })
    }

    /// Returns `true` if `arn` is a managed policy that allows granting permissions.
    pub fn policy_can_grant(&self, arn: &str) -> bool {
        self.is_policy_that(arn, &allows_granting)
    }

    fn is_policy_that(&self, arn: &str, test: PolicyTest<'_>) -> bool {
        arn.contains(":policy/") && self.managed(arn).is_some_and(|policy| test(&policy))
    }

    /// Returns a superset of the users for whom [`Self::administers`] is true, ordered by name. It
    /// examines the roles and the attached managed policies, but not every user.
    pub(crate) fn administrator_candidates(&self) -> impl Iterator<Item = &User> {
        let is_privileged = |arn: &&Arc<str>| {
            let document = self.policy(arn).and_then(|policy| policy.document());
            document.is_none_or(may_allow_iam_or_sts)
                && self.managed(arn).is_some_and(|policy| {
                    allows_granting(&policy) || may_assume(&Principal::anonymous(), &[policy], None)
                })
        };
        let managed = self.indexes.attached.0.keys().filter(is_privileged);
        let inline = self.indexes.privileged.iter().map(|(kind, name, _)| (*kind, name));
        let mut names: BTreeSet<&Arc<str>> = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for (kind, name) in managed.flat_map(|arn| self.entities_for(arn)).chain(inline) {
            match kind {
                EntityKind::User => names.extend([name]),
                EntityKind::Group => groups.extend([name]),
                EntityKind::Role => {}
            }
        }
        names.extend(groups.into_iter().flat_map(|group| self.members_of(group)));
        let trusted = self.roles().flat_map(|role| &role.value.trusted);
        names.extend(trusted.filter_map(|trusted| {
            let name = self.user_by_id(entity_of(&trusted.id))?.name.to_ascii_lowercase();
            Some(self.users.get_key_value(name.as_str())?.0)
        }));
        names.into_iter().filter_map(|name| Some(&self.users.get(name)?.value))
    }

    /// Returns `true` if one of the entity's inline policies for IAM or STS passes `test`.
    fn has_inline_policy_that(&self, kind: EntityKind, name: &str, test: PolicyTest<'_>) -> bool {
        if self.indexes.privileged.is_empty() {
            return false;
        }
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let from = (kind, Arc::clone(&name), Arc::default());
        let keys = self.indexes.privileged.range(from..);
        keys.take_while(|(k, entity, _)| *k == kind && *entity == name)
            .filter_map(|key| self.inline.get(key)?.compiled(kind, &name))
            .any(|policy| test(&policy))
    }

    /// Like [`Self::is_administrator`], for an entity that is given by name.
    pub(crate) fn can_grant(&self, kind: EntityKind, name: &str) -> bool {
        self.has_policy_that(kind, name, &allows_granting)
    }

    /// Skips empty sets explicitly: searching them is not free, and this runs twice per policy
    /// change.
    fn has_policy_that(&self, kind: EntityKind, name: &str, test: PolicyTest<'_>) -> bool {
        let has_groups = kind == EntityKind::User && !self.memberships.is_empty();
        self.has_inline_policy_that(kind, name, test)
            || !self.attachments.is_empty()
                && self
                    .attached(kind, name)
                    .any(|arn| self.managed(arn).is_some_and(|policy| test(&policy)))
            || has_groups
                && self
                    .groups_of(name)
                    .any(|group| self.has_policy_that(EntityKind::Group, group, test))
    }

    /// Returns `false` if the user with this lowercase name can assume no role. Unlike resolving
    /// the user, this compiles no inline policy that is unrelated to IAM and STS.
    fn may_assume_some_role(&self, name: &str) -> bool {
        let Some(user) = self.users.get(name) else { return false };
        let allows = |policy: &CompiledPolicy| may_assume(&Principal::anonymous(), &[policy], None);
        self.has_policy_that(EntityKind::User, name, &allows)
            || self.roles().any(|role| trusts_entity(&role.value, &user.value.id))
    }

    /// Returns `true` if the user or role may be able to assume, directly or through other roles, a
    /// role with a policy that passes `test`. For a group or a managed policy, returns `true` if it
    /// may allow that.
    fn can_assume_role_that(&self, arn: &str, test: PolicyTest<'_>) -> bool {
        if self.roles.is_empty() {
            return false;
        }
        let mut search = RoleSearch::new(self);
        match self.find_entity_by_arn(arn) {
            Some((EntityKind::User, name)) => {
                if self.may_assume_some_role(name)
                    && let Some(user) = self.resolve_user(name)
                {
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
        search.find(test).is_some()
    }

    /// Returns an ARN if a credential owner [may escalate](Self::may_escalate).
    /// It is the owner's own, or for an identity provider that of a role that it leads to.
    pub fn administrator_behind(&self, owner: &str) -> Option<String> {
        match owner.split_once('/') {
            None => (owner == ROOT_ENTITY).then(|| self.root_arn()),
            Some((kind @ ("user" | "role"), name)) => {
                let kind = if kind == "user" { EntityKind::User } else { EntityKind::Role };
                let arn = self.entity_arn(kind, name);
                self.may_escalate(&arn).then_some(arn)
            }
            Some(_) => {
                let (provider, mut search) = (owner.to_ascii_lowercase(), RoleSearch::new(self));
                for role in self.roles().map(|role| &role.value) {
                    let trust_policy = role.trust_policy.replace("\\/", "/").to_ascii_lowercase();
                    if trust_policy.contains(&provider) {
                        search.add(role);
                    }
                }
                search
                    .find(&allows_any_step)
                    .map(|role| self.entity_arn(EntityKind::Role, &role.name))
            }
        }
    }
}
