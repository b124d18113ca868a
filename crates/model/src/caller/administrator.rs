//! Identifies principals that can grant permissions, for the alarm on changes to their policies.

use std::sync::{Arc, LazyLock};

use tidegate_policy::{Action, CompiledPolicy, Context, Effect, Principal, Request};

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
/// Largest set of granting policies that is searched with a linear scan.
const LINEAR_SCAN_MAX: usize = 8;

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

    /// Updates `granting` after an inline policy changes. `policy` is `None` if it was deleted or
    /// cannot be parsed.
    pub(crate) fn update_granting_index(
        &mut self,
        key: &(EntityKind, Arc<str>, Arc<str>),
        policy: Option<&Arc<CompiledPolicy>>,
    ) {
        if policy.is_some_and(allows_granting) {
            self.granting.insert(key.clone());
        } else if self.granting.contains(key) {
            self.granting.remove(key);
        }
    }

    /// Returns `true` if one of the entity's inline policies allows granting permissions.
    fn inline_policy_can_grant(&self, kind: EntityKind, name: &str) -> bool {
        let is_match = |(entity_kind, entity, _): &(EntityKind, Arc<str>, Arc<str>)| {
            *entity_kind == kind && entity.eq_ignore_ascii_case(name)
        };
        if self.granting.len() <= LINEAR_SCAN_MAX {
            return !self.granting.is_empty() && self.granting.iter().any(is_match);
        }
        let from = (kind, name.to_ascii_lowercase().into(), Arc::default());
        self.granting.range(from..).next().is_some_and(is_match)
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
