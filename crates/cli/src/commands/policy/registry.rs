//! Reads resource owners and policies from a cluster, for the `--registry` option.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_client::Client;
use tidegate_model::registered_resource::ResourceArn;
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};
use tidegate_policy_analysis::reachability::Registered;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason},
    resource::v1::{GetResourceRequest, ListResourcesRequest, Resource},
    sts::v1::GetCallerIdentityRequest,
};

use crate::commands::{
    BoxError, GlobalOptions, connect,
    output::notice,
    report::{UnknownResult, UsageError},
};

const ACTIVE: &str = "ACTIVE";

/// A cluster's resource registry, as the profile's credentials can see it.
pub(super) struct Registry {
    client: Client,
    consistency: Option<Consistency>,
}

impl Registry {
    pub(super) async fn connect(globals: &GlobalOptions) -> Result<Self, BoxError> {
        Ok(Self { client: connect(globals).await?, consistency: globals.consistency.0.clone() })
    }

    /// Returns the account of the profile's credentials.
    pub(super) async fn own_account(&self) -> Result<AccountId, BoxError> {
        Ok(self.client.send(&GetCallerIdentityRequest {}).await?.account.parse()?)
    }

    /// Returns the resource that `arn` is or is part of.
    pub(super) async fn containing(&self, arn: &str) -> Result<Registered, BoxError> {
        let resource = ResourceArn::containing(arn).map(|found| found.as_str());
        let resource = resource.filter(|arn| !arn.contains(['*', '?'])).ok_or_else(|| {
            UsageError(format!(
                "--registry needs one resource or its contents, such as \
                 `arn:aws:s3:::photos/*`, not `{arn}`"
            ))
        })?;
        self.get(resource).await?.ok_or_else(|| {
            let causes = "it is not registered, is still being created, or belongs to another \
                          account";
            UnknownResult(format!("access to {resource} is unknown: {causes}")).into()
        })
    }

    /// Returns the active resources of `account`.
    pub(super) async fn owned_by(&self, account: AccountId) -> Result<Vec<Registered>, BoxError> {
        let mut request = ListResourcesRequest {
            account_id: account.to_string(),
            consistency: self.consistency.clone(),
            ..ListResourcesRequest::default()
        };
        let mut all = Vec::new();
        loop {
            let page = self.client.send(&request).await?;
            for resource in &page.resources {
                all.extend(self.get(&resource.arn).await?.filter(|found| found.owner == account));
            }
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    async fn get(&self, arn: &str) -> Result<Option<Registered>, BoxError> {
        let consistency = self.consistency.clone();
        let request = GetResourceRequest { arn: arn.to_owned(), consistency };
        let resource = match self.client.send(&request).await {
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => None,
            response => response?.resource,
        };
        resource.filter(|resource| resource.state == ACTIVE).map(compile).transpose()
    }
}

fn compile(resource: Resource) -> Result<Registered, BoxError> {
    let Resource { arn, account_id, policy, is_public, public_access_block, .. } = resource;
    let policy = if policy.is_empty() {
        None
    } else {
        let document = PolicyDocument::parse(&policy, PolicyKind::Resource)
            .map_err(|error| format!("invalid policy of {arn}: {error}"))?;
        let source = PolicySource::Resource(arn.as_str().into());
        Some(Arc::new(CompiledPolicy::compile(source, &document)))
    };
    let is_restricted = is_public && public_access_block.is_some_and(|b| b.restrict_public_buckets);
    Ok(Registered { arn, owner: account_id.parse()?, policy, is_restricted })
}

/// Reports on standard error why a resource's policy gives other accounts no access.
pub(super) fn note_restriction(resource: &Registered) {
    if resource.is_restricted {
        notice!(
            "note: the policy of {} is public, but RestrictPublicBuckets denies everyone outside \
             account {}",
            resource.arn,
            resource.owner
        );
    }
}
