//! Deletes the buckets of closed accounts. An interrupted deletion can be repeated (ADR 30).

use bytes::Bytes;
use http::Request;
use tidegate_base::Timeout;
use tidegate_gateway_protocol::s3::{Profile, bucket, purge, store::Status};
use tidegate_proto::{
    common::v1::ErrorReason,
    resource::v1::{ReleaseResourceRequest, Resource},
};
use tokio::time::sleep;

use super::{
    adopt::{AdoptError, Adopter},
    lease::GRACE_PERIOD,
    registry::{is_deleted, is_orphaned},
};
use crate::{moto, store::binding_of};

/// Time to wait for a deletion to reach every node. After that, the name stays reserved until a
/// `CreateBucket` request needs it.
const PROPAGATION_WAIT: Timeout = Timeout::from_secs(5);

/// The result of deleting one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteOutcome {
    /// The bucket is gone, and no longer counts against a limit.
    Deleted,
    /// The name is not that of a closed account's bucket.
    NotOrphaned,
    /// The bucket is registered for another store.
    InOtherStore,
    /// The registration was restored from a backup, and may describe an earlier bucket.
    Unconfirmed,
    /// The bucket has contents, and deleting them was not requested.
    NotEmpty,
    /// The upstream has kept the bucket or some of its contents.
    Retained,
}

impl Adopter {
    /// Deletes an orphaned bucket from the upstream, and then from the registry. This needs
    /// `tidegate:ReleaseResource` and `tidegate:BypassClientSignature`.
    pub async fn delete(
        &self,
        name: &str,
        with_contents: bool,
    ) -> Result<DeleteOutcome, AdoptError> {
        let upstream = &self.upstream;
        if bucket::check_name(upstream.profile, name).is_err() {
            return Ok(DeleteOutcome::NotOrphaned);
        }
        let Some(orphan) = self.registration(name).await?.filter(is_orphaned) else {
            return Ok(DeleteOutcome::NotOrphaned);
        };
        match self.store.status(upstream, &binding_of(&orphan)).await? {
            Status::Bound | Status::Unlisted => {}
            Status::OtherStore => return Ok(DeleteOutcome::InOtherStore),
            Status::Unconfirmed => return Ok(DeleteOutcome::Unconfirmed),
        }
        if let Some(obstacle) = self.empty(name, &orphan, with_contents).await? {
            return Ok(obstacle);
        }
        let (mut request, owner) = (bucket::delete_request(name)?, &orphan.account_id);
        if upstream.profile == Profile::Moto && moto::is_in_account(upstream, name, owner).await? {
            request = moto::in_account(request, owner)?;
        }
        let response = upstream.fetch(request).await?;
        // Stores differ in the error for a missing bucket.
        if !response.status().is_success() && upstream.has_bucket(name).await? {
            return Ok(DeleteOutcome::Retained);
        }
        self.release(name, orphan).await?;
        Ok(DeleteOutcome::Deleted)
    }

    /// Empties the bucket, one page at a time. Returns the outcome that prevents this, if any.
    async fn empty(
        &self,
        name: &str,
        orphan: &Resource,
        with_contents: bool,
    ) -> Result<Option<DeleteOutcome>, AdoptError> {
        let upstream = &self.upstream;
        for list in purge::list_requests(upstream.profile, name)? {
            let mut previous: Vec<Request<Bytes>> = Vec::new();
            loop {
                let page = upstream.fetch(list.clone()).await?;
                let requests = purge::delete_requests(upstream.profile, name, &page)?;
                // Another operator may have reassigned the bucket.
                if self.registration(name).await?.as_ref() != Some(orphan) {
                    return Ok(Some(DeleteOutcome::NotOrphaned));
                }
                if requests.is_empty() {
                    break;
                }
                if !with_contents {
                    return Ok(Some(DeleteOutcome::NotEmpty));
                }
                if requests.iter().map(Request::uri).eq(previous.iter().map(Request::uri)) {
                    return Ok(Some(DeleteOutcome::Retained));
                }
                // The next listing shows whether these have succeeded.
                for request in &requests {
                    upstream.fetch(request.clone()).await?;
                }
                previous = requests;
            }
        }
        // MinIO also lists the uploads of other buckets, so this listing may never become empty.
        let uploads = upstream.fetch(purge::uploads_request(name)?).await?;
        for request in purge::delete_requests(upstream.profile, name, &uploads)? {
            upstream.fetch(request).await?;
        }
        Ok(None)
    }

    /// Marks the bucket as deleted, and frees its name once every node knows that.
    async fn release(&self, name: &str, orphan: Resource) -> Result<(), AdoptError> {
        let request = |resource: Resource, keep_reserved: bool| ReleaseResourceRequest {
            arn: resource.arn,
            account_id: resource.account_id,
            claim_id: resource.claim_id,
            keep_reserved,
            only_if_pending: !keep_reserved,
            ..Default::default()
        };
        let (nodes, owner) = (&self.nodes, orphan.account_id.clone());
        if let Some(metadata) = nodes.write(request(orphan, true)).await?.metadata
            && nodes.has_propagated(&metadata.token, PROPAGATION_WAIT.get()).await
            && let Some(reserved) = self.registration(name).await?.filter(is_deleted)
            && reserved.account_id == owner
        {
            sleep(GRACE_PERIOD).await;
            // If a slow request has extended the reservation, it stays until the name is needed.
            if let Err(error) = nodes.write(request(reserved, false)).await
                && error.kind() != ErrorReason::NoSuchEntity
            {
                return Err(error.into());
            }
        }
        Ok(())
    }
}
