//! The checks that precede authentication.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderName, header::AUTHORIZATION, request::Parts};
use tidegate_authn::{Session, SessionError};
use tidegate_cluster::{Cluster, NodeStatus};
use tidegate_replica::GroupId;
use tidegate_service::{NotServing, Reason, ServiceError, unknown_key_error};
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    consistency::{Consistency, parse_tokens, wait_for_positions},
    context::Context,
    error::ApiError,
    limits::{BODY_TIMEOUT, UNSIGNED_BODY_TIMEOUT, read_body},
    operation::{Flag, Kind, Service},
    request::{
        AT_LEAST_HEADER, Protocol, RequestHead, Source, TOKEN_HEADER, claimed_access_key, header,
        split_endpoint_path,
    },
    state::Api,
};

/// `eventual`, `strong`, `read-your-writes` or `bounded:MILLISECONDS`.
const CONSISTENCY_HEADER: &str = "x-tidegate-consistency";
/// In a response, one token that covers all of the request's tokens, if it had several.
const JOINED_HEADER: HeaderName = HeaderName::from_static("x-tidegate-joined");
/// Consistency tokens in one request.
const TOKENS_MAX: usize = 32;
/// The body of a request with an unknown key is discarded. It is read for this long, up to
/// [`DISCARD_BYTES`], so that the client can reuse the connection.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
const DISCARD_BYTES: usize = 64 << 10;

/// Returns true if this node is a member and has a state of every Raft group, however old.
fn has_every_group(cluster: &Cluster) -> bool {
    let view = cluster.views.load();
    let mut groups = view.directory.placements().map(|placement| GroupId(placement.group));
    cluster.status() == NodeStatus::Serving
        && view.directory.cluster().is_some()
        && groups.all(|group| view.positions.latest_of_group(group).is_some())
}

/// Returns true if the request holds a permit from [`Api::operator_permit`].
pub(super) fn uses_operator_reserve(api: &Api, head: &RequestHead) -> bool {
    let Some(permits) = head.source.permits.as_deref() else { return false };
    let permit = permits.downcast_ref::<OwnedSemaphorePermit>();
    permit.is_some_and(|permit| Arc::ptr_eq(permit.semaphore(), &api.limits.operator_requests))
}

/// Like [`admit`], for a request in the operator's reserve. Anyone can name the operator's key, so
/// the request is throttled unless the check of its signature comes next, without a wait.
pub(super) fn admit_to_reserve(api: &Api, cx: &Context) -> Result<(), ApiError> {
    if cx.operation().has(Flag::Unsigned) {
        return Err(ApiError::throttled());
    }
    admit(api, cx).now_or_never().ok_or_else(ApiError::throttled)?.map_err(ApiError::from)
}

/// Checks that the node is ready, reads the consistency options, and waits for the request's
/// consistency tokens: the caller's key may have been created just now at another node.
pub(super) async fn admit(api: &Api, cx: &Context) -> Result<(), ServiceError> {
    let (cluster, head) = (&api.cluster, cx.head());
    if cluster.serving().has(NotServing::Starting) {
        let started = cluster.serving().wait_until_over(NotServing::Starting);
        let _refused_below = Box::pin(tokio::time::timeout(cx.remaining(), started)).await;
    }
    if !(head.operation.has(Flag::Recovery) && has_every_group(cluster)) {
        cluster.check_ready()?;
    }
    // Another voter could commit the change, but this node could neither serve nor record it.
    if matches!(head.operation.kind, Kind::Write | Kind::Session) {
        cluster.check_accepts_writes()?;
    }
    match head.protocol {
        Protocol::Aws => {
            let (consistency, read_your_writes) = consistency_mode(head)?;
            cx.update_options(|options| {
                options.consistency = consistency;
                options.read_your_writes = read_your_writes;
            });
        }
        // The mode is a field of the message.
        Protocol::Grpc => {}
        // The token is part of the session cookie.
        Protocol::Browser => return Ok(()),
    }
    let Some(tokens) = tokens(&head.parts) else { return Ok(()) };
    wait_for_tokens(api, cx, tokens).await
}

/// Waits until the node's view covers `tokens`, which are separated by commas.
pub(super) async fn wait_for_tokens(
    api: &Api,
    cx: &Context,
    tokens: &str,
) -> Result<(), ServiceError> {
    let cluster = &api.cluster;
    let count = tokens.split(',').count();
    if count > TOKENS_MAX {
        let message = format!("the request has more than {TOKENS_MAX} consistency tokens");
        return Err(ServiceError::new(Reason::InvalidToken, message));
    }
    let positions = parse_tokens(cluster, tokens.split(',').map(str::trim))?;
    // This node may have issued the token itself, so it must not report that it has yet to arrive.
    cluster.views.load().check_replayed(positions.iter().filter_map(|(o, _)| o.group()))?;
    Box::pin(wait_for_positions(cluster, &positions, cx.remaining())).await?;
    cx.note_tokens(&positions);
    // During a key rotation, the join of a single token renews it under the active key. The union
    // may span too many groups for one token.
    if (count > 1 || cluster.cluster_key().is_rotating())
        && let Ok(joined) = cluster.token(&cluster.views.load(), positions)
    {
        cx.set_header(JOINED_HEADER, &joined);
    }
    Ok(())
}

fn tokens(parts: &Parts) -> Option<&str> {
    let headers = &parts.headers;
    headers.get(TOKEN_HEADER).or_else(|| headers.get(AT_LEAST_HEADER))?.to_str().ok()
}

/// Returns the consistency of reads, and whether read-your-writes is requested. The header takes
/// precedence over the endpoint's path, such as `https://host:port/strong`.
fn consistency_mode(head: &RequestHead) -> Result<(Consistency, bool), ServiceError> {
    let parts = &head.parts;
    let invalid = |message| Err(ServiceError::new(Reason::ValidationError, message));
    let path = parts.uri.path();
    let (default, rest) = split_endpoint_path(path);
    // Only a REST protocol names its operation in the path.
    let is_rest =
        head.operation.service == Service::AccessAnalyzer || head.operation.kind == Kind::Decision;
    if !is_rest && !rest.trim_matches('/').is_empty() {
        return invalid(format!(
            "the path `{path}` is not `/`, `/eventual`, `/read-your-writes` or `/strong`"
        ));
    }
    let mode = header(parts, CONSISTENCY_HEADER).unwrap_or(default).trim();
    match (mode, Consistency::from_name(mode)) {
        ("read-your-writes", _) => Ok((Consistency::Eventual, true)),
        (_, Some(consistency)) => Ok((consistency, false)),
        (_, None) => invalid(format!(
            "the consistency `{mode}` is not eventual, read-your-writes, strong or \
             bounded:MILLISECONDS"
        )),
    }
}

/// Reads the body of an AWS request, which names the operation and so precedes [`run`](super::run).
/// Only a request with a known access key may take long to send it.
///
/// # Errors
/// `InvalidClientTokenId`, `ExpiredToken`, and the errors of [`read_body`]. They are counted like
/// other failures before authentication.
pub async fn read_aws_body<B>(
    api: &Api,
    parts: &Parts,
    body: B,
    source: &Source,
) -> Result<Bytes, ApiError>
where
    B: http_body::Body<Data = Bytes>,
    B::Error: Into<Box<dyn core::error::Error + Send + Sync>>,
{
    let bytes_max = api.cluster.config.limits.message_bytes_max;
    let result = match body_timeout(api, parts) {
        Ok(timeout) => read_body(body, source, bytes_max, timeout).await,
        Err(error) => {
            let discarded = read_body(body, source, DISCARD_BYTES, DISCARD_TIMEOUT);
            let _ = discarded.await;
            Err(error.into())
        }
    };
    result.inspect_err(|error| {
        let access_key = claimed_access_key(parts);
        api.audit_log.count_failure(&source.address.to_string(), &access_key, error.aws().code);
    })
}

fn body_timeout(api: &Api, parts: &Parts) -> Result<Duration, ServiceError> {
    let (cluster, id) = (&api.cluster, &*claimed_access_key(parts));
    if id.is_empty() || !parts.headers.contains_key(AUTHORIZATION) {
        return Ok(UNSIGNED_BODY_TIMEOUT.get());
    }
    let view = cluster.views.load();
    let account = view.directory.account_of_key(id).map(|account| view.account(account));
    let is_fenced = matches!(&account, Some(Err(error)) if error.reason == Reason::AccountFenced);
    let session = header(parts, "x-amz-security-token")
        .map(|token| Session::open(cluster.cluster_key(), token, cluster.platform.wall().0));
    if matches!(account, Some(Ok(account)) if account.access_key(id).is_some())
        || matches!(session, Some(Ok(_)))
        || crate::dummy_keys::contains(&api.dummy_keys, id)
    {
        return Ok(BODY_TIMEOUT.get());
    }
    // Clients refresh their credentials only for this code.
    if let Some(Err(error @ SessionError::Expired)) = session {
        return Err(ServiceError::new(Reason::ExpiredToken, error.to_string()));
    }
    // The key may arrive with the positions that the tokens cover, or once the node is ready.
    let may_arrive = tokens(parts).is_some() || is_fenced || cluster.check_ready().is_err();
    // A history evaluates the request on other views, which may have the key.
    if may_arrive || api.history.get().is_some() {
        return Ok(UNSIGNED_BODY_TIMEOUT.get());
    }
    Err(unknown_key_error(id))
}
