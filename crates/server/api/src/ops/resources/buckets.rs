//! An account's view of its own buckets, which the console's Storage page shows.

use std::sync::Arc;

use tidegate_gateway_protocol::{Permission, condition_keys::RequestFacts};
use tidegate_model::{
    Command,
    registered_resource::{
        ChangeRegistration, Registration, RegistrationChange, ResourceArn, ResourcePolicy,
    },
};
use tidegate_policy::{Effect, UnknownKeys, WorkLimit};
use tidegate_proto::resource::v1 as pb;
use tidegate_replica::GroupId;
use tidegate_service::{
    BucketAction, Caller, ServiceError, View, display_resource_policy, policy_authors,
};

use super::{limit, policy};
use crate::{
    context::Context,
    decide::{INLINE_STEPS, QUEUED_STEPS},
    error::ApiError,
    ops::{gateway::signed_request::CONDITION_KEYS, wire},
};

/// The start of a bucket's key in the registry.
const KEY_PREFIX: &str = "s3:";

/// Describes an S3 request with a header signature, sent over the caller's connection.
fn s3_action(cx: &Context, action: &'static str) -> Result<BucketAction, ServiceError> {
    let facts = RequestFacts {
        operation: "",
        signature: None,
        is_secure: !cx.head().source.is_plaintext,
        tls_version: None,
        now: cx.now(),
    };
    let mut undetermined = CONDITION_KEYS.of(&Permission::new(action, "*"), &facts).unknown;
    undetermined.push("s3:x-amz-content-sha256".to_owned());
    let mut context = cx.caller()?.context.clone();
    context.insert("s3:authType", "REST-HEADER");
    context.insert("s3:signatureversion", "AWS4-HMAC-SHA256");
    let unknown_keys = Arc::new(UnknownKeys { undetermined, inherited: Vec::new() });
    Ok(BucketAction { action, context, unknown_keys })
}

/// Returns the caller's own active bucket, if the caller is allowed `action` on it.
fn find<'v>(
    cx: &Context,
    view: &'v View,
    caller: &Caller,
    name: &str,
    action: &'static str,
) -> Result<&'v Registration, ApiError> {
    let arn = format!("arn:{}:s3:::{name}", caller.state.partition());
    // The ARN of an object also finds its bucket.
    let bucket = view.directory.registered_resource(&arn).filter(|found| {
        found.is_active() && found.owner() == caller.account && found.record().arn == arn
    });
    let bucket = bucket.ok_or_else(|| wire::no_such("bucket", name))?;
    cx.authorize_with(|| s3_action(cx, action)?.check(view, caller, &arn, cx.now()))?;
    Ok(bucket.record())
}

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListAccessibleBucketsRequest,
) -> Result<pb::ListAccessibleBucketsResponse, ApiError> {
    let view = cx.consistent_view().await?;
    let (caller, now, is_cancelled) = (cx.revalidate(&view)?, cx.now(), || cx.is_cancelled());
    let work = WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled);
    let decide =
        |action: &BucketAction, arn: &str| action.decide(&view, &caller, arn, now, work.budget());
    let list_all = s3_action(cx, "s3:ListAllMyBuckets")?;
    cx.authorize_with(|| {
        let is_waived = !cx.config().console.storage_url.is_empty()
            && decide(&list_all, "*")?.decision.effect == Effect::ImplicitDeny;
        if is_waived { Ok(()) } else { list_all.check(&view, &caller, "*", now) }
    })?;

    let start = cx.page_start(&request.page_token).max(KEY_PREFIX.to_owned());
    let buckets = view.directory.registered_resources_from(Some(caller.account), &start);
    let buckets = buckets.take_while(|(key, _)| key.starts_with(KEY_PREFIX));
    let (mut list_bucket, mut incomplete) = (s3_action(cx, "s3:ListBucket")?, false);
    // As in a gateway's `ListBuckets`, the caller must be able to list the top level.
    list_bucket.context.insert("s3:prefix", "");
    list_bucket.context.insert("s3:delimiter", "/");
    // A page token reveals its key, so only accessible buckets may reach the paging.
    let accessible = buckets.filter(|(_, found)| found.is_active()).filter_map(|(key, found)| {
        let arn = found.record().arn.as_str();
        match decide(&list_bucket, arn) {
            Ok(outcome) if outcome.decision.is_allowed() => return Some((key.to_owned(), arn)),
            Ok(outcome) => incomplete |= !outcome.missing_keys.is_empty(),
            Err(_) => incomplete = true,
        }
        None
    });
    let (arns, next_page_token) = cx.page(request.page_size, &request.page_token, accessible)?;
    let get_policy = s3_action(cx, "s3:GetBucketPolicy")?;
    let buckets = arns.into_iter().map(|arn| pb::AccessibleBucket {
        name: arn.rsplit(':').next().unwrap_or_default().to_owned(),
        can_get_policy: decide(&get_policy, arn).is_ok_and(|found| found.decision.is_allowed()),
    });
    Ok(pb::ListAccessibleBucketsResponse {
        buckets: buckets.collect(),
        next_page_token,
        incomplete,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn get_policy(
    cx: &Context,
    request: pb::GetBucketPolicyRequest,
) -> Result<pb::GetBucketPolicyResponse, ApiError> {
    let view = cx.consistent_view().await?;
    let caller = cx.revalidate(&view)?;
    let bucket = find(cx, &view, &caller, &request.bucket_name, "s3:GetBucketPolicy")?;
    let work = WorkLimit::new(INLINE_STEPS);
    let put = s3_action(cx, "s3:PutBucketPolicy")?;
    let put = put.decide(&view, &caller, &bucket.arn, cx.now(), work.budget());
    Ok(pb::GetBucketPolicyResponse {
        policy: display_resource_policy(&view, bucket),
        // The actual request has a higher limit.
        can_put_policy: put.ok().is_none_or(|found| found.decision.is_allowed()),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn put_policy(
    cx: &Context,
    request: pb::PutBucketPolicyRequest,
) -> Result<pb::PutBucketPolicyResponse, ApiError> {
    const ACTION: &str = "s3:PutBucketPolicy";
    cx.audit().set_event_source("s3");
    let view = cx.consistent_view().await?;
    let bucket = find(cx, &view, &cx.revalidate(&view)?, &request.bucket_name, ACTION)?;
    cx.audit().add_resource(&bucket.arn);
    cx.forward_unless_voter(GroupId::DIRECTORY)?;
    let owner = limit(cx, None)?;
    let bound = policy::bind(cx, &ResourceArn::parse(&bucket.arn)?, owner, &request.policy).await?;
    let analyzed = policy::analyze(cx, owner, bound).await?;
    let mut expected_policy = Vec::new();
    let check = |view: &View, caller: &Caller| {
        expected_policy = super::expected_policy(view, &bucket.arn);
        s3_action(cx, ACTION)?.check(view, caller, &bucket.arn, cx.now())
    };
    let caller = cx.confirm_with(check).await?;
    let policy = ResourcePolicy { authors: policy_authors(&caller, owner), ..analyzed };
    // The command fails if the bucket has had another owner, claim or policy in the meantime.
    let command = Command::ChangeRegistration(ChangeRegistration {
        arn: bucket.arn.clone(),
        owner: owner.as_u64(),
        claim_id: bucket.claim_id.clone(),
        change: Some(RegistrationChange::Policy(policy)),
        binding: None,
        expected_policy,
    });
    let result = cx.commit_to_directory(&caller, command).await?;
    Ok(pb::PutBucketPolicyResponse { metadata: wire::write_metadata(cx, &result)? })
}
