//! Identifies principals that can grant permissions, for the alarm on changes to their policies.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use tidegate_policy::{Action, CompiledPolicy, Context, Effect, Principal, Request};

use super::role_search::may_assume;
use crate::{AccountState, EntityKind, record::User};

/// Actions that allow a principal to grant arbitrary permissions.
const GRANTING_ACTIONS: [&str; 7] = [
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

fn allows_granting(policy: &Arc<CompiledPolicy>) -> bool {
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

impl AccountState {
    /// Returns `true` if the user, group or role has a policy that allows granting permissions,
    /// ignoring resources, conditions and denies.
    ///
    /// For a managed policy, returns `true` if it allows granting permissions or is attached to an
    /// entity that can grant them.
    pub fn is_administrator(&self, arn: &str) -> bool {
        let (prefix, path) = arn.split_once('/').unwrap_or_default();
        let kinds = [
            (":user", EntityKind::User),
            (":group", EntityKind::Group),
            (":role", EntityKind::Role),
        ];
        if let Some((_, kind)) = kinds.into_iter().find(|(suffix, _)| prefix.ends_with(suffix)) {
            // Few entities can grant, so check that before comparing the full ARN.
            let name = path.rsplit('/').next().unwrap_or_default();
            return self.can_grant(kind, name) && self.find_entity_by_arn(arn).is_some();
        }
        self.policy_can_grant(arn)
            || self
                .entities_for(arn)
                .take(ATTACHED_ENTITIES_MAX)
                .any(|(kind, name)| self.can_grant(kind, name))
    }

    /// Returns `true` if the user can grant permissions, directly or by assuming a role. Unlike
    /// [`Self::is_administrator`], this honors resources, denies and the permissions boundary.
    pub(crate) fn administers(&self, user: &User) -> bool {
        let name = user.name.to_ascii_lowercase();
        let Some(resolved) = self.resolve_user(&name) else { return false };
        let principal = &resolved.principal;
        if !self.can_grant(EntityKind::User, &name) {
            return self.can_assume_administrator(&principal.arn);
        }
        // Administrators are often required to use MFA, which is within their power.
        let context = Context::default()
            .with("aws:MultiFactorAuthPresent", true)
            .with("aws:SecureTransport", true);
        GRANTING_ACTIONS.into_iter().filter_map(|name| Action::parse(name).ok()).any(|action| {
            let request = Request::new(principal, &action, &principal.arn, &context);
            resolved.authorize(&request).effect == Effect::Allow
        })
    }

    /// Returns `true` if `arn` is a managed policy that allows granting permissions.
    pub fn policy_can_grant(&self, arn: &str) -> bool {
        arn.contains(":policy/") && self.managed(arn).iter().any(allows_granting)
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
        names.extend(trusted.filter_map(|t| self.user_ids.get(t.id.split(':').next()?)));
        names.into_iter().filter_map(|name| Some(&self.users.get(name)?.value))
    }

    /// Returns `true` if one of the entity's inline policies allows granting permissions.
    fn inline_policy_can_grant(&self, kind: EntityKind, name: &str) -> bool {
        if self.indexes.privileged.is_empty() {
            return false;
        }
        let name: Arc<str> = name.to_ascii_lowercase().into();
        let from = (kind, Arc::clone(&name), Arc::default());
        let keys = self.indexes.privileged.range(from..);
        keys.take_while(|(k, entity, _)| *k == kind && *entity == name)
            .filter_map(|key| self.inline.get(key)?.compiled(kind, &name))
            .any(|policy| allows_granting(&policy))
    }

    /// Skips empty sets explicitly: searching them is not free, and this runs twice per policy
    /// change.
    pub(crate) fn can_grant(&self, kind: EntityKind, name: &str) -> bool {
        let has_groups = kind == EntityKind::User && !self.memberships.is_empty();
        self.inline_policy_can_grant(kind, name)
            || !self.attachments.is_empty()
                && self
                    .attached(kind, name)
                    .any(|arn| self.managed(arn).iter().any(allows_granting))
            || has_groups
                && self.groups_of(name).any(|group| self.can_grant(EntityKind::Group, group))
    }
}
