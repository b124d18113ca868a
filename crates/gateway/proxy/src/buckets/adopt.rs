//! Registers buckets that were created in the upstream without a gateway.

use std::{fmt, sync::Arc};

use tidegate_base::Timeout;
use tidegate_client::CallError;
use tidegate_gateway_protocol::{
    Error,
    s3::{bucket, store::Status},
};
use tidegate_net::tls::Reloader;
use tidegate_proto::resource::v1::{
    AdoptResourceRequest, GetResourceRequest, ListResourcesRequest, ListResourcesResponse, Resource,
};

use super::registry::{self, is_active, is_orphaned};
use crate::{
    ClusterConfig, StartError, UpstreamConfig,
    config::s3_arn,
    nodes::{Nodes, STRONG},
    state::Gateway,
    store::{Store, binding_of, status_in},
    telemetry::Metrics,
    upstream::Upstream,
};

/// Time that counting the unregistered buckets may delay the startup.
const COUNT_TIMEOUT: Timeout = Timeout::from_secs(5);
/// Time that an adoption waits for every node to know the bucket's registration.
const PROPAGATION_WAIT: Timeout = Timeout::from_secs(10);

/// The result of adopting one bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdoptOutcome {
    /// The bucket now belongs to the account or, in a dry run, would.
    Adopted,
    /// Like [`Self::Adopted`], for a bucket of the closed account with this ID.
    Reassigned(String),
    /// The closed account with this ID owned the bucket, and it was not named.
    Orphaned(String),
    /// The account already owns the bucket.
    AlreadyOwned,
    /// The account owns a bucket with this name in another store.
    InOtherStore,
    /// The account owned the name at the time of a restored backup, but may not own this bucket.
    Unconfirmed,
    /// The bucket's owner may have been lost in a restore or a recovery, and it was not named.
    UnknownOwner,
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
    #[error(
        "failed to query the upstream: check that it is up, and that its key can use the bucket \
         and create buckets"
    )]
    Upstream(#[from] Error),
    /// A node may still have an earlier owner of the bucket with this name.
    #[error(
        "`{0}` was not adopted, because a node that has not confirmed the latest changes could \
         still give a former owner access: run `tidegate doctor`, and reconnect or decommission \
         that node (the wait needs tidegate:WaitForPropagation)"
    )]
    NotPropagated(String),
    /// The cluster is unavailable or rejected a call.
    #[error(transparent)]
    Cluster(#[from] CallError),
}

/// Assigns the upstream's existing buckets to accounts, and deletes those of closed accounts.
pub struct Adopter {
    pub(crate) nodes: Nodes,
    pub(crate) upstream: Upstream,
    pub(super) store: Store,
    is_confirming: bool,
    is_by_name: bool,
}

impl fmt::Debug for Adopter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Adopter").finish_non_exhaustive()
    }
}

impl Adopter {
    /// Connects to the upstream. The credentials must be an operator's, with the permissions
    /// `tidegate:GetResource`, `tidegate:ListResources`, `tidegate:WaitForPropagation` and
    /// `tidegate:AdoptResource`.
    pub async fn connect(
        cluster: &ClusterConfig,
        upstream: &UpstreamConfig,
    ) -> Result<Self, AdoptError> {
        let metrics = Arc::new(Metrics::new());
        let reloader = Reloader::default();
        let nodes = Nodes::new(cluster, Arc::clone(&metrics), &reloader)?;
        let upstream = Upstream::connect(upstream, metrics, &reloader).await?;
        Ok(Self {
            nodes,
            upstream,
            store: Store::default(),
            is_confirming: false,
            is_by_name: false,
        })
    }

    /// Sets whether to adopt a bucket that is otherwise reported as [`AdoptOutcome::InOtherStore`]
    /// or [`AdoptOutcome::Unconfirmed`]. It keeps its policy and settings. A bucket whose owner was
    /// restored from a backup must also be [named](Self::by_name).
    #[must_use]
    pub fn confirming(self, is_confirming: bool) -> Self {
        Self { is_confirming, ..self }
    }

    /// Sets whether an operator has named each bucket. Only then is one adopted that is otherwise
    /// reported as [`AdoptOutcome::Orphaned`] or [`AdoptOutcome::UnknownOwner`].
    #[must_use]
    pub fn by_name(self, is_by_name: bool) -> Self {
        Self { is_by_name, ..self }
    }

    /// Reads the registry's history and consistency token, with a strong read.
    async fn read_registry(&self) -> Result<ListResourcesResponse, CallError> {
        let request =
            ListResourcesRequest { page_size: 1, consistency: Some(STRONG), ..Default::default() };
        self.nodes.read(&request).await
    }

    /// Waits until no node can have a former owner of the bucket `name`. A release leaves no
    /// record, so this is needed even for a bucket that seems never to have had an owner.
    async fn require_propagated(&self, name: &str) -> Result<(), AdoptError> {
        let metadata = self.read_registry().await?.consistency_metadata;
        let token = metadata.map_or_default(|metadata| metadata.token);
        if token.is_empty() || !self.nodes.has_propagated(&token, PROPAGATION_WAIT.get()).await {
            return Err(AdoptError::NotPropagated(name.to_owned()));
        }
        Ok(())
    }

    /// Returns whether the account's bucket may be bound to this store, although it is not yet.
    fn may_rebind(&self, resource: &Resource) -> bool {
        if resource.restore_date.is_some() {
            return self.is_confirming && self.is_by_name;
        }
        self.is_confirming || resource.store_id.is_empty()
    }

    /// Returns the registration of the bucket `name`, with a strong read.
    pub(super) async fn registration(&self, name: &str) -> Result<Option<Resource>, CallError> {
        let request = GetResourceRequest { arn: s3_arn(name), consistency: Some(STRONG) };
        Ok(self.nodes.find(&request).await?.and_then(|found| found.resource))
    }

    /// Returns the sorted names of all buckets in the upstream. In moto, these are the buckets of
    /// its default account and of `account`.
    pub async fn buckets(&self, account: &str) -> Result<Vec<String>, AdoptError> {
        let inventory = self.store.list(&self.upstream, account).await?;
        Ok(inventory.names().map(str::to_owned).collect())
    }

    /// Registers the bucket `name` for `account`, unless another account has it, and binds it to
    /// the upstream. A dry run only reports the outcome.
    pub async fn adopt(
        &self,
        name: &str,
        account: &str,
        is_dry_run: bool,
    ) -> Result<AdoptOutcome, AdoptError> {
        let Self { nodes, upstream, store, .. } = self;
        if bucket::check_name(upstream.profile, name).is_err() {
            return Ok(AdoptOutcome::InvalidName);
        }
        if !upstream.has_bucket(name).await? {
            return Ok(AdoptOutcome::NotFound);
        }
        let current = self.registration(name).await?;
        let mut outcome = AdoptOutcome::Adopted;
        if let Some(resource) = &current {
            let is_orphan = is_orphaned(resource);
            if is_orphan {
                if !self.is_by_name {
                    return Ok(AdoptOutcome::Orphaned(resource.account_id.clone()));
                }
                outcome = AdoptOutcome::Reassigned(resource.account_id.clone());
            }
            match (is_orphan || resource.account_id == account, is_orphan || is_active(resource)) {
                (true, true) => match store.status(upstream, &binding_of(resource)).await? {
                    Status::Bound if !is_orphan => outcome = AdoptOutcome::AlreadyOwned,
                    Status::Bound => {}
                    _ if self.may_rebind(resource) => {}
                    Status::OtherStore => return Ok(AdoptOutcome::InOtherStore),
                    Status::Unconfirmed | Status::Unlisted => return Ok(AdoptOutcome::Unconfirmed),
                },
                (false, true) => return Ok(AdoptOutcome::OwnedBy(resource.account_id.clone())),
                (false, false) => return Ok(AdoptOutcome::ClaimedBy(resource.account_id.clone())),
                (true, false) => {}
            }
        }
        // An unfinished claim does not show whose bucket the store has.
        let has_owner = current.as_ref().is_some_and(is_active);
        if !has_owner && !self.is_by_name && !self.read_registry().await?.has_full_history {
            return Ok(AdoptOutcome::UnknownOwner);
        }
        if !is_dry_run {
            // moto lists a bucket only in the account that created it.
            let holder = current.as_ref().map_or(account, |found| &found.account_id);
            let request = AdoptResourceRequest {
                arn: s3_arn(name),
                account_id: account.to_owned(),
                store_id: store.identify(upstream).await?,
                store_creation_date: store.list(upstream, holder).await?.creation_date(name).into(),
                request_id: String::new(),
            };
            let is_recorded = current.filter(is_active).is_some_and(|found| {
                (&found.store_id, &found.store_creation_date, found.restore_date)
                    == (&request.store_id, &request.store_creation_date, None)
            });
            if !is_recorded {
                self.require_propagated(name).await?;
                // The registry rejects this if another account has claimed the name since.
                nodes.write(request).await?;
            }
        }
        Ok(outcome)
    }
}

/// Returns sentences for the startup statement, unless all of the upstream's buckets are known to
/// be accessible.
pub(crate) async fn describe_unregistered(gateway: &Gateway) -> Option<String> {
    let Gateway { nodes, store, upstream, config, .. } = gateway;
    let counts = async {
        let has_owner = |found: &Resource| is_active(found) || is_orphaned(found);
        let registered = registry::list_matching(nodes, "", None, has_owner).await.ok()?;
        let inventory = store.list(upstream, "").await.ok()?;
        let found = || inventory.names().map(|name| registered.get(name));
        let is_rejected = |found: &&Resource| status_in(&inventory, found) != Status::Bound;
        Some((
            found().filter(Option::is_none).count(),
            found().flatten().filter(is_rejected).count(),
        ))
    };
    let counts = tokio::time::timeout(COUNT_TIMEOUT.get(), counts).await.ok().flatten();
    let subject = |count| match count {
        0 => None,
        1 => Some("1 bucket in the upstream is".to_owned()),
        count => Some(format!("{count} buckets in the upstream are")),
    };
    let (unregistered, rejected) = match counts {
        Some((unregistered, rejected)) => (subject(unregistered), subject(rejected)),
        None => (Some("Buckets in the upstream may be".to_owned()), None),
    };
    let command =
        format!("`tidegate gateway adopt --upstream {} --account ID --all`", config.upstream.url);
    let unregistered = unregistered.map(|subject| {
        format!(
            "{subject} unregistered and therefore inaccessible. To assign an owner, run {command} \
             as an operator."
        )
    });
    let rejected = rejected.map(|subject| {
        format!(
            "{subject} registered for another store or for none, or unconfirmed since a restore, \
             and therefore inaccessible. For details, run {command} with `--dry-run`."
        )
    });
    unregistered.into_iter().chain(rejected).reduce(|first, second| format!("{first}\n{second}"))
}
