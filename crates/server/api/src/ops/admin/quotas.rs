//! Account quotas. Operators set them, and an account can read its own.

use tidegate_model::{
    Command, Quota, SetQuota,
    organization::{ACCOUNT_LIMIT_MAX, SetAccountLimit},
};
use tidegate_proto::iam::v1 as pb;

use super::{
    accounts::{authorize_read, parse_account_id},
    confirm_operator,
};
use crate::{
    consistency::ReadView,
    context::{ClusterContext, Context},
    error::ApiError,
    ops::wire,
};

pub(crate) async fn list(
    cx: &ClusterContext,
    request: pb::ListQuotasRequest,
) -> Result<pb::ListQuotasResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    authorize_read(cx, id)?;
    let consistency = cx.options().consistency;
    let view = ReadView::for_account(cx.cluster()?, &consistency, id, cx.remaining()).await?;
    let account = view.account(id)?;
    let saturated = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
    let quotas = Quota::ALL.map(|quota| pb::Quota {
        name: quota.name.to_owned(),
        value: saturated(account.quota(quota)),
        default_value: saturated(quota.default),
        max_value: saturated(quota.max),
    });
    let created_accounts = pb::Quota {
        name: Quota::CREATED_ACCOUNTS.to_owned(),
        value: view.directory.account_quota(id).limit,
        default_value: view.directory.default_account_limit(),
        max_value: ACCOUNT_LIMIT_MAX,
    };
    let quotas = quotas.into_iter().chain([created_accounts]).collect();
    let metadata = wire::read_metadata_for(cx, &view, &view.groups_of(id))?;
    Ok(pb::ListQuotasResponse { quotas, consistency_metadata: metadata })
}

pub(crate) async fn set(
    cx: &Context,
    request: pb::SetQuotaRequest,
) -> Result<pb::SetQuotaResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, SetQuota::ACTION, &cx.account_arn(id)).await?;
    let result = if request.name == Quota::CREATED_ACCOUNTS {
        let limit = SetAccountLimit { account: id.as_u64(), limit: request.value };
        cx.commit_to_directory(&caller, Command::SetAccountLimit(limit)).await?
    } else {
        let command = Command::SetQuota(SetQuota { name: request.name, value: request.value });
        cx.commit_to_account(&caller, id, command).await?
    };
    Ok(pb::SetQuotaResponse { metadata: wire::write_metadata(cx, &result)? })
}
