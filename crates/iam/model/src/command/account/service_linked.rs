//! Creates and deletes service-linked roles, and protects them from modification.

use crate::{
    EntityKind, Key, Quota, Reply,
    apply::{ApplyContext, ApplyResult},
    command::{CreateServiceLinkedRole, DeleteServiceLinkedRole},
    record::{Edge, Role},
    rejection::{Rejection, RejectionKind},
    resource::{Resource, ResourceBody, ResourceKind, RoleDeletion},
    service_linked::{self, PATH},
    validate,
};

/// Maximum session duration of a service-linked role, in seconds.
const SESSION_SECONDS: u32 = 3_600;

/// Rejects changes to a service-linked role.
pub(super) fn check_unprotected(role: &Role) -> Result<(), Rejection> {
    if !role.path.starts_with(PATH) {
        return Ok(());
    }
    let message = format!(
        "Cannot perform the operation on the protected role '{}' - this role is only modifiable \
         by AWS",
        role.name
    );
    Err(Rejection::new(RejectionKind::UnmodifiableEntity, message))
}

/// Rejects paths reserved for service-linked roles, because roles under them are exempt from
/// organization policies.
pub(super) fn check_path(path: &str) -> Result<(), Rejection> {
    if path.starts_with(PATH) {
        let message = format!("The path {PATH} is reserved for service-linked roles.");
        return Err(Rejection::new(RejectionKind::InvalidInput, message));
    }
    Ok(())
}

impl ApplyContext<'_> {
    pub(crate) fn create_service_linked_role(
        &mut self,
        c: &CreateServiceLinkedRole,
    ) -> ApplyResult {
        let template = service_linked::role(&c.service, &c.suffix)?;
        validate::description(&c.description)?;
        let lower = validate::name("roleName", &template.name, 64)?;
        if self.account.role(&lower).is_some() {
            let message = format!(
                "Service role name {} has been taken in this account, please try a different \
                 suffix.",
                template.name
            );
            return Err(Rejection::new(RejectionKind::InvalidInput, message));
        }
        self.account.check_quota(Quota::ROLES, self.account.roles.len())?;
        let role = Role {
            name: template.name,
            path: template.path,
            id: c.id.clone(),
            created: self.time,
            trust_policy: template.trust_policy,
            description: c.description.clone(),
            session_seconds_max: SESSION_SECONDS,
            ..Role::default()
        };
        for arn in template.policies {
            let key = Key::Attachment(self.account_id, EntityKind::Role, lower.clone(), arn);
            self.changes.put(key, &Edge { created: self.time });
        }
        self.changes.put(Key::Role(self.account_id, lower), &role);
        Ok(Reply::Role(role))
    }

    /// Deletes the role and its attachments, and records the deletion task. Deletion is immediate
    /// because no service has resources here that depend on the role.
    pub(crate) fn delete_service_linked_role(
        &mut self,
        c: &DeleteServiceLinkedRole,
    ) -> ApplyResult {
        let found = self.account.role(&c.name).map(|r| &r.value);
        let role = found
            .filter(|r| r.path.starts_with(PATH))
            .ok_or_else(|| Rejection::no_such("service-linked role", &c.name))?;
        let (n, kind, lower) = (self.account_id, EntityKind::Role, role.name.to_ascii_lowercase());
        for arn in self.account.attached(kind, &lower) {
            self.changes.delete(Key::Attachment(n, kind, lower.clone(), arn.to_string()));
        }
        self.changes.delete(Key::Role(n, lower));
        self.evict_oldest(ResourceKind::RoleDeletion);
        let task = Resource {
            name: format!("task{}{}/{}", role.path, role.name, c.task),
            created: self.time,
            body: Some(ResourceBody::RoleDeletion(RoleDeletion { role: role.name.clone() })),
            ..Resource::default()
        };
        Ok(self.put_resource(ResourceKind::RoleDeletion, task))
    }
}
