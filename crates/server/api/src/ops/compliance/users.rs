//! Disables and enables users, and manages their end dates, types and MFA requirements.

use tidegate_base::UnixMillis;
use tidegate_model::{
    Command,
    compliance::{ChangeUserStatus, DisableCause, StatusChange, StatusUpdate},
    record::User,
};
use tidegate_proto::{common::v1::ResponseMetadata, compliance::v1 as pb};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{iam::support::reply, wire},
};

const HUMAN: &str = "human";
const SERVICE: &str = "service";

pub(crate) async fn disable(
    cx: &Context,
    request: pb::DisableUserRequest,
) -> Result<pb::DisableUserResponse, ApiError> {
    let change = StatusChange::Disable(request.reason);
    let (status, metadata) = commit(cx, request.user_name, change).await?;
    Ok(pb::DisableUserResponse { status: Some(status), metadata })
}

pub(crate) async fn enable(
    cx: &Context,
    request: pb::EnableUserRequest,
) -> Result<pb::EnableUserResponse, ApiError> {
    let (status, metadata) = commit(cx, request.user_name, StatusChange::Enable(true)).await?;
    Ok(pb::EnableUserResponse { status: Some(status), metadata })
}

pub(crate) async fn update(
    cx: &Context,
    request: pb::UpdateUserStatusRequest,
) -> Result<pb::UpdateUserStatusResponse, ApiError> {
    let end_date = match (&request.end_date, request.clear_end_date) {
        (Some(_), true) => return Err(ApiError::invalid("cannot both set and clear the end date")),
        // In a command, 0 clears the end date.
        (Some(time), false) => Some(wire::parse_timestamp(time)?.0.max(1)),
        (None, clear) => clear.then_some(0),
    };
    let is_service = match request.user_type.as_str() {
        "" => None,
        HUMAN => Some(false),
        SERVICE => Some(true),
        other => {
            let message = format!("invalid user type `{other:.64}`: expected human or service");
            return Err(ApiError::invalid(message));
        }
    };
    let change = StatusChange::Update(StatusUpdate {
        end_date,
        is_service,
        is_third_party: request.third_party,
    });
    let (status, metadata) = commit(cx, request.user_name, change).await?;
    Ok(pb::UpdateUserStatusResponse { status: Some(status), metadata })
}

pub(crate) async fn set_mfa_requirement(
    cx: &Context,
    request: pb::SetUserMfaRequirementRequest,
) -> Result<pb::SetUserMfaRequirementResponse, ApiError> {
    let change = StatusChange::RequireMfa(!request.clear);
    let (status, metadata) = commit(cx, request.user_name, change).await?;
    Ok(pb::SetUserMfaRequirementResponse { status: Some(status), metadata })
}

pub(crate) async fn get(
    cx: &Context,
    request: pb::GetUserStatusRequest,
) -> Result<pb::GetUserStatusResponse, ApiError> {
    let name = &request.user_name;
    check_name(name)?;
    let (_, account) = cx.read(ResourceRef::User(name)).await?;
    let user = account.user(name).ok_or_else(|| wire::no_such("user", name))?;
    Ok(pb::GetUserStatusResponse {
        status: Some(to_status(&user.value, cx.now())),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListUserStatusesRequest,
) -> Result<pb::ListUserStatusesResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let users = account.users_from(&cx.page_start(&request.page_token));
    let users = users.map(|user| (user.value.name.to_ascii_lowercase(), &user.value));
    let (users, next_page_token) = cx.page(request.page_size, &request.page_token, users)?;
    let now = cx.now();
    Ok(pb::ListUserStatusesResponse {
        statuses: users.into_iter().map(|user| to_status(user, now)).collect(),
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

/// Rejects an empty name, which means the root user elsewhere.
fn check_name(name: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        return Err(ApiError::invalid("a user name is required; the root user has no status"));
    }
    Ok(())
}

async fn commit(
    cx: &Context,
    user: String,
    change: StatusChange,
) -> Result<(pb::UserStatus, Option<ResponseMetadata>), ApiError> {
    check_name(&user)?;
    let command = Command::ChangeUserStatus(ChangeUserStatus { user, change: Some(change) });
    let committed = cx.commit(command).await?;
    Ok((to_status(&reply!(committed, User)?, cx.now()), wire::write_metadata(cx, &committed)?))
}

fn to_status(user: &User, now: UnixMillis) -> pb::UserStatus {
    let status = user.status.as_deref().cloned().unwrap_or_default();
    let cause = status.disabled.as_ref().map_or("", |event| match event.cause() {
        DisableCause::Manual => "manual",
        DisableCause::Inactivity => "inactivity",
        DisableCause::EndDate => "end-date",
        DisableCause::Review => "review",
    });
    let state = status.state(now.0).to_owned();
    let disabled = status.disabled.unwrap_or_default();
    pb::UserStatus {
        user_name: user.name.clone(),
        user_id: user.id.clone(),
        state,
        user_type: if status.is_service { SERVICE } else { HUMAN }.to_owned(),
        end_date: wire::optional_time(status.end_date),
        disable_date: wire::optional_time(disabled.time),
        cause: cause.to_owned(),
        reason: disabled.reason,
        disabled_by: disabled.by,
        enable_date: wire::optional_time(status.enabled),
        require_mfa: status.require_mfa,
        third_party: status.is_third_party,
    }
}
