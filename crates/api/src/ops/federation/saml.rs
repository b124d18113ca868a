//! `AssumeRoleWithSAML`: sessions on the word of a provider of SAML assertions.

use tidegate_authn::{SamlExpected, SamlMetadata, saml_recipients, verify_saml};
use tidegate_aws_protocol::{AwsError, Code, Fields};
use tidegate_model::{
    ResourceKind,
    resource::{Body, SamlProvider},
};
use tidegate_service::Vouched;

use super::{Stranger, account_of, invalid_token};
use tidegate_frontend::aws::response::Outcome;

const SAML: ResourceKind = ResourceKind::SamlProvider;
const ACTION: &str = "sts:AssumeRoleWithSAML";

pub(super) async fn assume_role(call: &Stranger<'_>) -> Outcome {
    let (role_arn, provider_arn) = (call.text("RoleArn"), call.text("PrincipalArn"));
    let account = account_of(&provider_arn)?;
    account_of(&role_arn)?;
    let (seen, groups) = call.view(account).await?;
    let unknown = || invalid_token("Specified provider doesn't exist");
    let state = seen.account(account).map_err(|_| unknown())?;
    let prefix = SAML.arn(state, "", "");
    let found = provider_arn.strip_prefix(&prefix).and_then(|name| state.resource(SAML, name));
    let found = found.filter(|r| provider_arn.ends_with(&r.value.name)).ok_or_else(unknown)?;
    let provider = match &found.value.body {
        Some(Body::SamlProvider(provider)) => provider.clone(),
        _ => SamlProvider::default(),
    };
    let now = call.now();
    if now.0 >= provider.valid_until {
        let message = "The metadata of the provider has expired";
        return Err(AwsError::new(Code::ExpiredTokenException, message));
    }
    let (assertion, number) = (call.text("SAMLAssertion"), account.to_string());
    let recipients =
        saml_recipients(&call.cluster.config.federation.saml_recipients, state.partition());
    let name = found.value.name.clone();
    let read = move || {
        let metadata = SamlMetadata::parse(&provider.metadata)?;
        let expected = SamlExpected { recipients: &recipients, account: &number, provider: &name };
        verify_saml(&assertion, &metadata, &expected, now)
    };
    let throttled = || AwsError::new(Code::Throttling, "Rate exceeded");
    let response =
        call.cluster.heavy.strangers.read(call.address, read).await.ok_or_else(throttled)??;
    let (qualifier, subject) = (&response.name_qualifier, &response.identity.subject);
    call.vouch(account, "SAMLUser", qualifier, &format!("{qualifier}:{subject}"), subject)?;
    if !response.offers(&role_arn, &provider_arn) {
        let message = format!("Not authorized to perform {ACTION}");
        return Err(AwsError::new(Code::AccessDenied, message));
    }
    let vouched = Vouched {
        action: ACTION,
        provider: &provider_arn,
        identity: &response.identity,
        seconds_max: response.session_seconds,
        until: response.session_until,
        behind: None,
    };
    let output = Fields::new()
        .with("Subject", &*response.identity.subject)
        .with_text("SubjectType", &response.subject_type)
        .with("Issuer", &*response.identity.issuer)
        .with("NameQualifier", &*response.name_qualifier);
    call.assume(output, &vouched, &response.session_name, account, &groups).await
}
