//! Resolves the endpoints of the identity providers that console users sign in with.

use std::collections::BTreeSet;

use tidegate_authn::Discovery;
use tidegate_base::AccountId;
use tidegate_model::{
    AccountState, ResourceKind,
    resource::{OidcProvider, Resource, ResourceBody},
    sign_in::{SecretMethod, SignInProvider},
};
use tidegate_net::egress::Credentials;
use tidegate_proto::iam::v1 as pb;
use tidegate_service::{Reason, ServiceError};

use crate::{
    context::Context,
    error::ApiError,
    ops::federation::{provider_name, saml_metadata},
};

/// The scope that every OIDC request has.
const OPENID: &str = "openid";
const SCOPES_BYTES_MAX: usize = 512;

/// Finds the IAM OIDC or SAML provider with the given ARN.
///
/// # Errors
/// `NoSuchEntity` if the account has none.
pub(crate) fn find_in_iam<'a>(
    account: &'a AccountState,
    arn: &str,
) -> Result<&'a Resource, ServiceError> {
    let find = |kind: ResourceKind| {
        account.resources(kind).map(|r| &r.value).find(|r| kind.arn(account, "", &r.name) == arn)
    };
    find(ResourceKind::OidcProvider).or_else(|| find(ResourceKind::SamlProvider)).ok_or_else(|| {
        let message = format!("The account has no identity provider {arn}.");
        ServiceError::new(Reason::NoSuchEntity, message)
    })
}

/// Returns the URL that a provider redirects to. Each has its own, which prevents mix-up attacks.
pub(crate) fn redirect_url(
    origin: &str,
    account: AccountId,
    name: &str,
    provider: &SignInProvider,
) -> String {
    let protocol = if provider.issuer.is_empty() { "saml" } else { "signin/oidc" };
    format!("{origin}/{protocol}/{account}/{name}")
}

/// Parses scopes that are separated by spaces (RFC 6749, section 3.3). Leaves out `openid`.
pub(super) fn parse_scopes(text: &str) -> Result<Vec<String>, ApiError> {
    // A comma is valid in OAuth, but here it is almost always meant as a separator.
    let is_valid = |c: char| c == ' ' || c.is_ascii_graphic() && !matches!(c, '"' | '\\' | ',');
    if text.len() > SCOPES_BYTES_MAX || !text.chars().all(is_valid) {
        return Err(ApiError::invalid(format!(
            "Scopes must be separated by spaces, and have at most {SCOPES_BYTES_MAX} printable \
             ASCII characters in total, without commas, double quotes or backslashes."
        )));
    }
    let mut seen = BTreeSet::from([OPENID]);
    Ok(text.split_whitespace().filter(|scope| seen.insert(scope)).map(str::to_owned).collect())
}

/// Returns the `scope` parameter of a request to the provider, which is empty for SAML.
pub(crate) fn scope(provider: &SignInProvider) -> String {
    let required = (!provider.issuer.is_empty()).then_some(OPENID);
    let all = required.into_iter().chain(provider.scopes.iter().map(String::as_str));
    all.collect::<Vec<_>>().join(" ")
}

/// Chooses how to send a client secret to the provider.
fn secret_method(discovery: &Discovery) -> Result<SecretMethod, ApiError> {
    let has_basic = discovery.offers_client_authentication("client_secret_basic");
    let has_post = discovery.offers_client_authentication("client_secret_post");
    match (has_basic, has_post) {
        (true, true) => Ok(SecretMethod::BasicOrPost),
        (true, false) => Ok(SecretMethod::Basic),
        (false, true) => Ok(SecretMethod::Post),
        (false, false) => Err(ApiError::invalid(
            "The provider offers neither client_secret_basic nor client_secret_post. Enable one of \
             them, or register a public client and omit the client secret.",
        )),
    }
}

/// Returns the provider's userinfo endpoint. Each request checks its address.
fn userinfo_url(discovery: &Discovery, is_development: bool) -> Result<String, ApiError> {
    let url = discovery.userinfo_endpoint();
    url.filter(|url| provider_name(url, is_development).is_some())
        .map(str::to_owned)
        .ok_or_else(|| ApiError::invalid("The provider does not publish an https userinfo URL."))
}

/// Fills in the provider's endpoints. They are stored, so that an unauthenticated visit to the
/// sign-in page causes no outbound request.
pub(super) async fn resolve_endpoints(
    cx: &Context,
    request: &pb::PutSignInProviderRequest,
    provider: &mut SignInProvider,
) -> Result<(), ApiError> {
    let is_development = cx.is_development();
    let resource = find_in_iam(&cx.caller()?.state, &provider.arn)?;
    match &resource.body {
        Some(ResourceBody::OidcProvider(oidc))
            if oidc.client_ids.contains(&provider.client_id) && !provider.allows_unsolicited =>
        {
            let discovery = discover(cx, &resource.name, oidc, is_development).await?;
            if request.userinfo {
                provider.userinfo_url = userinfo_url(&discovery, is_development)?;
            }
            if !request.client_secret.trim().is_empty() {
                provider.secret_method = secret_method(&discovery)?.into();
            }
            let endpoints = discovery.authorization_endpoint.zip(discovery.token_endpoint);
            (provider.sign_in_url, provider.token_url) = endpoints.ok_or_else(|| {
                ApiError::invalid(
                    "The provider does not publish endpoints for the authorization code flow.",
                )
            })?;
            provider.issuer = discovery.issuer;
        }
        Some(ResourceBody::SamlProvider(saml))
            if provider.client_id.is_empty() && provider.scopes.is_empty() && !request.userinfo =>
        {
            let metadata = saml_metadata::parse(saml).map_err(ApiError::internal)?;
            provider.sign_in_url = metadata.sign_in_url.unwrap_or_default();
        }
        _ => {
            return Err(ApiError::invalid(
                "An OIDC provider requires one of its registered client IDs. A SAML provider \
                 takes no client ID, scopes or userinfo, and only SAML providers can send \
                 unsolicited responses.",
            ));
        }
    }
    let is_secure = provider_name(&provider.sign_in_url, is_development).is_some();
    if is_secure || provider.sign_in_url.is_empty() && provider.allows_unsolicited {
        return Ok(());
    }
    Err(ApiError::invalid("The provider does not publish an https sign-in URL."))
}

/// Fetches a provider's OIDC discovery document.
async fn discover(
    cx: &Context,
    name: &str,
    oidc: &OidcProvider,
    is_development: bool,
) -> Result<Discovery, ApiError> {
    let (jwks, tenancy) = (cx.jwks()?, cx.tenancy(cx.caller()?.account));
    let mut failure = String::new();
    for issuer in ["http", "https"].map(|scheme| format!("{scheme}://{name}")) {
        if provider_name(&issuer, is_development).is_some() {
            let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
            let (none, thumbprints) = (Credentials::default(), &oidc.thumbprints);
            let fetched = jwks.sign_in_request(tenancy, &url, none, thumbprints, is_development);
            failure = match fetched.await {
                Ok(response) if response.status() != http::StatusCode::OK => {
                    format!("failed to fetch {url}: the provider returned {}", response.status())
                }
                Ok(response) => match Discovery::parse(response.body(), &issuer) {
                    Some(discovery) => return Ok(discovery),
                    None => format!("{url} does not describe this issuer"),
                },
                Err(error) => format!("failed to fetch {url}: {error}"),
            };
        }
    }
    Err(ApiError::invalid(failure))
}
