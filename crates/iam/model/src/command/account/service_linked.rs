//! Creates and deletes service-linked roles, and protects them from modification.

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    AccountState, EntityKind, Key, Quota, Rejection, RejectionKind, Reply, RequiredPermission,
    ResourceKind, TargetResource,
    command::content::Content,
    record::{
        Edge, Role,
        resource::{Resource, ResourceBody, credentials::RoleDeletion},
    },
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
        return Err(Rejection::invalid_input(message));
    }
    Ok(())
}

impl Apply for CreateServiceLinkedRole {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = match service_linked::role(&self.service, &self.suffix) {
            Ok(role) => TargetResource::absent(account, EntityKind::Role, &role.path, &role.name),
            Err(_) => TargetResource::wildcard(),
        };
        let permission = iam("CreateServiceLinkedRole", target);
        vec![permission.with("iam:AWSServiceName", self.service.as_str())]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let template = service_linked::role(&self.service, &self.suffix)?;
        validate::description(&self.description)?;
        let lower = validate::name("roleName", &template.name, 64)?;
        if cx.account.role(&lower).is_some() {
            let message = format!(
                "Service role name {} has been taken in this account, please try a different \
                 suffix.",
                template.name
            );
            return Err(Rejection::invalid_input(message));
        }
        cx.account.check_quota(Quota::ROLES, cx.account.roles.len())?;
        let role = Role {
            name: template.name,
            path: template.path,
            id: self.id.clone(),
            created: cx.time,
            trust_policy: template.trust_policy,
            description: self.description.clone(),
            session_seconds_max: SESSION_SECONDS,
            ..Role::default()
        };
        for arn in template.policies {
            let key = Key::Attachment(cx.account_id, EntityKind::Role, lower.clone(), arn);
            cx.changes.put(key, &Edge { created: cx.time });
        }
        cx.changes.put(Key::Role(cx.account_id, lower), &role);
        Ok(Reply::Role(role))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
    }

    fn content(&self) -> Content<'_> {
        Content { description: &self.description, ..Content::default() }
    }
}

impl Apply for DeleteServiceLinkedRole {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("DeleteServiceLinkedRole", TargetResource::role(account, &self.name))]
    }

    /// Deletes the role and its attachments, and records the deletion task. Deletion is immediate
    /// because no service has resources here that depend on the role.
    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let found = cx.account.role(&self.name).map(|r| &r.value);
        let role = found
            .filter(|r| r.path.starts_with(PATH))
            .ok_or_else(|| Rejection::no_such("service-linked role", &self.name))?;
        let (n, kind, lower) = (cx.account_id, EntityKind::Role, role.name.to_ascii_lowercase());
        for arn in cx.account.attached(kind, &lower) {
            cx.changes.delete(Key::Attachment(n, kind, lower.clone(), arn.to_string()));
        }
        cx.changes.delete(Key::Role(n, lower));
        cx.evict_oldest(ResourceKind::RoleDeletion);
        let task = Resource {
            name: format!("task{}{}/{}", role.path, role.name, self.task),
            created: cx.time,
            body: Some(ResourceBody::RoleDeletion(RoleDeletion { role: role.name.clone() })),
            ..Resource::default()
        };
        Ok(cx.put_resource(ResourceKind::RoleDeletion, task))
    }

    fn clear_generated(&mut self) {
        self.task.clear();
    }
}

messages! {
    /// Creates a service-linked role.
    CreateServiceLinkedRole {
        /// Service principal, such as `autoscaling.amazonaws.com`.
        service: String = (string, tag = "1");
        /// Custom suffix for the role name, or empty.
        suffix: String = (string, tag = "2");
        description: String = (string, tag = "3");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "4");
    }

    /// Deletes a service-linked role.
    DeleteServiceLinkedRole {
        name: String = (string, tag = "1");
        /// Unique suffix of the deletion task ID.
        task: String = (string, tag = "2");
    }
}
