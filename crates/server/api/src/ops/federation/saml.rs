//! `AssumeRoleWithSAML`: exchanges a SAML assertion for a session.

use tidegate_audit::Identity;
use tidegate_authn::{SamlExpected, SamlRejection, saml_recipients, verify_saml};
use tidegate_aws_protocol::{AwsError, Code, Fields};
use tidegate_base::AccountId;
use tidegate_model::{ResourceKind, resource::ResourceBody};
use tidegate_service::ProviderAssertion;

use super::{account_of, identify, invalid_token, issue_session, saml_metadata, view_of_account};
use crate::{context::Context, error::ApiError};

const SAML: ResourceKind = ResourceKind::SamlProvider;
const ACTION: &str = "sts:AssumeRoleWithSAML";

/// Records the subject of a rejected response, if the provider signed one. Anyone who has seen the
/// response can replay it, so the request is neither attributed nor charged to that subject.
fn reject(cx: &Context, account: AccountId, provider: &str, rejection: SamlRejection) -> ApiError {
    if let Some(subject) = rejection.subject {
        cx.audit().unauthenticated(false, |event| {
            (event.account, event.identity) = (account.as_u64(), Identity::unknown());
            event.set_fact("SamlProviderArn", provider);
            event.set_fact("federatedSubject", subject);
        });
    }
    AwsError::from(rejection.error).into()
}

pub(crate) async fn assume_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (role_arn, provider_arn) =
        (input.required_text("RoleArn"), input.required_text("PrincipalArn"));
    let account = account_of(&provider_arn)?;
    account_of(&role_arn)?;
    let (view, groups) = view_of_account(cx, account).await?;
    let unknown = || invalid_token("Specified provider doesn't exist");
    let state = view.account(account).map_err(|_| unknown())?;
    let prefix = SAML.arn(state, "", "");
    let resource = provider_arn.strip_prefix(&prefix).and_then(|name| state.resource(SAML, name));
    let resource =
        resource.filter(|r| provider_arn.ends_with(&r.value.name)).ok_or_else(unknown)?;
    let Some(ResourceBody::SamlProvider(provider)) = resource.value.body.clone() else {
        return Err(unknown());
    };
    let now = cx.now();
    if now.0 >= provider.valid_until {
        let message = "The provider's metadata has expired";
        return Err(ApiError::new(Code::ExpiredTokenException, message));
    }
    let (assertion, account_id) = (input.required_text("SAMLAssertion"), account.to_string());
    let recipients = saml_recipients(
        &cx.config().federation.saml_recipients,
        &cx.config().issuer_url(),
        cx.is_development(),
        state.partition(),
    );
    let name = resource.value.name.clone();
    let verify = move || {
        let metadata = saml_metadata::parse(&provider)?;
        let expected =
            SamlExpected { recipients: &recipients, account: &account_id, provider: &name };
        verify_saml(&assertion, &metadata, &expected, now)
    };
    let verified = cx.limits().parsers.run(cx.head().source.address, verify).await;
    let verified = verified.ok_or_else(ApiError::throttled)?;
    let response = verified.map_err(|rejection| reject(cx, account, &provider_arn, rejection))?;
    let (qualifier, subject) = (&response.name_qualifier, &response.identity.subject);
    identify(cx, account, "SAMLUser", qualifier, &format!("{qualifier}:{subject}"), subject)?;
    if !response.offers_role(&role_arn, &provider_arn) {
        let message = format!("Not authorized to perform {ACTION}");
        return Err(ApiError::new(Code::AccessDenied, message));
    }
    let claims = ProviderAssertion {
        action: ACTION,
        provider: &provider_arn,
        identity: &response.identity,
        seconds_max: response.session_seconds,
        not_after: response.session_until,
        requester: None,
    };
    let output = Fields::new()
        .with("Subject", &*response.identity.subject)
        .with_text("SubjectType", &response.subject_type)
        .with("Issuer", &*response.identity.issuer)
        .with("NameQualifier", &*response.name_qualifier);
    issue_session(cx, input, output, &claims, &response.session_name, account, &groups).await
}
