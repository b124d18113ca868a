//! Creates, describes and deletes accounts.
//!
//! A request commits one command to the directory. The directory's leader then creates or erases
//! the account in its Raft group, and the handler waits for that.

use tidegate_base::{AccountId, AccountIdError, UnixMillis};
use tidegate_model::{
    Command, Reply,
    command::{CloseAccount, ReserveAccount},
    ids,
    record::{AccessKey, AccountPlacement},
};
use tidegate_proto::iam::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, View, creators_in_account};

use super::confirm_operator;
use crate::{
    context::{ClusterContext, Context},
    error::ApiError,
    ops::wire,
};

/// The smallest generated account ID.
const GENERATED_ID_FIRST: u64 = 1_000;
/// The number of account IDs that can be generated. IDs have 12 digits.
const GENERATED_IDS: u64 = 999_999_999_000;

pub(crate) async fn create(
    cx: &ClusterContext,
    request: pb::CreateAccountRequest,
) -> Result<pb::CreateAccountResponse, ApiError> {
    let action = "tidegate:CreateAccount";
    cx.authorize_operator(action, "*")?;
    let number = if request.account_id.is_empty() {
        let fold = |number: u64, byte: &u8| (number << 8 | u64::from(*byte)) % GENERATED_IDS;
        cx.random_id().iter().fold(0, fold) + GENERATED_ID_FIRST
    } else {
        // Existing roles may trust an ID that is not yet an account of this cluster.
        cx.authorize("tidegate:ChooseAccountId", "*")?;
        parse_account_id(&request.account_id)?.as_u64()
    };
    let key_id = ids::access_key_id(number, &cx.random_id());
    let (secret, sealed_secret) = cx.generate_secret(&key_id)?;
    let creator = cx.caller()?;
    let root_key = AccessKey {
        id: key_id.clone(),
        active: true,
        sealed_secret,
        creators: creators_in_account(&creator.reference, &creator.resolved, number),
        ..AccessKey::default()
    };
    let placement = AccountPlacement {
        account: number,
        email: request.email,
        name: request.name,
        root_key: Some(root_key),
        partition: request.partition,
        ..AccountPlacement::default()
    };
    let caller = cx.confirm(action, "*").await?;
    if request.validate_only {
        return Err(ApiError::invalid("CreateAccount does not support validate_only"));
    }
    let reserve = Command::ReserveAccount(ReserveAccount { placement: Some(placement) });
    let result = cx.commit_to_directory(&caller, reserve).await?;
    let Some(Reply::AccountPlacement(reserved)) = &result.reply.reply else {
        let message = "unexpected response from the directory: expected an account";
        return Err(ServiceError::new(Reason::Internal, message).into());
    };
    wait_until_created(cx, reserved).await?;
    // A retry gets the first attempt's key, whose secret this attempt does not have.
    let key = reserved.root_key.clone();
    let key = key.ok_or_else(|| ApiError::internal("the reserved account has no root key"))?;
    Ok(pb::CreateAccountResponse {
        account: Some(to_account(&AccountPlacement { active: true, ..reserved.clone() })),
        root_access_key: Some(pb::CreatedAccessKey {
            secret_access_key: if key.id == key_id { secret } else { String::new() },
            access_key: Some(to_access_key(key)),
        }),
        metadata: wire::write_metadata(cx, &result)?,
    })
}

pub(crate) async fn get(
    cx: &Context,
    request: pb::GetAccountRequest,
) -> Result<pb::GetAccountResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    authorize_read(cx, id)?;
    let view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    view.group_of(id)?;
    let placement =
        view.directory.account(id).ok_or_else(|| wire::no_such("account", &request.account_id))?;
    let unknown = pb::AuditShare { unknown: true, ..pb::AuditShare::default() };
    let share = cx.audit_log()?.share_of(id.as_u64()).map_or(unknown, |share| pb::AuditShare {
        bytes: share.bytes,
        limit_bytes: share.limit_bytes,
        unknown: false,
    });
    Ok(pb::GetAccountResponse {
        audit_share: Some(share),
        account: Some(to_account(placement)),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListAccountsRequest,
) -> Result<pb::ListAccountsResponse, ApiError> {
    cx.authorize_operator("tidegate:ListAccounts", "*")?;
    let view = cx.view_of(&[GroupId::DIRECTORY]).await?;
    let start = cx.page_start(&request.page_token).parse().unwrap_or(0);
    let items =
        view.directory.accounts_from(start).map(to_account).map(|item| (item.id.clone(), item));
    let (accounts, next_page_token) = cx.page(request.page_size, &request.page_token, items)?;
    Ok(pb::ListAccountsResponse {
        accounts,
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn delete(
    cx: &ClusterContext,
    request: pb::DeleteAccountRequest,
) -> Result<pb::DeleteAccountResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, "tidegate:DeleteAccount", &cx.account_arn(id)).await?;
    let close = Command::CloseAccount(CloseAccount { account: id.as_u64() });
    let result = cx.commit_to_directory(&caller, close).await?;
    let closed_at = result.position.map_or(0, |position| position.index);
    let directory = cx.cluster()?.origin(GroupId::DIRECTORY);
    let is_erased = |view: &View| {
        view.positions.get(directory) >= closed_at && view.directory.account(id).is_none()
    };
    let timeout_message = format!("account {id} is closed and is being deleted; check again later");
    wait_for_controller(cx, is_erased, &[GroupId::DIRECTORY], timeout_message).await?;
    Ok(pb::DeleteAccountResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Authorizes reading an account's settings. Only operators may read those of other accounts.
pub(super) fn authorize_read(cx: &Context, id: AccountId) -> Result<(), ServiceError> {
    let (action, resource) = ("tidegate:GetAccount", cx.account_arn(id));
    if id == cx.caller()?.account {
        cx.authorize(action, &resource).map(drop)
    } else {
        cx.authorize_operator(action, &resource).map(drop)
    }
}

pub(crate) fn parse_account_id(text: &str) -> Result<AccountId, ApiError> {
    text.parse().map_err(|error: AccountIdError| ApiError::invalid(error.to_string()))
}

async fn wait_until_created(
    cx: &ClusterContext,
    reserved: &AccountPlacement,
) -> Result<(), ApiError> {
    let id = AccountId::from_u64(reserved.account)
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let is_active = |view: &View| view.directory.account(id).is_some_and(|entry| entry.active);
    let timeout_message =
        format!("account {id} is reserved and is being created; check again later");
    let groups = [GroupId::DIRECTORY, GroupId(reserved.group)];
    Ok(wait_for_controller(cx, is_active, &groups, timeout_message).await?)
}

/// Waits until a controller has finished the change, and makes the response's token cover
/// what it wrote to `groups`. Fails with `timeout_message` if the deadline passes first.
pub(crate) async fn wait_for_controller(
    cx: &ClusterContext,
    is_finished: impl Fn(&View) -> bool,
    groups: &[GroupId],
    timeout_message: String,
) -> Result<(), ServiceError> {
    let cluster = cx.cluster()?;
    let mut changes = cluster.views.changes();
    let finished = tokio::time::timeout(cx.remaining(), async move {
        while !is_finished(&cluster.views.load()) && changes.changed().await.is_ok() {}
    });
    if finished.await.is_err() {
        return Err(ServiceError::new(Reason::UnknownOutcome, timeout_message));
    }
    for group in groups {
        cx.add_committed(&cluster.read_index(*group, cx.remaining()).await?);
    }
    cx.wait_until_visible().await
}

fn to_account(placement: &AccountPlacement) -> pb::Account {
    let state = match (placement.closing, placement.active) {
        (true, _) => "CLOSING",
        (_, true) => "ACTIVE",
        (_, false) => "PENDING",
    };
    let partition = if placement.partition.is_empty() { "aws" } else { &placement.partition };
    pb::Account {
        id: format!("{:012}", placement.account),
        name: placement.name.clone(),
        email: placement.email.clone(),
        state: state.to_owned(),
        group: placement.group,
        partition: partition.to_owned(),
    }
}

fn to_access_key(key: AccessKey) -> pb::AccessKey {
    pb::AccessKey {
        access_key_id: key.id,
        user_name: key.user,
        status: if key.active { "Active" } else { "Inactive" }.to_owned(),
        // A reserved account's key has no creation date yet.
        create_date: (key.created != 0).then(|| wire::timestamp(UnixMillis(key.created))),
        last_used: None,
    }
}
