//! What both front doors do the same way, gRPC's and that of the AWS Query protocol: views, reads, changes and pages. A call is authorized
//! here and nowhere else.

mod circumstances;
mod freshness;
pub(crate) mod one_time;
mod subject;

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_authn::{Mac, payload_hash};
use tidegate_model::{
    AccountState, Command, Envelope, REQUEST_ID_BYTES_MAX, check_command, check_documents,
    check_reserved_tags, check_texts, command::ReplyBox, needs::needs,
};
use tidegate_policy::{AccountId, PrincipalKind};
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{
    Caller, Reason, ServiceError, View, check_needs, find_principals, makers_across,
};
use tracing::Instrument;

pub(crate) use self::resource::Subject;
use crate::forward;
pub(crate) use crate::{
    condition_keys::{Moment, circumstances, logged},
    consistency::{
        Consistency, Evidence, ReadView, covering, decision_id, everywhere, evidence, not_yet,
        still, view, view_of,
    },
    ops::mfa_codes::{CodeError, use_code},
};
use tidegate_audit_log::log;
use tidegate_cluster::cluster::Cluster;
use tidegate_net::telemetry::trace;

/// Items of a page that is asked for without a size.
const PAGE_DEFAULT: u32 = 100;
/// Most items of a page.
const PAGE_MAX: u32 = 1_000;

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

/// A change that took effect, or, when it was only to be validated, would.
pub(crate) struct Done {
    /// The account before the change.
    pub(crate) account: Arc<AccountState>,
    /// What the change gave.
    pub(crate) reply: ReplyBox,
    /// Where the proposal stands: the group that has the account, and the index in its log; `None`: it was only validated.
    pub(crate) place: Option<(GroupId, u64)>,
    /// The id under which it is remembered.
    pub(crate) request_id: String,
}

/// A request's own id, or where the caller gave none a fresh one: what is tried again within the
/// call is then known for the same. Changes of a call that another node brought have ids that
/// follow from its signature.
pub(crate) fn request_id(cluster: &Cluster, given: String) -> String {
    if !given.is_empty() {
        return given;
    }
    forward::change_id().unwrap_or_else(|| format!("drawn-{}", decision_id(cluster)))
}

/// The name under which a request is remembered in its account. Nobody uses up the ids of another
/// principal; all sessions of a role are one.
pub(crate) fn remembered_as(caller: &Caller, request_id: &str) -> String {
    let (user_id, kind) = (&*caller.resolved.principal.user_id, caller.resolved.principal.kind);
    // Of a federated user it begins with the account's number, as the root user's does.
    let principal = match kind {
        PrincipalKind::FederatedUser => user_id,
        _ => user_id.split(':').next().unwrap_or_default(),
    };
    payload_hash(format!("request v1\0{principal}\0{request_id}").as_bytes())
}

/// Returns the provenance to record for the root user's key of a new account.
pub(crate) fn makers(caller: &Caller, account: u64) -> Vec<String> {
    makers_across(&caller.reference, &caller.resolved, account)
}

/// The caller, for services that ask about him.
pub(crate) fn shown(cluster: &Cluster, caller: &Caller) -> Option<String> {
    let mut nonce = [0; 12];
    cluster.platform.entropy(&mut nonce);
    tidegate_service::show(&caller.reference, &cluster.cluster_key, nonce)
}

/// The token of a position in a group's log, at which `account` was changed. Of an account that was moved it names the directory's position,
/// too: whoever covers that looks for the account where it is.
pub(crate) fn token_of(
    cluster: &Cluster,
    account: AccountId,
    group: GroupId,
    index: u64,
) -> Result<String, ServiceError> {
    let view = cluster.views.load();
    let moved = view.directory.account(account).is_some_and(|placement| placement.epoch > 0);
    let mut positions =
        if moved { view.positions_of(&[GroupId::DIRECTORY]) } else { Clock::default() };
    positions.advance(cluster.origin(group), index);
    cluster.token(&view, positions).inspect(|token| log::call::note("token", token))
}

/// One page of `items`, which come in order of their keys, and the token of the next.
pub(crate) fn page<T>(
    cluster: &Cluster,
    operation: &str,
    size: u32,
    token: &str,
    items: impl Iterator<Item = (String, T)>,
) -> Result<(Vec<T>, String), ServiceError> {
    let mac = Mac::new(&cluster.cluster_key, "page v1");
    let after = if token.is_empty() {
        None
    } else {
        let bad = || invalid("the page token was not made by this operation of this cluster");
        let text = mac.read(token).ok().and_then(|p| String::from_utf8(p).ok()).ok_or_else(bad)?;
        Some(
            text.strip_prefix(operation)
                .and_then(|t| t.strip_prefix('\0'))
                .ok_or_else(bad)?
                .to_owned(),
        )
    };
    let size = match size {
        0 => PAGE_DEFAULT,
        1..=PAGE_MAX => size,
        other => {
            return Err(invalid(format!(
                "a page of {other} items is not between 1 and {PAGE_MAX}"
            )));
        }
    };
    let mut rest = items.skip_while(|(key, _)| after.as_ref().is_some_and(|a| key <= a)).peekable();
    let (mut page, mut last) = (Vec::new(), String::new());
    while let Some((key, item)) = rest.next_if(|_| page.len() < size as usize) {
        last = key;
        page.push(item);
    }
    let next = if rest.peek().is_some() {
        // No key lies between the last one and that with a zero behind it.
        let ended = |zeros| format!("{operation}\0{last}{}", "\0".repeat(zeros as usize));
        mac.write_word(|zeros| ended(zeros).into_bytes())
    } else {
        String::new()
    };
    Ok((page, next))
}

/// Proof that the caller may do what he asks for. Secrets are opened, tries counted and costly work
/// begun only by functions that take it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authorized(());

/// Refuses unless the caller may bring this command to his account. Fields that need a secret or much
/// work may still be empty: no permission depends on them.
///
/// # Errors
/// `AccessDenied`, and those of a caller that is not good any more.
pub(crate) fn may(
    cluster: &Cluster,
    caller: &Caller,
    command: &Command,
) -> Result<Authorized, ServiceError> {
    authorized(cluster, &cluster.views.load(), caller, command).map(|(may, _)| may)
}

/// The same, with the caller as it goes into the log.
fn authorized(
    cluster: &Cluster,
    view: &View,
    caller: &Caller,
    command: &Command,
) -> Result<(Authorized, Caller), ServiceError> {
    let caller = still(cluster, view, caller)?;
    let state = Arc::clone(&caller.state);
    check_command(&state, &caller.reference, &caller.resolved, command)?;
    check_needs(&caller, &needs(command, &state))?;
    check_reserved_tags(command)?;
    check_texts(command)?;
    check_documents(command)?;
    Ok((Authorized(()), caller))
}

/// Brings a command of the caller into the group of its account.
pub(crate) async fn mutate(
    cluster: &Cluster,
    caller: &Caller,
    request_id: String,
    validate_only: bool,
    mut command: Command,
) -> Result<Done, ServiceError> {
    let view = cluster.views.load();
    let account = view.account(caller.account)?;
    // Refused here before it costs a write; what counts is the check at its own log index.
    let (_may, caller) = authorized(cluster, &view, caller, &command)?;
    find_principals(&view, caller.account, &mut command);
    let request_id = self::request_id(cluster, request_id);
    let span = tracing::info_span!("write", node = %cluster.me, group = %caller.group);
    if request_id.len() > REQUEST_ID_BYTES_MAX {
        let message = format!("The request id is longer than {REQUEST_ID_BYTES_MAX} bytes.");
        return Err(invalid(message));
    }
    let envelope = Envelope {
        request_id: remembered_as(&caller, &request_id),
        account: caller.account.as_u64(),
        circumstances: logged(&caller),
        caller: Some(caller.reference),
        trace: trace::traceparent(&span).unwrap_or_default(),
        command: Some(command),
        ..Envelope::default()
    };
    if validate_only {
        let mut state = view
            .groups
            .get(&view.group_of(caller.account)?.0)
            .cloned()
            .ok_or_else(|| invalid("the account's group is not here"))?;
        let applied = state.apply(
            // Behind every index, and with room for what an account that was moved adds.
            u64::MAX / 2,
            cluster.platform.wall().0,
            &Envelope { request_id: String::new(), ..envelope },
        );
        let reply = applied.outcome.into_result()?;
        return Ok(Done { account: Arc::clone(account), reply, place: None, request_id });
    }
    // On the heap: reads share this function's callers.
    let proposed = Box::pin(cluster.propose_for(caller.account, &envelope, cluster.patience()));
    let proposed = proposed.instrument(span).await;
    let (group, index, reply) = proposed.map_err(|e| told(e, &envelope, &request_id))?;
    if Cluster::development(&view) {
        cluster.propagation_delay.note(group, index, &caller.resolved.principal.arn);
    }
    Ok(Done { account: Arc::clone(account), reply, place: Some((group, index)), request_id })
}

/// Brings a request of an operator into the log of the directory. Gives its index there, what it gave, and the id that the operator
/// knows it by.
pub(crate) async fn direct(
    cluster: &Cluster,
    caller: &Caller,
    request_id: String,
    command: Command,
) -> Result<(u64, ReplyBox, String), ServiceError> {
    let request_id = self::request_id(cluster, request_id);
    let envelope = Envelope {
        request_id: remembered_as(caller, &request_id),
        caller: Some(caller.reference.clone()),
        command: Some(command),
        ..Envelope::default()
    };
    let proposed = cluster.propose(GroupId::DIRECTORY, &envelope, cluster.patience()).await;
    let (index, reply) = proposed.map_err(|error| told(error, &envelope, &request_id))?;
    Ok((index, reply, request_id))
}

/// The caller knows the id that he gave, not the one under which it is remembered.
fn told(mut error: ServiceError, envelope: &Envelope, request_id: &str) -> ServiceError {
    error.message = error.message.replace(&envelope.request_id, request_id);
    error
}

/// The view that a read asks for, and the caller's account in it, if the caller may.
pub(crate) async fn read(
    cluster: &Cluster,
    caller: &Caller,
    fresh: &Consistency,
    action: &str,
    subject: Subject<'_>,
) -> Result<(ReadView, Arc<AccountState>), ServiceError> {
    let view = view_of(cluster, fresh, caller.account).await?;
    let account = Arc::clone(view.account(caller.account)?);
    let caller = still(cluster, &view, caller)?;
    check_needs(&caller, &[subject.need(&account, action)])?;
    Ok((view, account))
}

/// The user that a call without a name means: the caller.
pub(crate) fn own_name(caller: &Caller, name: &str) -> String {
    if name.is_empty() {
        caller.resolved.principal.username.as_deref().unwrap_or_default().to_owned()
    } else {
        name.to_owned()
    }
}

/// Sixteen random bytes.
pub(crate) fn draw(cluster: &Cluster) -> [u8; 16] {
    let mut bytes = [0; 16];
    cluster.platform.entropy(&mut bytes);
    bytes
}

/// A fresh secret of forty letters, and the same sealed for its key.
pub(crate) fn secret(cluster: &Cluster, key_id: &str) -> Result<(String, Vec<u8>), ServiceError> {
    let mut secret = STANDARD.encode([draw(cluster), draw(cluster), draw(cluster)].concat());
    secret.truncate(40);
    let sealed = cluster.seal_secret(key_id, secret.as_bytes())?;
    Ok((secret, sealed))
}
