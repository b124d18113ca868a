//! Browser sessions: the cookie, its creation and sign-out.
//!
//! The cookie contains no credentials, only the secret that decrypts them in the session's record.
//! So neither a cookie presented to another front end nor a copy of the records grants access.

use serde::{Deserialize, Serialize};
use tidegate_authn::Session as Credentials;
use tidegate_aws_protocol::GLOBAL_REGION;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_console::IDENTITY_FIELD;
use tidegate_model::sign_in::{SignInSession, SignInStep};
use tidegate_service::{Caller, Reason, ServiceError, sign_in};

use super::{
    audit, derived,
    reply::{HandlerError, HandlerResult, SignInReason, fail_with, invalid, redirect},
    request::{Cookie, Request, decrypt},
    step::StepContext,
};
use crate::text::before;

/// A session ends this many milliseconds after the user's last action (PCI DSS 8.2.8).
const IDLE_TIMEOUT_MS: u64 = 15 * 60_000;
const SESSION_COOKIE: &str = "session cookie v1";
const NEXT_COOKIE: &str = "next page v1";

/// The content of a session cookie, an authorization code or a refresh token.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Handle {
    pub(super) account: u64,
    pub(super) session: String,
    pub(super) secret: String,
    /// When it was issued.
    pub(super) time: u64,
    /// A consistency token that covers the session.
    pub(super) token: String,
}

impl Handle {
    pub(super) fn new(req: &Request<'_>, account: u64, session: &SignInSession) -> Self {
        Self {
            account,
            session: session.name(),
            secret: req.random_secret(),
            time: req.now(),
            token: String::new(),
        }
    }

    fn from_cookie(req: &Request<'_>) -> Option<Self> {
        req.open(SESSION_COOKIE, req.cookie(Cookie::SESSION)?)
    }
}

/// A user with a valid session cookie.
pub(super) struct SignedIn {
    pub(super) caller: Caller,
    pub(super) session: SignInSession,
    pub(super) credentials: Credentials,
    pub(super) token: String,
}

impl SignedIn {
    /// Returns the ARN of the principal that signed in.
    pub(super) fn arn(&self) -> &str {
        &self.caller.resolved.principal.arn
    }
}

/// Returns the caller that `credentials` represent in IAM requests.
pub(super) fn caller(req: &Request<'_>, credentials: &Credentials) -> Result<Caller, ServiceError> {
    let keys = req.condition_keys(GLOBAL_REGION);
    sign_in::caller(&req.cluster.views.load(), credentials, UnixMillis(req.now()), keys)
}

async fn open(req: &Request<'_>, handle: &Handle) -> Result<SignedIn, HandlerError> {
    let (cluster, ended) = (req.cluster, || HandlerError::SignIn(SignInReason::Ended));
    cluster.check_ready()?;
    if let Ok(account) = AccountId::from_u64(handle.account) {
        let view = cluster.views.load();
        view.check_replayed(view.groups_of(account))?;
        cluster.check_not_stuck(&view.groups_of(account))?;
        view.check_supported(account)?;
    }
    req.wait_for(&handle.token).await;
    let state = req.account(handle.account).ok_or_else(ended)?;
    let session = state.sign_in_session(&handle.session, req.now()).ok_or_else(ended)?.clone();
    let token = decrypt(&handle.secret, &session.sealed).ok_or_else(ended)?;
    let credentials = req.open_token(&token).map_err(|_| ended())?;
    let checked = caller(req, &credentials).and_then(|caller| {
        if session.is_brokered() {
            sign_in::check_brokered(&cluster.views.load(), &caller, UnixMillis(req.now()))?;
        }
        Ok(caller)
    });
    let has_ended = session.is_brokered()
        && (derived::lacks_required_mfa(req, &session, &credentials)
            || derived::was_barred(req, &credentials, session.authenticated)
            || derived::was_quarantined(req, &credentials, session.authenticated));
    match checked {
        Ok(_) if has_ended => Err(ended()),
        Ok(caller) => Ok(SignedIn { caller, session, credentials, token }),
        Err(error) if error.reason == Reason::Quarantined => Err(error.into()),
        Err(_) => Err(ended()),
    }
}

/// Verifies and renews the session cookie. The time of the last action is in the cookie, so
/// sessions keep working in a partitioned region.
pub(super) async fn authenticate(req: &Request<'_>) -> Result<SignedIn, HandlerError> {
    let handle = Handle::from_cookie(req).ok_or(HandlerError::SignIn(SignInReason::NoSession))?;
    if req.now().abs_diff(handle.time) > IDLE_TIMEOUT_MS {
        return Err(HandlerError::SignIn(SignInReason::Idle));
    }
    let signed_in = open(req, &handle).await?;
    req.set_cookie(
        Cookie::SESSION,
        &req.seal(SESSION_COOKIE, &Handle { time: req.now(), ..handle })?,
    );
    Ok(signed_in)
}

/// Like [`authenticate`], without renewing the cookie.
pub(super) async fn peek(req: &Request<'_>) -> Option<SignedIn> {
    let is_recent = |handle: &Handle| req.now().abs_diff(handle.time) <= IDLE_TIMEOUT_MS;
    open(req, &Handle::from_cookie(req).filter(is_recent)?).await.ok()
}

/// Rejects a form that was rendered for another user, who has been replaced in another tab.
pub(super) fn check_form_identity(req: &Request<'_>, caller: &Caller) -> Result<(), ServiceError> {
    let rendered_for = req.field(IDENTITY_FIELD);
    if rendered_for.is_empty() || *rendered_for == *caller.resolved.principal.arn {
        return Ok(());
    }
    Err(invalid("Another user has signed in since this form was opened. Nothing was changed."))
}

/// Like [`authenticate`], and attributes a POST's audit record to the user.
pub(super) async fn identify(req: &StepContext<'_>) -> Result<SignedIn, HandlerError> {
    if !req.is_post() {
        return authenticate(req).await;
    }
    if let Some(handle) = Handle::from_cookie(req) {
        req.note_account(handle.account);
    }
    let mut signed_in = authenticate(req).await?;
    req.cx.audit().identify(&mut signed_in.caller)?;
    Ok(signed_in)
}

/// Stores the page to show after the sign-in, if it is a path of this console.
pub(super) fn remember_next(req: &Request<'_>) -> Result<(), ServiceError> {
    if let Some(next) = req.next_page() {
        req.set_cookie(Cookie::NEXT, &req.seal(NEXT_COOKIE, &next)?);
    }
    Ok(())
}

/// A session that has not been committed yet.
pub(super) struct NewSession {
    pub(super) session: SignInSession,
    account: AccountId,
    handle: Handle,
    /// The page to redirect to.
    next: String,
}

impl NewSession {
    /// Binds credentials to a new session, and describes the request as a successful sign-in.
    /// `owner` specifies the session's user and MFA device.
    pub(super) fn prepare(
        req: &StepContext<'_>,
        mut credentials: Credentials,
        owner: SignInSession,
    ) -> Result<Self, ServiceError> {
        let mut session = SignInSession {
            id: credentials.access_key_id.clone(),
            authenticated: req.now(),
            expires: credentials.expires,
            address: req.address.to_string(),
            user_agent: tidegate_audit::elide(req.user_agent(), 200),
            ..owner
        };
        // Once the credentials refer to the session, they resolve only after it is committed.
        credentials.lineage.clear();
        let mut caller = caller(req, &credentials)?;
        credentials.lineage.push(session.lineage_entry());
        let handle = Handle::new(req, credentials.account, &session);
        let token = req.seal_token(&credentials)?;
        session.sealed = req.encrypt(&handle.secret, &token)?;
        let next = req.cookie(Cookie::NEXT).and_then(|next| req.open(NEXT_COOKIE, next));
        let next = req.next_page().map(str::to_owned).or(next);
        let next: String = next.unwrap_or_else(|| "/".to_owned());
        let path = before(&next, ['?']);
        audit::record_success(req, &mut caller, path, &session.factor)?;
        if !session.reason.is_empty() {
            req.cx.audit().note("signInReason", &session.reason);
        }
        Ok(Self { session, account: caller.account, handle, next })
    }

    /// Like [`Self::prepare`], for a brokered session. It uses the session token `token` as it is.
    pub(super) fn prepare_brokered(
        req: &StepContext<'_>,
        caller: &mut Caller,
        token: &str,
        mut session: SignInSession,
        next: String,
    ) -> Result<Self, ServiceError> {
        let handle = Handle::new(req, caller.account.as_u64(), &session);
        session.sealed = req.encrypt(&handle.secret, token)?;
        let path = before(&next, ['?', '#']);
        audit::record_success(req, caller, path, &session.factor)?;
        req.cx.audit().note("sessionId", &session.id);
        Ok(Self { session, account: caller.account, handle, next })
    }

    /// Returns the response for the committed session, which `token` covers.
    pub(super) async fn respond(self, req: &StepContext<'_>, token: String) -> HandlerResult {
        // The new cookie replaces the browser's previous one. A session that is not ended here,
        // such as one in another account, ends when it has been idle.
        if let Some(old) = Handle::from_cookie(req).filter(|old| old.account == self.handle.account)
            && let Ok(SignedIn { session, .. }) = open(req, &old).await
        {
            req.cx.audit().note("replacedSessionId", session.id);
            // The sign-in is committed, and must not be recorded as a failure.
            if let Err(error) = req.commit(self.account, SignInStep::End(old.session)).await {
                tracing::warn!(%error, "failed to end a browser's previous session");
            }
        }
        // Not `set_cookie`: the pipeline withholds this response if its record is not durable.
        let mut reply = redirect(&self.next);
        let cookie = req.seal(SESSION_COOKIE, &Handle { token, ..self.handle })?;
        Cookie::SESSION.set(reply.headers_mut(), &cookie);
        req.set_cookie(Cookie::NEXT, "");
        Ok(reply)
    }
}

pub(super) async fn sign_out(req: &StepContext<'_>) -> HandlerResult {
    req.set_cookie(Cookie::SESSION, "");
    if req.cookie(Cookie::ROLE).is_some() {
        req.set_cookie(Cookie::ROLE, "");
    }
    let signed_out = || Ok(redirect("/signin?why=out"));
    let Some(handle) = Handle::from_cookie(req) else {
        return fail_with(SignInReason::NoSession.error(), signed_out());
    };
    req.note_account(handle.account);
    let Ok(SignedIn { mut caller, .. }) = open(req, &handle).await else {
        return fail_with(SignInReason::Ended.error(), signed_out());
    };
    // Without a quorum the request can be repeated at will, so it is exempt only afterwards.
    req.read_at_voter(handle.account).await?;
    req.cx.audit().exempt_from_limits();
    req.cx.audit().identify(&mut caller)?;
    match req.commit(caller.account, SignInStep::End(handle.session)).await? {
        Some(_) => signed_out(),
        None => fail_with(SignInReason::Ended.error(), signed_out()),
    }
}
