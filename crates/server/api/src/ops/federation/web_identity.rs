//! `AssumeRoleWithWebIdentity`: exchanges an `OpenID` Connect token for a session.

use tidegate_authn::IdentityToken;
use tidegate_aws_protocol::{AwsError, Code, Fields};
use tidegate_cluster::Cluster;
use tidegate_model::ResourceKind;
use tidegate_net::egress::FetchError;
use tidegate_service::{
    CALLER_CLAIM, ProviderAssertion, STS_CLAIM, find_oidc_provider, open_caller_token,
};

use super::{account_of, identify, invalid_token, issue_session, view_of_account};
use crate::{context::Context, error::ApiError, jwks_cache::provider_name};

const OIDC: ResourceKind = ResourceKind::OidcProvider;

/// AWS's message for an unreachable provider.
const PROVIDER_UNREACHABLE: &str = "The request could not be fulfilled because the identity \
     provider (IDP) that was asked to verify the incoming identity token could not be reached.";
/// AWS's message for a response without keys.
const NO_KEYS: &str = "Couldn't retrieve verification key from your identity provider, please \
     reference AssumeRoleWithWebIdentity documentation for requirements";
/// AWS's message for an untrusted certificate.
const THUMBPRINT_MISMATCH: &str =
    "OpenIDConnect provider's HTTPS certificate doesn't match configured thumbprint";

fn fetch_error(error: FetchError) -> ApiError {
    match error {
        FetchError::Address => {
            let message = format!("{PROVIDER_UNREACHABLE} Cause: {error}.");
            ApiError::new(Code::IdpCommunicationError, message)
        }
        FetchError::Unreachable | FetchError::Throttled => {
            ApiError::new(Code::IdpCommunicationError, PROVIDER_UNREACHABLE)
        }
        FetchError::Certificate => invalid_token(THUMBPRINT_MISMATCH),
        FetchError::Url | FetchError::Status | FetchError::Content => invalid_token(NO_KEYS),
    }
}

pub(crate) async fn assume_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    if let Some(id) = input.text("ProviderId") {
        // OAuth 2.0 access tokens are not signed, so only their issuer can verify them.
        let message = format!("OAuth 2.0 access tokens from provider {id} are not supported.");
        return Err(ApiError::invalid(message));
    }
    let account = account_of(&input.required_text("RoleArn"))?;
    let token =
        IdentityToken::parse(&input.required_text("WebIdentityToken")).map_err(AwsError::from)?;
    let (view, groups) = view_of_account(cx, account).await?;
    let development = Cluster::is_development(&view);
    let issuer = token.issuer().to_owned();
    let unknown =
        || invalid_token(format!("No OpenIDConnect provider found in your account for {issuer}"));
    let name = provider_name(&issuer, development).ok_or_else(unknown)?;
    let state = view.account(account).map_err(|_| unknown())?;
    let (name, provider) = find_oidc_provider(state, name).ok_or_else(unknown)?;
    let arn = OIDC.arn(state, "", name);
    let requester = token
        .nested_string(STS_CLAIM, CALLER_CLAIM)
        .and_then(|text| open_caller_token(text, cx.cluster_key()));
    let validated = token.check(name, &provider.client_ids, cx.now()).map_err(AwsError::from)?;
    let keys = cx.jwks()?.keys(
        cx.tenancy(account),
        &issuer,
        provider.thumbprints.clone(),
        development,
        validated.jws(),
    );
    let keys = keys.await.map_err(fetch_error)?;
    let identity = validated.verify(&keys).map_err(AwsError::from)?;
    let id = format!("{name}:{}:{}", identity.audience, identity.subject);
    identify(cx, account, "WebIdentityUser", name, &id, &identity.subject)?;
    if !identity.display_name.is_empty() {
        cx.audit().note(tidegate_audit::DISPLAY_NAME, &identity.display_name);
    }
    let claims = ProviderAssertion {
        action: "sts:AssumeRoleWithWebIdentity",
        provider: &arn,
        identity: &identity,
        seconds_max: None,
        not_after: None,
        requester: requester.as_ref(),
    };
    let output = Fields::new()
        .with("SubjectFromWebIdentityToken", &*identity.subject)
        .with("Provider", &*arn);
    let name = input.required_text("RoleSessionName");
    issue_session(cx, input, output, &claims, &name, account, &groups).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issuers_need_tls_except_loopback_in_development() {
        let check = |issuer: &str, name: Option<&str>, development: Option<&str>| {
            assert_eq!(provider_name(issuer, false), name, "{issuer}");
            assert_eq!(provider_name(issuer, true), development, "{issuer}");
        };
        let google = Some("accounts.google.com");
        check("https://accounts.google.com", google, google);
        let with_slash = Some("example.eu.auth0.com/");
        check("https://example.eu.auth0.com/", with_slash, with_slash);
        check("https://a.example.com/id/1", Some("a.example.com/id/1"), Some("a.example.com/id/1"));
        check("http://127.0.0.1:99/realm", None, Some("127.0.0.1:99/realm"));
        check("http://localhost:99", None, Some("localhost:99"));
        check("http://[::1]:99", None, Some("[::1]:99"));
        check("http://idp.example.com", None, None);
        check("http://127.0.0.1.evil.com", None, None);
        check("accounts.google.com", None, None);
        check("ftp://127.0.0.1", None, None);
    }
}
