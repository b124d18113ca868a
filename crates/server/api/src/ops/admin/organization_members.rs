//! Lets the operator place an existing account in an organization, and remove a member.

use tidegate_base::AccountId;
use tidegate_model::{
    Command,
    organization::{PlaceAccount, RemoveMember},
};
use tidegate_proto::{common::v1::ResponseMetadata, iam::v1 as pb};
use tidegate_replica::GroupId;

use super::{accounts::parse_account_id, confirm_operator};
use crate::{context::Context, error::ApiError, ops::wire};

pub(crate) async fn add(
    cx: &Context,
    request: pb::AddOrganizationMemberRequest,
) -> Result<pb::AddOrganizationMemberResponse, ApiError> {
    let (id, organization) = (parse_account_id(&request.account_id)?, request.organization_id);
    let command = Command::PlaceAccount(PlaceAccount {
        account: id.as_u64(),
        organization_id: organization.clone(),
        parent: String::new(),
    });
    let metadata = commit(cx, id, &organization, command).await?;
    Ok(pb::AddOrganizationMemberResponse { metadata })
}

pub(crate) async fn remove(
    cx: &Context,
    request: pb::RemoveOrganizationMemberRequest,
) -> Result<pb::RemoveOrganizationMemberResponse, ApiError> {
    let (id, organization) = (parse_account_id(&request.account_id)?, request.organization_id);
    let remove = RemoveMember { account: id.as_u64(), organization_id: organization.clone() };
    let metadata = commit(cx, id, &organization, Command::RemoveMember(remove)).await?;
    Ok(pb::RemoveOrganizationMemberResponse { metadata })
}

/// Commits the command if the operation is allowed on the member and on the management account. A
/// new member gains what the organization's policies grant to `aws:PrincipalOrgID`, so the change
/// affects both.
async fn commit(
    cx: &Context,
    member: AccountId,
    organization: &str,
    command: Command,
) -> Result<Option<ResponseMetadata>, ApiError> {
    let action = cx.operation().action();
    confirm_operator(cx, &action, &cx.account_arn(member)).await?;
    let view = cx.strong_view(&[GroupId::DIRECTORY]).await?;
    let found = view.directory.organization(organization);
    let manager = found.ok_or_else(|| wire::no_such("organization", organization))?;
    let caller = cx.confirm(&action, &cx.account_arn(manager.management_account())).await?;
    let result = cx.commit_to_directory(&caller, command).await?;
    Ok(wire::write_metadata(cx, &result)?)
}
