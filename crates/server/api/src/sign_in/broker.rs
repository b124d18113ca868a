//! AWS's federation endpoint, at which an identity broker exchanges temporary credentials for a
//! sign-in link.
//!
//! The console session uses the broker's credentials unchanged, so it has their permissions and
//! restrictions, and ends when they do. Issuing a token stores nothing. The account's Raft group
//! accepts each token once.
//!
//! These requests have secrets in their URLs. No error may quote a parameter or redirect to the
//! sign-in page with the URL as `next`.

use std::future::ready;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tidegate_audit::{Identity, truncate_text};
use tidegate_authn::{Session as Credentials, SessionKind};
use tidegate_base::UnixMillis;
use tidegate_console::sign_in::ConfirmBrokered;
use tidegate_model::{
    ResourceKind,
    compliance::lineage_user,
    ids,
    node_local::{QuarantineSubject, ROOT_ENTITY},
    sign_in::{FederatedSignIn, SIGN_IN_SESSION_MILLIS_MAX, SignInSession, SignInStep},
};
use tidegate_service::{Caller, Reason, ServiceError, sign_in};
use url::Url;

use super::{
    audit, derived, destination, input,
    reply::{
        self, HandlerError, HandlerResult, SignInReason, denied, invalid, page, redirect,
        with_query,
    },
    request::hash,
    session::{self, NewSession},
    step::StepContext,
};
use crate::{registry::browser, text::before};

const TOKEN_PURPOSE: &str = "sign-in token v1";
/// The lifetime of a sign-in token in milliseconds, as at AWS.
const TOKEN_LIFETIME_MS: u64 = 15 * 60_000;
/// How far the clock of the node that issued a token may be ahead, in milliseconds.
const CLOCK_SKEW_MAX_MS: u64 = 60_000;
/// Maximum number of tokens that a node issues for one set of credentials in ten minutes.
const TOKENS_MAX: u32 = 60;
const DURATION_SECONDS_MIN: u64 = 900;
/// The confirmation form posts here. Unlike `/federation`, it rejects other origins.
const CONFIRM_PATH: &str = "/signin/federation";
/// The parameters of a sign-in link, besides its `Action`.
const LINK_FIELDS: [&str; 3] = ["SigninToken", "Destination", "Issuer"];
/// The session's MFA device, which the credentials do not identify.
const ASSUME_ROLE_FACTOR: &str = "AssumeRole";
const INVALID_CREDENTIALS: &str = "The credentials in Session are not valid or have expired. Use \
     credentials of a role or from GetFederationToken.";
const INVALID_LINK: &str = "This sign-in link is not valid or has expired. A link can be used \
     once, within 15 minutes. Request a new one.";
const USED_LINK: &str = "This sign-in link has already been used. Request a new one.";

/// The `Session` parameter.
#[derive(Deserialize)]
struct SessionParameter {
    #[serde(rename = "sessionId")]
    access_key_id: String,
    #[serde(rename = "sessionKey")]
    secret: String,
    #[serde(rename = "sessionToken")]
    token: String,
}

/// The content of a sign-in token. A node can forge one only for a session token that it knows.
#[derive(Deserialize, Serialize)]
struct SignInToken {
    id: String,
    /// In milliseconds since the Unix epoch.
    issued: u64,
    /// The requested length of the console session, in milliseconds.
    duration: u64,
    session_token: String,
}

pub(super) fn unknown_action(_: &StepContext<'_>) -> impl Future<Output = HandlerResult> {
    ready(Err(invalid("Action must be getSigninToken, login or logout.").into()))
}

/// Decrypts a session token of an existing account, without checking its issuer or expiration.
fn decrypt_token(req: &StepContext<'_>, token: &str) -> Option<Credentials> {
    let credentials = Credentials::open(req.cluster.cluster_key(), token, 0).ok();
    credentials.filter(|credentials| req.account(credentials.account).is_some())
}

/// Returns the identity to record for credentials that may not resolve to a caller.
fn presented_identity(credentials: &Credentials) -> Identity {
    Identity {
        account: credentials.account,
        access_key: credentials.access_key_id.clone(),
        ..Identity::unknown()
    }
}

/// Turns an authentication error into a denial. At a voter, a retry cannot help.
fn rejected(error: ServiceError) -> ServiceError {
    match error.reason {
        Reason::InvalidClientTokenId | Reason::SessionRevoked => {
            denied(format!("The credentials are no longer valid: {}", error.message))
        }
        _ => error,
    }
}

/// Validates a session token against the latest state of its account. Returns its caller, and the
/// record of a session that starts now and lasts for at most `duration` milliseconds.
async fn admit(
    req: &StepContext<'_>,
    account: u64,
    token: &str,
    duration: u64,
) -> Result<(Caller, SignInSession), ServiceError> {
    req.read_at_voter(account).await?.ok_or_else(|| denied(INVALID_CREDENTIALS))?;
    let (view, now) = (req.cluster.views.load(), req.now());
    let credentials = req.open_token(token).map_err(rejected)?;
    let caller = session::caller(req, &credentials).map_err(rejected)?;
    sign_in::check_brokered(&view, &caller, UnixMillis(now))?;
    let asserted_by = credentials.federation.as_ref().map(|federation| &federation.provider);
    let provider = caller
        .state
        .sign_in_providers()
        .find(|(_, provider)| Some(&provider.arn) == asserted_by)
        .map(|(resource, _)| resource.name.clone());
    let has_mfa = credentials.attributes.is_assumed_with_mfa;
    let entity = if credentials.role_id.is_empty() { ROOT_ENTITY } else { &credentials.role_id };
    let session = SignInSession {
        id: ids::session_key_id(account, &req.cx.random_id()),
        entity: entity.to_owned(),
        subject: credentials.name.clone(),
        provider: provider.unwrap_or_default(),
        authenticated: now,
        expires: credentials.expires.min(now.saturating_add(duration)),
        factor: if has_mfa { ASSUME_ROLE_FACTOR.to_owned() } else { String::new() },
        address: req.address.to_string(),
        user_agent: tidegate_audit::elide(req.user_agent(), 200),
        lineage: QuarantineSubject::from_caller(&caller.reference, &caller.resolved)
            .child_lineage(),
        ..SignInSession::default()
    };
    if derived::was_barred(req, &credentials, now) {
        return Err(denied("These credentials derive from a user who can no longer sign in."));
    }
    if derived::lacks_required_mfa(req, &session, &credentials) {
        return Err(denied(
            "This sign-in requires MFA. Use credentials from an AssumeRole request with MFA, or \
             from an identity provider that is enabled for sign-in.",
        ));
    }
    Ok((caller, session))
}

/// Validates `SessionDuration` as AWS does, and returns it in milliseconds.
fn session_duration(text: &str, credentials: &Credentials) -> Result<u64, ServiceError> {
    if text.is_empty() {
        return Ok(SIGN_IN_SESSION_MILLIS_MAX);
    }
    // An entry of another account has the form `ACCOUNT/ID`.
    let is_role = |entry: &String| entry.split('/').any(|id| id.starts_with("AROA"));
    if credentials.kind == SessionKind::Federated || credentials.lineage.iter().any(is_role) {
        return Err(invalid(
            "SessionDuration cannot be used with credentials from GetFederationToken or from role \
             chaining. Omit it.",
        ));
    }
    let range = DURATION_SECONDS_MIN..=SIGN_IN_SESSION_MILLIS_MAX / 1_000;
    let seconds = text.parse::<u64>().ok().filter(|seconds| range.contains(seconds));
    seconds.map(|seconds| seconds * 1_000).ok_or_else(|| {
        invalid(format!("SessionDuration must be {} to {} seconds.", range.start(), range.end()))
    })
}

/// Serves `Action=getSigninToken`.
pub(super) async fn issue_token(req: &StepContext<'_>) -> HandlerResult {
    // The parser's error could quote a secret.
    let presented: SessionParameter = serde_json::from_str(req.field("Session")).map_err(|_| {
        invalid(
            "Session must be a JSON object with the sessionId, sessionKey and sessionToken of \
             temporary credentials.",
        )
    })?;
    let credentials =
        decrypt_token(req, &presented.token).ok_or_else(|| denied(INVALID_CREDENTIALS))?;
    req.cx.audit().unauthenticated(false, |event| {
        (event.account, event.identity) = (credentials.account, presented_identity(&credentials));
    });
    // Comparing hashes reveals nothing about the secret.
    if hash(&[&presented.access_key_id, &presented.secret])
        != hash(&[&credentials.access_key_id, credentials.secret.expose()])
    {
        return Err(denied(INVALID_CREDENTIALS).into());
    }
    let duration = session_duration(req.field("SessionDuration"), &credentials)?;
    let (mut caller, session) = admit(req, credentials.account, &presented.token, duration).await?;
    let (limiter, now) = (&req.cx.limits().sign_in_tokens, req.cluster.platform.monotonic());
    if !limiter.try_attempt_with_limit(TOKENS_MAX, caller.account, &credentials.access_key_id, now)
    {
        let message = "Too many sign-in tokens were requested with these credentials. Try again \
             in ten minutes.";
        return Err(ServiceError::new(Reason::Overloaded, message).into());
    }
    req.cx.audit().identify(&mut caller)?;
    let id = hex::encode(req.cx.random_id());
    req.cx.audit().note("signinTokenId", &id);
    req.cx.audit().note("MFAUsed", if session.factor.is_empty() { "No" } else { "Yes" });
    let token = SignInToken { id, issued: req.now(), duration, session_token: presented.token };
    let token = req.seal(TOKEN_PURPOSE, &token)?;
    audit::record_as(req, &browser::GET_SIGNIN_TOKEN, "Success");
    Ok(reply::json(&json!({ "SigninToken": token })))
}

/// Serves `Action=login` and its confirmation.
pub(super) async fn login(req: &StepContext<'_>) -> HandlerResult {
    let token: SignInToken =
        req.open(TOKEN_PURPOSE, req.field("SigninToken")).ok_or_else(|| denied(INVALID_LINK))?;
    let credentials =
        decrypt_token(req, &token.session_token).ok_or_else(|| denied(INVALID_LINK))?;
    let outcome = redeem(req, &token, credentials.account).await;
    if outcome.is_err() {
        audit::record_rejection(req, credentials.account, presented_identity(&credentials));
        req.cx.audit().note("signinTokenId", &token.id);
    }
    outcome
}

async fn redeem(req: &StepContext<'_>, token: &SignInToken, account: u64) -> HandlerResult {
    let (mut caller, session) = admit(req, account, &token.session_token, token.duration).await?;
    let now = session.authenticated;
    if token.issued > now + CLOCK_SKEW_MAX_MS
        || now.saturating_sub(token.issued) >= TOKEN_LIFETIME_MS
    {
        return Err(denied(INVALID_LINK).into());
    }
    let owner = hash(&[&session.entity, lineage_user(&session.lineage).unwrap_or_default()]);
    let assertion = format!("{:.32}/{}", hex::encode(owner), token.id);
    // The Raft group checks this too, but a replay must not use the principal's audit budget.
    if caller.state.resource(ResourceKind::UsedAssertion, &assertion).is_some() {
        return Err(denied(USED_LINK).into());
    }
    let issuer = before(req.field("Issuer"), ['?', '#']);
    audit::record_parameters(req, &[("issuer", &truncate_text(issuer))]);
    req.cx.audit().note("signinTokenId", &token.id);
    if req.parts.uri.path() != CONFIRM_PATH {
        let current = current_session(req).await;
        // A browser omits its cookie from another site's POST, image or frame.
        let is_embedded = req.header("sec-fetch-dest").is_some_and(|dest| dest != "document");
        if req.is_post() || is_embedded || !matches!(current, CurrentSession::Absent) {
            req.cx.audit().identify(&mut caller)?;
            audit::record_as(req, &browser::CREDENTIAL_VERIFICATION, "Success");
            return page(&ConfirmBrokered {
                current: current.arn(),
                new: Some(&caller.resolved.principal.arn),
                fields: &LINK_FIELDS.map(|name| (name, req.field(name))),
            });
        }
    }
    let console = &req.cluster.config.console;
    let next =
        destination::resolve(req.field("Destination"), |origin| console.is_own_origin(origin));
    let new = NewSession::prepare_brokered(req, &mut caller, &token.session_token, session, next)?;
    let step = FederatedSignIn { assertion, session: new.session.clone() };
    match req.commit(caller.account, SignInStep::FederatedSignIn(step)).await {
        Ok(Some(consistency_token)) => new.respond(req, consistency_token).await,
        Ok(None) => Err(denied(USED_LINK).into()),
        Err(error) if error.reason == Reason::LimitExceeded => {
            let message = "Too many sign-in links were used in the last 20 minutes.";
            Err(ServiceError::new(Reason::Overloaded, message).into())
        }
        Err(error) => Err(error.into()),
    }
}

/// The session that a browser already has.
enum CurrentSession {
    Absent,
    /// The browser is signed in as this ARN.
    Valid(String),
    /// The session is quarantined, or this node cannot verify it.
    Unknown,
}

impl CurrentSession {
    fn arn(&self) -> Option<&str> {
        if let Self::Valid(arn) = self { Some(arn) } else { None }
    }
}

async fn current_session(req: &StepContext<'_>) -> CurrentSession {
    let signed_in = session::authenticate(req).await;
    // Another site's link must not keep the session alive.
    req.take_cookies();
    match signed_in {
        Ok(signed_in) => CurrentSession::Valid(signed_in.caller.resolved.principal.arn.to_string()),
        Err(HandlerError::SignIn(
            SignInReason::NoSession | SignInReason::Idle | SignInReason::Ended,
        )) => CurrentSession::Absent,
        Err(_) => CurrentSession::Unknown,
    }
}

/// Serves `Action=logout`. Any site can link to it, so the user must confirm.
pub(super) async fn logout(req: &StepContext<'_>) -> HandlerResult {
    // Tools sign out before they sign in, because AWS does not replace a session. Only the
    // parameters of their link are used, whatever its host.
    let link = Url::parse(req.field("redirect_uri")).ok().filter(|url| url.path() == "/federation");
    if let Some(query) = link.as_ref().and_then(Url::query) {
        let fields = input::fields(query, &[]);
        let fields = LINK_FIELDS.map(|name| (name, fields.get(name).map_or("", String::as_str)));
        return Ok(redirect(&with_query("/federation?Action=login", &fields)));
    }
    match current_session(req).await {
        CurrentSession::Absent => Ok(redirect("/signin?why=out")),
        current => page(&ConfirmBrokered { current: current.arn(), new: None, fields: &[] }),
    }
}
