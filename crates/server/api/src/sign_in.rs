//! Console sign-in, self-service credential pages, `aws login` and root user recovery.
//!
//! Any node renders the forms. A step that checks a secret is forwarded to a voter of the account,
//! and takes effect only if the account's Raft group accepts it. Each step describes its audit
//! event before it submits anything, so that the two commit together. See `docs/guides/sign-in.md`.

mod audit;
mod authenticator_app;
mod broker;
mod candidate;
mod credentials;
mod derived;
mod destination;
mod federation;
pub mod input;
mod login;
mod oauth;
mod passkeys;
mod recovery;
mod reply;
mod request;
mod routes;
mod session;
mod step;
mod switch_role;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, request::Parts};
use tidegate_api::request::Source;
use tidegate_authn::Secret;
use tidegate_console::switch_role::SwitchedRole;
use tidegate_net::connection::PeerIdentity;
use tidegate_service::{Caller, ServiceError};

pub use self::passkeys::check_console_name;
use self::{
    reply::{HandlerError, Reply},
    request::Request,
};
use crate::state::Frontend;

/// The first segments of the paths that this module serves.
const PATH_ROOTS: [&str; 8] =
    ["federation", "oauth", "signin", "signout", "switchrole", "me", "saml", "v1"];

/// A browser's request with its buffered body.
pub(crate) struct BrowserRequest {
    pub(crate) parts: Parts,
    pub(crate) body: Bytes,
    pub(crate) peer: PeerIdentity,
}

/// A signed-in user or the role that they have switched to, with temporary credentials that the
/// browser never receives.
pub(crate) struct ConsoleUser {
    pub(crate) caller: Caller,
    pub(crate) access_key_id: String,
    pub(crate) secret: Secret,
    pub(crate) token: String,
    pub(crate) switched_role: Option<SwitchedRole>,
}

/// Serves a request for a sign-in path. Returns `None` for any other path.
pub(crate) async fn serve(
    frontend: &Arc<Frontend>,
    browser_request: &BrowserRequest,
) -> Option<Reply> {
    if !PATH_ROOTS.contains(&browser_request.parts.uri.path().split('/').nth(1)?) {
        return None;
    }
    let source = Source::direct(Some(&browser_request.peer));
    Some(
        routes::handle(
            frontend,
            browser_request.parts.clone(),
            browser_request.body.clone(),
            source,
        )
        .await,
    )
}

/// Serves a request that another node has forwarded.
///
/// # Errors
/// This voter cannot serve it, but another one may.
pub(crate) async fn handle_forwarded(
    frontend: &Arc<Frontend>,
    parts: Parts,
    body: Bytes,
    source: Source,
) -> Result<Reply, ServiceError> {
    let cluster = &frontend.api.cluster;
    cluster.check_ready()?;
    request::check_host(&cluster.config, &parts)?;
    Ok(routes::handle(frontend, parts, body, source).await)
}

/// Authenticates a request for a console page by its session cookie. If the request results from
/// the user's own action (`is_active`), also returns the renewed cookies.
///
/// # Errors
/// A redirect to the sign-in page, or an error page.
pub(crate) async fn authenticate_user(
    frontend: &Frontend,
    browser_request: &BrowserRequest,
    is_active: bool,
) -> Result<(ConsoleUser, HeaderMap), Reply> {
    let region = frontend.api.cluster.region.as_str();
    let req =
        Request::new(frontend, &browser_request.parts, &[], browser_request.peer.address, region);
    let is_script = !is_active || req.header("sec-fetch-dest") == Some("empty");
    let signed_in = session::authenticate(&req).await.map_err(|failure| match failure {
        // Signing in must not lead to a page that a script requested.
        HandlerError::SignIn(_) if is_script => reply::redirect("/signin"),
        failure => failure.into_reply(&req),
    })?;
    let (switched_role, role_session) = switch_role::current(&req, &signed_in).await.unzip();
    let (caller, credentials, token) = match role_session.flatten() {
        Some(role) => (role.caller, role.credentials, role.token),
        None => (signed_in.caller, signed_in.credentials, signed_in.token),
    };
    let (access_key_id, secret) = (credentials.access_key_id, credentials.secret);
    let user = ConsoleUser { caller, access_key_id, secret, token, switched_role };
    Ok((user, if is_active { req.take_cookies() } else { HeaderMap::new() }))
}
