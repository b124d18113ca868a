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

fn grants(policy: &Arc<CompiledPolicy>) -> bool {
    static ASKED: LazyLock<(Principal, Vec<Action>, Context)> = LazyLock::new(|| {
        let actions = GRANTING.into_iter().filter_map(|name| Action::parse(name).ok());
        (Principal::anonymous(), actions.collect(), Context::default())
    });
    let (anybody, actions, context) = &*ASKED;
    actions.iter().any(|action| policy.may_allow(&Request::new(anybody, action, "*", context)))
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
            let name = path.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
            return self.can_grant(kind, &name) && self.named(arn).is_some();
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

    fn can_grant(&self, kind: EntityKind, name: &str) -> bool {
        self.policies_of(kind, name).iter().any(grants)
            || kind == EntityKind::User
                && self.groups_of(name).any(|group| self.can_grant(EntityKind::Group, group))
    }
}
