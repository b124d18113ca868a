//! Calls an OIDC provider's token and userinfo endpoints during a sign-in.
//!
//! Anyone can start a sign-in, so the provider's own errors go only to the account's audit log. The
//! access token is used for one request, and is never stored or sent to the browser.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{StatusCode, header};
use serde_json::Value;
use tidegate_audit::elide;
use tidegate_authn::{FederatedIdentity, Secret};
use tidegate_aws_protocol::percent_encode;
use tidegate_base::text::escape;
use tidegate_model::sign_in::{SecretMethod, SignInProvider};
use tidegate_net::egress::{Credentials, FetchError};
use tidegate_service::ServiceError;

use super::{SelectedProvider, pkce_verifier, rejected};
use crate::sign_in::{
    reply::{busy, denied, with_query},
    request::hash,
    step::StepContext,
};

/// Maximum size of a provider's error in an audit record. Failed sign-ins share a small budget.
const PROVIDER_ERROR_BYTES_MAX: usize = 512;
const TOKEN_FAILED: &str = "Your identity provider did not issue a token.";
const USERINFO_FAILED: &str = "Your identity provider did not supply your user information.";

type Response = http::Response<Vec<u8>>;

/// The failure of a call to a provider.
pub(super) struct Failure {
    /// The error that the user sees.
    error: ServiceError,
    /// The reason, for administrators. It can contain text from the provider.
    reason: Option<String>,
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        Self { error, reason: None }
    }
}

impl Failure {
    fn new(summary: &str, reason: String) -> Self {
        let advice = "Sign in again. Your administrator can find the reason in the audit log.";
        Self { error: denied(format!("{summary} {advice}")), reason: Some(reason) }
    }

    fn userinfo(reason: impl core::fmt::Display) -> Self {
        Self::new(USERINFO_FAILED, format!("userinfo endpoint: {reason}"))
    }

    /// Adds the reason to the request's audit record, and returns the error for the user.
    pub(super) fn record(self, req: &StepContext<'_>) -> ServiceError {
        if let Some(reason) = self.reason {
            req.cx.audit().note("providerError", elide(&escape(&reason), PROVIDER_ERROR_BYTES_MAX));
        }
        self.error
    }
}

/// The endpoints of the provider that a request refers to.
pub(super) struct Endpoints<'a> {
    pub(super) req: &'a StepContext<'a>,
    pub(super) selected: &'a SelectedProvider,
    /// The certificates that the account trusts besides those of the node's CAs.
    pub(super) thumbprints: &'a [String],
}

impl Endpoints<'_> {
    /// Sends one request. `fail` describes an endpoint that does not respond.
    async fn call(
        &self,
        url: &str,
        credentials: Credentials,
        fail: impl FnOnce(FetchError) -> Failure,
    ) -> Result<Response, Failure> {
        let Self { req, selected, thumbprints } = *self;
        let _permit = req.api.limits.sign_in_queue.code_exchange(req.address).ok_or_else(busy)?;
        let tenancy = req.api.tenancy(selected.state.id());
        let is_development = req.cx.is_development();
        let response =
            req.api.jwks.sign_in_request(tenancy, url, credentials, thumbprints, is_development);
        match response.await {
            Ok(response) => Ok(response),
            Err(FetchError::Throttled) => Err(busy().into()),
            Err(error) => Err(fail(error)),
        }
    }

    /// Exchanges the authorization code for an ID token and an access token.
    pub(super) async fn redeem(&self) -> Result<(String, Option<Secret>), Failure> {
        let (req, selected) = (self.req, self.selected);
        if req.field("code").is_empty() {
            // The browser relays these parameters, so they may not be the provider's.
            let error = join_error(req.field("error"), req.field("error_description"));
            let reason = format!("the browser returned without a code: {error}");
            return Err(Failure::new("Your identity provider did not sign you in.", reason));
        }
        let response = self.authenticate_and_redeem().await?;
        let tokens: Value = serde_json::from_slice(response.body())
            .map_err(|_| rejected("it is not valid JSON"))?;
        let member = |name| tokens.get(name).and_then(Value::as_str).map(str::to_owned);
        let id_token = member("id_token").ok_or_else(|| rejected("it has no ID token"))?;
        let access_token = member("access_token").map(Secret::new);
        if access_token.is_none() && !selected.provider.userinfo_url.is_empty() {
            return Err(Failure::userinfo("the token endpoint sent no access token"));
        }
        Ok((id_token, access_token))
    }

    /// Returns the token endpoint's successful response. Tries the provider's second method of
    /// client authentication if it rejects the first.
    async fn authenticate_and_redeem(&self) -> Result<Response, Failure> {
        let (req, SelectedProvider { state, id, provider, .. }) = (self.req, self.selected);
        let (secret, methods): (_, &[_]) = if provider.sealed_secret.is_empty() {
            (Vec::new(), &[ClientAuthentication::None])
        } else {
            let secret = req.cx.open_secret(state.id(), id, &provider.sealed_secret)?;
            (secret, ClientAuthentication::with_secret(provider.secret_method()))
        };
        let secret = String::from_utf8_lossy(&secret);
        let encoded = percent_encode(&secret);
        let basic = basic_credentials(&provider.client_id, &secret);
        let fail = |reason| Failure::new(TOKEN_FAILED, format!("token endpoint: {reason}"));
        let mut reasons = Vec::new();
        for &method in methods {
            let credentials = self.token_request(method, &secret);
            let response =
                self.call(&provider.token_url, credentials, |e| fail(e.to_string())).await?;
            if response.status() == StatusCode::OK {
                return Ok(response);
            }
            let error = describe_error(&response, &[&basic, &encoded, &secret]);
            reasons.push(format!("with {}, {error}", method.name()));
            if !rejects_client(&response) {
                break;
            }
        }
        Err(fail(reasons.join("; ")))
    }

    fn token_request(&self, method: ClientAuthentication, secret: &str) -> Credentials {
        let (req, client_id) = (self.req, self.selected.provider.client_id.as_str());
        let code_verifier = pkce_verifier(req, req.field("state"));
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", req.field("code")),
            ("redirect_uri", &self.selected.redirect_url),
            ("code_verifier", &code_verifier),
        ];
        let mut authorization = None;
        match method {
            ClientAuthentication::None => form.push(("client_id", client_id)),
            ClientAuthentication::Post => {
                form.extend([("client_id", client_id), ("client_secret", secret)]);
            }
            ClientAuthentication::Basic => {
                authorization = Some(format!("Basic {}", basic_credentials(client_id, secret)));
            }
        }
        Credentials { form: Some(with_query("", &form).split_off(1)), authorization }
    }

    /// Adds the claims from the userinfo endpoint to `identity`, if the provider is configured for
    /// that. `name` is the provider's URL without the scheme.
    ///
    /// Returns the response, sealed for `id_token`. The role selection form resubmits it, because
    /// that request has no access token.
    pub(super) async fn add_userinfo(
        &self,
        identity: &mut FederatedIdentity,
        name: &str,
        id_token: &str,
        access_token: Option<Secret>,
    ) -> Result<String, Failure> {
        let (req, SignInProvider { userinfo_url, .. }) = (self.req, &self.selected.provider);
        if userinfo_url.is_empty() {
            return Ok(String::new());
        }
        let purpose = format!("userinfo v1 {}", hex::encode(hash(&[id_token])));
        let json = match access_token {
            Some(token) => self.fetch_userinfo(userinfo_url, token.expose()).await?,
            None => req
                .open(&purpose, req.field("userinfo"))
                .ok_or_else(|| Failure::userinfo("the role selection form lacks its response"))?,
        };
        identity.add_userinfo(name, &json).map_err(Failure::userinfo)?;
        Ok(req.seal(&purpose, &json)?)
    }

    async fn fetch_userinfo(&self, url: &str, access_token: &str) -> Result<String, Failure> {
        let authorization = Some(format!("Bearer {access_token}"));
        let credentials = Credentials { form: None, authorization };
        let response = self.call(url, credentials, Failure::userinfo).await?;
        if response.status() != StatusCode::OK {
            return Err(Failure::userinfo(describe_error(&response, &[access_token])));
        }
        let content_type = header_text(&response, header::CONTENT_TYPE).to_ascii_lowercase();
        if content_type.starts_with("application/jwt") {
            return Err(Failure::userinfo(
                "signed or encrypted responses (application/jwt) are not supported; configure the \
                 client at the provider to receive JSON",
            ));
        }
        String::from_utf8(response.into_body()).map_err(Failure::userinfo)
    }
}

/// A method of client authentication (`OpenID` Connect Core, section 9).
#[derive(Clone, Copy)]
enum ClientAuthentication {
    None,
    Basic,
    Post,
}

impl ClientAuthentication {
    /// Returns the methods that a client with a secret tries, in order.
    fn with_secret(method: SecretMethod) -> &'static [Self] {
        match method {
            SecretMethod::Basic => &[Self::Basic],
            SecretMethod::Post => &[Self::Post],
            SecretMethod::BasicOrPost => &[Self::Basic, Self::Post],
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::None => "no client secret",
            Self::Basic => "client_secret_basic",
            Self::Post => "client_secret_post",
        }
    }
}

/// Encodes a client's credentials for HTTP Basic authentication (RFC 6749, section 2.3.1).
fn basic_credentials(client_id: &str, secret: &str) -> String {
    STANDARD.encode([client_id, secret].map(percent_encode).join(":"))
}

fn header_text(response: &Response, name: header::HeaderName) -> &str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns the `error` and `error_description` of a response (RFC 6749, section 5.2).
fn oauth_error(response: &Response) -> [String; 2] {
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    ["error", "error_description"]
        .map(|name| body.get(name).and_then(Value::as_str).unwrap_or_default().to_owned())
}

/// Returns `true` if the token endpoint rejected the client, and not its authorization code.
fn rejects_client(response: &Response) -> bool {
    let [code, _] = oauth_error(response);
    response.status() == StatusCode::UNAUTHORIZED
        || matches!(code.as_str(), "invalid_client" | "unauthorized_client")
}

fn join_error(code: &str, description: &str) -> String {
    match (code, description) {
        ("", "") => "no OAuth error".to_owned(),
        (_, "") => code.to_owned(),
        _ => format!("{code} ({description})"),
    }
}

/// Describes a failed response by its status and its OAuth error. Some providers quote the
/// credentials that they reject, so `secrets` are masked.
fn describe_error(response: &Response, secrets: &[&str]) -> String {
    let [code, description] = oauth_error(response);
    // A userinfo endpoint can report its error in this header alone (RFC 6750, section 3).
    let challenge = header_text(response, header::WWW_AUTHENTICATE);
    let mut error = if code.is_empty() && challenge.starts_with("Bearer ") {
        challenge.to_owned()
    } else {
        join_error(&code, &description)
    };
    for secret in secrets.iter().filter(|secret| !secret.is_empty()) {
        // The mask is one character, so that a short secret cannot make the text grow.
        error = error.replace(secret, "*");
    }
    format!("HTTP {}: {error}", response.status().as_u16())
}
