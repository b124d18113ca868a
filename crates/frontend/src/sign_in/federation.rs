//! Signs people in with their own identity provider, by OIDC's code flow or by SAML.
//!
//! A request's id follows from the browser's cookie, so an answer counts only in the browser that
//! asked. The account's log takes each assertion once.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use tidegate_audit::{Identity, cut};
use tidegate_authn::{IdentityToken, SamlExpected, SamlMetadata, pkce_challenge, verify_saml};
use tidegate_aws_protocol::percent_encoded;
use tidegate_console::sign_in::{Providers, Roles};
use tidegate_model::{
    AccountState, EntityKind,
    resource::Body,
    sign_in::{Federated, Provider, Session, SignInStep},
};
use tidegate_policy::UnixMillis;
use tidegate_service::{AssumeFederated, AssumedRole, ServiceError, Vouched, assume_federated};

use super::{
    browser::Beginning,
    busy, denied, invalid,
    providers::{in_iam, redirect_url},
    reply::{Outcome, page, redirect, with_query},
    request::{Request, hash},
};
use tidegate_api::jwks_cache::{FetchError, Post};
use tidegate_audit_log::log;
use tidegate_cluster::cluster::Cluster;

/// A person has so many milliseconds at her provider.
const REQUEST_MILLIS: u64 = 10 * 60_000;
/// Roles that are tried for one sign-in.
const OFFERED_MAX: usize = 200;

/// A provider of an account.
struct Chosen {
    state: Arc<AccountState>,
    name: String,
    /// The id that its secret is sealed for.
    id: String,
    provider: Provider,
    redirect_url: String,
}

/// A verified answer of a provider.
struct Assertion<'a> {
    vouched: Vouched<'a>,
    id: &'a str,
    session_name: &'a str,
    /// The ARNs of the roles that it may be good for.
    roles: Vec<String>,
    is_unsolicited: bool,
    /// The path and the fields with which the choice of a role brings the answer again.
    again: (&'a str, &'a [(&'a str, &'a str)]),
}

fn not_believed(why: impl core::fmt::Display) -> ServiceError {
    denied(format!("The answer of your identity provider was refused: {why}."))
}

impl Chosen {
    fn find(r: &Request<'_>, state: &Arc<AccountState>, name: &str) -> Option<Self> {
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

    /// The provider that the path ends with, at the account's home.
    async fn of_path(r: &Request<'_>) -> Result<Self, ServiceError> {
        let unknown = || invalid("No identity provider answers to this address.");
        let mut parts = r.parts.uri.path().rsplit('/');
        let (name, account) = parts
            .next()
            .zip(parts.next().and_then(|text| text.parse().ok()))
            .ok_or_else(unknown)?;
        r.home(account).await?.and_then(|state| Self::find(r, &state, name)).ok_or_else(unknown)
    }

    /// SAML's request id, and OIDC's state and nonce.
    fn request_id(&self, r: &Request<'_>, time: u64) -> String {
        format!(
            "_{time}_{}",
            hex::encode(r.bound(&["request", &self.redirect_url, &time.to_string()]))
        )
    }

    fn check_request(&self, r: &Request<'_>, id: &str) -> Result<(), ServiceError> {
        let time = id.split('_').nth(1).and_then(|time| time.parse().ok()).unwrap_or_default();
        if r.cluster.platform.real_wall().0.abs_diff(time) < REQUEST_MILLIS
            && hash(&[id]) == hash(&[&self.request_id(r, time)])
        {
            return Ok(());
        }
        Err(not_believed("this browser has not asked for it in the last ten minutes"))
    }

    /// The provider's page with a new request.
    fn ask(&self, r: &Request<'_>) -> String {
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

    /// Asks the role's trust policy, as STS does.
    fn assume(
        &self,
        r: &Request<'_>,
        assertion: &Assertion<'_>,
        role_arn: &str,
    ) -> Option<AssumedRole> {
        let (cluster, role) = (r.cluster, self.state.role(role_arn.rsplit('/').next()?)?);
        let request = AssumeFederated {
            role_arn,
            session_name: assertion.session_name,
            duration_seconds: role.value.session_seconds_max,
            policies: Vec::new(),
            context: r.context(r.region),
        };
        assume_federated(
            &cluster.views.load(),
            &assertion.vouched,
            &request,
            UnixMillis(r.now()),
            &mut |bytes| cluster.platform.entropy(bytes),
            &cluster.cluster_key,
        )
        .ok()
    }

    /// Records a refusal of somebody whom the provider has named.
    fn refuse(&self, r: &Request<'_>, subject: &str, why: &str) -> Outcome {
        let kind = if self.provider.issuer.is_empty() { "SAMLUser" } else { "WebIdentityUser" };
        let identity = Identity {
            kind: kind.to_owned(),
            name: cut(subject),
            principal_id: cut(subject),
            provider: self.provider.arn.clone(),
            ..Identity::default()
        };
        let failure = log::sign_in::Failed {
            account: Some(self.state.id().as_u64()),
            identity: Some(identity),
            page: format!("{}/", r.origin()),
            ..Default::default()
        };
        log::sign_in::failed(r.cluster, r.record(), failure);
        Err(denied(why).into())
    }

    async fn enter(&self, r: &Request<'_>, assertion: Assertion<'_>) -> Outcome {
        let (subject, (action, fields)) = (&assertion.vouched.identity.subject, assertion.again);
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
            return self.refuse(r, subject, "Your identity provider knows you, but no role of this account trusts you. Ask an administrator.");
        };
        if choice.is_none() && (roles.len() > 1 || assertion.is_unsolicited) {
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
        let who = Session {
            entity: credentials.role_id.clone(),
            subject: subject.clone(),
            provider: self.name.clone(),
            ..Session::default()
        };
        let beginning = Beginning::new(r, credentials, who)?;
        let name = [subject, assertion.id]
            .map(|part| format!("{:.32}", hex::encode(hash(&[&self.provider.arn, part]))))
            .join("/");
        match r
            .commit(
                self.state.id(),
                SignInStep::Federated(Federated {
                    assertion: name,
                    session: beginning.session.clone(),
                }),
            )
            .await?
        {
            Some(token) => beginning.welcome(r, token).await,
            None => self.refuse(
                r,
                subject,
                "This answer of your identity provider was used before. Sign in again.",
            ),
        }
    }

    /// Trades the code of the request for an ID token.
    async fn redeem(
        &self,
        r: &Request<'_>,
        thumbprints: &[String],
    ) -> Result<String, ServiceError> {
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
            let secret = cluster.open_secret(self.state.id(), &self.id, sealed_secret)?;
            Some(format!(
                "Basic {}",
                STANDARD.encode(
                    [client_id, &*String::from_utf8_lossy(&secret)].map(percent_encoded).join(":")
                )
            ))
        };
        let _place = cluster.heavy.sign_ins.redeeming(r.address).ok_or_else(busy)?;
        let post = Post { form: with_query("", &form).split_off(1), authorization };
        let answer = cluster
            .issuers
            .ask(
                self.state.id().as_u64(),
                token_url,
                Some(post),
                thumbprints,
                Cluster::development(&cluster.views.load()),
            )
            .await;
        if answer == Err(FetchError::Soon) {
            return Err(busy());
        }
        let answer = answer.map_err(|why| {
            not_believed(format!("its code is used, or the client secret is wrong ({why})"))
        })?;
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        answer
            .get("id_token")
            .and_then(Value::as_str)
            .map(str::to_owned)
            .ok_or_else(|| not_believed("it has no ID token"))
    }
}

/// PKCE's verifier for a request. It never passes the browser.
fn verifier(r: &Request<'_>, request_id: &str) -> String {
    hex::encode(r.bound(&["verifier", request_id]))
}

/// Lists an account's providers, or sends the browser to one.
pub(super) fn start(r: &Request<'_>) -> Outcome {
    let account = r.field("account");
    let state = r.account_named(account).and_then(|number| r.state(number));
    let can_be_asked = |name: &&str| r.field("provider").is_empty() || r.field("provider") == *name;
    let all = state
        .iter()
        .flat_map(|state| state.sign_in_providers())
        .filter(|(_, provider)| !provider.sign_in_url.is_empty());
    let names: Vec<&str> = all.map(|(resource, _)| &*resource.name).filter(can_be_asked).collect();
    // Any tenant can name any URL. A link from elsewhere must not turn the console into its redirector.
    r.begin_flow();
    let click = hex::encode(r.bound(&["click"]));
    let is_own_click = r.field("click") == click && !names.is_empty();
    match state
        .as_ref()
        .and_then(|state| Chosen::find(r, state, r.field("provider")))
        .filter(|_| is_own_click)
    {
        Some(chosen) => Ok(redirect(&chosen.ask(r))),
        None => page(&Providers { account, click: &click, names: &names }),
    }
}

pub(super) async fn saml(r: &Request<'_>) -> Outcome {
    let chosen = Chosen::of_path(r).await?;
    let (state, arn, now) = (&chosen.state, &chosen.provider.arn, UnixMillis(r.now()));
    let found = in_iam(state, arn)?.clone();
    let Some(Body::SamlProvider(provider)) = found.body else {
        return Err(not_believed("it speaks OIDC").into());
    };
    if now.0 >= provider.valid_until {
        return Err(not_believed("its metadata has expired").into());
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
    let response = r
        .cluster
        .heavy
        .strangers
        .read(r.address, verify)
        .await
        .ok_or_else(busy)?
        .map_err(not_believed)?;
    match &response.in_response_to {
        Some(id) => chosen.check_request(r, id)?,
        None if chosen.provider.allows_unsolicited => {}
        None => return Err(not_believed("nobody asked for it. Begin at the sign-in page").into()),
    }
    let roles = response
        .roles
        .iter()
        .filter_map(|(a, b)| if a == arn { Some(b) } else { (b == arn).then_some(a) });
    let assertion = Assertion {
        vouched: Vouched {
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
        again: (
            &format!("/signin/saml/{account}/{}", chosen.name),
            &[("SAMLResponse", r.field("SAMLResponse"))],
        ),
    };
    chosen.enter(r, assertion).await
}

pub(super) async fn oidc(r: &Request<'_>) -> Outcome {
    let chosen = Chosen::of_path(r).await?;
    let (state, Provider { arn, issuer, client_id, .. }, id) =
        (&chosen.state, &chosen.provider, r.field("state"));
    chosen.check_request(r, id)?;
    let found = in_iam(state, arn)?;
    let provider = match &found.body {
        Some(Body::OidcProvider(provider)) if provider.client_ids.contains(client_id) => provider,
        _ => return Err(not_believed("the account no longer has this client id").into()),
    };
    let text = match r.open("id token v1", r.field("token")) {
        Some(text) => text,
        None => chosen.redeem(r, &provider.thumbprints).await?,
    };
    let token = IdentityToken::parse(&text).map_err(not_believed)?;
    if token.issuer() != issuer || token.nonce() != Some(id) {
        return Err(not_believed("it answers another request").into());
    }
    let checked = token
        .check(&found.name, core::slice::from_ref(client_id), UnixMillis(r.now()))
        .map_err(not_believed)?;
    let keys = r.cluster.issuers.keys(
        state.id().as_u64(),
        issuer,
        provider.thumbprints.clone(),
        Cluster::development(&r.cluster.views.load()),
        checked.jws(),
    );
    let keys = keys.await.map_err(not_believed)?;
    let identity = checked.verify(&keys).map_err(not_believed)?;
    let plain = identity
        .subject
        .replace(|c: char| !c.is_ascii_alphanumeric() && !"_+=,.@".contains(c), "-");
    let host = found.name.split('/').next().unwrap_or_default();
    let roles =
        state.roles().map(|role| &role.value).filter(|role| role.trust_policy.contains(host));
    let assertion = Assertion {
        vouched: Vouched {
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
        again: (r.parts.uri.path(), &[("state", id), ("token", &r.seal("id token v1", &text)?)]),
    };
    chosen.enter(r, assertion).await
}
