//! Reads and changes a bucket's policy and the other settings that the registry stores.

use bytes::Bytes;
use http::Response;
use tidegate_client::CallError;
use tidegate_gateway_protocol::{
    Error, ErrorKind,
    s3::{
        Head, Operation, acl, bucket,
        local::{self, Action, Bucket, PublicAccessBlock},
    },
};
use tidegate_proto::{common::v1::ErrorReason, resource::v1 as pb};

use super::{
    no_content,
    registry::{self, Claim, claim_request},
};
use crate::{delayed_iam::check_delayed_principals, nodes::Nodes, s3_replies::no_such_bucket};

/// Maximum number of times that a change is sent, if other requests keep replacing the policy.
const ATTEMPTS_MAX: usize = 8;

pub(super) async fn execute(
    claim: &Claim<'_>,
    head: &Head,
    body: &[u8],
    region: &str,
) -> Result<Response<Bytes>, Error> {
    let (resource, nodes) = (claim.resource, &claim.gateway.nodes);
    let bucket = Bucket {
        owner: &resource.account_id,
        region,
        policy: Some(resource.policy.as_str()).filter(|policy| !policy.is_empty()),
        is_public: resource.is_public,
        public_access_block: resource.public_access_block.map(from_wire),
        cors: Some(resource.cors_configuration.as_str()).filter(|cors| !cors.is_empty()),
    };
    if !claim.gateway.config.ignore_acls {
        acl::check_body(head, body, bucket.owner)?;
    }
    let account = claim.signer.map(|signer| signer.account_id.as_str());
    let written = match local::execute(head, body, &bucket, account)? {
        Action::Respond(response) => return Ok(response),
        Action::FindObject(request) => {
            let response = claim.gateway.upstream.fetch(request).await?;
            return local::object_acl(head, response.status(), bucket.owner);
        }
        Action::SetPolicy(Some(policy)) => {
            let origin = claim.signed.and_then(|signed| signed.client_request.as_ref());
            let id = origin.map_or("", |origin| &origin.request_id);
            let iam = claim.gateway.config.delayed_iam.as_deref();
            check_delayed_principals(iam, id, &resource.arn, &policy, local::malformed_policy)?;
            let request =
                claim_request!(claim, PutResourcePolicyRequest { policy, validate_only: false });
            write(nodes, request).await
        }
        Action::SetPolicy(None) => {
            write(nodes, claim_request!(claim, DeleteResourcePolicyRequest {})).await
        }
        Action::SetPublicAccessBlock(block) => {
            let public_access_block = block.map(to_wire);
            let request =
                claim_request!(claim, PutPublicAccessBlockRequest { public_access_block });
            write(nodes, request).await
        }
        Action::SetCors(cors) => {
            let cors_configuration = cors.unwrap_or_default();
            let request = claim_request!(claim, PutCorsConfigurationRequest { cors_configuration });
            match write(nodes, request).await {
                Err(error) if error.kind() == ErrorReason::LimitExceeded => {
                    return Err(Error::new(ErrorKind::InvalidRequest, registry::message(&error)));
                }
                result => result,
            }
        }
    };
    written.map_err(|error| to_s3_error(claim, &error))?;
    let is_ok =
        matches!(head.operation(), Operation::PutPublicAccessBlock | Operation::PutBucketCors);
    Ok(if is_ok { Response::default() } else { no_content() })
}

/// Sends a change. If the bucket's policy is replaced meanwhile, has a node authorize it again.
async fn write(nodes: &Nodes, request: impl tidegate_client::Operation) -> Result<(), CallError> {
    for _ in 1..ATTEMPTS_MAX {
        match nodes.write(request.clone()).await {
            Err(error) if error.kind() == ErrorReason::ConcurrentModification => {}
            result => return result.map(drop),
        }
    }
    nodes.write(request).await.map(drop)
}

fn to_s3_error(claim: &Claim<'_>, error: &CallError) -> Error {
    match error.kind() {
        ErrorReason::NoSuchEntity => no_such_bucket(),
        ErrorReason::ConcurrentModification => bucket::conflict(),
        ErrorReason::MalformedPolicyDocument
        | ErrorReason::LimitExceeded
        | ErrorReason::TooLarge => local::malformed_policy(registry::message(error)),
        ErrorReason::UnmodifiableEntity => {
            local::public_policy_blocked(claim.principal(), &claim.resource.arn)
        }
        _ => claim.gateway.nodes.unavailable(error),
    }
}

fn from_wire(block: pb::PublicAccessBlock) -> PublicAccessBlock {
    [
        block.block_public_acls,
        block.ignore_public_acls,
        block.block_public_policy,
        block.restrict_public_buckets,
    ]
}

fn to_wire(block: PublicAccessBlock) -> pb::PublicAccessBlock {
    let [block_public_acls, ignore_public_acls, block_public_policy, restrict_public_buckets] =
        block;
    pb::PublicAccessBlock {
        block_public_acls,
        ignore_public_acls,
        block_public_policy,
        restrict_public_buckets,
    }
}
