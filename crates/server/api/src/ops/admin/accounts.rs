//! Creates, describes and deletes accounts.
//!
//! A request commits one command to the directory. The directory's leader then creates or erases
//! the account in its Raft group, and the handler waits for that.

use tidegate_base::{AccountId, AccountIdError};
use tidegate_model::{
    Command,
    command::{CloseAccount, ReopenAccount, ReserveAccount},
    ids,
    record::{AccessKey, AccessRole, AccountPlacement},
};
use tidegate_proto::iam::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{Caller, ServiceError, View, creators_in_account, policy_authors};

use super::confirm_operator;
use crate::{
    context::{CommitResult, Context},
    error::ApiError,
    ops::{iam::support::reply, wire},
};

/// The default of `RoleName` in `organizations:CreateAccount`.
const ACCESS_ROLE: &str = "OrganizationAccountAccessRole";
/// The smallest generated account ID.
const GENERATED_ID_FIRST: u64 = 1_000;
/// The number of account IDs that can be generated. IDs have 12 digits.
const GENERATED_IDS: u64 = 999_999_999_000;
/// The number of IDs that are tried to find one in a given Raft group.
const GENERATED_ID_ATTEMPTS: usize = 10_000;

pub(crate) async fn create(
    cx: &Context,
    request: pb::CreateAccountRequest,
) -> Result<pb::CreateAccountResponse, ApiError> {
    let action = "tidegate:CreateAccount";
    cx.authorize_operator(action, "*")?;
    let number = if request.account_id.is_empty() {
        generate_id(cx)?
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
        root_key: Some(root_key),
        partition: request.partition,
        ..new_placement(creator, number, request.name, request.email)
    };
    let caller = cx.confirm(action, "*").await?;
    if request.validate_only {
        return Err(ApiError::invalid("CreateAccount does not support validate_only"));
    }
    let reserve = Command::ReserveAccount(ReserveAccount {
        placement: Some(placement),
        member: None,
        home_region: request.home_region,
    });
    let result = cx.commit_to_directory(&caller, reserve).await?;
    let reserved = reply!(result, AccountPlacement)?;
    creation(cx, reserved.account).await?;
    let key = reserved.root_key.clone();
    let key = key.ok_or_else(|| ApiError::internal("the reserved account has no root key"))?;
    let secret_access_key = if key.id == key_id {
        secret
    } else {
        let remedy = format!(
            "The account {:012} exists. Delete it with DeleteAccount, and create another.",
            reserved.account
        );
        cx.replayed_secret(&key, &remedy)?
    };
    Ok(pb::CreateAccountResponse {
        account: Some(to_account(
            &*cx.current_view()?,
            &AccountPlacement { active: true, ..reserved },
        )),
        root_access_key: Some(pb::CreatedAccessKey {
            secret_access_key,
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
    if !view.directory.account(id).is_some_and(AccountPlacement::is_suspended) {
        view.group_of(id)?;
    }
    let placement =
        view.directory.account(id).ok_or_else(|| wire::no_such("account", &request.account_id))?;
    let unknown = pb::AuditShare { unknown: true, ..pb::AuditShare::default() };
    let share = cx.audit_log()?.share_of(id.as_u64()).map_or(unknown, |share| pb::AuditShare {
        bytes: share.bytes,
        limit_bytes: share.limit_bytes,
        unknown: false,
    });
    let mut imported_access_key_ids = Vec::new();
    if request.include_imported_keys {
        imported_access_key_ids.extend(view.directory.keys_of(id.as_u64()).map(str::to_owned));
    }
    Ok(pb::GetAccountResponse {
        imported_access_key_ids,
        audit_share: Some(share),
        account: Some(describe(&view, placement)),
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
    let items = view
        .directory
        .accounts_from(start)
        .map(|placement| describe(&view, placement))
        .map(|item| (item.id.clone(), item));
    let (accounts, next_page_token) = cx.page(request.page_size, &request.page_token, items)?;
    Ok(pb::ListAccountsResponse {
        accounts,
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn delete(
    cx: &Context,
    request: pb::DeleteAccountRequest,
) -> Result<pb::DeleteAccountResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, "tidegate:DeleteAccount", &cx.account_arn(id)).await?;
    let close = Command::CloseAccount(CloseAccount { account: id.as_u64() });
    let result = cx.commit_to_directory(&caller, close).await?;
    deletion(cx, id, &result).await?;
    Ok(pb::DeleteAccountResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn reopen(
    cx: &Context,
    request: pb::ReopenAccountRequest,
) -> Result<pb::ReopenAccountResponse, ApiError> {
    let id = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, "tidegate:ReopenAccount", &cx.account_arn(id)).await?;
    let reopen = Command::ReopenAccount(ReopenAccount { account: id.as_u64() });
    let result = cx.commit_to_directory(&caller, reopen).await?;
    Ok(pb::ReopenAccountResponse { metadata: wire::write_metadata(cx, &result)? })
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

/// Returns a random account ID.
///
/// An account's Raft group follows from its ID, and a propagation model's delays follow from the
/// group. In development mode, the number of accounts therefore determines the group, so that the
/// model's seed reproduces a run.
fn generate_id(cx: &Context) -> Result<u64, ServiceError> {
    let fold = |number: u64, byte: &u8| (number << 8 | u64::from(*byte)) % GENERATED_IDS;
    let random_id = || cx.random_id().iter().fold(0, fold) + GENERATED_ID_FIRST;
    if !cx.is_development() {
        return Ok(random_id());
    }
    let directory = &cx.current_view()?.directory;
    let group = directory.group_for(directory.accounts().count() as u64);
    let mut candidates = std::iter::repeat_with(random_id).take(GENERATED_ID_ATTEMPTS);
    Ok(candidates.find(|id| directory.group_for(*id) == group).unwrap_or_else(random_id))
}

/// Returns the directory entry of an account that `caller` creates, without any way to access it.
fn new_placement(caller: &Caller, account: u64, name: String, email: String) -> AccountPlacement {
    let (creator_account, creators) =
        (caller.account.as_u64(), policy_authors(caller, caller.account));
    AccountPlacement { account, email, name, creator_account, creators, ..Default::default() }
}

/// Returns the directory entry for `organizations:CreateAccount`. The root user has no credentials.
/// The only way in is the role `role_name`, or the default role if that is empty.
pub(crate) fn new_member(
    cx: &Context,
    name: String,
    email: String,
    role_name: &str,
) -> Result<AccountPlacement, ApiError> {
    let caller = cx.caller()?;
    let role = AccessRole {
        name: if role_name.is_empty() { ACCESS_ROLE } else { role_name }.to_owned(),
        id: ids::unique_id(ids::IdKind::Role, &cx.random_id()),
        trusted_account: caller.account.as_u64(),
    };
    Ok(AccountPlacement {
        access_role: Some(role),
        partition: caller.state.account().map_or_default(|own| own.partition.clone()),
        ..new_placement(caller, generate_id(cx)?, name, email)
    })
}

/// Waits for a reserved account to exist, but leaves time to respond if that takes long. The
/// creation then continues, so the caller reports its state instead of an error.
pub(crate) async fn wait_until_created(cx: &Context, account: u64) {
    let _ = tokio::time::timeout(cx.remaining() / 2, creation(cx, account)).await;
}

async fn creation(cx: &Context, account: u64) -> Result<(), ServiceError> {
    let id = AccountId::from_u64(account).map_err(ServiceError::internal)?;
    let is_active = |view: &View| view.directory.account(id).is_some_and(|entry| entry.active);
    let timeout_message =
        format!("account {id} is reserved and is being created; check again later");
    cx.wait_for_controller(is_active, timeout_message).await?;
    let group = cx.current_view()?.group_of(id)?;
    cx.include_writes_of(&[GroupId::DIRECTORY, group]).await
}

async fn deletion(cx: &Context, id: AccountId, closed: &CommitResult) -> Result<(), ServiceError> {
    let closed_at = closed.position.map_or(0, |position| position.index);
    let is_erased = |view: &View| {
        view.positions.get(view.origin(GroupId::DIRECTORY)) >= closed_at
            && view.directory.account(id).is_none()
    };
    let timeout_message = format!("account {id} is closed and is being deleted; check again later");
    cx.wait_for_controller(is_erased, timeout_message).await?;
    cx.include_writes_of(&[GroupId::DIRECTORY]).await
}

/// Like [`to_account`], with the account's organization.
fn describe(view: &View, placement: &AccountPlacement) -> pb::Account {
    let mut account = to_account(view, placement);
    let id = AccountId::from_u64(placement.account).ok();
    if let Some(membership) = id.and_then(|id| view.directory.membership(id)) {
        membership.organization.id().clone_into(&mut account.organization_id);
        account.management_account_id = membership.management_account.to_string();
    }
    account
}

fn to_account(view: &View, placement: &AccountPlacement) -> pb::Account {
    let state = match (placement.closing, placement.active) {
        _ if placement.is_suspended() => "CLOSED",
        (true, _) => "CLOSING",
        (_, true) => "ACTIVE",
        (_, false) => "PENDING",
    };
    let group = view.directory.placement(GroupId(placement.group));
    pb::Account {
        id: format!("{:012}", placement.account),
        name: placement.name.clone(),
        email: placement.email.clone(),
        state: state.to_owned(),
        group: placement.group,
        home_region: group.map_or_default(|group| group.region.clone()),
        partition: placement.partition_name().to_owned(),
        ..pb::Account::default()
    }
}

fn to_access_key(key: AccessKey) -> pb::AccessKey {
    pb::AccessKey {
        access_key_id: key.id,
        user_name: key.user,
        status: if key.active { "Active" } else { "Inactive" }.to_owned(),
        // A reserved account's key has no creation date yet.
        create_date: wire::optional_time(key.created),
        ..pb::AccessKey::default()
    }
}
