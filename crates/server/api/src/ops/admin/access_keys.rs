//! Imports access keys that another system issued.
//!
//! The directory reserves the ID for the account, and then the account's Raft group stores the key.
//! See `docs/adr/0039-reserve-imported-key-ids-in-the-directory.md`.

use tidegate_authn::payload_hash;
use tidegate_base::AccountId;
use tidegate_model::{
    AccountState, Command,
    command::{ImportAccessKey, ReserveAccessKey},
    ids,
};
use tidegate_proto::{common::v1::ResponseMetadata, iam::v1 as pb};
use tidegate_service::{Reason, ServiceError, creators_in_account};

use super::{accounts::parse_account_id, confirm_operator};
use crate::{
    consistency::{Consistency, ReadView},
    context::ClusterContext,
    error::ApiError,
    ops::wire,
};

pub(crate) async fn import(
    cx: &ClusterContext,
    request: pb::ImportAccessKeyRequest,
) -> Result<pb::ImportAccessKeyResponse, ApiError> {
    let account = parse_account_id(&request.account_id)?;
    let caller = confirm_operator(cx, ImportAccessKey::ACTION, &cx.account_arn(account)).await?;
    let secret = request.secret_access_key.trim_end_matches(['\r', '\n']);
    ids::check_imported_secret(secret).map_err(ApiError::invalid)?;
    ids::check_custom_key_id(&request.access_key_id).map_err(ApiError::invalid)?;
    if request.user_name.is_empty() {
        return Err(ApiError::invalid("a user name is required: root keys cannot be imported"));
    }
    let end_date = request.end_date.as_ref().map(wire::parse_timestamp).transpose()?;
    let mut key = ImportAccessKey {
        user: request.user_name,
        id: request.access_key_id,
        sealed_secret: Vec::new(),
        active: !request.inactive,
        import_id: u64::from_be_bytes(cx.random()).max(1),
        creators: creators_in_account(&caller.reference, &caller.resolved, account.as_u64()),
        is_service_account: request.service_account,
        policy: request.policy_document,
        end_date: end_date.map(|date| date.0),
    };
    if account == caller.account {
        cx.authorize_command_as(&caller, &Command::ImportAccessKey(key.clone()))?;
    }

    let view = strong_view(cx, account).await?;
    let state = view.account(account)?;
    let exists = is_imported(cx, state, &key, secret)?;
    if !exists {
        // An import that is going to fail must not reserve the ID.
        key.check(state).map_err(ServiceError::from)?;
    }
    // Even an existing key needs this if a backup has the key but not its reservation.
    if view.directory.account_of_key(&key.id) != Some(account) {
        let reserve = ReserveAccessKey { account: account.as_u64(), id: key.id.clone() };
        cx.commit_to_directory(&caller, Command::ReserveAccessKey(reserve)).await?;
    }
    if exists {
        return unchanged(cx).await;
    }

    key.sealed_secret = cx.seal_secret(&key.id, secret.as_bytes())?;
    match cx.commit_to_account(&caller, account, Command::ImportAccessKey(key.clone())).await {
        Ok(result) => {
            let metadata = wire::write_metadata(cx, &result)?;
            Ok(pb::ImportAccessKeyResponse { created: true, metadata })
        }
        // A concurrent request may have imported the same key.
        Err(error)
            if matches!(error.reason, Reason::EntityAlreadyExists | Reason::LimitExceeded) =>
        {
            let view = strong_view(cx, account).await?;
            if is_imported(cx, view.account(account)?, &key, secret)? {
                unchanged(cx).await
            } else {
                Err(error.into())
            }
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns a current view of the directory and the account. The response's token covers it, because
/// an earlier attempt may have done some of the work.
async fn strong_view(cx: &ClusterContext, account: AccountId) -> Result<ReadView, ServiceError> {
    let view =
        ReadView::for_account(cx.cluster()?, &Consistency::Strong, account, cx.remaining()).await?;
    cx.add_committed(&view.positions_of(&view.groups_of(account)));
    Ok(view)
}

/// Returns `true` if the user already has this key.
///
/// # Errors
/// `EntityAlreadyExists` if the account has a key with this ID and another user, secret or
/// restrictions.
fn is_imported(
    cx: &ClusterContext,
    account: &AccountState,
    key: &ImportAccessKey,
    secret: &str,
) -> Result<bool, ServiceError> {
    let Some(stored) = account.access_key(&key.id) else { return Ok(false) };
    let conflict = if !stored.user.eq_ignore_ascii_case(&key.user) {
        "belongs to another user"
    } else if key.has_same_restrictions(stored) {
        let stored = cx.open_secret(account.id(), &key.id, &stored.sealed_secret)?;
        // Comparing hashes keeps the duration from revealing the secret.
        if payload_hash(&stored) == payload_hash(secret.as_bytes()) {
            return Ok(true);
        }
        "has another secret"
    } else {
        "has other restrictions"
    };
    let message = format!("The access key {} already exists and {conflict}.", key.id);
    Err(ServiceError::new(Reason::EntityAlreadyExists, message))
}

async fn unchanged(cx: &ClusterContext) -> Result<pb::ImportAccessKeyResponse, ApiError> {
    cx.wait_until_visible().await?;
    let token = cx.commit_token()?.unwrap_or_default();
    let metadata = ResponseMetadata { token, ..ResponseMetadata::default() };
    Ok(pb::ImportAccessKeyResponse { created: false, metadata: Some(metadata) })
}
