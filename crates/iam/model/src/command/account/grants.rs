//! Commands that change an entity's attached policies, inline policies and permissions boundary.

use prost::Message;
use tidegate_policy::PolicyKind;

use super::{
    Apply, ApplyContext, ApplyResult, action_noun, iam, service_linked::check_unprotected,
};
use crate::{
    AccountState, EntityKind, GROUP_INLINE_MAX, Key, Quota, ROLE_INLINE_MAX, Rejection,
    RejectionKind, Reply, RequiredPermission, TargetResource, USER_INLINE_MAX,
    command::content::Content,
    record::{Edge, InlinePolicy, Role, User},
    service_linked,
    state::arns::policy_name,
    validate,
};

/// Condition key for the policy being attached or detached.
const POLICY_ARN: &str = "iam:PolicyARN";

/// Sets or removes the permissions boundary of a user or role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutBoundary {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// ARN of the policy; empty to remove the boundary.
    #[prost(string, tag = "3")]
    pub arn: String,
}

impl PutBoundary {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, arn: String) -> Self {
        Self { kind: kind as u32, name, arn }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

/// Attaches or detaches a managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Attach {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// ARN of the policy.
    #[prost(string, tag = "3")]
    pub arn: String,
    /// True to attach, false to detach.
    #[prost(bool, tag = "4")]
    pub attached: bool,
}

impl Attach {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, arn: String, attached: bool) -> Self {
        Self { kind: kind as u32, name, arn, attached }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

/// Writes or deletes an inline policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutInline {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Name of the policy.
    #[prost(string, tag = "3")]
    pub policy: String,
    /// The policy document; empty to delete the policy.
    #[prost(string, tag = "4")]
    pub document: String,
}

impl PutInline {
    /// Creates the command.
    pub fn new(kind: EntityKind, name: String, policy: String, document: String) -> Self {
        Self { kind: kind as u32, name, policy, document }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<EntityKind> {
        EntityKind::from_number(self.kind)
    }
}

impl Apply for PutBoundary {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let Some(kind) = self.kind() else { return Vec::new() };
        // The condition key is the requested boundary when setting one, and the current boundary
        // when removing it.
        let target = TargetResource::entity(account, kind, &self.name);
        let action = |verb: &str| format!("{verb}{}PermissionsBoundary", action_noun(kind));
        if self.arn.is_empty() {
            return vec![iam(&action("Delete"), target)];
        }
        vec![iam(&action("Put"), target).with("iam:PermissionsBoundary", self.arn.as_str())]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        cx.check_boundary(&self.arn)?;
        let lower = self.name.to_ascii_lowercase();
        match self.kind() {
            Some(EntityKind::User) => {
                let user = cx.account.require_user(&self.name)?;
                cx.put_user(&User { boundary: self.arn.clone(), ..user.value.clone() });
            }
            Some(EntityKind::Role) => {
                let role = cx.account.require_role(&self.name)?;
                check_unprotected(&role.value)?;
                let role = Role { boundary: self.arn.clone(), ..role.value.clone() };
                cx.changes.put(Key::Role(cx.account_id, lower), &role);
            }
            _ => {
                return Err(Rejection::invalid_input(
                    "Only users and roles can have a permissions boundary.",
                ));
            }
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for Attach {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let Some(kind) = self.kind() else { return Vec::new() };
        let verb = if self.attached { "Attach" } else { "Detach" };
        vec![
            iam(
                &format!("{verb}{}Policy", action_noun(kind)),
                TargetResource::entity(account, kind, &self.name),
            )
            .with(POLICY_ARN, self.arn.as_str()),
        ]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let (kind, lower) = cx.target(self.kind(), &self.name)?;
        let attached = cx.account.attached(kind, &lower).any(|a| **a == *self.arn);
        let key = Key::Attachment(cx.account_id, kind, lower.clone(), self.arn.clone());
        match (self.attached, attached) {
            (true, false) => {
                cx.account.managed(&self.arn).ok_or_else(|| no_policy(&self.arn))?;
                check_attachable(&self.arn)?;
                let quota = match kind {
                    EntityKind::User => Quota::POLICIES_PER_USER,
                    EntityKind::Group => Quota::POLICIES_PER_GROUP,
                    EntityKind::Role => Quota::POLICIES_PER_ROLE,
                };
                cx.account.check_quota(quota, cx.account.attached(kind, &lower).count())?;
                cx.changes.put(key, &Edge { created: cx.time });
            }
            (false, true) => cx.changes.delete(key),
            (true, true) => return Ok(Reply::Done(true)),
            (false, false) if policy_name(&self.arn).is_none() => {
                return Err(Rejection::invalid_arn(&self.arn));
            }
            (false, false) => {
                return Err(Rejection::not_found(format!("Policy {} was not found.", self.arn)));
            }
        }
        cx.raise_revision(kind, &lower)?;
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for PutInline {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let Some(kind) = self.kind() else { return Vec::new() };
        let verb = if self.document.is_empty() { "Delete" } else { "Put" };
        vec![iam(
            &format!("{verb}{}Policy", action_noun(kind)),
            TargetResource::entity(account, kind, &self.name),
        )]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let (kind, lower) = cx.target(self.kind(), &self.name)?;
        let policy = validate::inline_name(&self.policy)?;
        let key = Key::Inline(cx.account_id, kind, lower.clone(), policy.clone());
        let others =
            || cx.account.inline(kind, &lower).filter(|i| i.name.to_ascii_lowercase() != policy);
        if self.document.is_empty() {
            if cx.account.inline(kind, &lower).all(|i| i.name.to_ascii_lowercase() != policy) {
                let message = format!(
                    "The {} policy with name {} cannot be found.",
                    kind.as_str(),
                    self.policy
                );
                return Err(Rejection::not_found(message));
            }
            cx.changes.delete(key);
            cx.raise_revision(kind, &lower)?;
            return Ok(Reply::Done(true));
        }
        let max = match kind {
            EntityKind::User => USER_INLINE_MAX,
            EntityKind::Group => GROUP_INLINE_MAX,
            EntityKind::Role => ROLE_INLINE_MAX,
        };
        let too_long = || {
            let (kind, name) = (kind.as_str(), &self.name);
            let message = format!("Maximum policy size of {max} bytes exceeded for {kind} {name}");
            Rejection::new(RejectionKind::LimitExceeded, message)
        };
        let document = validate::document(&self.document, PolicyKind::Identity, max, too_long)?;
        let used: usize =
            others().map(|i| i.document.chars().filter(|ch| !ch.is_whitespace()).count()).sum();
        if used + document.counted_size() > max {
            return Err(too_long());
        }
        cx.changes
            .put(key, &InlinePolicy { name: self.policy.clone(), document: self.document.clone() });
        cx.raise_revision(kind, &lower)?;
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}

    fn content(&self) -> Content<'_> {
        Content { document: &self.document, kind: Some(PolicyKind::Identity), ..Content::default() }
    }
}

/// Returns the error for attaching a policy that does not exist.
fn no_policy(arn: &str) -> Rejection {
    if policy_name(arn).is_none() {
        // Only attaching reports this message with this code.
        let kind = RejectionKind::ValidationError.into();
        return Rejection { kind, ..Rejection::invalid_arn(arn) };
    }
    Rejection::not_found(format!("Policy {arn} does not exist or is not attachable."))
}

/// Rejects managed policies that are reserved for service-linked roles.
fn check_attachable(arn: &str) -> Result<(), Rejection> {
    let reserved_prefix = format!("arn:aws:iam::aws:policy{}", service_linked::PATH);
    if arn.starts_with(&reserved_prefix) {
        let message = "Cannot attach a Service Role Policy to a Customer Role.";
        return Err(Rejection::new(RejectionKind::PolicyNotAttachable, message));
    }
    Ok(())
}

impl ApplyContext<'_> {
    /// Checks that the entity exists and that its policies can be modified. Returns its kind and
    /// lowercase name.
    fn target(
        &self,
        kind: Option<EntityKind>,
        name: &str,
    ) -> Result<(EntityKind, String), Rejection> {
        let kind = kind.ok_or_else(|| Rejection::invalid("Unknown entity type."))?;
        match kind {
            EntityKind::User => self.account.require_user(name).map(drop)?,
            EntityKind::Group => self.account.require_group(name).map(drop)?,
            EntityKind::Role => check_unprotected(&self.account.require_role(name)?.value)?,
        }
        Ok((kind, name.to_ascii_lowercase()))
    }

    pub(super) fn check_boundary(&self, arn: &str) -> Result<(), Rejection> {
        check_attachable(arn)?;
        if arn.is_empty() || self.account.managed(arn).is_some() {
            return Ok(());
        }
        if policy_name(arn).is_none() {
            return Err(Rejection::invalid_arn(arn));
        }
        Err(Rejection::not_found(format!("Scope ARN: {arn} does not exist or is not attachable.")))
    }
}
