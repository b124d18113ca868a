//! Finds what the console needs to know of an identity provider.

use tidegate_authn::{Discovery, SamlMetadata};
use tidegate_model::{
    AccountState, ResourceKind,
    resource::{Body, OidcProvider, Resource},
    sign_in::Provider,
};
use tidegate_policy::AccountId;
use tidegate_service::{Reason, ServiceError};

use super::invalid;
use crate::aws::provider_name;
use tidegate_api::context::Authorized;
use tidegate_cluster::cluster::Cluster;

/// The provider in IAM that has an ARN.
pub(super) fn in_iam<'a>(
    account: &'a AccountState,
    arn: &str,
) -> Result<&'a Resource, ServiceError> {
    let find = |kind: ResourceKind| {
        account.resources(kind).map(|r| &r.value).find(|r| kind.arn(account, "", &r.name) == arn)
    };
    let found = find(ResourceKind::OidcProvider).or_else(|| find(ResourceKind::SamlProvider));
    found.ok_or_else(|| {
        ServiceError::new(
            Reason::NoSuchEntity,
            format!("The account has no identity provider {arn}."),
        )
    })
}

/// The URL that a provider answers to. Each has its own, so one can't be mixed up with another.
pub(crate) fn redirect_url(
    origin: &str,
    account: AccountId,
    name: &str,
    provider: &Provider,
) -> String {
    let protocol = if provider.issuer.is_empty() { "saml" } else { "signin/oidc" };
    format!("{origin}/{protocol}/{account}/{name}")
}

async fn discover(
    cluster: &Cluster,
    account: u64,
    name: &str,
    oidc: &OidcProvider,
) -> Result<Discovery, ServiceError> {
    let development = Cluster::development(&cluster.views.load());
    let mut why = String::new();
    for issuer in ["http", "https"].map(|scheme| format!("{scheme}://{name}")) {
        if provider_name(&issuer, development).is_some() {
            let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
            let fetched =
                cluster.issuers.ask(account, &url, None, &oidc.thumbprints, development).await;
            why = match fetched.map(|document| Discovery::parse(&document, &issuer)) {
                Ok(Some(discovery)) => return Ok(discovery),
                Ok(None) => format!("{url} does not describe this issuer"),
                Err(error) => format!("{url} can't be read: {error}"),
            };
        }
    }
    Err(invalid(why))
}

/// Fills in the provider's endpoints. They are stored, so a stranger's visit fetches nothing.
pub(crate) async fn complete(
    _may: Authorized,
    cluster: &Cluster,
    account: &AccountState,
    provider: &mut Provider,
) -> Result<(), ServiceError> {
    let found = in_iam(account, &provider.arn)?;
    match &found.body {
        Some(Body::OidcProvider(oidc))
            if oidc.client_ids.contains(&provider.client_id) && !provider.allows_unsolicited =>
        {
            let discovery = discover(cluster, account.id().as_u64(), &found.name, oidc).await?;
            let endpoints = discovery.authorization_endpoint.zip(discovery.token_endpoint);
            (provider.sign_in_url, provider.token_url) = endpoints
                .ok_or_else(|| invalid("The provider names no endpoints for the code flow."))?;
            provider.issuer = discovery.issuer;
        }
        Some(Body::SamlProvider(saml)) if provider.client_id.is_empty() => {
            provider.sign_in_url = SamlMetadata::parse(&saml.metadata)
                .ok()
                .and_then(|metadata| metadata.sign_in_url)
                .unwrap_or_default();
        }
        _ => {
            return Err(invalid(
                "An OIDC provider needs one of its client ids. A SAML provider has none, and only it can send unsolicited responses.",
            ));
        }
    }
    let is_secure =
        provider_name(&provider.sign_in_url, Cluster::development(&cluster.views.load())).is_some();
    if is_secure || provider.sign_in_url.is_empty() && provider.allows_unsolicited {
        return Ok(());
    }
    Err(invalid("The provider names no https page that a browser can be redirected to."))
}
