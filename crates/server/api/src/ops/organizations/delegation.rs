//! The services with access to an organization, and their delegated administrators.

use tidegate_aws_protocol::Fields;
use tidegate_base::UnixMillis;
use tidegate_model::organization::{
    Delegation, OrganizationChange, OrganizationError, ServiceGrant, Target,
};

use super::{
    access::{Access, commit},
    accounts::{account_id, summary},
    page,
};
use crate::{context::Context, error::ApiError};

const SERVICE: &str = "ServicePrincipal";
const DELEGATION_DATE: &str = "DelegationEnabledDate";

/// Returns a page of services under `member`, each with its time under `date_member`.
fn page_of_services(
    cx: &Context,
    input: &Fields,
    member: &str,
    date_member: &str,
    grants: &[ServiceGrant],
) -> Result<Fields, ApiError> {
    let grants = grants.iter().map(|grant| (grant.principal.clone(), grant));
    page(cx, input, member, grants, |grant| {
        Fields::new().with(SERVICE, &*grant.principal).with(date_member, UnixMillis(grant.enabled))
    })
}

pub(crate) async fn enable_access(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::EnableServiceAccess(input.required_text(SERVICE))).await
}

pub(crate) async fn disable_access(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::DisableServiceAccess(input.required_text(SERVICE))).await
}

pub(crate) async fn list_access(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let services = &access.organization()?.record().services;
    page_of_services(cx, input, "EnabledServicePrincipals", "DateEnabled", services)
}

fn delegation(input: &Fields) -> Result<Delegation, ApiError> {
    let account = account_id(input)?.as_u64();
    Ok(Delegation { account, service_principal: input.required_text(SERVICE) })
}

pub(crate) async fn register(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::RegisterAdministrator(delegation(input)?)).await
}

pub(crate) async fn deregister(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::DeregisterAdministrator(delegation(input)?)).await
}

pub(crate) async fn list_administrators(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let (organization, service) = (access.organization()?, input.text(SERVICE));
    let administrators = organization.members().filter_map(|member| {
        let grants = member.delegations.iter().filter(|g| service.is_none_or(|s| s == g.principal));
        let since = grants.map(|grant| grant.enabled).min()?;
        Some((Target::Account(member).id(), (member, since)))
    });
    page(cx, input, "DelegatedAdministrators", administrators, |(member, since)| {
        summary(&access.view, organization, member).with(DELEGATION_DATE, UnixMillis(since))
    })
}

pub(crate) async fn list_services(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let member = access.organization()?.require_member(account_id(input)?.as_u64())?;
    if member.delegations.is_empty() {
        return Err(OrganizationError::AccountNotRegistered.into());
    }
    page_of_services(cx, input, "DelegatedServices", DELEGATION_DATE, &member.delegations)
}
