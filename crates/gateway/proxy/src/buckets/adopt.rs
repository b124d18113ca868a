//! Registers buckets that were created in the upstream without a gateway.

use std::{fmt, sync::Arc, time::Duration};

use tidegate_client::CallError;
use tidegate_gateway_protocol::{
    Error,
    s3::{Profile, bucket},
};
use tidegate_net::tls::Reloader;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    resource::v1::{AdoptResourceRequest, GetResourceRequest},
};

use super::registry::{self, is_active};
use crate::{
    ClusterConfig, StartError, UpstreamConfig, config::s3_arn, moto, nodes::Nodes, state::Gateway,
    telemetry::Metrics, upstream::Upstream,
};

/// Time that counting the unregistered buckets may delay the startup.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);
const STRONG: Consistency = Consistency { mode: Some(Mode::Strong(true)) };

/// The result of adopting one bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdoptOutcome {
    /// The bucket now belongs to the account or, in a dry run, would.
    Adopted,
    /// The account already owns the bucket.
    AlreadyOwned,
    /// The account with this ID owns the bucket.
    OwnedBy(String),
    /// The account with this ID has started to create a bucket with the same name.
    ClaimedBy(String),
    /// The upstream has no such bucket.
    NotFound,
    /// The gateway cannot serve a bucket with this name.
    InvalidName,
}

/// An error that prevents adoption.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// A setting is invalid, or the upstream cannot be used.
    #[error(transparent)]
    Connect(#[from] StartError),
    /// A request to the upstream failed.
    #[error("failed to query the upstream: check that it is up and its key can use the bucket")]
    Upstream(#[from] Error),
    /// The cluster is unavailable or rejected a call.
    #[error(transparent)]
    Cluster(#[from] CallError),
}

/// Assigns the upstream's existing buckets to accounts.
pub struct Adopter {
    nodes: Nodes,
    upstream: Upstream,
}

impl fmt::Debug for Adopter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Adopter").finish_non_exhaustive()
    }
}

impl Adopter {
    /// Connects to the upstream. The credentials must be an operator's, with the permissions
    /// `tidegate:GetResource` and `tidegate:AdoptResource`.
    pub async fn connect(
        cluster: &ClusterConfig,
        upstream: &UpstreamConfig,
    ) -> Result<Self, AdoptError> {
        let metrics = Arc::new(Metrics::new());
        let reloader = Reloader::default();
        let nodes = Nodes::new(cluster, Arc::clone(&metrics), &reloader)?;
        Ok(Self { nodes, upstream: Upstream::connect(upstream, metrics, &reloader).await? })
    }

    /// Returns the sorted names of all buckets in the upstream. In moto, these are the buckets of
    /// its default account and of `account`.
    pub async fn buckets(&self, account: &str) -> Result<Vec<String>, AdoptError> {
        let upstream = &self.upstream;
        let mut names = upstream_buckets(upstream).await?;
        if upstream.profile == Profile::Moto {
            let request = moto::in_account(bucket::list_request()?, account)?;
            names.extend(bucket::names(&upstream.fetch(request, upstream.s3()).await?)?);
            names.sort_unstable();
            names.dedup();
        }
        Ok(names)
    }

    /// Registers the bucket `name` for `account`, unless another account has it. A dry run only
    /// reports the outcome.
    pub async fn adopt(
        &self,
        name: &str,
        account: &str,
        is_dry_run: bool,
    ) -> Result<AdoptOutcome, AdoptError> {
        let Self { nodes, upstream } = self;
        if bucket::check_name(upstream.profile, name).is_err() {
            return Ok(AdoptOutcome::InvalidName);
        }
        let response = upstream.fetch(bucket::head_request(name)?, upstream.s3()).await?;
        if !bucket::exists(response.status())? {
            return Ok(AdoptOutcome::NotFound);
        }
        let request = GetResourceRequest { arn: s3_arn(name), consistency: Some(STRONG) };
        let current = match nodes.read(&request).await {
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => None,
            response => response?.resource,
        };
        if let Some(resource) = current {
            match (resource.account_id == account, is_active(&resource)) {
                (true, true) => return Ok(AdoptOutcome::AlreadyOwned),
                (false, true) => return Ok(AdoptOutcome::OwnedBy(resource.account_id)),
                (false, false) => return Ok(AdoptOutcome::ClaimedBy(resource.account_id)),
                (true, false) => {}
            }
        }
        if !is_dry_run {
            // The registry rejects this if another account has claimed the name in the meantime.
            let (arn, account_id) = (request.arn, account.to_owned());
            nodes.write(AdoptResourceRequest { arn, account_id, ..Default::default() }).await?;
        }
        Ok(AdoptOutcome::Adopted)
    }
}

/// Returns a sentence for the startup statement, unless all of the upstream's buckets are known to
/// be registered.
pub(crate) async fn describe_unregistered(gateway: &Gateway) -> Option<String> {
    let count = async {
        let names = upstream_buckets(&gateway.upstream).await.ok()?;
        let registered = registry::list(&gateway.nodes, "", None).await.ok()?;
        Some(names.iter().filter(|name| !registered.contains(*name)).count())
    };
    let finding = match tokio::time::timeout(COUNT_TIMEOUT, count).await.ok().flatten() {
        Some(0) => return None,
        Some(1) => "1 bucket in the upstream is".to_owned(),
        Some(count) => format!("{count} buckets in the upstream are"),
        None => "Buckets in the upstream may be".to_owned(),
    };
    Some(format!(
        "{finding} unregistered and therefore inaccessible. To assign an owner, run `tidegate \
         gateway adopt --upstream {} --account ID --all` as an operator.",
        gateway.config.upstream.url
    ))
}

async fn upstream_buckets(upstream: &Upstream) -> Result<Vec<String>, Error> {
    bucket::names(&upstream.fetch(bucket::list_request()?, upstream.s3()).await?)
}
