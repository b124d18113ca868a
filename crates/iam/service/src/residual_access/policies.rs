//! The resource policies and trust policies that a quarantine's target wrote.
//!
//! The suggested command only displays a policy, because deleting the policy would also remove its
//! legitimate grants and denies. A public bucket can be closed without changing its policy.

use tidegate_base::{ArnRef, shell::Command};
use tidegate_model::{AccountState, RequiredPermission, TargetResource, node_local::Quarantine};
use tidegate_policy::PolicyKind;

use super::{Link, ResidualAccess};
use crate::{
    Caller, View,
    authenticate::{check, check_permissions},
    external_access::external_grantees,
};

/// Returns the roles that trust principals outside their account.
pub(super) fn roles<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    state.roles().map(|role| &role.value).filter_map(move |role| {
        let note = Link::of(quarantine, state, &role.trust_authors)?.note();
        let (name, policy) = (&role.name, (&*role.trust_policy, &*role.trusted));
        let grantees = external_grantees(view, policy, PolicyKind::Trust, state.id())?;
        let needed = RequiredPermission::new("iam:GetRole", TargetResource::role(state, name));
        let description = format!("trust policy of role {name}, which trusts {grantees}{note}");
        let found = ResidualAccess::new(description, &Command::new("tidegate role get").arg(name));
        Some(check_permissions(caller, &[needed]).is_ok().then(|| found.in_account(state, caller)))
    })
}

/// Returns the buckets that are open to everyone, if the target may have written their policy or is
/// in their account. Nothing records who turned off Block Public Access.
pub(super) fn public_buckets<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
    link: Link,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    view.directory.registered_resources(Some(state.id())).filter_map(move |(_, resource)| {
        let record = resource.record();
        let bucket = ArnRef::parse(&record.arn).filter(|arn| arn.service == "s3")?.resource;
        if !record.is_public() || resource.restricts_public_access() {
            return None;
        }
        let is_home = state.id().as_u64() == quarantine.account || quarantine.tenant().is_some();
        let found = Link::of(quarantine, state, &record.policy.as_ref()?.authors)
            .or(is_home.then_some(Link::Possible));
        let command =
            Command::new("aws s3api put-public-access-block").option("--bucket", bucket).flag(
                "--public-access-block-configuration BlockPublicAcls=true,IgnorePublicAcls=true,\
                 BlockPublicPolicy=true,RestrictPublicBuckets=true",
            );
        let description = format!(
            "public access to bucket {bucket}{}, which its owner can block at the gateway",
            link.note()
        );
        (found == Some(link)).then(|| {
            let may_see = check(caller, "tidegate:GetResource", "*").is_ok();
            may_see.then(|| ResidualAccess::new(description, &command))
        })
    })
}

/// Returns the resource policies that grant access outside their account if `is_external`, and the
/// others if not.
pub(super) fn resources<'a>(
    view: &'a View,
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
    is_external: bool,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    view.directory.registered_resources(Some(state.id())).filter_map(move |(_, resource)| {
        let (arn, stored) = (&resource.record().arn, resource.record().policy.as_ref()?);
        let note = Link::of(quarantine, state, &stored.authors)?.note();
        let policy = (&*stored.document, &*stored.principals);
        let grants = match external_grantees(view, policy, PolicyKind::Resource, state.id()) {
            Some(grantees) if is_external => format!(", which grants access to {grantees}"),
            None if !is_external => String::new(),
            _ => return None,
        };
        Some(check(caller, "tidegate:GetResource", "*").is_ok().then(|| ResidualAccess {
            description: format!("policy of {arn}{grants}{note}"),
            command: Command::new("tidegate resource get").arg(arn).to_string(),
        }))
    })
}
