//! Exceptions to an account's controls.

use core::cmp::Reverse;

use tidegate_base::UnixMillis;
use tidegate_model::{
    compliance::{Control, ControlOperation, Exception, NewException},
    resource::ResourceBody,
};
use tidegate_proto::compliance::v1 as pb;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{iam::support::reply, wire},
};

pub(crate) async fn create(
    cx: &Context,
    request: pb::CreateControlExceptionRequest,
) -> Result<pb::CreateControlExceptionResponse, ApiError> {
    if request.root != request.user_name.is_empty() {
        return Err(ApiError::invalid("specify either a user name or the root user"));
    }
    if Control::from_name(&request.control).is_none() {
        let names = Control::ALL.map(Control::name).join(", ");
        return Err(ApiError::invalid(format!("Unknown control. Use one of: {names}.")));
    }
    let duration = request.duration.as_ref().map(wire::parse_duration).transpose()?;
    let expires = request.expire_date.as_ref().map(wire::parse_timestamp).transpose()?;
    let new = NewException {
        id: format!("ex-{:016x}", u128::from_be_bytes(cx.random_id()) >> 64),
        control: request.control,
        user: request.user_name,
        reason: request.reason,
        duration: duration.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        expires: expires.map_or(0, |time| time.0),
    };
    let result = cx.commit(ControlOperation::CreateException(new).into()).await?;
    let exception = match &reply!(result, Resource)?.body {
        Some(ResourceBody::ControlException(created)) => Some(to_exception(created, cx.now().0)),
        _ => None,
    };
    let metadata = wire::write_metadata(cx, &result)?;
    Ok(pb::CreateControlExceptionResponse { exception, metadata })
}

pub(crate) async fn list(
    cx: &Context,
    _request: pb::ListControlExceptionsRequest,
) -> Result<pb::ListControlExceptionsResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let now = cx.now().0;
    let mut all: Vec<&Exception> = account.exceptions().filter(|e| e.is_retained(now)).collect();
    all.sort_by_key(|exception| Reverse(exception.created));
    Ok(pb::ListControlExceptionsResponse {
        exceptions: all.into_iter().map(|exception| to_exception(exception, now)).collect(),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn delete(
    cx: &Context,
    request: pb::DeleteControlExceptionRequest,
) -> Result<pb::DeleteControlExceptionResponse, ApiError> {
    if request.exception_id.len() != "ex-0123456789abcdef".len() {
        return Err(ApiError::invalid("an exception ID is `ex-` and 16 hexadecimal digits"));
    }
    let result = cx.commit(ControlOperation::RevokeException(request.exception_id).into()).await?;
    Ok(pb::DeleteControlExceptionResponse { metadata: wire::write_metadata(cx, &result)? })
}

fn to_exception(exception: &Exception, now: u64) -> pb::ControlException {
    let timestamp = |time| Some(wire::timestamp(UnixMillis(time)));
    let revoked = exception.revoked.as_ref();
    let state = match revoked {
        Some(_) => "REVOKED",
        None if exception.is_active(now) => "ACTIVE",
        None => "EXPIRED",
    };
    pb::ControlException {
        exception_id: exception.id.clone(),
        control: exception.control().map_or("unknown", Control::name).to_owned(),
        subject: exception.subject.clone(),
        reason: exception.reason.clone(),
        approver: exception.approver.clone(),
        create_date: timestamp(exception.created),
        expire_date: timestamp(exception.expires),
        state: state.to_owned(),
        revoke_date: revoked.and_then(|revoked| timestamp(revoked.time)),
        revoked_by: revoked.map_or_default(|revoked| revoked.by.clone()),
    }
}
