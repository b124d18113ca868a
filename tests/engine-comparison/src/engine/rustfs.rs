//! rustfs-policy, which reads S3 policy JSON directly.
//!
//! It supports no action wildcard except `s3:*`, and neither the region nor the MFA condition key.
//! Wildcards are therefore expanded, and two keys that are compared in the same way are
//! substituted.

use std::{collections::HashMap, error::Error};

use pollster::block_on;
use rustfs_policy::policy::{Args, Policy as S3Policy, action::Action};
use tidegate_policy::wildcard_matches;

use super::Engine;
use crate::{policy::Policy, workload::TestRequest};

/// The supported object and bucket actions that workload patterns can match.
const ACTIONS: &str = "AbortMultipartUpload CreateBucket DeleteBucket DeleteBucketPolicy \
     DeleteBucketPublicAccessBlock DeleteBucketCors DeleteObject GetBucketLocation \
     GetBucketNotification GetBucketPolicy GetBucketPublicAccessBlock GetBucketCors GetBucketAcl \
     PutBucketAcl GetObject GetObjectAcl GetObjectAttributes HeadBucket ListAllMyBuckets \
     ListBucket GetBucketPolicyStatus ListBucketVersions ListBucketMultipartUploads \
     ListMultipartUploadParts PutBucketLifecycle GetBucketLifecycle PutBucketLogging \
     GetBucketLogging PutBucketNotification PutBucketPolicy PutBucketPublicAccessBlock \
     PutBucketCors PutObject PutObjectAcl DeleteObjectVersion DeleteObjectVersionTagging \
     GetObjectVersion GetObjectVersionAttributes GetObjectVersionTagging PutObjectVersionTagging \
     PutObjectRetention GetObjectRetention GetObjectLegalHold PutObjectLegalHold \
     GetBucketObjectLockConfiguration PutBucketObjectLockConfiguration GetBucketTagging \
     PutBucketTagging GetObjectTagging PutObjectTagging DeleteObjectTagging PutBucketEncryption \
     GetBucketEncryption PutBucketVersioning GetBucketVersioning GetReplicationConfiguration \
     PutReplicationConfiguration RestoreObject";

/// All policies merged into one, as the RustFS server does.
pub(super) struct Rustfs {
    policy: S3Policy,
}

/// A request. The bucket is the part of `resource` before `slash`.
pub(super) struct RustfsRequest {
    action: Action,
    resource: String,
    slash: usize,
    conditions: HashMap<String, Vec<String>>,
    claims: HashMap<String, serde_json::Value>,
}

/// Returns the actions that a pattern matches.
fn expand_action(pattern: &str) -> Vec<String> {
    if !pattern.contains('*') || pattern == "s3:*" {
        return vec![pattern.to_owned()];
    }
    let names = ACTIONS.split_whitespace().map(|name| format!("s3:{name}"));
    names.filter(|name| wildcard_matches(pattern, name)).collect()
}

impl Engine for Rustfs {
    const NAME: &'static str = "rustfs-policy 1.0";
    type Source = Vec<String>;
    type Request = RustfsRequest;

    fn translate(policies: &[Policy]) -> Vec<String> {
        let text = |policy: &Policy| {
            let mut policy = policy.clone();
            for statement in &mut policy.statement {
                statement.action = statement.action.iter().flat_map(|a| expand_action(a)).collect();
            }
            policy
                .to_json()
                .replace("aws:RequestedRegion", "aws:SourceAccount")
                .replace("aws:MultiFactorAuthPresent", "aws:SecureTransport")
        };
        policies.iter().map(text).collect()
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        let policies: Result<Vec<_>, _> =
            source.iter().map(|text| S3Policy::parse_config(text.as_bytes())).collect();
        let policies = policies.map_err(|error| error.to_string())?;
        Ok(Self { policy: S3Policy::merge_policies(policies) })
    }

    fn request(&self, request: &TestRequest) -> RustfsRequest {
        let resource = request.resource.trim_start_matches("arn:aws:s3:::").to_owned();
        let one = |key: &str, value: &str| (key.to_owned(), vec![value.to_owned()]);
        RustfsRequest {
            action: Action::try_from(request.action).expect("workload actions are valid"),
            slash: resource.find('/').unwrap_or(resource.len()),
            resource,
            conditions: HashMap::from([
                one("SourceAccount", request.region),
                one("SourceIp", &request.address),
                one("SecureTransport", if request.mfa { "true" } else { "false" }),
            ]),
            claims: HashMap::new(),
        }
    }

    fn decide(&mut self, request: &RustfsRequest) -> bool {
        let (bucket, object) = request.resource.split_at(request.slash);
        block_on(self.policy.is_allowed(&Args {
            account: "ada",
            groups: &None,
            action: request.action,
            bucket,
            conditions: &request.conditions,
            is_owner: false,
            object: object.trim_start_matches('/'),
            claims: &request.claims,
            deny_only: false,
        }))
    }
}
