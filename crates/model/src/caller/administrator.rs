//! Tells who can grant rights, for the alarm on changes of their policies.

use std::sync::{Arc, LazyLock};

use tidegate_policy::{Action, CompiledPolicy, Context, Principal, Request};

use crate::{AccountState, EntityKind};

/// Each of these actions lets its holder give any right to somebody.
const GRANTING: [&str; 7] = [
    "iam:AttachUserPolicy",
    "iam:AttachGroupPolicy",
    "iam:AttachRolePolicy",
    "iam:PutUserPolicy",
    "iam:PutGroupPolicy",
    "iam:PutRolePolicy",
    "iam:CreatePolicyVersion",
];
/// Holders of a managed policy that are looked at.
const HOLDERS_MAX: usize = 64;
/// So many granting policies are compared one by one.
const FEW: usize = 8;

fn grants(policy: &Arc<CompiledPolicy>) -> bool {
    static ASKED: LazyLock<(Principal, Vec<Action>, Context)> = LazyLock::new(|| {
        let actions = GRANTING.into_iter().filter_map(|name| Action::parse(name).ok());
        (Principal::anonymous(), actions.collect(), Context::default())
    });
    let (anybody, actions, context) = &*ASKED;
    policy.may_allow_in("iam")
        && actions
            .iter()
            .any(|action| policy.may_allow(&Request::new(anybody, action, "*", context)))
}

impl AccountState {
    /// True if a policy of this user, group or role allows granting rights, whatever its resources,
    /// conditions and denies are. For a managed policy: if it does so, or such an entity has it.
    pub fn is_administrator(&self, arn: &str) -> bool {
        let (start, path) = arn.split_once('/').unwrap_or_default();
        let kinds = [
            (":user", EntityKind::User),
            (":group", EntityKind::Group),
            (":role", EntityKind::Role),
        ];
        if let Some((_, kind)) = kinds.into_iter().find(|(word, _)| start.ends_with(word)) {
            // Few can grant, so the whole ARN is seldom compared.
            let name = path.rsplit('/').next().unwrap_or_default();
            return self.can_grant(kind, name) && self.named(arn).is_some();
        }
        self.grants_rights(arn)
            || self
                .entities_for(arn)
                .take(HOLDERS_MAX)
                .any(|(kind, name)| self.can_grant(kind, name))
    }

    /// True for a managed policy that allows granting rights.
    pub fn grants_rights(&self, arn: &str) -> bool {
        arn.contains(":policy/") && self.managed(arn).iter().any(grants)
    }

    /// Keeps [`Self::granting`] in step with an inline policy; `None`: it is gone, or can't be read.
    pub(crate) fn note_granting(
        &mut self,
        key: &(EntityKind, Arc<str>, Arc<str>),
        policy: Option<&Arc<CompiledPolicy>>,
    ) {
        if policy.is_some_and(grants) {
            self.granting.insert(key.clone());
        } else if self.granting.contains(key) {
            self.granting.remove(key);
        }
    }

    /// True if an inline policy of the entity allows granting rights.
    fn grants_inline(&self, kind: EntityKind, name: &str) -> bool {
        let is_its = |(of, entity, _): &(EntityKind, Arc<str>, Arc<str>)| {
            *of == kind && entity.eq_ignore_ascii_case(name)
        };
        if self.granting.len() <= FEW {
            return !self.granting.is_empty() && self.granting.iter().any(is_its);
        }
        let from = (kind, name.to_ascii_lowercase().into(), Arc::default());
        self.granting.range(from..).next().is_some_and(is_its)
    }

    /// A search in an empty set has its price too, and every change of a policy asks twice.
    fn can_grant(&self, kind: EntityKind, name: &str) -> bool {
        let has_groups = kind == EntityKind::User && !self.memberships.is_empty();
        self.grants_inline(kind, name)
            || !self.attachments.is_empty()
                && self.attached(kind, name).any(|arn| self.managed(arn).iter().any(grants))
            || has_groups
                && self.groups_of(name).any(|group| self.can_grant(EntityKind::Group, group))
    }
}
