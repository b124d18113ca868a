//! Checks that a registered bucket is in this gateway's store, before a request may use it.

use std::{sync::Arc, time::Duration};

use parking_lot::RwLock;
use prost_types::Timestamp;
use tidegate_gateway_protocol::{
    Error, ErrorKind,
    s3::{
        Profile, bucket,
        store::{self, Binding, Inventory, Status},
    },
};
use tidegate_proto::{gateway::v1::BucketBinding, resource::v1::Resource};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::{config::bucket_name, limits::overloaded, namespace::in_account, upstream::Upstream};

/// Time that a request waits for the listings of other requests.
const TURN_WAIT: Duration = Duration::from_secs(60);

/// A listing of the upstream's buckets.
struct Listing {
    inventory: Arc<Inventory>,
    /// When it was requested.
    started: Instant,
    /// The time of a restore that is known to precede it. A gateway can outlive a restore, and an
    /// earlier listing could still show the bucket that a restored record describes.
    restore: Option<Timestamp>,
}

/// The latest listing of the upstream's buckets. It can only admit a bucket: each rejection is
/// based on a new listing.
#[derive(Default)]
pub(crate) struct Store {
    latest: RwLock<Option<Listing>>,
    /// Held during a listing, so that clients cannot cause more than one at a time.
    turn: Mutex<()>,
}

impl Store {
    /// Fails unless the bucket may be used through this upstream.
    pub(crate) async fn check(
        &self,
        upstream: &Upstream,
        bucket: &BucketBinding,
    ) -> Result<(), Error> {
        let name = binding(bucket).name;
        match self.status(upstream, bucket).await? {
            Status::Bound | Status::Unlisted => Ok(()),
            Status::OtherStore => Err(store::in_other_store(name, false)),
            Status::Unconfirmed => Err(store::unconfirmed(name)),
        }
    }

    /// Compares a bucket's binding with the upstream. [`Status::Unlisted`] means that the upstream
    /// has no such bucket, so that there is no data to protect.
    pub(crate) async fn status(
        &self,
        upstream: &Upstream,
        bucket: &BucketBinding,
    ) -> Result<Status, Error> {
        let (expected, restore) = (binding(bucket), bucket.restore_date);
        let is_bound = |latest: &Listing| {
            (restore.is_none() || latest.restore == restore)
                && latest.inventory.status(expected) == Status::Bound
        };
        if self.latest.read().as_ref().is_some_and(is_bound) {
            return Ok(Status::Bound);
        }
        let status = Box::pin(self.list_after(upstream, &bucket.account_id, restore))
            .await?
            .status(expected);
        if status == Status::Unlisted && upstream.has_bucket(expected.name).await? {
            return Ok(Status::Unconfirmed);
        }
        Ok(status)
    }

    /// Returns the buckets that the upstream has now. In moto, these are the buckets of its default
    /// account and of `account`, unless that is empty.
    pub(crate) async fn list(
        &self,
        upstream: &Upstream,
        account: &str,
    ) -> Result<Arc<Inventory>, Error> {
        self.list_after(upstream, account, None).await
    }

    async fn list_after(
        &self,
        upstream: &Upstream,
        account: &str,
        restore: Option<Timestamp>,
    ) -> Result<Arc<Inventory>, Error> {
        let (arrived, is_moto) = (Instant::now(), upstream.profile == Profile::Moto);
        let _turn = timeout(TURN_WAIT, self.turn.lock()).await.map_err(|_| overloaded())?;
        if let Some(latest) = self.latest.write().as_mut()
            && latest.started > arrived
            && !is_moto
        {
            latest.restore = restore.or(latest.restore);
            return Ok(Arc::clone(&latest.inventory));
        }
        let (started, mut inventory) = (Instant::now(), Inventory::new(upstream.profile));
        inventory.add(&upstream.fetch(bucket::list_request()?).await?)?;
        if is_moto && !account.is_empty() {
            let request = in_account(bucket::list_request()?, account)?;
            inventory.add(&upstream.fetch(request).await?)?;
        }
        let (inventory, mut latest) = (Arc::new(inventory), self.latest.write());
        let restore = restore.or_else(|| latest.as_ref()?.restore);
        *latest = Some(Listing { inventory: Arc::clone(&inventory), started, restore });
        Ok(inventory)
    }

    /// Returns the upstream's ID. Creates its marker if it has none.
    pub(crate) async fn identify(&self, upstream: &Upstream) -> Result<String, Error> {
        if upstream.profile == Profile::Moto {
            return Ok(store::MOCK_ID.to_owned());
        }
        if let Some(id) = self.list(upstream, "").await?.store_id() {
            return Ok(id.to_owned());
        }
        let request = store::marker_request(&tidegate_client::request_id())?;
        let status = upstream.fetch(request).await?.status();
        self.list(upstream, "").await?.store_id().map(str::to_owned).ok_or_else(|| {
            let message = format!(
                "The upstream does not list the bucket that identifies it, and answered \
                 CreateBucket with status {status}"
            );
            Error::new(ErrorKind::Unavailable, message)
        })
    }
}

/// Returns the part of a bucket's registration that locates it.
pub(crate) fn binding_of(resource: &Resource) -> BucketBinding {
    BucketBinding {
        arn: resource.arn.clone(),
        account_id: resource.account_id.clone(),
        store_id: resource.store_id.clone(),
        store_creation_date: resource.store_creation_date.clone(),
        restore_date: resource.restore_date,
    }
}

/// Compares a bucket's registration with an inventory that was taken after it was read.
pub(crate) fn status_in(inventory: &Inventory, resource: &Resource) -> Status {
    inventory.status(binding(&binding_of(resource)))
}

fn binding(bucket: &BucketBinding) -> Binding<'_> {
    Binding {
        name: bucket_name(&bucket.arn),
        store_id: &bucket.store_id,
        creation_date: &bucket.store_creation_date,
        is_restored: bucket.restore_date.is_some(),
    }
}
