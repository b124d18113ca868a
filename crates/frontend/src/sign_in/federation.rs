//! Signs users in through an identity provider, with OIDC's code flow or with SAML.
//!
//! A request id is derived from the browser's cookie, so a response is valid only in the browser
//! that requested it. The account's Raft group accepts each assertion once.

use std::{future::ready, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use tidegate_api::ops::sign_in::providers::{find_in_iam, redirect_url};
use tidegate_audit::{Identity, cut};
use tidegate_authn::{IdentityToken, SamlExpected, SamlMetadata, pkce_challenge, verify_saml};
use tidegate_aws_protocol::percent_encoded;
use tidegate_cluster::Cluster;
use tidegate_console::sign_in::{Providers, Roles};
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    resource::Body,
    sign_in::{Federated, Provider, Session, SignInStep},
};
use tidegate_net::egress::{FetchError, Post};
use tidegate_policy::UnixMillis;
use tidegate_service::{AssumeFederated, AssumedRole, ServiceError, Vouched, assume_federated};

use super::{
    audit::{self, Failure},
    reply::{Outcome, busy, denied, invalid, page, redirect, with_query},
    request::hash,
    session::NewSession,
    step::Step,
};

/// How long a user may spend at the identity provider, in milliseconds.
const REQUEST_MILLIS: u64 = 10 * 60_000;
/// Maximum number of roles that are evaluated for one sign-in.
const OFFERED_MAX: usize = 200;
const ALREADY_USED: &str = "This answer of your identity provider was used before. Sign in again.";
const NO_ROLE: &str = "Your identity provider knows you, but no role of this account trusts you. \
    Ask an administrator.";

/// The identity provider that a request refers to.
struct Chosen {
    state: Arc<AccountState>,
    name: String,
    /// The id that its secret is sealed for.
    id: String,
    provider: Provider,
    redirect_url: String,
}

/// A verified response of an identity provider.
struct Assertion<'a> {
    claims: Vouched<'a>,
    id: &'a str,
    session_name: &'a str,
    /// The ARNs of the roles that it may grant.
    roles: Vec<String>,
    is_unsolicited: bool,
    /// The path and fields with which the role selection form resubmits the response.
    resubmit: (&'a str, &'a [(&'a str, &'a str)]),
}

fn rejected(why: impl core::fmt::Display) -> ServiceError {
    denied(format!("The answer of your identity provider was refused: {why}."))
}

impl Chosen {
    fn find(r: &Step<'_>, state: &Arc<AccountState>, name: &str) -> Option<Self> {
        let (resource, provider) =
            state.sign_in_providers().find(|(resource, _)| resource.name == name)?;
        let redirect_url = redirect_url(&r.origin(), state.id(), name, provider);
        Some(Self {
            state: Arc::clone(state),
            name: name.to_owned(),
            id: resource.id.clone(),
            provider: provider.clone(),
            redirect_url,
        })
    }

    /// Returns the provider that the path ends with. Forwards to a voter of its account.
    async fn of_path(r: &Step<'_>) -> Result<Self, ServiceError> {
        let unknown = || invalid("No identity provider answers to this address.");
        let mut parts = r.parts.uri.path().rsplit('/');
        let (name, account) = parts
            .next()
            .zip(parts.next().and_then(|text| text.parse().ok()))
            .ok_or_else(unknown)?;
        r.read_at_voter(account)
            .await?
            .and_then(|state| Self::find(r, &state, name))
            .ok_or_else(unknown)
    }

    /// Returns SAML's request id, which is also OIDC's state and nonce.
    fn request_id(&self, r: &Step<'_>, time: u64) -> String {
        format!(
            "_{time}_{}",
            hex::encode(r.flow_hash(&["request", &self.redirect_url, &time.to_string()]))
        )
    }

    fn check_request(&self, r: &Step<'_>, id: &str) -> Result<(), ServiceError> {
        let time = id.split('_').nth(1).and_then(|time| time.parse().ok()).unwrap_or_default();
        if r.cluster.platform.real_wall().0.abs_diff(time) < REQUEST_MILLIS
            && hash(&[id]) == hash(&[&self.request_id(r, time)])
        {
            return Ok(());
        }
        Err(rejected("this browser has not asked for it in the last ten minutes"))
    }

    /// Returns the URL that starts a new request at the provider.
    fn request_url(&self, r: &Step<'_>) -> String {
        let (Provider { sign_in_url, client_id, issuer, .. }, now) =
            (&self.provider, r.cluster.platform.real_wall());
        let (id, back) = (self.request_id(r, now.0), &self.redirect_url);
        if !issuer.is_empty() {
            let challenge = pkce_challenge(&verifier(r, &id));
            return with_query(
                sign_in_url,
                &[
                    ("response_type", "code"),
                    ("scope", "openid"),
                    ("client_id", client_id),
                    ("redirect_uri", back),
                    ("state", &id),
                    ("nonce", &id),
                    ("code_challenge", &challenge),
                    ("code_challenge_method", "S256"),
                ],
            );
        }
        let destination =
            sign_in_url.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
        let request = format!(
            r#"<p:AuthnRequest xmlns:p="urn:oasis:names:tc:SAML:2.0:protocol" Version="2.0"
 ID="{id}" IssueInstant="{now}" Destination="{destination}" AssertionConsumerServiceURL="{back}"
 ProtocolBinding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-POST"
><a:Issuer xmlns:a="urn:oasis:names:tc:SAML:2.0:assertion">{back}</a:Issuer></p:AuthnRequest>"#
        );
        with_query(
            sign_in_url,
            &[(
                "SAMLRequest",
                &STANDARD.encode(miniz_oxide::deflate::compress_to_vec(request.as_bytes(), 1)),
            )],
        )
    }

    /// Evaluates the role's trust policy, as STS does.
    fn assume(
        &self,
        r: &Step<'_>,
        assertion: &Assertion<'_>,
        role_arn: &str,
    ) -> Option<AssumedRole> {
        let (cluster, role) = (r.cluster, self.state.role(role_arn.rsplit('/').next()?)?);
        let request = AssumeFederated {
            role_arn,
            session_name: assertion.session_name,
            duration_seconds: role.value.session_seconds_max,
            policies: Vec::new(),
            context: r.condition_keys(r.region),
        };
        assume_federated(
            &cluster.views.load(),
            &assertion.claims,
            &request,
            UnixMillis(r.now()),
            &mut |bytes| cluster.platform.entropy(bytes),
            &cluster.cluster_key,
        )
        .ok()
    }

    fn identity(&self, subject: &str) -> Identity {
        let kind = if self.provider.issuer.is_empty() { "SAMLUser" } else { "WebIdentityUser" };
        Identity {
            kind: kind.to_owned(),
            name: cut(subject),
            principal_id: cut(subject),
            provider: self.provider.arn.clone(),
            ..Identity::default()
        }
    }

    /// Fails the sign-in of a subject whom the provider has authenticated.
    fn reject(&self, r: &Step<'_>, subject: &str, message: &str) -> Outcome {
        let (account, identity) = (Some(self.state.id().as_u64()), Some(self.identity(subject)));
        audit::failed(r, Failure { account, identity, ..Failure::default() });
        Err(denied(message).into())
    }

    /// Creates a session from a verified assertion, or asks the user to choose a role.
    async fn sign_in(&self, r: &Step<'_>, assertion: Assertion<'_>) -> Outcome {
        let (subject, (action, fields)) = (&assertion.claims.identity.subject, assertion.resubmit);
        // Another site can post a response, but only the console's own page can post a choice.
        let choice = Some(r.field("role"))
            .filter(|role| !role.is_empty() && r.is_post() && r.parts.uri.path() == action);
        let offered = assertion
            .roles
            .iter()
            .filter(|role| choice.is_none_or(|choice| choice == *role))
            .take(OFFERED_MAX);
        let (roles, mut assumed): (Vec<_>, Vec<_>) = offered
            .filter_map(|role| Some((role.as_str(), self.assume(r, &assertion, role)?)))
            .unzip();
        let Some(AssumedRole { session: credentials, .. }) = assumed.pop() else {
            return self.reject(r, subject, NO_ROLE);
        };
        if choice.is_none() && (roles.len() > 1 || assertion.is_unsolicited) {
            audit::verified(r, self.state.id().as_u64(), self.identity(subject));
            return page(&Roles {
                name: assertion.session_name,
                provider: &self.name,
                account: self.state.id().as_str(),
                roles: &roles,
                is_unsolicited: assertion.is_unsolicited,
                action,
                fields,
            });
        }
        let name = [subject, assertion.id]
            .map(|part| format!("{:.32}", hex::encode(hash(&[&self.provider.arn, part]))))
            .join("/");
        // The Raft group checks this too, but a replay must not use the role's audit budget.
        if self.state.resource(ResourceKind::UsedAssertion, &name).is_some() {
            return self.reject(r, subject, ALREADY_USED);
        }
        let owner = Session {
            entity: credentials.role_id.clone(),
            subject: subject.clone(),
            provider: self.name.clone(),
            ..Session::default()
        };
        let new = NewSession::prepare(r, credentials, owner)?;
        let federated = Federated { assertion: name, session: new.session.clone() };
        match r.commit(self.state.id(), SignInStep::Federated(federated)).await? {
            Some(token) => new.respond(r, token).await,
            None => self.reject(r, subject, ALREADY_USED),
        }
    }

    /// Exchanges the authorization code for an ID token.
    async fn redeem(&self, r: &Step<'_>, thumbprints: &[String]) -> Result<String, ServiceError> {
        if r.field("code").is_empty() {
            return Err(denied("Your identity provider has not signed you in."));
        }
        let (cluster, Provider { client_id, sealed_secret, token_url, .. }) =
            (r.cluster, &self.provider);
        let verifier = verifier(r, r.field("state"));
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", r.field("code")),
            ("redirect_uri", &self.redirect_url),
            ("code_verifier", &verifier),
        ];
        let authorization = if sealed_secret.is_empty() {
            form.push(("client_id", client_id));
            None
        } else {
            let secret = r.cx.open_secret(self.state.id(), &self.id, sealed_secret)?;
            Some(format!(
                "Basic {}",
                STANDARD.encode(
                    [client_id, &*String::from_utf8_lossy(&secret)].map(percent_encoded).join(":")
                )
            ))
        };
        let _permit = r.frontend.sign_in_queue.code_exchange(r.address).ok_or_else(busy)?;
        let post = Post { form: with_query("", &form).split_off(1), authorization };
        let response = r
            .frontend
            .api
            .jwks
            .ask(
                self.state.id().as_u64(),
                token_url,
                Some(post),
                thumbprints,
                Cluster::development(&cluster.views.load()),
            )
            .await;
        if response == Err(FetchError::Soon) {
            return Err(busy());
        }
        let response = response.map_err(|why| {
            rejected(format!("its code is used, or the client secret is wrong ({why})"))
        })?;
        let response: Value = serde_json::from_slice(&response).unwrap_or_default();
        response
            .get("id_token")
            .and_then(Value::as_str)
            .map(str::to_owned)
            .ok_or_else(|| rejected("it has no ID token"))
    }
}

/// Returns the PKCE verifier of a request. It is never sent to the browser.
fn verifier(r: &Step<'_>, request_id: &str) -> String {
    hex::encode(r.flow_hash(&["verifier", request_id]))
}

/// Lists an account's providers, or sends the browser to one.
pub(super) fn start(r: &Step<'_>) -> impl Future<Output = Outcome> {
    let account = r.field("account");
    let state = r.resolve_account(account).and_then(|number| r.account(number));
    let is_requested = |name: &&str| r.field("provider").is_empty() || r.field("provider") == *name;
    let all = state
        .iter()
        .flat_map(|state| state.sign_in_providers())
        .filter(|(_, provider)| !provider.sign_in_url.is_empty());
    let names: Vec<&str> = all.map(|(resource, _)| &*resource.name).filter(is_requested).collect();
    // Any tenant can configure any URL, so an external link must not cause an open redirect.
    r.begin_flow();
    let click = hex::encode(r.flow_hash(&["click"]));
    let is_own_click = r.field("click") == click && !names.is_empty();
    let chosen = state.as_ref().and_then(|state| Chosen::find(r, state, r.field("provider")));
    ready(match chosen.filter(|_| is_own_click) {
        Some(chosen) => Ok(redirect(&chosen.request_url(r))),
        None => page(&Providers { account, click: &click, names: &names }),
    })
}

pub(super) async fn saml(r: &Step<'_>) -> Outcome {
    let chosen = Chosen::of_path(r).await?;
    let (state, arn, now) = (&chosen.state, &chosen.provider.arn, UnixMillis(r.now()));
    let found = find_in_iam(state, arn)?.clone();
    let Some(Body::SamlProvider(provider)) = found.body else {
        return Err(rejected("it speaks OIDC").into());
    };
    if now.0 >= provider.valid_until {
        return Err(rejected("its metadata has expired").into());
    }
    let (text, account) = (r.field("SAMLResponse").to_owned(), state.id());
    let recipients = [chosen.redirect_url.clone(), "urn:amazon:webservices".to_owned()];
    let verify = move || {
        let expected = SamlExpected {
            recipients: &recipients,
            account: account.as_str(),
            provider: &found.name,
        };
        verify_saml(&text, &SamlMetadata::parse(&provider.metadata)?, &expected, now)
    };
    let response =
        r.cx.limits().parsers.read(r.address, verify).await.ok_or_else(busy)?.map_err(rejected)?;
    match &response.in_response_to {
        Some(id) => chosen.check_request(r, id)?,
        None if chosen.provider.allows_unsolicited => {}
        None => return Err(rejected("nobody asked for it. Begin at the sign-in page").into()),
    }
    let roles = response
        .roles
        .iter()
        .filter_map(|(a, b)| if a == arn { Some(b) } else { (b == arn).then_some(a) });
    let assertion = Assertion {
        claims: Vouched {
            action: "sts:AssumeRoleWithSAML",
            provider: arn,
            identity: &response.identity,
            seconds_max: response.session_seconds,
            until: response.session_until,
            behind: None,
        },
        id: &response.assertion_id,
        session_name: &response.session_name,
        roles: roles.cloned().collect(),
        is_unsolicited: response.in_response_to.is_none(),
        resubmit: (
            &format!("/signin/saml/{account}/{}", chosen.name),
            &[("SAMLResponse", r.field("SAMLResponse"))],
        ),
    };
    chosen.sign_in(r, assertion).await
}

pub(super) async fn oidc(r: &Step<'_>) -> Outcome {
    let chosen = Chosen::of_path(r).await?;
    let (state, Provider { arn, issuer, client_id, .. }, id) =
        (&chosen.state, &chosen.provider, r.field("state"));
    chosen.check_request(r, id)?;
    let found = find_in_iam(state, arn)?;
    let provider = match &found.body {
        Some(Body::OidcProvider(provider)) if provider.client_ids.contains(client_id) => provider,
        _ => return Err(rejected("the account no longer has this client id").into()),
    };
    let text = match r.open("id token v1", r.field("token")) {
        Some(text) => text,
        None => chosen.redeem(r, &provider.thumbprints).await?,
    };
    let token = IdentityToken::parse(&text).map_err(rejected)?;
    if token.issuer() != issuer || token.nonce() != Some(id) {
        return Err(rejected("it answers another request").into());
    }
    let checked = token
        .check(&found.name, core::slice::from_ref(client_id), UnixMillis(r.now()))
        .map_err(rejected)?;
    let keys = r.frontend.api.jwks.keys(
        state.id().as_u64(),
        issuer,
        provider.thumbprints.clone(),
        Cluster::development(&r.cluster.views.load()),
        checked.jws(),
    );
    let keys = keys.await.map_err(rejected)?;
    let identity = checked.verify(&keys).map_err(rejected)?;
    let plain = identity
        .subject
        .replace(|c: char| !c.is_ascii_alphanumeric() && !"_+=,.@".contains(c), "-");
    let host = found.name.split('/').next().unwrap_or_default();
    let roles =
        state.roles().map(|role| &role.value).filter(|role| role.trust_policy.contains(host));
    let assertion = Assertion {
        claims: Vouched {
            action: "sts:AssumeRoleWithWebIdentity",
            provider: arn,
            identity: &identity,
            seconds_max: None,
            until: None,
            behind: None,
        },
        id,
        session_name: &format!("{plain:_<2.64}"),
        roles: roles.map(|role| state.arn(EntityKind::Role, &role.path, &role.name)).collect(),
        is_unsolicited: false,
        resubmit: (r.parts.uri.path(), &[("state", id), ("token", &r.seal("id token v1", &text)?)]),
    };
    chosen.sign_in(r, assertion).await
}
