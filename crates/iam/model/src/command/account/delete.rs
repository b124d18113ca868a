//! The command that deletes a user, group, role or managed policy.

use prost::Message;

use super::{
    Apply, ApplyContext, ApplyResult, action_noun, check_etag, iam,
    service_linked::check_unprotected,
};
use crate::{
    AccountState, EntityKind, Key, ObjectKind, Rejection, RejectionKind, Reply, RequiredPermission,
    ResourceKind, TargetResource,
    record::{
        User,
        compliance::DeletedUser,
        resource::{Resource, ResourceBody},
        sign_in::DAY_MILLIS,
        version::SAFE_DEFAULTS_VERSION,
    },
};

/// Time for which a [`DeletedUser`] is kept. Sessions last at most 36 hours; the rest allows for
/// nodes that issue sessions while they are partitioned.
const DELETED_USER_MILLIS: u64 = 30 * DAY_MILLIS;
/// Maximum number of expired [`DeletedUser`] records that one deletion removes.
const SWEEP_MAX: usize = 64;

/// Deletes a user, group, role or managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Delete {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the entity, or ARN of the policy.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Expected etag; empty for an unconditional delete.
    #[prost(string, tag = "3")]
    pub etag: String,
}

impl Delete {
    /// Creates the command.
    pub fn new(kind: impl Into<ObjectKind>, name: String) -> Self {
        Self { kind: kind.into().number(), name, etag: String::new() }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ObjectKind> {
        ObjectKind::from_number(self.kind)
    }

    /// Makes the delete conditional on the object's etag.
    #[must_use]
    pub fn with_etag(self, etag: String) -> Self {
        Self { etag, ..self }
    }
}

impl Apply for Delete {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let (noun, target) = match self.kind() {
            Some(ObjectKind::Policy) => {
                ("Policy", TargetResource::entity_by_arn(account, &self.name))
            }
            Some(ObjectKind::Entity(kind)) => {
                (action_noun(kind), TargetResource::entity(account, kind, &self.name))
            }
            Some(ObjectKind::Resource(_)) | None => return Vec::new(),
        };
        vec![iam(&format!("Delete{noun}"), target)]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        match self.kind() {
            Some(ObjectKind::Entity(EntityKind::User)) => cx.delete_user(self),
            Some(ObjectKind::Entity(EntityKind::Group)) => cx.delete_group(self),
            Some(ObjectKind::Entity(EntityKind::Role)) => cx.delete_role(self),
            Some(ObjectKind::Policy) => cx.delete_policy(self),
            Some(ObjectKind::Resource(_)) | None => Err(Rejection::invalid("Unknown entity type.")),
        }
    }

    fn clear_generated(&mut self) {}
}

impl ApplyContext<'_> {
    fn delete_user(&mut self, c: &Delete) -> ApplyResult {
        let user = self.account.require_user(&c.name)?;
        check_etag(&c.etag, user.revision)?;
        let lower = c.name.to_ascii_lowercase();
        self.check_unattached(EntityKind::User, &lower)?;
        if self.account.resource(ResourceKind::LoginProfile, &lower).is_some() {
            return Err(Rejection::conflict("must delete login profile first"));
        }
        if self.account.mfa_devices_of(&lower).next().is_some() {
            return Err(Rejection::conflict("must remove tokens from principal first"));
        }
        if self.account.access_keys(&lower).next().is_some() {
            return Err(Rejection::conflict("must delete access keys first"));
        }
        let owns = |kind| self.account.owned_by(kind, &lower).next().is_some();
        if ResourceKind::USER_OWNED.into_iter().any(owns) {
            return Err(Rejection::conflict("must remove referenced objects first"));
        }
        if self.account.groups_of(&lower).next().is_some() {
            return Err(Rejection::conflict("must remove users from group first"));
        }
        self.record_deleted_user(&user.value)?;
        self.changes.delete(Key::User(self.account_id, lower));
        Ok(Reply::Done(true))
    }

    fn check_unattached(&self, kind: EntityKind, lower: &str) -> Result<(), Rejection> {
        if self.account.attached(kind, lower).next().is_some() {
            return Err(Rejection::conflict("must detach all policies first"));
        }
        if self.account.inline(kind, lower).next().is_some() {
            return Err(Rejection::conflict("must delete policies first"));
        }
        Ok(())
    }

    fn delete_group(&mut self, c: &Delete) -> ApplyResult {
        let group = self.account.require_group(&c.name)?;
        check_etag(&c.etag, group.revision)?;
        let lower = c.name.to_ascii_lowercase();
        self.check_unattached(EntityKind::Group, &lower)?;
        if self.account.members_of(&lower).next().is_some() {
            return Err(Rejection::conflict("must remove users from group first"));
        }
        self.changes.delete(Key::Group(self.account_id, lower));
        Ok(Reply::Done(true))
    }

    fn delete_role(&mut self, c: &Delete) -> ApplyResult {
        let role = self.account.require_role(&c.name)?;
        check_etag(&c.etag, role.revision)?;
        check_unprotected(&role.value)?;
        let lower = c.name.to_ascii_lowercase();
        self.check_unattached(EntityKind::Role, &lower)?;
        self.check_not_in_instance_profile(&lower)?;
        if (role.value.is_revoked() || role.value.epoch != 0)
            && self.version >= SAFE_DEFAULTS_VERSION
        {
            self.record_deletion(&role.value.id)?;
        }
        // The sessions of other roles that derive from a sign-in end only with it.
        self.end_sessions(|session| session.entity == role.value.id);
        self.changes.delete(Key::Role(self.account_id, lower));
        Ok(Reply::Done(true))
    }

    fn delete_policy(&mut self, c: &Delete) -> ApplyResult {
        let policy = self.policy(&c.name, "delete")?;
        check_etag(&c.etag, policy.revision)?;
        if self.account.entities_for(&c.name).next().is_some() {
            return Err(Rejection::new(
                RejectionKind::DeleteConflict,
                "Cannot delete a policy attached to entities.",
            ));
        }
        if policy.versions.len() > 1 {
            let message = "This policy has more than one version. Before you delete a policy, \
                 you must delete the policy's versions. The default version is deleted with the \
                 policy.";
            return Err(Rejection::new(RejectionKind::DeleteConflict, message));
        }
        let lower = policy.meta.name.to_ascii_lowercase();
        let versions: Vec<u32> = policy.versions.keys().copied().collect();
        for version in versions {
            self.changes.delete(Key::PolicyVersion(self.account_id, lower.clone(), version));
        }
        self.changes.delete(Key::Policy(self.account_id, lower));
        Ok(Reply::Done(true))
    }

    /// Checks that the role is not in any instance profile.
    fn check_not_in_instance_profile(&self, role: &str) -> Result<(), Rejection> {
        let has_role = |r: &Resource| {
            matches!(
                &r.body,
                Some(ResourceBody::InstanceProfile(p)) if p.role == role
            )
        };
        if self.account.resources(ResourceKind::InstanceProfile).any(|r| has_role(&r.value)) {
            return Err(Rejection::conflict("must remove roles from instance profile first"));
        }
        Ok(())
    }

    /// Records the deletion of a user whose status has ended sessions or would end them later.
    fn record_deleted_user(&mut self, user: &User) -> Result<(), Rejection> {
        if user.status.as_ref().is_none_or(|status| status.epoch == 0 && status.end_date == 0) {
            return Ok(());
        }
        self.record_deletion(&user.id)
    }

    /// Ends the sessions that derive from the user or role with this unique ID.
    fn record_deletion(&mut self, id: &str) -> Result<(), Rejection> {
        let (account, kind, now) = (self.account, ResourceKind::DeletedUser, self.time);
        let (expired, current): (Vec<_>, Vec<_>) = account
            .resources(kind)
            .partition(|old| now >= old.value.created.saturating_add(DELETED_USER_MILLIS));
        self.check_resource_quota(kind, current.len())?;
        for old in expired.into_iter().take(SWEEP_MAX) {
            self.delete_named(kind, &old.value.name);
        }
        let body = Some(ResourceBody::DeletedUser(DeletedUser {}));
        let tombstone = Resource { name: id.to_owned(), created: now, body, ..Resource::default() };
        self.put_resource(kind, tombstone);
        Ok(())
    }
}
