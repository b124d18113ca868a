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
    resource::holder,
    sign_in::{Authorize, Grant, Rotate, Session, SignInStep},
};
use tidegate_service::{Caller, ServiceError, check, sign_in};

use super::{
    browser::{self, Handle, SignedIn, device_name},
    denied, internal, invalid,
    reply::{self, Outcome, page, page_allowing, redirect, with_query},
    request::{Request, decrypt, hash},
};
use tidegate_api::context;
use tidegate_audit_log::log;

const SAME_DEVICE: &str = "arn:aws:signin:::devtools/same-device";
const CROSS_DEVICE: &str = "arn:aws:signin:::devtools/cross-device";
/// The two grant types. A handle is sealed for its type.
const CODE: &str = "authorization_code";
const REFRESH: &str = "refresh_token";
/// Credentials last so many milliseconds, as at AWS.
const CREDENTIALS_MILLIS: u64 = 900_000;
/// The last refresh token gets the same answer for so many milliseconds: botocore refreshes without a lock.
const GRACE_MILLIS: u64 = 30_000;

/// Asks the caller's policies as AWS does.
fn may(
    r: &Request<'_>,
    caller: &mut Caller,
    action: &str,
    client: &str,
) -> Result<(), ServiceError> {
    caller.context = r.context(r.region);
    log::call::identify(r.cluster, caller)?;
    log::sign_in::parameters(&[("clientId", client)]);
    let name = if client == SAME_DEVICE { "localhost" } else { "remote" };
    let resource = format!(
        "arn:{}:signin:{}:{}:oauth2/public-client/{name}",
        caller.state.partition(),
        r.region,
        caller.account
    );
    check(caller, action, &resource).map_err(|mut error| {
        error
            .message
            .push_str(". The managed policy SignInLocalDevelopmentAccess allows `aws login`.");
        error
    })
}

/// Checks a request for authorization. Gives the port of a command line on the browser's own device.
fn port(r: &Request<'_>) -> Result<Option<u16>, ServiceError> {
    let uri = r.field("redirect_uri");
    let port =
        uri.strip_prefix("http://127.0.0.1:").and_then(|rest| rest.strip_suffix("/oauth/callback"));
    let port = port.filter(|port| !port.starts_with('+')).and_then(|port| port.parse().ok());
    let leads_home = match r.field("client_id") {
        SAME_DEVICE => port.is_some(),
        CROSS_DEVICE => uri == format!("{}/v1/sessions/confirmation", r.origin()),
        _ => false,
    };
    let has_challenge = r.field("code_challenge").len() == 43
        && matches!(r.field("code_challenge_method"), "SHA-256" | "S256");
    if leads_home
        && has_challenge
        && r.field("response_type") == "code"
        && (1..=128).contains(&r.field("state").len())
    {
        return Ok(port);
    }
    Err(invalid("This link was not made by `aws login` for this console. Nobody was let in."))
}

/// Begins the command line's session, and gives its code. It ends when the browser's would.
async fn grant(r: &Request<'_>, signed: SignedIn) -> Result<String, ServiceError> {
    let SignedIn { mut caller, session: browser, credentials, .. } = signed;
    may(r, &mut caller, "signin:AuthorizeOAuth2Access", r.field("client_id"))?;
    let id = ids::session_key_id(credentials.account, &context::draw(r.cluster));
    log::call::note("sessionId", &id);
    let mut session = Session {
        id: id.clone(),
        sealed: Vec::new(),
        parent: browser.id.clone(),
        ..browser.clone()
    };
    let template = Credentials {
        access_key_id: id,
        secret: Secret::new(String::new()),
        expires: 1,
        lineage: vec![session.mark(), browser.id.clone()],
        ..credentials
    };
    let code = Handle::new(r, template.account, &session);
    session.grant = Some(Grant {
        client: r.field("client_id").to_owned(),
        template: template.seal(&r.cluster.cluster_key, r.nonce()).map_err(internal)?,
        challenge: hash(&[r.field("code_challenge"), r.field("redirect_uri")]),
        current: hash(&[&code.secret]),
        rotated: r.now(),
        ..Grant::default()
    });
    r.commit(caller.account, SignInStep::Authorize(Authorize { browser: browser.name(), session }))
        .await?
        .ok_or_else(|| denied("Your session has ended."))?;
    r.seal(CODE, &code)
}

pub(super) async fn authorize(r: &Request<'_>) -> Outcome {
    let port = port(r)?;
    let mut signed = browser::signed_in(r).await?;
    // The click must be for the person whom the page named.
    if !r.is_post() || r.field("session") != signed.session.id {
        let refusal =
            may(r, &mut signed.caller, "signin:AuthorizeOAuth2Access", r.field("client_id")).err();
        let arn = &*signed.caller.resolved.principal.arn;
        let consent = Consent {
            name: arn.rsplit_once('/').map_or("the root user", |(_, name)| name),
            arn,
            device: &format!(
                "{}, {}",
                device_name(r.header("user-agent").unwrap_or_default()),
                r.address
            ),
            port,
            hours: signed.session.expires.saturating_sub(r.now()).div_ceil(3_600_000),
            session: &signed.session.id,
            other: &with_query(
                "/signin",
                &[("next", r.parts.uri.path_and_query().map_or("", |here| here.as_str()))],
            ),
            problem: refusal.as_ref().map_or("", |error| &error.message),
        };
        return port.map_or_else(
            || page(&consent),
            |port| page_allowing(&consent, "form-action", &format!("http://127.0.0.1:{port}")),
        );
    }
    let (uri, state) = (r.field("redirect_uri"), ("state", r.field("state")));
    if r.field("answer") != "yes" {
        return Ok(redirect(
            &port.map_or("/".to_owned(), |_| with_query(uri, &[state, ("error", "access_denied")])),
        ));
    }
    r.home(signed.credentials.account).await?;
    let code = r.recorded("signin:AuthorizeOAuth2Access", grant(r, signed)).await?;
    if port.is_some() {
        return Ok(redirect(&with_query(uri, &[state, ("code", &code)])));
    }
    let pasted = STANDARD.encode(with_query("", &[state, ("code", &code)]).trim_start_matches('?'));
    page(&Notice {
        heading: "Paste this code into your own terminal",
        text: "Give it to nobody. It works once, within five minutes.",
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

/// A refusal with one of the codes that the AWS CLI has a text for.
fn over(code: &str) -> ServiceError {
    denied("The sign-in has ended. Sign in again.").with("error", code)
}

/// A call of the token endpoint with a good proof.
struct Exchange {
    asked: TokenRequest,
    handle: Handle,
    /// The hash of the proof's key.
    key: Vec<u8>,
}

impl Exchange {
    fn is_code(&self) -> bool {
        self.asked.grant_type == CODE
    }

    fn refusal(&self, state: &AccountState) -> ServiceError {
        let password =
            state.name_of(holder(&self.handle.session).0).and_then(|user| state.password(user));
        over(match password {
            _ if self.is_code() => "AUTHCODE_EXPIRED",
            Some(password) if password.changed >= self.handle.time => "USER_CREDENTIALS_CHANGED",
            _ => "TOKEN_EXPIRED",
        })
    }

    /// Gives the answer, or `None` if another call has rotated the token meanwhile.
    async fn run(&self, r: &Request<'_>) -> Result<Option<Value>, ServiceError> {
        let (Self { asked, handle, key }, cluster, now) = (self, r.cluster, r.now());
        let state = r.home(handle.account).await?.ok_or_else(|| over("TOKEN_EXPIRED"))?;
        let session =
            state.sign_in_session(&handle.session, now).ok_or_else(|| self.refusal(&state))?;
        let is_holder = |grant: &&Grant| {
            grant.client == asked.client_id
                && if self.is_code() {
                    grant.challenge
                        == hash(&[&pkce_challenge(&asked.code_verifier), &asked.redirect_uri])
                } else {
                    grant.key == *key
                }
        };
        let grant = session.grant.as_ref().filter(is_holder).ok_or_else(|| self.refusal(&state))?;
        let template = sign_in::open(
            &cluster.views.load(),
            &cluster.cluster_key,
            &cluster.signing_keys,
            &grant.template,
        )
        .map_err(|_| self.refusal(&state))?;
        // The time of issue stays that of the sign-in: a refresh must not get around a revocation by date.
        let credentials = Credentials {
            secret: Secret::new(format!("{:.40}", r.draw())),
            expires: session.expires.min(now + CREDENTIALS_MILLIS),
            ..template
        };
        let mut caller = browser::caller(r, &credentials).map_err(|_| self.refusal(&state))?;
        let allowed = may(r, &mut caller, "signin:CreateOAuth2Token", &grant.client);
        let shown = hash(&[&handle.secret]);
        if shown == grant.previous && now <= grant.rotated + GRACE_MILLIS {
            allowed?;
            return Ok(decrypt(&handle.secret, &grant.answer).and_then(|text| text.parse().ok()));
        }
        let arn = &*caller.resolved.principal.arn;
        if shown != grant.current {
            r.commit(state.id(), SignInStep::End(session.name())).await?;
            let message = format!(
                "{} showed a used {} of {arn}: two parties had it, so the session {} was ended",
                r.address, asked.grant_type, session.id
            );
            log::report(cluster, Rule::TokenReused, handle.account, message);
            return Err(self.refusal(&state));
        }
        allowed?;
        let next = Handle::new(r, handle.account, session);
        let answer = self.answer(r, &credentials, &next, arn)?;
        let (previous, kept) = if self.is_code() {
            Default::default()
        } else {
            (shown.clone(), r.encrypt(&handle.secret, &answer.to_string())?)
        };
        let grant = Grant {
            key: key.clone(),
            current: hash(&[&next.secret]),
            previous,
            answer: kept,
            ..grant.clone()
        };
        let rotated = r
            .commit(
                state.id(),
                SignInStep::Rotate(Rotate { session: session.name(), from: shown, grant }),
            )
            .await?;
        Ok(rotated.map(|_| answer))
    }

    fn answer(
        &self,
        r: &Request<'_>,
        credentials: &Credentials,
        next: &Handle,
        arn: &str,
    ) -> Result<Value, ServiceError> {
        // The client reads only `sub`, and has the token from this endpoint over TLS (OpenID Connect Core 3.1.3.7).
        let id_token = [json!({ "alg": "none" }), json!({ "iss": r.origin(), "sub": arn })]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()) + ".");
        let token = credentials.seal(&r.cluster.cluster_key, r.nonce()).map_err(internal)?;
        Ok(json!({
            "accessToken": {
                "accessKeyId": credentials.access_key_id,
                "secretAccessKey": credentials.secret.expose(),
                "sessionToken": token,
            },
            "tokenType": "aws_sigv4",
            "expiresIn": (credentials.expires.saturating_sub(next.time) / 1_000).max(1),
            "refreshToken": r.seal(REFRESH, next)?,
            "idToken": self.is_code().then(|| id_token.concat()),
        }))
    }
}

pub(super) async fn token(r: &Request<'_>) -> Outcome {
    let asked: TokenRequest = serde_json::from_slice(r.body)
        .map_err(|_| invalid("The body is no request for a token."))?;
    let handle: Handle = match &*asked.grant_type {
        CODE => r.open(CODE, &asked.code).ok_or_else(|| over("AUTHCODE_EXPIRED")),
        REFRESH => r.open(REFRESH, &asked.refresh_token).ok_or_else(|| over("TOKEN_EXPIRED")),
        _ => Err(invalid(format!("grantType is {CODE} or {REFRESH}."))),
    }?;
    let url = format!("{}/v1/token", r.origin());
    let key = verify_dpop(
        r.header("dpop").unwrap_or_default(),
        &url,
        r.cluster.platform.real_wall().0 / 1_000,
    );
    let key = key
        .ok_or_else(|| {
            invalid(format!(
                "The header DPoP holds no proof for {url}, or the clock of this device is wrong."
            ))
        })?
        .to_vec();
    let exchange = Exchange { asked, handle, key };
    let exchanged = async {
        for _ in 0..2 {
            if let Some(answer) = exchange.run(r).await? {
                return Ok(answer);
            }
        }
        Err(over("TOKEN_EXPIRED"))
    };
    Ok(reply::json(&r.recorded("signin:CreateOAuth2Token", exchanged).await?))
}
