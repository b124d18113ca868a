//! Instances: whose role a workload is given, and who may give it to one.

use std::sync::Arc;

use tidegate_policy::{Action, Context, PolicySet, Principal, Request, authorize};

use super::{Body, Instance, ResourceKind};
use crate::{AccountState, EntityKind, record::Role, state::Entity};

/// The service in whose name instances are given roles, as trust policies and `iam:PassedToService` have it.
pub const EC2: &str = "ec2.amazonaws.com";

/// The ARN of an instance; `region` empty: of those of any region.
pub(super) fn arn(account: &AccountState, region: &str, id: &str) -> String {
    let region = if region.is_empty() || region == "/" { "*" } else { region };
    format!("arn:{}:ec2:{region}:{}:instance/{id}", account.partition(), account.id())
}

/// The unique id of what an instance has its role from: the role itself, or its instance profile.
pub(crate) fn entity_of_instance<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a str> {
    if !instance.role.is_empty() {
        return account.role(&instance.role).map(|role| role.value.id.as_str());
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile);
    profile.map(|profile| profile.value.id.as_str())
}

/// The role that an instance has at present: its own, or that of its instance profile. A role or
/// profile that was made anew under the old one's name is not its own.
pub fn role_of_instance<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a Arc<Entity<Role>>> {
    let entity = entity_of_instance(account, instance)?;
    if !instance.entity.is_empty() && instance.entity != entity {
        return None;
    }
    if !instance.role.is_empty() {
        return account.role(&instance.role);
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile)?;
    match &profile.value.body {
        Some(Body::InstanceProfile(profile)) => account.role(&profile.role),
        _ => None,
    }
}

/// Whether the trust policy of a role of this account lets a service assume it for `source`, the ARN of what the service acts for.
///
/// `circumstances`: what else is known.
pub fn trusts_service(
    account: &AccountState,
    role: &Role,
    service: &str,
    source: &str,
    circumstances: Context,
) -> bool {
    let Some(trust) = account.trust(&role.name) else { return false };
    let Ok(action) = Action::parse("sts:AssumeRole") else { return false };
    let policies = PolicySet { resource: Some(trust), ..PolicySet::default() };
    let context = circumstances
        .with("aws:SourceAccount", account.id().to_string())
        .with("aws:SourceArn", source);
    let principal = Principal::service(service);
    let arn = account.arn(EntityKind::Role, &role.path, &role.name);
    authorize(&policies, &Request::new(&principal, &action, &arn, &context)).is_allowed()
}
