//! Console sign-in, self-service credential pages, `aws login` and root user recovery.
//!
//! Any node renders the forms. A step that checks a secret is forwarded to a voter of the account,
//! and takes effect only if the account's Raft group accepts it. Each step describes its audit
//! event before it submits anything, so that the two commit together. See `docs/guides/sign-in.md`.

mod audit;
mod authenticator_app;
mod broker;
mod candidate;
mod claims;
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

use http::{HeaderMap, request::Parts};
use tidegate_authn::Secret;
use tidegate_console::switch_role::SwitchedRole;
use tidegate_service::Caller;

pub use self::{
    passkeys::check_console_name,
    reply::{Reply, error_page},
    request::check_host,
    routes::{Rendered, Step},
    step::CallSts,
};
use self::{reply::HandlerError, request::Request};
use crate::{request::Source, state::Api};

/// A signed-in user or the role that they have switched to, with temporary credentials that the
/// browser never receives.
#[expect(missing_debug_implementations, reason = "it contains a session token")]
pub struct ConsoleUser {
    /// The principal that the page acts as.
    pub caller: Caller,
    /// The access key ID of the temporary credentials.
    pub access_key_id: String,
    /// Their secret access key.
    pub secret: Secret,
    /// Their session token.
    pub token: String,
    /// The role that the browser has switched to, even if its session has ended.
    pub switched_role: Option<SwitchedRole>,
}

/// Authenticates a request for a console page by its session cookie. If the request results from
/// the user's own action (`is_active`), also returns the renewed cookies.
///
/// # Errors
/// A redirect to the sign-in page, or an error page.
pub async fn authenticate_user(
    api: &Arc<Api>,
    parts: &Parts,
    source: &Source,
    is_active: bool,
) -> Result<(ConsoleUser, HeaderMap), Reply> {
    let req = Request::new(api, parts, &[], source, api.cluster.region.as_str());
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
