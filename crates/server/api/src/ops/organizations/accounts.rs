//! Member accounts, and the requests that create them.

use std::collections::BTreeSet;

use tidegate_aws_protocol::{Fields, Value};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    Command, OrganizationState,
    command::ReserveAccount,
    organization::{
        AccountCreation, AccountMove, Member, NewMember, OrganizationChange, Target,
        new_creation_id,
    },
    record::AccountPlacement,
};
use tidegate_service::View;

use super::{
    access::{Access, commit},
    page,
};
use crate::{
    context::Context,
    error::ApiError,
    ops::{
        admin::accounts::{new_member, parse_account_id, wait_until_created},
        iam::{shapes::read_tags, support::reply},
    },
};

const IN_PROGRESS: &str = "IN_PROGRESS";
const SUCCEEDED: &str = "SUCCEEDED";

/// Returns the `AccountId` of an input.
pub(super) fn account_id(input: &Fields) -> Result<AccountId, ApiError> {
    parse_account_id(&input.required_text("AccountId"))
}

/// Returns an account's entry in the directory.
pub(super) fn placement(view: &View, account: u64) -> Option<&AccountPlacement> {
    view.directory.account(AccountId::from_u64(account).ok()?)
}

/// Returns the members that `Account` and `DelegatedAdministrator` share.
pub(super) fn summary(view: &View, organization: &OrganizationState, member: &Member) -> Fields {
    let (id, placement) = (Target::Account(member).id(), placement(view, member.account));
    let (status, state) = match placement {
        None => ("SUSPENDED", "CLOSED"),
        Some(found) if found.is_suspended() => ("SUSPENDED", "CLOSED"),
        Some(found) if found.closing => ("PENDING_CLOSURE", "PENDING_CLOSURE"),
        Some(found) if found.active => ("ACTIVE", "ACTIVE"),
        Some(_) => ("ACTIVE", "PENDING_ACTIVATION"),
    };
    Fields::new()
        .with("Arn", organization.record().target_arn(&id))
        .with("Id", id)
        .with_some("Name", placement.map(|found| &*found.name))
        .with_some("Email", placement.map(|found| &*found.email))
        .with("Status", status)
        .with("State", state)
        .with("JoinedMethod", if member.was_created { "CREATED" } else { "INVITED" })
        .with("JoinedTimestamp", UnixMillis(member.joined))
}

/// Returns an `Account`.
fn shape(view: &View, organization: &OrganizationState, member: &Member) -> Fields {
    let paths: Value = organization.path(&Target::Account(member).id()).into_iter().collect();
    summary(view, organization, member).with("Paths", paths)
}

fn creation_state(view: &View, creation: &AccountCreation) -> &'static str {
    if !creation.failure_reason.is_empty() {
        "FAILED"
    } else if placement(view, creation.account).is_some_and(|p| !p.active && !p.closing) {
        IN_PROGRESS
    } else {
        SUCCEEDED
    }
}

/// Returns a `CreateAccountStatus`. The time of completion is not stored, so it is the request's.
fn creation_status(view: &View, creation: &AccountCreation) -> Fields {
    let (state, time) = (creation_state(view, creation), UnixMillis(creation.requested));
    Fields::new()
        .with("Id", &*creation.id)
        .with("AccountName", &*creation.account_name)
        .with("State", state)
        .with("RequestedTimestamp", time)
        .with_some("CompletedTimestamp", (state != IN_PROGRESS).then_some(time))
        .with_some("AccountId", (state == SUCCEEDED).then(|| format!("{:012}", creation.account)))
        .with_text("FailureReason", &creation.failure_reason)
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    access.check_tagging(&access.organization()?.record().target_arn("*"))?;
    let (name, email) = (input.required_text("AccountName"), input.required_text("Email"));
    let command = Command::ReserveAccount(ReserveAccount {
        home_region: String::new(),
        placement: Some(new_member(cx, name, email, &input.text_or_empty("RoleName"))?),
        member: Some(NewMember {
            management_account: access.caller.account.as_u64(),
            creation_id: new_creation_id(&cx.random_id()),
            tags: read_tags(input),
        }),
    });
    let committed = Box::pin(cx.commit_to_directory(&access.caller, command)).await?;
    let creation = reply!(committed, CreatedAccount)?.status;
    if creation.failure_reason.is_empty() {
        // If this takes too long, the client polls the status.
        Box::pin(wait_until_created(cx, creation.account)).await;
    }
    Ok(Fields::new().with("CreateAccountStatus", creation_status(&*cx.current_view()?, &creation)))
}

pub(crate) async fn describe_creation(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let id = input.required_text("CreateAccountRequestId");
    let creation = access.organization()?.require_account_creation(&id)?;
    Ok(Fields::new().with("CreateAccountStatus", creation_status(&access.view, creation)))
}

pub(crate) async fn list_creations(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let states: BTreeSet<_> = input.texts("States").into_iter().collect();
    let view = &access.view;
    let creations = access.organization()?.account_creations();
    let creations = creations
        .filter(|creation| states.is_empty() || states.contains(creation_state(view, creation)))
        .map(|creation| (creation.id.clone(), creation));
    page(cx, input, "CreateAccountStatuses", creations, |creation| creation_status(view, creation))
}

pub(crate) async fn describe(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let member = organization.require_member(account_id(input)?.as_u64())?;
    Ok(Fields::new().with("Account", shape(&access.view, organization, member)))
}

/// Lists all members, or those directly under `ParentId`.
pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let parent = input.probe("ParentId").and_then(Value::as_text);
    if let Some(parent) = parent {
        organization.require_parent(parent)?;
    }
    let members = organization.members().filter(|m| parent.is_none_or(|id| id == m.parent));
    let members = members.map(|member| (Target::Account(member).id(), member));
    page(cx, input, "Accounts", members, |member| shape(&access.view, organization, member))
}

pub(crate) async fn move_to_parent(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let change = OrganizationChange::MoveAccount(AccountMove {
        account: account_id(input)?.as_u64(),
        source: input.required_text("SourceParentId"),
        destination: input.required_text("DestinationParentId"),
    });
    commit(cx, input, change).await
}

pub(crate) async fn remove(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::RemoveAccount(account_id(input)?.as_u64())).await
}

pub(crate) async fn close(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (access, id) = (Access::write(cx, input).await?, account_id(input)?);
    access.commit(OrganizationChange::SuspendAccount(id.as_u64())).await?;
    Ok(Fields::new())
}
