//! Account aliases.
//!
//! An alias is unique in the cluster, so it is reserved in the directory before the account gets
//! it.

use tidegate_aws_protocol::Fields;
use tidegate_model::{
    Command, Reply, ResourceKind,
    command::{ReleaseAlias, ReserveAlias},
    resource::{AccountAlias, Resource, ResourceBody},
};
use tidegate_replica::GroupId;

use crate::{
    context::{CommitResult, Context, ResourceRef, new_envelope},
    error::ApiError,
    ops::iam::support::{commit, create_resource, delete_resource, new_resource, page},
};

const ALIAS: ResourceKind = ResourceKind::AccountAlias;

/// Submits a reservation or a release to the directory, and returns the log index at which it first
/// took effect. The account's own command is what is authorized and audited.
async fn submit_to_directory(cx: &Context, step: &str, command: Command) -> Result<u64, ApiError> {
    let caller = cx.caller()?;
    // A client's own key is the same for every command of the request.
    let key = format!("{step} {}", cx.next_idempotency_key()?);
    let envelope = new_envelope(caller, &key, command);
    let (_, reply) = Box::pin(cx.submit(GroupId::DIRECTORY, &envelope)).await?;
    Ok(reply.revision)
}

/// Releases the account's reservations up to the index in the reply, except `retained`. A failure
/// is harmless: they stay reserved until the account's alias changes again.
async fn release(cx: &Context, committed: &CommitResult, retained: String) {
    let Some(Reply::Resource(Resource { body: Some(ResourceBody::AccountAlias(alias)), .. })) =
        &committed.reply.reply
    else {
        return;
    };
    // Only a directory voter can propose it, and a committed request must not be forwarded.
    if committed.position.is_none() || !cx.is_voter(GroupId::DIRECTORY) {
        return;
    }
    let account = committed.account.id().as_u64();
    let command =
        ReleaseAlias { account, up_to: alias.reserved, keep: retained, ..ReleaseAlias::default() };
    if let Err(error) = submit_to_directory(cx, "release", Command::ReleaseAlias(command)).await {
        tracing::warn!(%error, "failed to release alias reservation");
    }
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let alias = input.required_text("AccountAlias");
    let command = |reserved| {
        let new = new_resource(&alias, ResourceBody::AccountAlias(AccountAlias { reserved }));
        create_resource(ALIAS, new)
    };
    if cx.options().dry_run {
        return commit(cx, command(0)).await;
    }
    cx.authorize_command(&command(0))?;
    cx.changes_resource(ALIAS);
    let reserve = ReserveAlias { alias: alias.clone(), account: cx.caller()?.account.as_u64() };
    let reserved = submit_to_directory(cx, "reserve", Command::ReserveAlias(reserve)).await?;
    let committed = cx.commit(command(reserved)).await?;
    release(cx, &committed, alias).await;
    Ok(Fields::new())
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let alias = input.required_text("AccountAlias");
    let committed = cx.commit(delete_resource(ALIAS, alias)).await?;
    release(cx, &committed, String::new()).await;
    Ok(Fields::new())
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let aliases = account.resources(ALIAS).map(|r| (r.value.name.clone(), r.value.name.clone()));
    page(cx, input, "AccountAliases", aliases)
}
