//! Reads the access settings that a bucket has in the store, and copies them to the registry.

use bytes::Bytes;
use http::StatusCode;
use tidegate_client::CallError;
use tidegate_gateway_protocol::s3::{Profile, bucket};
use tidegate_import::minio;
use tidegate_proto::resource::v1 as pb;

use super::{
    adopt::{AdoptError, Adopter},
    registry,
};
use crate::{config::s3_arn, nodes::STRONG};

/// The selector and root element of each setting that stays in the store, and what to expect of it.
const STORE_SETTINGS: [(&str, &str, &str); 2] = [
    (
        "notification",
        "NotificationConfiguration",
        "their events will name the gateway's key and address, not the client's",
    ),
    (
        "replication",
        "ReplicationConfiguration",
        "they keep copying objects directly between stores, where no policy applies",
    ),
];

/// The Block Public Access settings of a bucket whose public policy was imported.
const UNBLOCKED: pb::PublicAccessBlock = pb::PublicAccessBlock {
    block_public_acls: true,
    ignore_public_acls: true,
    block_public_policy: false,
    restrict_public_buckets: false,
};

/// Access that the store itself grants to a bucket, and that a gateway does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreAccess {
    /// The store has no policy for the bucket, and rejects anonymous reads.
    Private,
    /// The store has a policy for the bucket, which does not appear to be public.
    Policy,
    /// The store allows anonymous requests.
    Public,
}

/// The result of importing a bucket's policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyOutcome {
    /// The bucket is private in the store too.
    Private,
    /// The bucket is now public or, in a dry run, would be.
    Published,
    /// The bucket is public in the store, but making it public was not allowed.
    Withheld,
    /// The bucket already has a policy in the registry.
    Kept,
    /// The bucket has had a policy in the registry, and it was deleted.
    Deleted,
    /// The store's access cannot be imported, for this reason.
    Rejected(String),
}

impl Adopter {
    /// Returns the document of a bucket's setting in the store, if it has one.
    async fn setting(&self, name: &str, selector: &str) -> Result<Option<Bytes>, AdoptError> {
        let upstream = &self.upstream;
        // rclone has no settings, and would return a listing.
        if upstream.profile == Profile::Rclone {
            return Ok(None);
        }
        let response = upstream.fetch(bucket::setting_request(name, selector)?).await?;
        if response.status() == StatusCode::NOT_IMPLEMENTED {
            return Ok(None);
        }
        Ok(bucket::exists(response.status())?.then(|| response.into_body()))
    }

    /// Returns the access that clients lose when they use the bucket through a gateway.
    pub async fn store_access(&self, name: &str) -> Result<StoreAccess, AdoptError> {
        let policy = self.setting(name, "policy").await?;
        let translation = policy.as_ref().and_then(|text| minio::bucket_policy(text).ok());
        // moto requires no signature from anyone.
        let is_mock = self.upstream.profile == Profile::Moto;
        let is_public = translation.is_some_and(|policy| policy.document.is_some())
            || (!is_mock && self.upstream.allows_anonymous_reads(name).await?);
        Ok(match (is_public, policy) {
            (true, _) => StoreAccess::Public,
            (false, Some(_)) => StoreAccess::Policy,
            (false, None) => StoreAccess::Private,
        })
    }

    /// Returns a warning for each setting of a `MinIO` bucket that keeps working in the store, out
    /// of a gateway's sight, and for each such setting that cannot be read.
    pub async fn store_warnings(&self, name: &str) -> Result<Vec<String>, AdoptError> {
        let mut warnings = Vec::new();
        if self.upstream.profile != Profile::Minio {
            return Ok(warnings);
        }
        for (selector, root, effect) in STORE_SETTINGS {
            let response = self.upstream.fetch(bucket::setting_request(name, selector)?).await;
            warnings.push(match response.ok().and_then(|r| bucket::is_configured(&r, root)) {
                Some(false) => continue,
                Some(true) => format!("has {selector} rules in the store; {effect}"),
                None => format!("may have {selector} rules, which could not be read; {effect}"),
            });
        }
        Ok(warnings)
    }

    /// Copies a bucket's CORS rules from the store, unless the registry has rules for it.
    pub async fn copy_cors(&self, name: &str) -> Result<(), AdoptError> {
        let Some(rules) = self.setting(name, "cors").await? else { return Ok(()) };
        let resource = self.nodes.resource(&s3_arn(name), true).await?;
        if let Some(resource) = resource.filter(|found| found.cors_configuration.is_empty()) {
            let request = pb::PutCorsConfigurationRequest {
                arn: resource.arn,
                account_id: resource.account_id,
                claim_id: resource.claim_id,
                cors_configuration: String::from_utf8_lossy(&rules).into_owned(),
                ..Default::default()
            };
            self.nodes.write(request).await?;
        }
        Ok(())
    }

    /// Translates the `MinIO` policy of a bucket of `account`. Returns the outcome, and the
    /// differences from the original.
    pub async fn import_policy(
        &self,
        name: &str,
        account: &str,
        allow_public: bool,
        is_dry_run: bool,
    ) -> Result<(PolicyOutcome, Vec<String>), AdoptError> {
        let Some(text) = self.setting(name, "policy").await? else {
            return Ok((PolicyOutcome::Private, Vec::new()));
        };
        let translation = match minio::bucket_policy(&text) {
            Ok(translation) => translation,
            Err(reason) => return Ok((PolicyOutcome::Rejected(reason), Vec::new())),
        };
        let resource = self.nodes.resource(&s3_arn(name), true).await?.unwrap_or_default();
        let outcome = match translation.document {
            _ if !resource.policy.is_empty() => PolicyOutcome::Kept,
            None => PolicyOutcome::Private,
            // Before apply version 3, only an earlier import's settings show that.
            Some(_)
                if resource.has_deleted_policy
                    || resource.public_access_block == Some(UNBLOCKED) =>
            {
                PolicyOutcome::Deleted
            }
            Some(_) if !allow_public => PolicyOutcome::Withheld,
            Some(policy) => {
                let request = pb::PutResourcePolicyRequest {
                    arn: s3_arn(name),
                    account_id: account.to_owned(),
                    claim_id: resource.claim_id,
                    policy,
                    ..Default::default()
                };
                match self.publish(request, is_dry_run).await {
                    Ok(()) => PolicyOutcome::Published,
                    Err(error) => PolicyOutcome::Rejected(rejection(error)?),
                }
            }
        };
        Ok((outcome, translation.notes))
    }

    /// Validates a public policy, and only then turns off the settings that would block it.
    async fn publish(
        &self,
        request: pb::PutResourcePolicyRequest,
        is_dry_run: bool,
    ) -> Result<(), CallError> {
        let validation = pb::PutResourcePolicyRequest { validate_only: true, ..request.clone() };
        self.nodes.write(validation).await?;
        if is_dry_run {
            return Ok(());
        }
        let unblock = pb::PutPublicAccessBlockRequest {
            arn: request.arn.clone(),
            account_id: request.account_id.clone(),
            claim_id: request.claim_id.clone(),
            public_access_block: Some(UNBLOCKED),
            ..Default::default()
        };
        self.nodes.write(unblock).await?;
        self.nodes.write(request).await.map(drop)
    }

    /// Returns the name of a bucket of `account` that is not known to be in the upstream.
    pub async fn foreign_bucket(&self, account: &str) -> Result<Option<String>, AdoptError> {
        for name in registry::list(&self.nodes, account, Some(STRONG)).await?.into_keys() {
            if self.adopt(&name, account, true).await? != super::AdoptOutcome::AlreadyOwned {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}

/// Returns the message of a call that the cluster rejected, or the error of one that failed.
pub(crate) fn rejection(error: CallError) -> Result<String, CallError> {
    let is_failure = error.retryable() || error.outcome_unknown() || error.reason().is_empty();
    if is_failure { Err(error) } else { Ok(registry::message(&error).to_owned()) }
}
