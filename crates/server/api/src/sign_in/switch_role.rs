//! Switches a browser session to a role, and back.
//!
//! The role's credentials come from an ordinary `AssumeRole` request of the principal that signed
//! in, so they end with its session. They are stored in that session's record, encrypted with a
//! secret in a second cookie. The session cookie cannot contain the secret: every response renews
//! that cookie, so a slow page in another tab would undo a switch.

use http::header;
use http_body_util::BodyExt as _;
use serde::{Deserialize, Serialize};
use tidegate_authn::Session as Credentials;
use tidegate_base::AccountId;
use tidegate_console::{
    sign_in::Notice,
    switch_role::{RoleLink, SwitchRolePage, SwitchedRole, complete_user_page, session_token},
};
use tidegate_model::{
    TargetResource,
    sign_in::{SetSessionRole, SignInStep},
};
use tidegate_policy::PrincipalKind;
use tidegate_service::{AssumeRole, Caller, Reason, ServiceError, assume_role, is_role_chaining};

use super::{
    audit, derived,
    input::is_local_path,
    reply::{HandlerResult, Reply, denied, fail_with, invalid, page, redirect},
    request::{Cookie, Request, decrypt},
    session::{self, SignedIn},
    step::StepContext,
};

const ROLE_COOKIE: &str = "role cookie v1";
const RECENT_COOKIE: &str = "recent roles v1";
const RECENT_ROLES_MAX: usize = 5;
/// The cookie of recent roles drops the oldest ones to stay within this size.
const RECENT_COOKIE_BYTES_MAX: usize = 2_048;
/// The default duration of `AssumeRole`, and the maximum for role chaining.
const DEFAULT_SESSION_SECONDS: u32 = 3_600;
/// The prefixes of the sign-in paths whose pages act as the signed-in user.
const USER_PATHS: [&str; 3] = ["/me/", "/v1/authorize", "/switchrole"];

/// The content of the role cookie.
#[derive(Deserialize, Serialize)]
struct RoleHandle {
    /// The ARN of the principal that signed in.
    user: String,
    link: RoleLink,
    partition: String,
    /// Decrypts the credentials in the session's record.
    secret: String,
    /// The time of the switch, in milliseconds since the Unix epoch.
    started: u64,
    has_ended: bool,
    /// Consistency tokens that cover the record and the role.
    tokens: [String; 2],
}

impl RoleHandle {
    /// Returns the cookie's content, unless another user has left it in the browser.
    fn from_cookie(req: &Request<'_>, user: &SignedIn) -> Option<Self> {
        let handle: Self = req.open(ROLE_COOKIE, req.cookie(Cookie::ROLE)?)?;
        (handle.user == user.arn()).then_some(handle)
    }

    /// Returns the role session, if it is valid in this node's current view.
    fn open(&self, req: &Request<'_>, user: &SignedIn) -> Option<RoleSession> {
        let state = req.account(user.credentials.account)?;
        let record = state.sign_in_session(&user.session.name(), req.now())?;
        let token = decrypt(&self.secret, &record.role)?;
        let credentials = req.open_token(&token).ok()?;
        let view = req.cluster.views.load();
        view.check_replayed(view.groups_of(AccountId::from_u64(credentials.account).ok()?)).ok()?;
        let caller = session::caller(req, &credentials).ok()?;
        let is_valid = !derived::lacks_required_mfa(req, &user.session, &credentials)
            && !derived::was_quarantined(req, &credentials, self.started);
        is_valid.then_some(RoleSession { caller, credentials, token })
    }

    fn role_arn(&self) -> String {
        format!("arn:{}:iam::{}:role/{}", self.partition, self.link.account, self.link.role)
    }
}

/// The credentials of the active role.
pub(super) struct RoleSession {
    pub(super) caller: Caller,
    pub(super) credentials: Credentials,
    pub(super) token: String,
}

/// Returns the role that the browser has switched to, with its session unless that has ended.
pub(super) async fn current(
    req: &Request<'_>,
    user: &SignedIn,
) -> Option<(SwitchedRole, Option<RoleSession>)> {
    let mut handle = RoleHandle::from_cookie(req, user)?;
    let mut session = if handle.has_ended { None } else { handle.open(req, user) };
    if session.is_none() && !handle.has_ended {
        // This node may not have received the switch yet.
        for token in &handle.tokens {
            req.wait_for(token).await;
        }
        session = handle.open(req, user);
        if session.is_none() {
            // The role must not return by itself, for example when a control is turned off.
            handle.has_ended = true;
            req.set_cookie(Cookie::ROLE, &req.seal(ROLE_COOKIE, &handle).unwrap_or_default());
        }
    }
    let mut recent = recent_roles(req, user);
    recent.retain(|other| !other.is_same_role(&handle.link));
    let is_active = session.is_some();
    Some((SwitchedRole { user: handle.user, link: handle.link, is_active, recent }, session))
}

/// Binds the forms of a page that acts as the signed-in user to that user, and shows the active
/// role on it. Returns any other response unchanged.
pub(super) async fn complete_page(req: &Request<'_>, reply: Reply) -> Reply {
    let content_type = reply.headers().get(header::CONTENT_TYPE);
    let is_user_page = USER_PATHS.iter().any(|path| req.parts.uri.path().starts_with(path))
        && content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    if !is_user_page {
        return reply;
    }
    let Some(user) = session::peek(req).await else { return reply };
    let role = current(req, &user).await.map(|(role, _)| role).filter(|role| role.is_active);
    let (parts, body) = reply.into_parts();
    let Ok(body) = body.collect().await;
    let html = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    Reply::from_parts(parts, complete_user_page(&html, user.arn(), role.as_ref()).into())
}

fn recent_roles(req: &Request<'_>, user: &SignedIn) -> Vec<RoleLink> {
    req.cookie(Cookie::RECENT_ROLES)
        .and_then(|cookie| req.open::<(String, Vec<RoleLink>)>(RECENT_COOKIE, cookie))
        .filter(|(owner, _)| owner == user.arn())
        .map_or_else(Vec::new, |(_, roles)| roles)
}

/// Returns the cookie of recent roles, with `link` as the latest.
fn with_recent_role(
    req: &Request<'_>,
    user: &SignedIn,
    link: &RoleLink,
) -> Result<String, ServiceError> {
    let mut roles = recent_roles(req, user);
    roles.retain(|other| !other.is_same_role(link));
    roles.insert(0, link.clone());
    roles.truncate(RECENT_ROLES_MAX);
    loop {
        let cookie = req.seal(RECENT_COOKIE, &(user.arn(), &roles))?;
        if cookie.len() <= RECENT_COOKIE_BYTES_MAX || roles.pop().is_none() {
            return Ok(cookie);
        }
    }
}

/// Returns the user's name, or the session name if a role has signed in.
fn session_name(caller: &Caller) -> &str {
    let principal = &caller.resolved.principal;
    let name = principal.username.as_deref().unwrap_or(&caller.reference.session);
    // A user name can be one character shorter than a session name.
    if name.len() < 2 { &principal.entity_id } else { name }
}

/// Returns the `AssumeRole` request for a role. If the caller is allowed to assume it, the request
/// has the role's path and maximum duration. Otherwise it contains only what the user entered,
/// because the user can read its audit record.
fn assume_request(
    req: &StepContext<'_>,
    caller: &Caller,
    account: u64,
    link: &RoleLink,
) -> AssumeRole {
    let entered = AssumeRole {
        role_arn: format!("arn:{}:iam::{account:012}:role/{}", caller.state.partition(), link.role),
        session_name: session_name(caller).to_owned(),
        duration_seconds: DEFAULT_SESSION_SECONDS,
        ..AssumeRole::default()
    };
    let complete = || {
        let state = req.account(account)?;
        let role = &state.role(link.name())?.value;
        let mut request = entered.clone();
        if !link.role.contains('/') {
            TargetResource::role(&state, &role.name).arn().clone_into(&mut request.role_arn);
        }
        if !is_role_chaining(caller, req.cx.now()) {
            request.duration_seconds = role.session_seconds_max;
        }
        let (view, key) = (req.cluster.views.load(), req.cluster.cluster_key());
        let caller = caller.without_check_log();
        let mut entropy = |bytes: &mut [u8]| req.cx.fill_random(bytes);
        let trial = assume_role(&view, &caller, &request, req.cx.now(), &mut entropy, key);
        trial.is_ok().then_some(request)
    };
    complete().unwrap_or(entered)
}

/// Returns the same error whether the account or the role is missing, or a policy denies.
fn not_assumable() -> ServiceError {
    denied("You cannot switch to this role. Check the following")
}

/// Calls `AssumeRole` as the signed-in user. Returns the session token and a consistency token.
async fn assume(
    req: &StepContext<'_>,
    user: &SignedIn,
    request: &AssumeRole,
) -> Result<(String, String), ServiceError> {
    let form = url::form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "AssumeRole")
        .append_pair("Version", "2011-06-15")
        .append_pair("RoleArn", &request.role_arn)
        .append_pair("RoleSessionName", &request.session_name)
        .append_pair("DurationSeconds", &request.duration_seconds.to_string())
        .finish();
    let response = (req.call_sts)(req.api, req.cx, (&user.credentials, &user.token), form);
    let response = response.await.map_err(ServiceError::internal)?;
    let token = session_token(&response).map_err(|error| match &*error.code {
        "AccessDenied" => denied(format!("AssumeRole was denied: {}", error.message)),
        "Throttling" => ServiceError::new(Reason::Overloaded, error.message),
        _ => invalid(error.message),
    })?;
    Ok((token, response.token))
}

/// Assumes the role, stores its credentials and redirects to `next`.
async fn switch_to(
    req: &StepContext<'_>,
    user: &SignedIn,
    entered: &RoleLink,
    next: &str,
) -> Result<Reply, ServiceError> {
    if req.field("signed_in_as") != user.arn() {
        return Err(invalid(
            "Another user has signed in since this form was opened. Check it and submit it again.",
        ));
    }
    if !entered.has_valid_role() {
        return Err(invalid("Enter the role’s name, such as Admin or team/Admin, not its ARN."));
    }
    let account = req.resolve_account(&entered.account).ok_or_else(not_assumable)?;
    let request = assume_request(req, &user.caller, account, entered);
    audit::record_parameters(req, &[("roleArn", &request.role_arn)]);
    req.cx.audit().note("SwitchFrom", user.arn());
    req.cx.audit().note("SwitchTo", &request.role_arn);
    let started = req.now();
    let (token, role_position) = assume(req, user, &request).await?;
    // Only a caller that the role trusts may learn that its account requires MFA.
    let credentials =
        Credentials::open(req.cluster.cluster_key(), &token, 0).map_err(ServiceError::internal)?;
    if derived::lacks_required_mfa(req, &user.session, &credentials) {
        return Err(denied("The role's account requires MFA, which this sign-in did not use."));
    }

    let mut link = RoleLink::from_arn(&request.role_arn).ok_or_else(not_assumable)?;
    link.color.clone_from(&entered.color);
    link.display_name.clone_from(&entered.display_name);
    if link.display_name.is_empty() && entered.account.contains(|c: char| c.is_ascii_alphabetic()) {
        link.display_name.clone_from(&entered.account);
    }
    if let Some(old) = RoleHandle::from_cookie(req, user).filter(|old| !old.has_ended) {
        req.cx.audit().note("replacedRoleArn", old.role_arn());
    }
    let (secret, recent) = (req.random_secret(), with_recent_role(req, user, &link)?);
    let role = req.encrypt(&secret, &token)?;
    let step = SignInStep::SetSessionRole(SetSessionRole { session: user.session.name(), role });
    let position = req.commit(user.caller.account, step).await?;
    let position = position.ok_or_else(|| invalid("Your session has ended."))?;
    let handle = RoleHandle {
        user: user.arn().to_owned(),
        link,
        partition: user.caller.state.partition().to_owned(),
        secret,
        started,
        has_ended: false,
        tokens: [position, role_position],
    };
    // Not `set_cookie`: the pipeline withholds this response if its record is not durable.
    let mut reply = redirect(next);
    Cookie::ROLE.set(reply.headers_mut(), &req.seal(ROLE_COOKIE, &handle)?);
    Cookie::RECENT_ROLES.set(reply.headers_mut(), &recent);
    Ok(reply)
}

/// Shows the form for a GET, and switches to the role for a POST.
pub(super) async fn switch(req: &StepContext<'_>) -> HandlerResult {
    let mut user = session::identify(req).await?;
    let refusal = match user.caller.resolved.principal.kind {
        PrincipalKind::Root => "The root user cannot assume roles. Sign in as an IAM user instead.",
        PrincipalKind::FederatedUser => "A session from GetFederationToken cannot assume roles.",
        _ => "",
    };
    if !refusal.is_empty() {
        let notice = Notice { heading: "You cannot switch roles", text: refusal, secrets: &[] };
        return fail_with(denied(refusal), page(&notice));
    }
    if req.is_post() {
        req.read_at_voter(user.credentials.account).await?;
        user.caller.revalidate(&req.cluster.views.load(), req.cx.now())?;
    }
    let link = RoleLink::parse(|name| req.field(name));
    let next = Some(req.field("redirect_uri")).filter(|path| is_local_path(path)).unwrap_or("/");
    let form = |error: &str, is_denied| {
        page(&SwitchRolePage {
            user: user.arn(),
            session_name: session_name(&user.caller),
            link: &link,
            redirect_uri: next,
            recent: &recent_roles(req, &user),
            error,
            is_denied,
        })
    };
    if !req.is_post() {
        return form("", false);
    }
    Box::pin(switch_to(req, &user, &link, next)).await.or_else(|error| {
        let form = match error.reason {
            Reason::AccessDenied => form(&not_assumable().message, true),
            Reason::ValidationError | Reason::Overloaded => form(&error.message, false),
            _ => return Err(error.into()),
        };
        fail_with(error, form)
    })
}

/// Returns to the signed-in user, and deletes the role's credentials.
pub(super) async fn exit(req: &StepContext<'_>) -> HandlerResult {
    // The browser leaves the role even if the home region is unreachable.
    req.set_cookie(Cookie::ROLE, "");
    let user = session::identify(req).await?;
    let no_role = || fail_with(invalid("The session has no role."), Ok(redirect("/")));
    let Some(handle) = RoleHandle::from_cookie(req, &user) else { return no_role() };
    let (account, session) = (user.caller.account, user.session.name());
    let state = req.read_at_voter(account.as_u64()).await?;
    let record = state.as_ref().and_then(|state| state.sign_in_session(&session, req.now()));
    // The cookie of an earlier switch must not write to the audit log of that role's account.
    if record.and_then(|record| decrypt(&handle.secret, &record.role)).is_none() {
        return no_role();
    }
    req.cx.audit().exempt_from_limits();
    audit::record_parameters(req, &[("roleArn", &handle.role_arn())]);
    req.cx.audit().note("SwitchFrom", handle.role_arn());
    req.cx.audit().note("SwitchTo", user.arn());
    let step = SignInStep::SetSessionRole(SetSessionRole { session, role: Vec::new() });
    match req.commit(account, step).await? {
        Some(_) => Ok(redirect("/")),
        None => no_role(),
    }
}
