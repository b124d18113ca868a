//! Signs users in through an identity provider, with OIDC's code flow or with SAML.
//!
//! A request ID is derived from the browser's cookie, so a response is valid only in the browser
//! that requested it. The account's Raft group accepts each assertion once.

mod endpoints;

use std::{future::ready, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_audit::{DISPLAY_NAME, Identity, with_display_name};
use tidegate_authn::{
    FederatedIdentity, IdentityToken, SamlExpected, SamlRejection, pkce_challenge, verify_saml,
};
use tidegate_base::UnixMillis;
use tidegate_console::sign_in::{Providers, Roles};
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    resource::ResourceBody,
    sign_in::{FederatedSignIn, SignInProvider, SignInSession, SignInStep},
};
use tidegate_service::{
    AssumeFederated, AssumedRole, ProviderAssertion, ServiceError, assume_federated,
    derived_session_name,
};

use self::endpoints::Endpoints;
use super::{
    audit, claims,
    reply::{HandlerResult, busy, denied, invalid, page, redirect, with_query},
    request::hash,
    session::NewSession,
    step::StepContext,
};
use crate::{
    ops::{
        federation::saml_metadata,
        iam::support::name_in,
        sign_in::providers::{find_in_iam, redirect_url, scope},
    },
    text::before,
};

/// How long a user may spend at the identity provider, in milliseconds.
const REQUEST_LIFETIME_MS: u64 = 10 * 60_000;
/// Maximum number of roles that are evaluated for one sign-in.
const CANDIDATE_ROLES_MAX: usize = 200;
const ALREADY_USED: &str = "This identity provider response has already been used. Sign in again.";
const NO_ROLE: &str = "You were authenticated by your identity provider, but no role in this \
     account trusts your identity. Contact your administrator.";

/// The identity provider that a request refers to.
struct SelectedProvider {
    state: Arc<AccountState>,
    name: String,
    /// The ID that its secret is sealed for.
    id: String,
    provider: SignInProvider,
    redirect_url: String,
}

/// A verified response of an identity provider.
struct Assertion<'a> {
    claims: ProviderAssertion<'a>,
    id: &'a str,
    session_name: &'a str,
    /// The ARNs of the roles that it may grant.
    roles: Vec<String>,
    /// The prefix of the provider's condition keys.
    key_prefix: &'a str,
    /// An additional name and its values, for the audit record if no role matches.
    diagnosis: Option<(&'a str, &'a [String])>,
    is_unsolicited: bool,
    /// The path and fields with which the role selection form resubmits the response.
    resubmit: (&'a str, &'a [(&'a str, &'a str)]),
}

fn rejected(reason: impl core::fmt::Display) -> ServiceError {
    denied(format!("The identity provider's response was rejected: {reason}."))
}

/// Returns the message for a user with `unchecked` more candidate roles than a sign-in evaluates.
fn unchecked_roles_notice(unchecked: usize) -> Option<String> {
    (unchecked > 0).then(|| {
        format!(
            "Only the first {CANDIDATE_ROLES_MAX} of {} roles for this identity provider were \
             checked. If yours is missing, contact your administrator.",
            CANDIDATE_ROLES_MAX + unchecked
        )
    })
}

impl SelectedProvider {
    fn find(req: &StepContext<'_>, state: &Arc<AccountState>, name: &str) -> Option<Self> {
        let (resource, provider) =
            state.sign_in_providers().find(|(resource, _)| resource.name == name)?;
        let redirect_url = redirect_url(&req.origin(), state.id(), name, provider);
        Some(Self {
            state: Arc::clone(state),
            name: name.to_owned(),
            id: resource.id.clone(),
            provider: provider.clone(),
            redirect_url,
        })
    }

    /// Returns the provider that the path ends with. Forwards to a voter of its account.
    async fn from_path(req: &StepContext<'_>) -> Result<Self, ServiceError> {
        let unknown = || invalid("No identity provider is configured for this URL.");
        let mut parts = req.parts.uri.path().rsplit('/');
        let (name, account) = parts
            .next()
            .zip(parts.next().and_then(|text| text.parse().ok()))
            .ok_or_else(unknown)?;
        req.read_at_voter(account)
            .await?
            .and_then(|state| Self::find(req, &state, name))
            .ok_or_else(unknown)
    }

    /// Returns the SAML request ID, which is also the OIDC state and nonce.
    fn request_id(&self, req: &StepContext<'_>, time: u64) -> String {
        format!(
            "_{time}_{}",
            hex::encode(req.flow_hash(&["request", &self.redirect_url, &time.to_string()]))
        )
    }

    fn check_request(&self, req: &StepContext<'_>, id: &str) -> Result<(), ServiceError> {
        let time = id.split('_').nth(1).and_then(|time| time.parse::<u64>().ok());
        if let Some(time) = time
            && req.real_now().abs_diff(time) < REQUEST_LIFETIME_MS
            && hash(&[id]) == hash(&[&self.request_id(req, time)])
        {
            return Ok(());
        }
        Err(rejected("this browser did not request it in the last ten minutes"))
    }

    /// Returns the URL that starts a new request at the provider.
    fn request_url(&self, req: &StepContext<'_>) -> String {
        let (SignInProvider { sign_in_url, client_id, issuer, .. }, now) =
            (&self.provider, req.cluster.platform.real_wall());
        let (id, redirect_url) = (self.request_id(req, now.0), &self.redirect_url);
        if !issuer.is_empty() {
            let challenge = pkce_challenge(&pkce_verifier(req, &id));
            return with_query(
                sign_in_url,
                &[
                    ("response_type", "code"),
                    ("scope", &scope(&self.provider)),
                    ("client_id", client_id),
                    ("redirect_uri", redirect_url),
                    ("state", &id),
                    ("nonce", &id),
                    ("code_challenge", &challenge),
                    ("code_challenge_method", "S256"),
                ],
            );
        }
        let destination = tidegate_base::xml::escape(sign_in_url);
        let request = format!(
            r#"<p:AuthnRequest xmlns:p="urn:oasis:names:tc:SAML:2.0:protocol" Version="2.0"
 ID="{id}" IssueInstant="{now}" Destination="{destination}"
 AssertionConsumerServiceURL="{redirect_url}"
 ProtocolBinding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-POST"
><a:Issuer xmlns:a="urn:oasis:names:tc:SAML:2.0:assertion"
>{redirect_url}</a:Issuer></p:AuthnRequest>"#
        );
        let deflated = miniz_oxide::deflate::compress_to_vec(request.as_bytes(), 1);
        with_query(sign_in_url, &[("SAMLRequest", &STANDARD.encode(deflated))])
    }

    /// Evaluates the role's trust policy, as STS does.
    fn assume(
        &self,
        req: &StepContext<'_>,
        assertion: &Assertion<'_>,
        role_arn: &str,
    ) -> Option<AssumedRole> {
        let (cluster, role) = (req.cluster, self.state.role(name_in(role_arn))?);
        let request = AssumeFederated {
            role_arn,
            session_name: assertion.session_name,
            duration_seconds: role.value.session_seconds_max,
            policies: Vec::new(),
            context: req.condition_keys(req.region),
        };
        assume_federated(
            &cluster.views.load(),
            &assertion.claims,
            &request,
            UnixMillis(req.now()),
            &mut |bytes| cluster.platform.entropy(bytes),
            cluster.cluster_key(),
        )
        .ok()
    }

    fn is_saml(&self) -> bool {
        self.provider.issuer.is_empty()
    }

    /// Returns the `userIdentity` of a subject, with the same principal ID as STS records.
    fn identity(&self, asserted: &FederatedIdentity) -> Identity {
        let FederatedIdentity { subject, audience, claims, .. } = asserted;
        let (kind, qualifier) = if self.is_saml() {
            let qualifier = claims.session_keys().find(|(key, _)| *key == "saml:namequalifier");
            ("SAMLUser", qualifier.map_or_default(|(_, values)| values.concat()))
        } else {
            let (_, name) = self.provider.arn.split_once('/').unwrap_or_default();
            ("WebIdentityUser", format!("{name}:{audience}"))
        };
        Identity {
            kind: kind.to_owned(),
            name: subject.clone(),
            principal_id: format!("{qualifier}:{subject}"),
            provider: self.provider.arn.clone(),
            ..Identity::default()
        }
    }

    /// Adds the asserted identity to the record, whose `userIdentity` may be a role session.
    fn note_identity(&self, req: &StepContext<'_>, asserted: &FederatedIdentity) {
        let (audit, arn) = (req.cx.audit(), &self.provider.arn);
        audit.note(if self.is_saml() { "SamlProviderArn" } else { "OidcProviderArn" }, arn);
        audit.note("federatedIssuer", &asserted.issuer);
        audit.note("federatedSubject", &asserted.subject);
        if !asserted.display_name.is_empty() {
            audit.note(DISPLAY_NAME, &asserted.display_name);
        }
    }

    /// Fails the sign-in of a subject whom the provider has authenticated.
    fn reject(
        &self,
        req: &StepContext<'_>,
        asserted: &FederatedIdentity,
        error: ServiceError,
    ) -> HandlerResult {
        audit::record_rejection(req, self.state.id().as_u64(), self.identity(asserted));
        self.note_identity(req, asserted);
        Err(error.into())
    }

    /// Fails a sign-in with an invalid SAML response, and records its subject if the provider
    /// signed one. Anyone who has seen the response can replay it, so the caller remains unknown.
    fn reject_response(&self, req: &StepContext<'_>, rejection: &SamlRejection) -> ServiceError {
        if let Some(subject) = &rejection.subject {
            audit::record_rejection(req, self.state.id().as_u64(), Identity::unknown());
            req.cx.audit().note("SamlProviderArn", &self.provider.arn);
            req.cx.audit().note("federatedSubject", subject);
        }
        rejected(rejection)
    }

    /// Creates a session from a verified assertion, or prompts the user to choose a role.
    async fn sign_in(&self, req: &StepContext<'_>, assertion: Assertion<'_>) -> HandlerResult {
        let (asserted, (action, fields)) = (assertion.claims.identity, assertion.resubmit);
        let subject = &asserted.subject;
        self.note_identity(req, asserted);
        // Another site can post a response, but only the console's own page can post a choice.
        let choice = Some(req.field("role"))
            .filter(|role| !role.is_empty() && req.is_post() && req.parts.uri.path() == action);
        let mut candidates =
            assertion.roles.iter().filter(|role| choice.is_none_or(|choice| choice == *role));
        let (roles, mut assumed): (Vec<_>, Vec<_>) = candidates
            .by_ref()
            .take(CANDIDATE_ROLES_MAX)
            .filter_map(|role| Some((role.as_str(), self.assume(req, &assertion, role)?)))
            .unzip();
        let notice = unchecked_roles_notice(candidates.count());
        let Some(AssumedRole { session: credentials, .. }) = assumed.pop() else {
            let message = match &notice {
                Some(notice) => format!("No role that was checked trusts your identity. {notice}"),
                None => NO_ROLE.to_owned(),
            };
            let rejection = self.reject(req, asserted, denied(message));
            let summary = claims::summarize(asserted, assertion.key_prefix, assertion.diagnosis);
            req.cx.audit().note("federatedClaims", summary);
            return rejection;
        };
        if choice.is_none() && (roles.len() > 1 || assertion.is_unsolicited || notice.is_some()) {
            audit::record_verified(req, self.state.id().as_u64(), self.identity(asserted));
            return page(&Roles {
                name: &with_display_name(assertion.session_name, &asserted.display_name),
                provider: &self.name,
                account: self.state.id().as_str(),
                roles: &roles,
                notice: notice.as_deref(),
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
            return self.reject(req, asserted, denied(ALREADY_USED));
        }
        let owner = SignInSession {
            entity: credentials.role_id.clone(),
            subject: subject.clone(),
            provider: self.name.clone(),
            display_name: asserted.display_name.clone(),
            ..SignInSession::default()
        };
        let new_session = match NewSession::prepare(req, credentials, owner) {
            Ok(new_session) => new_session,
            Err(error) => return self.reject(req, asserted, error),
        };
        let federated = FederatedSignIn { assertion: name, session: new_session.session.clone() };
        match req.commit(self.state.id(), SignInStep::FederatedSignIn(federated)).await? {
            Some(token) => new_session.respond(req, token).await,
            None => self.reject(req, asserted, denied(ALREADY_USED)),
        }
    }
}

/// Returns the PKCE verifier of a request. It is never sent to the browser.
fn pkce_verifier(req: &StepContext<'_>, request_id: &str) -> String {
    hex::encode(req.flow_hash(&["verifier", request_id]))
}

/// Lists an account's providers, or sends the browser to one.
pub(super) fn start(req: &StepContext<'_>) -> impl Future<Output = HandlerResult> {
    if let Err(error) = super::session::remember_next(req) {
        return ready(Err(error.into()));
    }
    let account = req.field("account");
    let state = req.resolve_account(account).and_then(|number| req.account(number));
    let is_requested =
        |name: &&str| req.field("provider").is_empty() || req.field("provider") == *name;
    let providers = state
        .iter()
        .flat_map(|state| state.sign_in_providers())
        .filter(|(_, provider)| !provider.sign_in_url.is_empty());
    let names: Vec<&str> =
        providers.map(|(resource, _)| &*resource.name).filter(is_requested).collect();
    // Any tenant can configure any URL, so an external link must not cause an open redirect.
    req.begin_flow();
    let click = hex::encode(req.flow_hash(&["click"]));
    let is_own_click = req.field("click") == click && !names.is_empty();
    let selected =
        state.as_ref().and_then(|state| SelectedProvider::find(req, state, req.field("provider")));
    ready(match selected.filter(|_| is_own_click) {
        Some(selected) => Ok(redirect(&selected.request_url(req))),
        None => page(&Providers { account, click: &click, names: &names }),
    })
}

pub(super) async fn saml(req: &StepContext<'_>) -> HandlerResult {
    let selected = SelectedProvider::from_path(req).await?;
    let (state, arn, now) = (&selected.state, &selected.provider.arn, UnixMillis(req.now()));
    let resource = find_in_iam(state, arn)?.clone();
    let Some(ResourceBody::SamlProvider(provider)) = resource.body else {
        return Err(rejected("the provider uses OIDC, not SAML").into());
    };
    if now.0 >= provider.valid_until {
        return Err(rejected("the provider's metadata has expired").into());
    }
    let (text, account) = (req.field("SAMLResponse").to_owned(), state.id());
    let recipients = [selected.redirect_url.clone(), "urn:amazon:webservices".to_owned()];
    let verify = move || {
        let expected = SamlExpected {
            recipients: &recipients,
            account: account.as_str(),
            provider: &resource.name,
        };
        verify_saml(&text, &saml_metadata::parse(&provider)?, &expected, now)
    };
    let verified = req.cx.limits().parsers.run(req.address, verify).await.ok_or_else(busy)?;
    let response = verified.map_err(|rejection| selected.reject_response(req, &rejection))?;
    let solicited = match &response.in_response_to {
        Some(id) => selected.check_request(req, id),
        None if selected.provider.allows_unsolicited => Ok(()),
        None => Err(rejected("unsolicited responses are not allowed. Start from the sign-in page")),
    };
    if let Err(error) = solicited {
        return selected.reject(req, &response.identity, error);
    }
    let roles = response
        .roles
        .iter()
        .filter_map(|(a, b)| if a == arn { Some(b) } else { (b == arn).then_some(a) });
    let pairs: Vec<_> = response.roles.iter().map(|(a, b)| format!("{a},{b}")).collect();
    let assertion = Assertion {
        claims: ProviderAssertion {
            action: "sts:AssumeRoleWithSAML",
            provider: arn,
            identity: &response.identity,
            seconds_max: response.session_seconds,
            not_after: response.session_until,
            requester: None,
        },
        id: &response.assertion_id,
        session_name: &response.session_name,
        roles: roles.cloned().collect(),
        key_prefix: "saml:",
        diagnosis: Some(("Role", &pairs)),
        is_unsolicited: response.in_response_to.is_none(),
        resubmit: (
            &format!("/signin/saml/{account}/{}", selected.name),
            &[("SAMLResponse", req.field("SAMLResponse"))],
        ),
    };
    selected.sign_in(req, assertion).await
}

pub(super) async fn oidc(req: &StepContext<'_>) -> HandlerResult {
    let selected = SelectedProvider::from_path(req).await?;
    let (state, SignInProvider { arn, issuer, client_id, .. }, id) =
        (&selected.state, &selected.provider, req.field("state"));
    selected.check_request(req, id)?;
    let resource = find_in_iam(state, arn)?;
    let provider = match &resource.body {
        Some(ResourceBody::OidcProvider(provider)) if provider.client_ids.contains(client_id) => {
            provider
        }
        _ => return Err(rejected("the client ID is no longer registered in the account").into()),
    };
    let endpoints = Endpoints { req, selected: &selected, thumbprints: &provider.thumbprints };
    let (text, access_token) = match req.open("id token v1", req.field("token")) {
        Some(text) => (text, None),
        None => endpoints.redeem().await.map_err(|failure| failure.record(req))?,
    };
    let token = IdentityToken::parse(&text).map_err(rejected)?;
    if token.issuer() != issuer || token.nonce() != Some(id) {
        return Err(rejected("its issuer or nonce does not match the request").into());
    }
    let validated = token
        .check(&resource.name, core::slice::from_ref(client_id), UnixMillis(req.now()))
        .map_err(rejected)?;
    let keys = req.api.jwks.keys(
        req.api.tenancy(state.id()),
        issuer,
        provider.thumbprints.clone(),
        req.cx.is_development(),
        validated.jws(),
    );
    let keys = keys.await.map_err(rejected)?;
    let mut identity = validated.verify(&keys).map_err(rejected)?;
    let userinfo = endpoints.add_userinfo(&mut identity, &resource.name, &text, access_token);
    let userinfo = match userinfo.await {
        Ok(sealed) => sealed,
        Err(failure) => {
            audit::record_rejection(req, state.id().as_u64(), selected.identity(&identity));
            selected.note_identity(req, &identity);
            return Err(failure.record(req).into());
        }
    };
    let host = before(&resource.name, ['/']);
    let roles =
        state.roles().map(|role| &role.value).filter(|role| role.trust_policy.contains(host));
    let assertion = Assertion {
        claims: ProviderAssertion {
            action: "sts:AssumeRoleWithWebIdentity",
            provider: arn,
            identity: &identity,
            seconds_max: None,
            not_after: None,
            requester: None,
        },
        id,
        session_name: &derived_session_name(arn, &identity.subject),
        roles: roles.map(|role| state.arn(EntityKind::Role, &role.path, &role.name)).collect(),
        key_prefix: &format!("{}:", resource.name),
        diagnosis: None,
        is_unsolicited: false,
        resubmit: (
            req.parts.uri.path(),
            &[("state", id), ("token", &req.seal("id token v1", &text)?), ("userinfo", &userinfo)],
        ),
    };
    selected.sign_in(req, assertion).await
}
