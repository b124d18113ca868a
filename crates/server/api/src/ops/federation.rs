//! Identity federation: sessions for users of external providers, and tokens for external services.
//!
//! `AssumeRoleWithSAML` and `AssumeRoleWithWebIdentity` are not signed. The assertion or token in
//! the request authenticates the caller.

pub(crate) mod outbound;
mod published;
pub(crate) mod saml;
pub(crate) mod saml_metadata;
pub(crate) mod web_identity;

use tidegate_audit::Identity;
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::{AccountId, Arn};
use tidegate_replica::GroupId;
use tidegate_service::{AssumeFederated, ProviderAssertion, assume_federated};

use crate::{
    consistency::{Consistency, ReadView},
    context::Context,
    error::ApiError,
    ops::sts,
};

pub use self::published::serve_document;
pub use crate::jwks_cache::provider_name;

/// Returns the account in an ARN.
fn account_of(arn: &str) -> Result<AccountId, ApiError> {
    let account = Arn::parse(arn).ok().and_then(|arn| arn.account_id());
    account.ok_or_else(|| ApiError::invalid(format!("{arn} is invalid")))
}

fn invalid_token(message: impl Into<String>) -> ApiError {
    ApiError::new(Code::InvalidIdentityToken, message)
}

/// Names the caller in the audit record, once the provider's assertion has been verified.
fn identify(
    cx: &Context,
    account: AccountId,
    kind: &str,
    provider: &str,
    id: &str,
    subject: &str,
) -> Result<(), ApiError> {
    let identity = Identity {
        kind: kind.to_owned(),
        principal_id: id.to_owned(),
        name: subject.to_owned(),
        provider: provider.to_owned(),
        ..Identity::default()
    };
    let identified = cx.audit().identify_as(account.as_u64(), identity);
    identified.map_err(|error| ApiError::new(Code::Throttling, error.message))
}

/// Returns a view of `account` that satisfies the request's consistency option, and its groups.
async fn view_of_account(
    cx: &Context,
    account: AccountId,
) -> Result<(ReadView, [GroupId; 2]), ApiError> {
    let group = cx.current_view()?.group_of(account).unwrap_or(GroupId::DIRECTORY);
    let groups = [GroupId::DIRECTORY, group];
    Ok((cx.view_of(&groups).await?, groups))
}

/// Evaluates the role's trust policy, issues the session and adds it to `output`.
async fn issue_session(
    cx: &Context,
    input: &Fields,
    output: Fields,
    assertion: &ProviderAssertion<'_>,
    session_name: &str,
    account: AccountId,
    groups: &[GroupId],
) -> Result<Fields, ApiError> {
    let packed_size = sts::packed_size(input)?;
    // Verifying the assertion may have taken a while, so load the view again. The first one has
    // already satisfied the consistency option.
    cx.update_options(|options| options.consistency = Consistency::Eventual);
    let view = cx.view_of(groups).await?;
    let role_arn = input.required_text("RoleArn");
    let (policies, policies_found) = sts::session_policies(input, view.account(account)?);
    let request = AssumeFederated {
        role_arn: &role_arn,
        session_name,
        duration_seconds: sts::duration_seconds(input),
        policies,
        context: cx.condition_keys(cx.endpoint_region()),
    };
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let assumed =
        assume_federated(&view, assertion, &request, cx.now(), &mut entropy, cx.cluster_key())?;
    policies_found?;
    let session = &assumed.session;
    let user = Fields::new()
        .with("AssumedRoleId", format!("{}:{}", session.role_id, session.name))
        .with("Arn", &*assumed.arn);
    Ok(output
        .with("Credentials", sts::credentials(cx, session, &assumed.token)?)
        .with("AssumedRoleUser", user)
        .with("Audience", &*assertion.identity.audience)
        .with_some("SourceIdentity", assertion.identity.source_identity.as_deref())
        .with_some("PackedPolicySize", packed_size))
}
