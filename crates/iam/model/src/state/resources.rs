//! Resolves the role of an instance and checks its trust policy.

use std::sync::Arc;

use tidegate_policy::{Action, Context, PolicySet, Principal, Request, authorize};

use super::{Instance, ResourceBody, ResourceKind};
use crate::{AccountState, EntityKind, record::Role, state::Entity};

/// The service principal that assumes roles for instances, as used in trust policies and
/// `iam:PassedToService`.
pub const EC2: &str = "ec2.amazonaws.com";

/// Returns an instance's ARN. An empty `region` becomes a wildcard.
pub(super) fn arn(account: &AccountState, region: &str, id: &str) -> String {
    let region = if region.is_empty() || region == "/" { "*" } else { region };
    format!("arn:{}:ec2:{region}:{}:instance/{id}", account.partition(), account.id())
}

/// Returns the unique ID of the role or instance profile that the instance names.
pub(crate) fn instance_entity_id<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a str> {
    if !instance.role.is_empty() {
        return account.role(&instance.role).map(|role| role.value.id.as_str());
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile);
    profile.map(|profile| profile.value.id.as_str())
}

/// Returns an instance's current role, either directly or through its instance profile.
///
/// Returns `None` if that role or profile was deleted, even if it was recreated with the same name.
pub fn instance_role<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a Arc<Entity<Role>>> {
    let entity = instance_entity_id(account, instance)?;
    if !instance.entity_id.is_empty() && instance.entity_id != entity {
        return None;
    }
    if !instance.role.is_empty() {
        return account.role(&instance.role);
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile)?;
    match &profile.value.body {
        Some(ResourceBody::InstanceProfile(profile)) => account.role(&profile.role),
        _ => None,
    }
}

/// Returns `true` if the role's trust policy allows `service` to assume it on behalf of the
/// resource with the ARN `source`.
///
/// `request_context` provides any additional condition keys.
pub fn trusts_service(
    account: &AccountState,
    role: &Role,
    service: &str,
    source: &str,
    request_context: Context,
) -> bool {
    let Some(trust) = account.trust(&role.name) else { return false };
    let Ok(action) = Action::parse("sts:AssumeRole") else { return false };
    let policies = PolicySet { resource: Some(trust), ..PolicySet::default() };
    let context = request_context
        .with("aws:SourceAccount", account.id().to_string())
        .with("aws:SourceArn", source);
    let principal = Principal::service(service);
    let arn = account.arn(EntityKind::Role, &role.path, &role.name);
    authorize(&policies, &Request::new(&principal, &action, &arn, &context)).is_allowed()
}
