//! The door at which people sign in.
//!
//! Any node draws the pages. A step that checks a secret is carried whole to a voter of the account,
//! and the account's log gives the verdict. See `docs/sign-in.md`.

mod browser;
mod factors;
mod federation;
mod hashing;
mod oauth;
mod passkeys;
pub(crate) mod passwords;
pub(crate) mod providers;
mod recovery;
mod reply;
mod request;
mod tries;

use std::{net::IpAddr, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, request::Parts};
use tidegate_proto::peer::v1::Door;
use tidegate_service::{Reason, ServiceError};

pub(crate) use self::{browser::device_name, hashing::Queue, passkeys::check_console_name};
use self::{
    reply::{Outcome, Reply, Stop},
    request::Request,
};
use crate::console::{Person, Visit};
use tidegate_api::{
    context::{self, Consistency},
    forward,
};
use tidegate_audit_log::log;
use tidegate_cluster::{cluster::Cluster, peer_authz::hears};

/// The header in which a voter names the change that it has made.
const TOKEN: &str = "x-tidegate-token";
/// A node without news of a group for this long does not try its voters.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

async fn route(r: &Request<'_>) -> Outcome {
    r.cluster.check_ready()?;
    r.check_host()?;
    match (r.parts.method.as_str(), r.parts.uri.path()) {
        ("GET", "/signin") => tries::first_page(r, ""),
        ("POST", "/signin") => tries::password(r).await,
        ("POST", "/signin/code") => tries::code(r).await,
        ("POST", "/signin/passkey") => tries::passkey(r).await,
        ("POST", "/signin/password") => tries::new_password(r).await,
        ("GET", "/signin/sso") => federation::start(r),
        ("POST", path) if path.starts_with("/saml/") || path.starts_with("/signin/saml/") => {
            federation::saml(r).await
        }
        ("GET" | "POST", path) if path.starts_with("/signin/oidc/") => federation::oidc(r).await,
        ("GET" | "POST", "/signin/recover") => recovery::complete(r).await,
        ("POST", "/signout") => browser::sign_out(r).await,
        ("GET" | "POST", "/me/passkey") => factors::passkey(r).await,
        ("GET" | "POST", "/me/app") => factors::app(r).await,
        ("GET" | "POST", "/me/recovery-codes") => factors::recovery_codes(r).await,
        ("GET" | "POST", "/me/remove") => factors::remove(r).await,
        ("GET" | "POST", "/me/password") => factors::password(r).await,
        ("GET" | "POST", "/v1/authorize") => oauth::authorize(r).await,
        ("POST", "/v1/token") => oauth::token(r).await,
        ("POST", "/v1/root-recovery") => recovery::order(r).await,
        _ => Ok(reply::redirect("/signin")),
    }
}

async fn answer(request: &Request<'_>) -> Reply {
    let outcome = Box::pin(route(request)).await;
    request.finish(outcome.unwrap_or_else(|stop| stop.reply(request)))
}

/// Answers a visit to one of this door's paths.
pub(crate) async fn serve(cluster: &Cluster, visit: &Visit) -> Option<Reply> {
    if !matches!(
        visit.parts.uri.path().split('/').nth(1)?,
        "signin" | "signout" | "me" | "saml" | "v1"
    ) {
        return None;
    }
    let mut parts = visit.parts.clone();
    log::call::arrive(cluster, &mut parts, Some(&visit.peer));
    let request =
        Request::new(cluster, &parts, &visit.body, visit.peer.address, cluster.region.as_str());
    let (reply, to) = forward::noting(answer(&request)).await;
    let Some(to) = to else { return Some(reply) };
    let carried = Box::pin(carry(&request, to)).await;
    Some(carried.unwrap_or_else(|error| request.finish(Stop::from(error).reply(&request))))
}

/// Has a voter answer, and waits until this node has the voter's change.
async fn carry(r: &Request<'_>, to: forward::Destination) -> Result<Reply, ServiceError> {
    let cluster = r.cluster;
    // In a large cluster the news of a group may come by relays alone.
    let age = cluster.gossip.staleness(cluster.platform.monotonic(), &[to.group]);
    if age.is_none_or(|age| age > CUT_OFF_AFTER)
        && !cluster.candidates(to.group).into_iter().any(|voter| hears(cluster, voter))
    {
        return Err(tidegate_cluster::cluster::no_quorum(to.group));
    }
    let call = forward::kept(Door::SignIn, r.parts, r.body.clone(), Some(r.address));
    let reply = forward::carry(cluster, to, &call).await?.ok_or_else(forward::elsewhere)?;
    let reply = forward::answered_full(reply)?;
    if let Some(token) = reply.headers().get(TOKEN).and_then(|token| token.to_str().ok()) {
        wait_for(cluster, token).await;
    }
    Ok(reply)
}

/// Waits for a change as long as a call may. The change is made, so a late node is no reason to refuse.
async fn wait_for(cluster: &Cluster, token: &str) {
    if let Ok(fresh) = Consistency::at_least(cluster, core::iter::once(token)) {
        let _late = context::view(cluster, &fresh, &[]).await.is_err();
    }
}

/// Answers a visit that a node of `region` has brought.
///
/// # Errors
/// This voter can't serve it, and another one may.
pub(crate) async fn carried(
    cluster: &Cluster,
    parts: &Parts,
    body: &Bytes,
    address: IpAddr,
    region: &str,
) -> Result<Reply, ServiceError> {
    let request = Request::new(cluster, parts, body, address, region);
    cluster.check_ready().and_then(|()| request.check_host())?;
    Ok(answer(&request).await)
}

/// The person behind a visit, with her renewed cookie if she has acted herself.
///
/// # Errors
/// The way to the sign-in page, or a page that says why this node can't tell.
pub(crate) async fn person(
    cluster: &Cluster,
    visit: &Visit,
    is_active: bool,
) -> Result<(Person, Option<HeaderValue>), Reply> {
    let no_body = Bytes::new();
    let r =
        Request::new(cluster, &visit.parts, &no_body, visit.peer.address, cluster.region.as_str());
    let signed = browser::signed_in(&r).await.map_err(|stop| match stop {
        // The sign-in must not lead to a page that a script has asked for.
        Stop::SignIn(_) if !is_active => reply::redirect("/signin"),
        stop => stop.reply(&r),
    })?;
    let person = Person {
        caller: signed.caller,
        access_key_id: signed.credentials.access_key_id,
        secret: signed.credentials.secret,
        token: signed.token,
    };
    let cookie = r.finish(Reply::default()).headers_mut().remove(http::header::SET_COOKIE);
    Ok((person, cookie.filter(|_| is_active)))
}

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

fn denied(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::AccessDenied, message)
}

fn busy() -> ServiceError {
    ServiceError::new(
        Reason::Overloaded,
        "Too many people try to sign in now. Try again in a moment.",
    )
}

fn internal(error: impl core::fmt::Display) -> ServiceError {
    ServiceError::new(Reason::Internal, format!("{error}"))
}
