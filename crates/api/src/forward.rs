//! Whole calls that a node brings to a voter of the group that they are about, where it does not vote there itself.
//!
//! Such a node is no witness there of who its clients are. It proposes nothing for them: when a handler wants to, the door gives up what the
//! handler made and sends the call as it came, signature and all, to a voter, which verifies it itself. And where this node cannot verify
//! a signature, since it does not hold the key that secrets are sealed with, a voter that has verified it gives it the signing keys that
//! are derived for the days to come. See `docs/adr/0131-a-read-replica-holds-no-secret.md`.

use core::{cell::Cell, time::Duration};
use std::{collections::BTreeSet, net::IpAddr};

use bytes::Bytes;
use futures::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, request::Parts};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tidegate_authn::{Presented, Secret, SigningKey, amz_date, payload_hash};
use tidegate_policy::UnixMillis;
use tidegate_proto::peer::v1::{
    CarriedCall, CarryRequest, CarryResponse, DayKey, Door, GrantRequest, Header,
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tonic::{Status, body::Body};

use tidegate_cluster::{
    cluster::{Cluster, unknown},
    peers::CallError,
};
use tidegate_net::connection::PeerIdentity;

/// Longest that one voter is waited for before the call is tried at another. Doubled after each
/// round, since a link may be slow.
const TRY: Duration = Duration::from_secs(3);

/// Days beyond today for which a node may verify what a voter has verified once.
pub(crate) const DAYS_AHEAD: u64 = 2;

const DAY_MILLIS: u64 = 86_400_000;

/// What a handler wants that a voter must do.
#[derive(Clone, Copy, Debug, Default)]
struct Wish {
    group: Option<GroupId>,
    settled: bool,
    optional: bool,
}

tokio::task_local! {
    static WISH: Cell<Wish>;
    /// At a voter: the name of the call that another node brought, and how many of its changes have
    /// one, too.
    static BROUGHT: (String, Cell<u32>);
}

/// Where the present call has to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) group: GroupId,
    /// Whether the change must be seen at this node before it is answered.
    pub(crate) settled: bool,
    /// This node's own answer stands if no voter gives a good one.
    pub(crate) optional: bool,
}

/// Runs a handler whose call can be carried, and gives where its call has to go on, if it has to.
pub(crate) async fn noting<F: Future>(handler: F) -> (F::Output, Option<Destination>) {
    let noted = async {
        let output = handler.await;
        (output, WISH.get().get())
    };
    let (output, Wish { group, settled, optional }) = WISH.scope(Cell::default(), noted).await;
    (output, group.map(|group| Destination { group, settled, optional }))
}

/// The present call has to go on at a voter of a group. Gives whether its door can see to that.
pub(crate) fn want(group: GroupId) -> bool {
    WISH.try_with(|wish| wish.set(Wish { group: Some(group), ..wish.get() })).is_ok()
}

/// The present call has an answer, and a voter of a group would give a better one.
pub(crate) fn prefer(group: GroupId) {
    let _outside =
        WISH.try_with(|wish| wish.set(Wish { group: Some(group), optional: true, settled: false }));
}

/// Whether the present call has to go on at a voter.
pub(crate) fn wanted() -> bool {
    WISH.try_with(|wish| wish.get().group.is_some()).unwrap_or(false)
}

/// AWS's SDKs number their calls in this header, and keep the number when they try again. Not all
/// of them sign it: two equal calls of boto3 within a second have one signature and two numbers.
const CALL_NUMBER: &str = "amz-sdk-invocation-id";

/// A name for a call: the same when it is brought again.
fn name_of(presented: &Presented, headers: &HeaderMap) -> String {
    let signature = presented.signature_id();
    match headers.get(CALL_NUMBER) {
        Some(number) => payload_hash(&[signature.as_bytes(), number.as_bytes()].concat()),
        None => signature,
    }
}

/// Runs a call that another node brought, at a voter. The carrier brings it again when no answer
/// came, perhaps to another voter; so its changes have request ids that follow from its signature,
/// and are made once. A call without a signature changes nothing.
pub(crate) async fn brought<F: Future>(
    presented: Option<&Presented>,
    headers: &HeaderMap,
    call: F,
) -> F::Output {
    let name = presented.map(|presented| name_of(presented, headers));
    BROUGHT.scope((name.unwrap_or_default(), Cell::new(0)), call).await
}

/// True within a call that another node brought: it goes on nowhere from here.
pub(crate) fn is_brought() -> bool {
    BROUGHT.try_with(|_| ()).is_ok()
}

/// The request id of the next change of a call that another node brought.
pub(crate) fn change_id() -> Option<String> {
    let next = |(call, changes): &(String, Cell<u32>)| {
        changes.set(changes.get() + 1);
        format!("signed-{call}-{}", changes.get())
    };
    BROUGHT.try_with(next).ok()
}

/// What the present call changes must be seen at this node before it is answered.
pub(crate) fn settle() {
    let _outside = WISH.try_with(|wish| wish.set(Wish { settled: true, ..wish.get() }));
}

/// What is said where a call is carried, and seen by nobody, unless its door carries nothing.
pub(crate) fn elsewhere() -> ServiceError {
    ServiceError::new(
        Reason::NotReady,
        "only voters of a group change anything in it, and this node is none",
    )
}

pub(crate) fn pairs(headers: &HeaderMap) -> Vec<Header> {
    let pair = |(name, value): (&HeaderName, &HeaderValue)| Header {
        name: name.as_str().to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
    };
    headers.iter().map(pair).collect()
}

fn header_map(headers: Vec<Header>) -> Option<HeaderMap> {
    let mut map = HeaderMap::try_with_capacity(headers.len()).ok()?;
    for Header { name, value } in headers {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        map.try_append(name, HeaderValue::from_maybe_shared(value).ok()?).ok()?;
    }
    Some(map)
}

/// A call as it came.
pub(crate) fn kept(door: Door, parts: &Parts, body: Bytes, source: Option<IpAddr>) -> CarriedCall {
    CarriedCall {
        door: door.into(),
        method: parts.method.as_str().to_owned(),
        uri: parts.uri.to_string(),
        headers: pairs(&parts.headers),
        body,
        source: source.map(|s| s.to_string()).unwrap_or_default(),
        arrival: parts.extensions.get().cloned(),
    }
}

/// The same at the other end: the call, its body, and where the carrier says that it comes from.
pub(crate) fn unpacked(call: CarriedCall) -> Result<(Parts, Bytes, Option<IpAddr>), Status> {
    let bad = || Status::invalid_argument("a carried call that can't be read");
    let mut request = Request::builder()
        .method(call.method.as_bytes())
        .uri(call.uri.as_bytes())
        .body(())
        .map_err(|_| bad())?;
    *request.headers_mut() = header_map(call.headers).ok_or_else(bad)?;
    if let Some(arrival) = call.arrival {
        request.extensions_mut().insert(arrival);
    }
    Ok((request.into_parts().0, call.body, call.source.parse().ok()))
}

/// A call that was kept, as it came over a connection.
pub(crate) fn again(
    call: CarriedCall,
    over: Option<PeerIdentity>,
) -> Result<Request<Body>, ServiceError> {
    let unreadable = |e: Status| ServiceError::new(Reason::Internal, e.message());
    let (mut parts, body, _) = unpacked(call).map_err(unreadable)?;
    if let Some(over) = over {
        parts.extensions.insert(over);
    }
    let body = Body::new(Full::new(body).map_err(|never| match never {}));
    Ok(Request::from_parts(parts, body))
}

/// Brings a call to a voter of a group, and its answer back. A call that is lost on its way, or
/// whose answer is, goes to the next voter and round again, as long as the caller waits:
/// [`brought`] makes that safe. `None`: the account came to a group of this node meanwhile, and the
/// call is to be answered here after all. The same where the destination is optional.
pub(crate) async fn carry(
    cluster: &Cluster,
    to: Destination,
    call: &CarriedCall,
) -> Result<Option<CarryResponse>, ServiceError> {
    if to.optional {
        return Ok(crate::forward::sessions::from_voter(cluster, to.group, call).await);
    }
    let mut group = to.group;
    let end = cluster.platform.monotonic() + cluster.patience();
    let mut last = elsewhere();
    // A step of a sign-in uses up its code, so a slow voter must not be overtaken by the next.
    let is_once = call.door() == Door::SignIn;
    let mut patience = if is_once { 3 * TRY } else { TRY };
    loop {
        let mut voters = cluster.candidates(group);
        if is_once {
            // All voters share the hashing of passwords, and one source stays with one of them.
            voters.sort_by_cached_key(|voter| {
                let lot =
                    tidegate_authn::merkle::leaf([call.source.as_bytes(), &voter.0.to_be_bytes()]);
                (!tidegate_cluster::peer_authz::hears(cluster, *voter), lot)
            });
        }
        for node in voters.into_iter().filter(|n| *n != cluster.me) {
            let left = end.saturating_sub(cluster.platform.monotonic());
            if left.is_zero() {
                return Err(last);
            }

            let wait = left.min(patience);
            let request = CarryRequest { call: Some(call.clone()) };
            let answer =
                cluster.peers.call(node, wait, |mut c| async move { c.carry(request).await }).await;
            last = match answer {
                // The account was moved, and this node had not heard of it.
                Ok(CarryResponse { group: Some(other), .. }) => {
                    group = GroupId(other);
                    last = elsewhere();
                    break;
                }
                Ok(answer) => return Ok(Some(answer)),
                Err(CallError::Unknown(_) | CallError::Connect(..)) => {
                    tidegate_cluster::cluster::no_quorum(group)
                }
                Err(CallError::Status(status)) if was_not_taken(&status) => {
                    ServiceError::new(Reason::NotReady, format!("{node}: {}", status.message()))
                }
                Err(_) => unknown(group),
            };
        }
        patience = patience.saturating_mul(2);
        tokio::time::sleep(tidegate_cluster::cluster::LEADER_RETRY).await;
        if cluster.platform.monotonic() >= end {
            return Err(last);
        }
        if cluster.group(group).is_some() {
            return Ok(None);
        }
    }
}

/// Whether a refusal says that the voter did not look at the call.
fn was_not_taken(status: &Status) -> bool {
    use tonic::Code::{FailedPrecondition, PermissionDenied, ResourceExhausted, Unimplemented};
    matches!(
        status.code(),
        FailedPrecondition | PermissionDenied | ResourceExhausted | Unimplemented
    )
}

/// The answer of a gRPC call as a peer brings it.
pub(crate) async fn packed(response: Response<Body>) -> Result<CarryResponse, Status> {
    let (parts, body) = response.into_parts();
    let collected = body.collect().await?;
    let trailers = collected.trailers().map(pairs).unwrap_or_default();
    Ok(CarryResponse {
        status: u32::from(parts.status.as_u16()),
        headers: pairs(&parts.headers),
        body: collected.to_bytes(),
        trailers,
        group: None,
    })
}

/// The answer of a call to the other door as a peer brings it.
pub(crate) async fn packed_full(response: Response<Full<Bytes>>) -> CarryResponse {
    let (parts, body) = response.into_parts();
    let body = match body.collect().await {
        Ok(collected) => collected.to_bytes(),
        Err(never) => match never {},
    };
    let status = u32::from(parts.status.as_u16());
    let headers = pairs(&parts.headers);
    CarryResponse { status, headers, body, trailers: Vec::new(), group: None }
}

fn opened(answer: CarryResponse) -> Option<(StatusCode, HeaderMap, Bytes, HeaderMap)> {
    let status = StatusCode::from_u16(u16::try_from(answer.status).ok()?).ok()?;
    Some((status, header_map(answer.headers)?, answer.body, header_map(answer.trailers)?))
}

fn unreadable() -> ServiceError {
    ServiceError::new(Reason::Internal, "the answer of a voter can't be read")
}

/// A gRPC answer that a voter gave.
pub(crate) fn answered(answer: CarryResponse) -> Result<Response<Body>, ServiceError> {
    let (status, headers, body, trailers) = opened(answer).ok_or_else(unreadable)?;
    let mut frames = Vec::with_capacity(2);
    if !body.is_empty() {
        frames.push(Ok::<_, Status>(Frame::data(body)));
    }
    if !trailers.is_empty() {
        frames.push(Ok(Frame::trailers(trailers)));
    }
    // A refusal is headers alone: an empty frame behind them would be no answer of gRPC.
    let body = if frames.is_empty() {
        Body::empty()
    } else {
        Body::new(StreamBody::new(stream::iter(frames)))
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// An answer of the other door that a voter gave.
pub(crate) fn answered_full(answer: CarryResponse) -> Result<Response<Full<Bytes>>, ServiceError> {
    let (status, headers, body, _) = opened(answer).ok_or_else(unreadable)?;
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// The group that an access key's account is in, and when the key was created.
fn key_of(cluster: &Cluster, presented: &Presented) -> Option<(GroupId, u64)> {
    let (view, id) = (cluster.views.load(), &presented.access_key_id);
    let account = view.directory.account_of_key(id)?;
    let stored = view.account(account).ok()?.access_key(id)?;
    Some((view.group_of(account).ok()?, stored.created))
}

/// Whether a voter can verify what this node can't.
pub(crate) fn is_unverifiable(presented: &Presented, error: &ServiceError) -> bool {
    error.reason == Reason::NotReady && presented.session_token.is_none()
}

/// The keys that a node which brought a verified call may verify further ones with: for the days of the call and to come.
pub(crate) fn granted(cluster: &Cluster, presented: &Presented) -> Result<Vec<DayKey>, Status> {
    let no = || Status::failed_precondition("this node does not hold the secret either");
    let (view, id) = (cluster.views.load(), &presented.access_key_id);
    let account = view.directory.account_of_key(id).ok_or_else(no)?;
    let stored = view.account(account).ok().and_then(|a| a.access_key(id)).ok_or_else(no)?;
    let secret = cluster.cluster_key.open_secret(id, &stored.sealed_secret).map_err(|_| no())?;
    let secret = Secret::new(String::from_utf8(secret).map_err(|_| no())?);
    let now = cluster.platform.real_wall().0;
    let day = |n: u64| amz_date(UnixMillis(now + n * DAY_MILLIS)).chars().take(8).collect();
    let mut days: BTreeSet<String> = (0..=DAYS_AHEAD).map(day).collect();
    days.insert(presented.date.clone());
    let key = |date: String| {
        let key = SigningKey::bytes_of(&secret, &date, &presented.region, &presented.service);
        DayKey { date, key: key.into() }
    };
    Ok(days.into_iter().map(key).collect())
}

/// Asks voters to verify a call, and keeps the signing keys that they give for its access key.
pub(crate) async fn ask_grant(
    cluster: &Cluster,
    presented: &Presented,
    call: CarriedCall,
) -> Result<(), ServiceError> {
    let (group, created) = key_of(cluster, presented).unwrap_or_default();
    let end = cluster.platform.monotonic() + cluster.patience();
    let mut why = "no voter was reached".to_owned();
    for node in cluster.candidates(group).into_iter().filter(|n| *n != cluster.me) {
        let left = end.saturating_sub(cluster.platform.monotonic());
        if left.is_zero() {
            break;
        }
        let request = GrantRequest { call: Some(call.clone()) };
        let answer = cluster
            .peers
            .call(node, left.min(TRY), |mut c| async move { c.grant(request).await })
            .await;
        match answer {
            Ok(answer) => {
                for key in &answer.keys {
                    cluster.signing_keys.grant(presented, &key.date, created, &key.key);
                }
                return Ok(());
            }
            Err(CallError::Status(status)) if status.code() == tonic::Code::Unauthenticated => {
                return Err(ServiceError::new(
                    Reason::SignatureDoesNotMatch,
                    "the signature does not match the request",
                ));
            }
            Err(error) => why = format!("{node}: {error}"),
        }
    }
    let message = format!(
        "this node holds no secrets, has not verified access key {} in the last days, and can't ask a voter now: {why}",
        presented.access_key_id
    );
    Err(ServiceError::new(Reason::NotReady, message).with("node", cluster.me))
}

/// The region of a node that carries a call, by the directory.
pub(crate) fn region_of(cluster: &Cluster, carrier: NodeId) -> Option<String> {
    Some(cluster.views.load().directory.node(carrier.0)?.region.clone())
}

/// The region of the node that a carried call came to.
#[derive(Clone, Debug)]
struct CameTo(String);

/// Puts the address that a carrier names where a connection's own would stand, and its region where
/// this node's own would.
pub(crate) fn as_from(parts: &mut Parts, source: Option<IpAddr>, region: Option<String>) {
    if let Some(address) = source {
        parts.extensions.insert(PeerIdentity { node: None, address, place: None, tls: "".into() });
    }
    if let Some(region) = region {
        parts.extensions.insert(CameTo(region));
    }
}

/// The region whose endpoint a client called: that of this node, or of the one that carried the call.
pub(crate) fn endpoint<'a>(cluster: &'a Cluster, parts: &'a Parts) -> &'a str {
    parts.extensions.get::<CameTo>().map_or(cluster.region.as_str(), |region| &region.0)
}

#[cfg(test)]
mod tests;
