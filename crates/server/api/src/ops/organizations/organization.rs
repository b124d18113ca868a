//! The organization itself, and its root.

use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::organization::{
    ControlPolicyType, NewOrganization, Organization, OrganizationChange, OrganizationError,
    new_organization_id, new_root_id,
};
use tidegate_service::View;

use super::{
    access::{Access, Audience, denied},
    accounts::placement,
    page, unsupported,
};
use crate::{context::Context, error::ApiError, ops::iam::support::reply};

/// The name of every root.
pub(super) const ROOT_NAME: &str = "Root";

fn policy_types(organization: &Organization) -> Value {
    let enabled = ControlPolicyType::ALL.into_iter().filter(|t| organization.is_enabled(*t));
    enabled.map(|t| Fields::new().with("Type", t.aws_name()).with("Status", "ENABLED")).collect()
}

/// Returns a `Root`.
pub(super) fn root(organization: &Organization) -> Fields {
    Fields::new()
        .with("Id", &*organization.root_id)
        .with("Arn", organization.target_arn(&organization.root_id))
        .with("Name", ROOT_NAME)
        .with("PolicyTypes", policy_types(organization))
}

fn output(view: &View, organization: &Organization) -> Fields {
    let manager = format!("{:012}", organization.management_account);
    let email = placement(view, organization.management_account).map(|found| &*found.email);
    let fields = Fields::new()
        .with("Id", &*organization.id)
        .with("Arn", organization.arn())
        .with("FeatureSet", "ALL")
        .with("MasterAccountArn", organization.target_arn(&manager))
        .with("MasterAccountId", manager)
        .with_some("MasterAccountEmail", email)
        .with("AvailablePolicyTypes", policy_types(organization));
    Fields::new().with("Organization", fields)
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    // The directory rejects a member's request, unless it is a retry.
    let access = Access::new(cx, input, Audience::Members).await?;
    if let Some(features) = input.text("FeatureSet").filter(|features| *features != "ALL") {
        return Err(unsupported(features));
    }
    let (id, root_id) = (new_organization_id(&cx.random_id()), new_root_id(&cx.random_id()));
    let change = OrganizationChange::Create(NewOrganization { id, root_id });
    let committed = access.commit(change).await?;
    Ok(output(&access.view, &reply!(committed, Organization)?))
}

pub(crate) async fn describe(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::new(cx, input, Audience::Members).await?;
    Ok(output(&access.view, access.organization()?.record()))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    // A retry must reach the directory although the organization no longer exists.
    let access = Access::new(cx, input, Audience::Management).await?;
    access.commit(OrganizationChange::Delete(true)).await?;
    Ok(Fields::new())
}

/// Always fails, because a member that could leave could escape its organization's policies.
pub(crate) async fn leave(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::new(cx, input, Audience::Members).await?;
    if access.organization()?.management_account() == access.caller.account {
        return Err(OrganizationError::MasterCannotLeaveOrganization.into());
    }
    Err(denied(
        "A member cannot leave its organization. Ask the management account to call \
         RemoveAccountFromOrganization.",
    ))
}

pub(crate) async fn list_roots(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let record = access.organization()?.record();
    page(cx, input, "Roots", core::iter::once((record.root_id.clone(), record)), root)
}

pub(crate) async fn describe_resource_policy(
    cx: &Context,
    input: &Fields,
) -> Result<Fields, ApiError> {
    Access::read(cx, input).await?.organization()?;
    Err(invalid("ResourcePolicyNotFoundException", "No resource-based policy found.").into())
}
