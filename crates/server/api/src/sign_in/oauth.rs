//! Serves `aws login`: OAuth's code flow with PKCE and `DPoP`, in the dialect of AWS's `signin`.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_audit::alarms::Rule;
use tidegate_authn::{Secret, Session as Credentials, pkce_challenge, verify_dpop};
use tidegate_console::sign_in::{Consent, Notice};
use tidegate_model::{
    AccountState, ids,
    resource::split_owned_name,
    sign_in::{AuthorizeCli, CliGrant, RotateGrant, SignInSession, SignInStep, TokenUse},
};
use tidegate_service::{Caller, ServiceError, check};

use super::{
    audit,
    reply::{
        self, HandlerResult, denied, fail_with, invalid, page, page_allowing, redirect, with_query,
    },
    request::{decrypt, hash},
    session::{self, Handle, SignedIn},
    step::StepContext,
};
use crate::ops::sign_in::device_name;

const AUTHORIZE_ACTION: &str = "signin:AuthorizeOAuth2Access";
const SAME_DEVICE: &str = "arn:aws:signin:::devtools/same-device";
const CROSS_DEVICE: &str = "arn:aws:signin:::devtools/cross-device";
/// The two grant types. A handle is sealed for its type.
const CODE: &str = "authorization_code";
const REFRESH: &str = "refresh_token";
/// The lifetime of credentials in milliseconds, as at AWS.
const CREDENTIALS_LIFETIME_MS: u64 = 900_000;

/// Authorizes `action` on the client's resource, as AWS does.
fn check_access(
    req: &StepContext<'_>,
    caller: &mut Caller,
    action: &str,
    client: &str,
) -> Result<(), ServiceError> {
    caller.context = req.condition_keys(req.region);
    audit::record_parameters(req, &[("clientId", client)]);
    let name = if client == SAME_DEVICE { "localhost" } else { "remote" };
    let resource = format!(
        "arn:{}:signin:{}:{}:oauth2/public-client/{name}",
        caller.state.partition(),
        req.region,
        caller.account
    );
    let hint = "(the managed policy SignInLocalDevelopmentAccess allows `aws login`)";
    check(caller, action, &resource).map_err(|error| error.with_hint(hint))
}

/// Validates an authorization request. Returns the port of a CLI on the browser's own device.
fn callback_port(req: &StepContext<'_>) -> Result<Option<u16>, ServiceError> {
    let uri = req.field("redirect_uri");
    let port = super::input::loopback_port(uri);
    let is_valid_redirect = match req.field("client_id") {
        SAME_DEVICE => port.is_some(),
        CROSS_DEVICE => uri == format!("{}/v1/sessions/confirmation", req.origin()),
        _ => false,
    };
    let has_challenge = req.field("code_challenge").len() == 43
        && matches!(req.field("code_challenge_method"), "SHA-256" | "S256");
    if is_valid_redirect
        && has_challenge
        && req.field("response_type") == "code"
        && (1..=128).contains(&req.field("state").len())
    {
        return Ok(port);
    }
    Err(invalid("This is not a valid `aws login` link for this console. No access was granted."))
}

/// Creates the CLI's session, which expires with the browser's, and returns its authorization code.
async fn grant(req: &StepContext<'_>, signed_in: SignedIn) -> Result<String, ServiceError> {
    let SignedIn { mut caller, session: browser, credentials, .. } = signed_in;
    check_access(req, &mut caller, AUTHORIZE_ACTION, req.field("client_id"))?;
    let id = ids::session_key_id(credentials.account, &req.cx.random_id());
    req.cx.audit().note("sessionId", &id);
    let mut session = SignInSession {
        id: id.clone(),
        sealed: Vec::new(),
        role: Vec::new(),
        parent: browser.id.clone(),
        ..browser.clone()
    };
    let template = Credentials {
        access_key_id: id,
        secret: Secret::new(String::new()),
        expires: 1,
        lineage: vec![session.lineage_entry(), browser.id.clone()],
        ..credentials
    };
    let code = Handle::new(req, template.account, &session);
    session.grant = Some(CliGrant {
        client: req.field("client_id").to_owned(),
        template: req.seal_token(&template)?,
        challenge: hash(&[req.field("code_challenge"), req.field("redirect_uri")]),
        current: hash(&[&code.secret]),
        rotated: req.now(),
        ..CliGrant::default()
    });
    let step = SignInStep::AuthorizeCli(AuthorizeCli { browser: browser.name(), session });
    req.commit(caller.account, step).await?.ok_or_else(|| denied("Your session has ended."))?;
    req.seal(CODE, &code)
}

fn consent_page(
    req: &StepContext<'_>,
    signed_in: &mut SignedIn,
    port: Option<u16>,
) -> HandlerResult {
    let SignedIn { caller, session, .. } = signed_in;
    let denial = check_access(req, caller, AUTHORIZE_ACTION, req.field("client_id")).err();
    let arn = &*caller.resolved.principal.arn;
    let device = device_name(req.user_agent());
    let current_url = req.parts.uri.path_and_query().map_or("", |current_url| current_url.as_str());
    let name = arn.rsplit_once('/').map_or("the root user", |(_, name)| name);
    let consent = Consent {
        name: &tidegate_audit::with_display_name(name, &session.display_name),
        arn,
        device: &format!("{device}, {}", req.address),
        port,
        hours: session.expires.saturating_sub(req.now()).div_ceil(3_600_000),
        session: &session.id,
        switch_user_url: &with_query("/signin", &[("next", current_url)]),
        error: &denial.as_ref().map_or_default(ToString::to_string),
    };
    match port {
        Some(port) => page_allowing(&consent, "form-action", &format!("http://127.0.0.1:{port}")),
        None => page(&consent),
    }
}

pub(super) async fn authorize(req: &StepContext<'_>) -> HandlerResult {
    let signed_in = session::identify(req).await;
    let port = callback_port(req)?;
    let mut signed_in = signed_in?;
    if signed_in.session.is_brokered() {
        // The grant would replace the lineage of the credentials.
        let message = "A session from a sign-in link cannot authorize `aws login`. Use the \
             credentials that created the link, or sign out and sign in with your password.";
        return Err(denied(message).into());
    }
    if !req.is_post() {
        return consent_page(req, &mut signed_in, port);
    }
    // The consent must be for the user whom the page named.
    if req.field("session") != signed_in.session.id {
        let error = invalid("The consent form belongs to another session.");
        return fail_with(error, consent_page(req, &mut signed_in, port));
    }
    let (uri, state) = (req.field("redirect_uri"), ("state", req.field("state")));
    if req.field("answer") != "yes" {
        let url =
            port.map_or("/".to_owned(), |_| with_query(uri, &[state, ("error", "access_denied")]));
        return fail_with(denied("The user declined the request."), Ok(redirect(&url)));
    }
    req.read_at_voter(signed_in.credentials.account).await?;
    let code = grant(req, signed_in).await?;
    if port.is_some() {
        return Ok(redirect(&with_query(uri, &[state, ("code", &code)])));
    }
    let pasted = STANDARD.encode(with_query("", &[state, ("code", &code)]).trim_start_matches('?'));
    page(&Notice {
        heading: "Paste this code into your own terminal",
        text: "Do not share this code. It can be used once and expires in five minutes.",
        secrets: &[pasted],
    })
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TokenRequest {
    client_id: String,
    grant_type: String,
    code: String,
    code_verifier: String,
    redirect_uri: String,
    refresh_token: String,
}

/// Returns an error with one of the codes that the AWS CLI has a message for.
fn sign_in_ended(code: &str) -> ServiceError {
    denied("Your session has expired. Sign in again.").with_detail("error", code)
}

/// A token request with a valid `DPoP` proof.
struct TokenExchange {
    request: TokenRequest,
    handle: Handle,
    /// The hash of the proof's key.
    key: Vec<u8>,
}

impl TokenExchange {
    fn is_code(&self) -> bool {
        self.request.grant_type == CODE
    }

    fn rejection(&self, state: &AccountState) -> ServiceError {
        let password = state
            .user_name(split_owned_name(&self.handle.session).0)
            .and_then(|user| state.password(user));
        sign_in_ended(match password {
            _ if self.is_code() => "AUTHCODE_EXPIRED",
            Some(password) if password.changed >= self.handle.time => "USER_CREDENTIALS_CHANGED",
            _ => "TOKEN_EXPIRED",
        })
    }

    /// Returns the response, or `None` if another request has rotated the token in the meantime.
    async fn run(&self, req: &StepContext<'_>) -> Result<Option<Value>, ServiceError> {
        let (Self { request, handle, key }, now) = (self, req.now());
        let state = req
            .read_at_voter(handle.account)
            .await?
            .ok_or_else(|| sign_in_ended("TOKEN_EXPIRED"))?;
        let session =
            state.sign_in_session(&handle.session, now).ok_or_else(|| self.rejection(&state))?;
        let is_holder = |grant: &&CliGrant| {
            grant.client == request.client_id
                && if self.is_code() {
                    grant.challenge
                        == hash(&[&pkce_challenge(&request.code_verifier), &request.redirect_uri])
                } else {
                    grant.key == *key
                }
        };
        let grant =
            session.grant.as_ref().filter(is_holder).ok_or_else(|| self.rejection(&state))?;
        let template = req.open_token(&grant.template).map_err(|_| self.rejection(&state))?;
        // The issue time stays that of the sign-in, so a refresh cannot evade a revocation by date.
        let credentials = Credentials {
            secret: Secret::new(format!("{:.40}", req.random_secret())),
            expires: session.expires.min(now + CREDENTIALS_LIFETIME_MS),
            ..template
        };
        let mut caller = session::caller(req, &credentials).map_err(|_| self.rejection(&state))?;
        let presented = hash(&[&handle.secret]);
        let usage = grant.classify(&presented, now);
        let is_reused = usage == TokenUse::Reused;
        if is_reused {
            req.cx.audit().exempt_from_limits();
        }
        req.cx.audit().identify(&mut caller)?;
        let allowed = check_access(req, &mut caller, "signin:CreateOAuth2Token", &grant.client);
        let arn = &*caller.resolved.principal.arn;
        if is_reused {
            return Err(self.revoke(req, &state, session, arn).await?);
        }
        allowed?;
        if usage == TokenUse::Duplicate {
            return Ok(
                decrypt(&handle.secret, &grant.last_response).and_then(|text| text.parse().ok())
            );
        }
        if usage == TokenUse::Retry {
            req.cx.audit().note("replacedUnusedToken", true);
        }
        let next = Handle::new(req, handle.account, session);
        let response = self.response(req, &credentials, &next, arn)?;
        let (previous, stored) = if self.is_code() {
            Default::default()
        } else {
            (presented, req.encrypt(&handle.secret, &response.to_string())?)
        };
        let from = grant.current.clone();
        let grant = CliGrant {
            key: key.clone(),
            current: hash(&[&next.secret]),
            previous,
            last_response: stored,
            ..grant.clone()
        };
        let step = SignInStep::RotateGrant(RotateGrant { session: session.name(), from, grant });
        Ok(req.commit(state.id(), step).await?.map(|_| response))
    }

    /// Ends a session whose code or refresh token was reused, and returns the error to report.
    async fn revoke(
        &self,
        req: &StepContext<'_>,
        state: &AccountState,
        session: &SignInSession,
        arn: &str,
    ) -> Result<ServiceError, ServiceError> {
        let error = self.rejection(state);
        req.cx.audit().note("revokedSessionId", &session.id);
        req.cx.audit().fail(&error.clone().into());
        req.commit(state.id(), SignInStep::End(session.name())).await?;
        let message = format!(
            "{} reused a {} of {arn}, which suggests that it was stolen; session {} was revoked",
            req.address, self.request.grant_type, session.id
        );
        req.api.audit_log.report(Rule::TokenReused, self.handle.account, message);
        Ok(error)
    }

    fn response(
        &self,
        req: &StepContext<'_>,
        credentials: &Credentials,
        next: &Handle,
        arn: &str,
    ) -> Result<Value, ServiceError> {
        // Unsigned: the client reads only `sub`, and receives the token from this endpoint over TLS
        // (OpenID Connect Core 3.1.3.7).
        let id_token = [json!({ "alg": "none" }), json!({ "iss": req.origin(), "sub": arn })]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()) + ".");
        let token = req.seal_token(credentials)?;
        Ok(json!({
            "accessToken": {
                "accessKeyId": credentials.access_key_id,
                "secretAccessKey": credentials.secret.expose(),
                "sessionToken": token,
            },
            "tokenType": "aws_sigv4",
            "expiresIn": (credentials.expires.saturating_sub(next.time) / 1_000).max(1),
            "refreshToken": req.seal(REFRESH, next)?,
            "idToken": self.is_code().then(|| id_token.concat()),
        }))
    }
}

pub(super) async fn token(req: &StepContext<'_>) -> HandlerResult {
    let request: TokenRequest = serde_json::from_slice(req.body)
        .map_err(|_| invalid("The request body is not a valid token request."))?;
    let handle: Handle = match &*request.grant_type {
        CODE => req.open(CODE, &request.code).ok_or_else(|| sign_in_ended("AUTHCODE_EXPIRED")),
        REFRESH => {
            req.open(REFRESH, &request.refresh_token).ok_or_else(|| sign_in_ended("TOKEN_EXPIRED"))
        }
        _ => Err(invalid(format!("grantType must be {CODE} or {REFRESH}."))),
    }?;
    req.note_account(handle.account);
    let url = format!("{}/v1/token", req.origin());
    let key = verify_dpop(req.header("dpop").unwrap_or_default(), &url, req.real_now() / 1_000);
    let key = key
        .ok_or_else(|| {
            invalid(format!(
                "The DPoP header does not contain a valid proof for {url}, or this device's \
                 clock is wrong."
            ))
        })?
        .to_vec();
    let exchange = TokenExchange { request, handle, key };
    // If a concurrent request rotates the token first, the second run returns its response, or
    // detects that this token has been invalidated.
    for _ in 0..2 {
        if let Some(response) = exchange.run(req).await? {
            return Ok(reply::json(&response));
        }
    }
    Err(sign_in_ended("TOKEN_EXPIRED").into())
}
