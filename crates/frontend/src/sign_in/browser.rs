//! A browser's session: its cookie, its start and its end.
//!
//! The cookie holds no credentials. It holds the secret that decrypts them in the session's record, so
//! neither a cookie at another door nor a copy of the records lets anybody in.

use serde::{Deserialize, Serialize};
use tidegate_authn::Session as Credentials;
use tidegate_model::sign_in::{Session, SignInStep};
use tidegate_policy::{AccountId, UnixMillis};
use tidegate_service::{Caller, Reason, ServiceError, sign_in};

use super::{
    internal,
    reply::{self, Outcome, Stop},
    request::{Cookie, Request, decrypt},
};
use crate::aws::GLOBAL;
use tidegate_audit_log::log;

/// A session ends so many milliseconds after its person's last act (PCI DSS 8.2.8).
const IDLE_MILLIS_MAX: u64 = 15 * 60_000;
const SESSION_COOKIE: &str = "session cookie v1";
const NEXT_COOKIE: &str = "next page v1";

/// The content of a session cookie, an authorization code or a refresh token.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Handle {
    pub(super) account: u64,
    pub(super) session: String,
    pub(super) secret: String,
    /// The time at which it was given out.
    pub(super) time: u64,
    /// A consistency token that covers the session.
    pub(super) token: String,
}

impl Handle {
    pub(super) fn new(r: &Request<'_>, account: u64, session: &Session) -> Self {
        Self {
            account,
            session: session.name(),
            secret: r.draw(),
            time: r.now(),
            token: String::new(),
        }
    }
}

/// A visitor with a good cookie.
pub(super) struct SignedIn {
    pub(super) caller: Caller,
    pub(super) session: Session,
    pub(super) credentials: Credentials,
    pub(super) token: String,
}

/// Names a browser for people: `Firefox on Linux`.
pub(crate) fn device_name(user_agent: &str) -> String {
    let find = |all: &[(&str, &'static str)]| {
        all.iter().find(|(mark, _)| user_agent.contains(mark)).map(|(_, name)| *name)
    };
    let browser = find(&[
        ("Firefox/", "Firefox"),
        ("Edg/", "Edge"),
        ("Chrome/", "Chrome"),
        ("Safari/", "Safari"),
    ])
    .unwrap_or("A browser");
    let system = find(&[
        ("Android", "Android"),
        ("iPhone", "iOS"),
        ("Windows", "Windows"),
        ("Mac OS", "macOS"),
        ("Linux", "Linux"),
    ]);
    system.map_or(browser.to_owned(), |system| format!("{browser} on {system}"))
}

fn handle(r: &Request<'_>) -> Option<Handle> {
    r.open(SESSION_COOKIE, r.cookie(Cookie::SESSION)?)
}

/// The caller of credentials, for calls of IAM.
pub(super) fn caller(r: &Request<'_>, credentials: &Credentials) -> Result<Caller, ServiceError> {
    sign_in::caller(&r.cluster.views.load(), credentials, UnixMillis(r.now()), r.context(GLOBAL))
}

async fn open(r: &Request<'_>, handle: &Handle) -> Result<SignedIn, Stop> {
    let (cluster, ended) = (r.cluster, || Stop::SignIn("ended"));
    cluster.check_ready()?;
    super::wait_for(cluster, &handle.token).await;
    let state = r.state(handle.account).ok_or_else(ended)?;
    let session = state.sign_in_session(&handle.session, r.now()).ok_or_else(ended)?.clone();
    let token = decrypt(&handle.secret, &session.sealed).ok_or_else(ended)?;
    let credentials =
        sign_in::open(&cluster.views.load(), &cluster.cluster_key, &cluster.signing_keys, &token)
            .map_err(|_| ended())?;
    match caller(r, &credentials) {
        Ok(caller) => Ok(SignedIn { caller, session, credentials, token }),
        Err(error) if error.reason == Reason::Quarantined => Err(error.into()),
        Err(_) => Err(ended()),
    }
}

/// Checks the visitor's cookie and renews it. The time of the last act is in the cookie, so a region
/// that is cut off keeps its sessions.
pub(super) async fn signed_in(r: &Request<'_>) -> Result<SignedIn, Stop> {
    let handle = handle(r).ok_or(Stop::SignIn(""))?;
    if r.now().abs_diff(handle.time) > IDLE_MILLIS_MAX {
        return Err(Stop::SignIn("idle"));
    }
    let signed = open(r, &handle).await?;
    r.set_cookie(Cookie::SESSION, &r.seal(SESSION_COOKIE, &Handle { time: r.now(), ..handle })?);
    Ok(signed)
}

/// Keeps the page that a sign-in leads to. Only a path of this console is kept.
pub(super) fn remember_next(r: &Request<'_>) -> Result<(), ServiceError> {
    let next = r.field("next");
    let is_plain = next.len() < 2_048 && next.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
    if is_plain && next.starts_with('/') && !next.starts_with("//") {
        r.set_cookie(Cookie::NEXT, &r.seal(NEXT_COOKIE, &next)?);
    }
    Ok(())
}

/// A session that the log has yet to accept.
pub(super) struct Beginning {
    pub(super) session: Session,
    credentials: Credentials,
    handle: Handle,
}

impl Beginning {
    /// Ties credentials to a new session. `who` names its owner and her factor.
    pub(super) fn new(
        r: &Request<'_>,
        mut credentials: Credentials,
        who: Session,
    ) -> Result<Self, ServiceError> {
        let mut session = Session {
            id: credentials.access_key_id.clone(),
            authenticated: r.now(),
            expires: credentials.expires,
            address: r.address.to_string(),
            user_agent: r.header("user-agent").unwrap_or_default().chars().take(200).collect(),
            ..who
        };
        credentials.lineage = vec![session.mark()];
        let handle = Handle::new(r, credentials.account, &session);
        let token = credentials.seal(&r.cluster.cluster_key, r.nonce()).map_err(internal)?;
        session.sealed = r.encrypt(&handle.secret, &token)?;
        Ok(Self { session, credentials, handle })
    }

    /// Records the sign-in, and only then gives the cookie. `token` covers the session.
    pub(super) async fn welcome(self, r: &Request<'_>, token: String) -> Outcome {
        let next: String = r
            .cookie(Cookie::NEXT)
            .and_then(|next| r.open(NEXT_COOKIE, next))
            .unwrap_or("/".to_owned());
        let mut caller = caller(r, &self.credentials)?;
        let page = format!("{}{}", r.origin(), next.split('?').next().unwrap_or_default());
        let noted =
            async { log::sign_in::succeeded(r.cluster, &mut caller, &page, &self.session.factor) };
        r.recorded("signin:ConsoleLogin", noted).await?;
        // The browser forgets its last session now. One of another account ends by idling.
        if let Some(old) = handle(r).filter(|old| old.account == self.handle.account)
            && open(r, &old).await.is_ok()
        {
            r.commit(caller.account, SignInStep::End(old.session)).await?;
        }
        r.set_cookie(Cookie::SESSION, &r.seal(SESSION_COOKIE, &Handle { token, ..self.handle })?);
        r.set_cookie(Cookie::NEXT, "");
        Ok(reply::redirect(&next))
    }
}

pub(super) async fn sign_out(r: &Request<'_>) -> Outcome {
    r.set_cookie(Cookie::SESSION, "");
    if let Some(handle) = handle(r)
        && let Ok(mut signed) = open(r, &handle).await
    {
        r.home(handle.account).await?;
        r.commit(
            AccountId::from_u64(handle.account).map_err(internal)?,
            SignInStep::End(handle.session),
        )
        .await?;
        r.recorded("signin:ConsoleLogout", async {
            log::call::identify(r.cluster, &mut signed.caller)
        })
        .await?;
    }
    Ok(reply::redirect("/signin?why=out"))
}
