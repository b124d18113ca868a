//! Prepares a resource policy for the registry.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_model::{
    Rejection, RejectionKind, check_resource_policy,
    registered_resource::{ResourceArn, ResourcePolicy},
    trusted::{account_of, is_entity},
};
use tidegate_policy::{PolicyDocument, PolicyKind, aws};
use tidegate_policy_analysis::{
    checks::{self, CheckError, CheckResult},
    resource_actions,
};
use tidegate_replica::GroupId;
use tidegate_service::bind_resource_policy;

use crate::{consistency::ReadView, context::Context, error::ApiError, operation::Queue};

/// Validates a policy and binds its principals to their unique IDs.
pub(super) async fn bind(
    cx: &Context,
    arn: &ResourceArn<'_>,
    owner: AccountId,
    text: &str,
) -> Result<ResourcePolicy, ApiError> {
    check_resource_policy(arn, text)?;
    let document = aws::check(text, PolicyKind::Resource)
        .and_then(|()| PolicyDocument::parse(text, PolicyKind::Resource))
        .map_err(|error| Rejection::malformed(&error))?;
    let view = if document.aws_principals().any(is_entity) {
        Some(view_of_principals(cx, &document).await?)
    } else {
        None
    };
    let (service, arn, text) = (arn.service().to_owned(), arn.as_str().to_owned(), text.to_owned());
    let allow_unknown = cx.config().allow_unknown_actions;
    let binding = cx.limits().queues.run(Queue::Analysis, cx.tenancy(owner), |_| async move {
        let bound = if let Some(view) = view {
            let old = view.directory.registered_resource(&arn);
            bind_resource_policy(&view, &document, old.and_then(|r| r.record().policy.as_ref()))?
        } else {
            ResourcePolicy { document: text, ..ResourcePolicy::default() }
        };
        resource_actions::check(&service, &document, allow_unknown).map_err(|error| {
            Rejection::new(RejectionKind::MalformedPolicyDocument, error.message)
                .with_hint(error.hint)
        })?;
        Ok::<_, ApiError>(bound)
    });
    binding.await?
}

/// Reads the accounts that a policy names strongly. In a stale view, a recreated user would have
/// its predecessor's ID, and a `Deny` for it would have no effect.
async fn view_of_principals(cx: &Context, document: &PolicyDocument) -> Result<ReadView, ApiError> {
    let view = cx.strong_view(&[GroupId::DIRECTORY]).await?;
    let accounts = document.aws_principals().filter(|name| is_entity(name)).filter_map(account_of);
    let groups: BTreeSet<GroupId> = accounts.filter_map(|id| view.group_of(id).ok()).collect();
    let groups: Vec<GroupId> = groups.into_iter().collect();
    Ok(if groups.is_empty() { view } else { cx.strong_view(&groups).await? })
}

/// Determines whether a policy is public. An unknown result counts as public.
pub(super) async fn analyze(
    cx: &Context,
    owner: AccountId,
    policy: ResourcePolicy,
) -> Result<ResourcePolicy, ApiError> {
    let analysis =
        cx.limits().queues.run(Queue::Analysis, cx.tenancy(owner), |cancel| async move {
            // The result does not depend on the resource type.
            let is_public = !matches!(
                checks::no_public_access(&policy.document, "AWS::S3::Bucket", &|| !cancel
                    .is_cancelled()),
                Ok(CheckResult::Pass) | Err(CheckError::NoAllowStatement)
            );
            ResourcePolicy { is_public, ..policy }
        });
    Ok(analysis.await?)
}
