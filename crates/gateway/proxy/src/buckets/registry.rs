//! Reads and changes the registrations of buckets.

use std::collections::BTreeMap;

use tidegate_client::{CallError, Operation};
use tidegate_gateway_protocol::Error;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason},
    gateway::v1::SignedRequest,
    resource::v1::{self as pb, Resource},
};

use crate::{
    authorize::Signer,
    config::bucket_name,
    nodes::Nodes,
    state::{Gateway, RequestContext},
};

/// The number of registrations that one call reads.
const PAGE_SIZE: u32 = 500;

pub(super) fn is_active(resource: &Resource) -> bool {
    resource.state == "ACTIVE"
}

pub(super) fn is_deleted(resource: &Resource) -> bool {
    resource.state == "DELETED"
}

pub(super) fn is_orphaned(resource: &Resource) -> bool {
    resource.state == "ORPHANED"
}

/// Returns the active buckets of `account`, or of all accounts if it is empty, by name.
pub(super) async fn list(
    nodes: &Nodes,
    account: &str,
    consistency: Option<Consistency>,
) -> Result<BTreeMap<String, Resource>, CallError> {
    list_matching(nodes, account, consistency, is_active).await
}

/// Like [`list`], but returns the buckets that satisfy `is_match`.
pub(super) async fn list_matching(
    nodes: &Nodes,
    account: &str,
    consistency: Option<Consistency>,
    is_match: fn(&Resource) -> bool,
) -> Result<BTreeMap<String, Resource>, CallError> {
    let mut request = pb::ListResourcesRequest {
        account_id: account.to_owned(),
        service: "s3".into(),
        page_size: PAGE_SIZE,
        page_token: String::new(),
        consistency,
        orphaned: false,
    };
    let mut names = BTreeMap::new();
    loop {
        let page = nodes.read(&request).await?;
        let matching = page.resources.into_iter().filter(is_match);
        names.extend(matching.map(|resource| (bucket_name(&resource.arn).to_owned(), resource)));
        if page.next_page_token.is_empty() {
            return Ok(names);
        }
        request.page_token = page.next_page_token;
    }
}

/// A registration that is read or changed on behalf of a client.
pub(super) struct Claim<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) resource: &'a Resource,
    /// `None` if the client is anonymous.
    pub(super) signer: Option<&'a Signer>,
    /// The client's request, which a node needs for each change.
    pub(super) signed: Option<&'a SignedRequest>,
}

/// Builds a request that presents a [`Claim`], with any further fields.
macro_rules! claim_request {
    ($claim:expr, $request:ident { $($fields:tt)* }) => {
        tidegate_proto::resource::v1::$request {
            arn: $claim.resource.arn.clone(),
            account_id: $claim.resource.account_id.clone(),
            claim_id: $claim.resource.claim_id.clone(),
            signed_request: $claim.signed.cloned(),
            request_id: String::new(),
            $($fields)*
        }
    };
}
pub(super) use claim_request;

impl<'a> Claim<'a> {
    pub(super) fn new(
        cx: &'a RequestContext,
        resource: &'a Resource,
        signer: Option<&'a Signer>,
    ) -> Self {
        Self { gateway: &cx.gateway, resource, signer, signed: cx.signed.as_ref() }
    }

    pub(super) fn bucket(&self) -> &str {
        bucket_name(&self.resource.arn)
    }

    pub(super) fn principal(&self) -> &str {
        self.signer.map_or("", |signer| &signer.arn)
    }

    pub(super) fn is_pending(&self) -> bool {
        self.resource.state == "PENDING" || is_deleted(self.resource)
    }

    /// Returns whether the claim is still registered, and is not active yet.
    pub(super) async fn is_unfinished(&self) -> Result<bool, Error> {
        let current = self.gateway.nodes.resource(&self.resource.arn, true).await?;
        Ok(current.is_some_and(|r| r.claim_id == self.resource.claim_id && !is_active(&r)))
    }

    /// Returns whether the upstream has the bucket.
    pub(super) async fn exists(&self) -> Result<bool, Error> {
        self.gateway.upstream.has_bucket(self.bucket()).await
    }

    /// Moves the claim to `CREATING` in this store, unless another request has confirmed it.
    /// Returns `None` if it has been released.
    pub(super) async fn confirm(&self, store_id: String) -> Result<Option<Resource>, Error> {
        let request = claim_request!(self, ConfirmResourceClaimRequest { renew: false, store_id });
        Ok(self.write(request).await?.and_then(|response| response.resource))
    }

    /// Gives an active claim a new ID. Returns `None` if it has been released.
    pub(super) async fn renew(&self) -> Result<Option<Resource>, Error> {
        let store_id = String::new();
        let request = claim_request!(self, ConfirmResourceClaimRequest { renew: true, store_id });
        Ok(self.write(request).await?.and_then(|response| response.resource))
    }

    /// Moves the claim to `ACTIVE`, with the bucket's creation date in this store. Returns false if
    /// it has been released.
    pub(super) async fn activate(&self, store_id: String) -> Result<bool, Error> {
        let Gateway { store, upstream, .. } = self.gateway;
        let inventory = store.list(upstream, &self.resource.account_id).await?;
        let store_creation_date = inventory.creation_date(self.bucket()).to_owned();
        let request =
            claim_request!(self, ActivateResourceRequest { store_id, store_creation_date });
        self.transition(request).await
    }

    /// Gives up the claim. Returns false if it has been released already, or if it was pending and
    /// has been confirmed since.
    ///
    /// Only a `PENDING` claim is removed. A stale node may still consider any other one active, so
    /// its name stays reserved in the state `DELETED`.
    pub(super) async fn release(&self) -> Result<bool, Error> {
        if is_deleted(self.resource) {
            return Ok(true);
        }
        self.send_release(!self.is_pending()).await
    }

    /// Removes a `DELETED` claim that every node has seen. Returns false if it has changed since.
    pub(super) async fn release_propagated(&self) -> Result<bool, Error> {
        self.send_release(false).await
    }

    async fn send_release(&self, keep_reserved: bool) -> Result<bool, Error> {
        let only_if_pending = !keep_reserved;
        let request =
            pb::ReleaseResourceRequest { only_if_pending, keep_reserved, ..self.release_request() };
        self.transition(request).await
    }

    /// Makes the releases of a `DELETED` claim fail that have begun to wait. Returns false if it
    /// has changed since.
    pub(super) async fn extend_reservation(&self) -> Result<bool, Error> {
        let request =
            pb::ReleaseResourceRequest { extend_reservation: true, ..self.release_request() };
        self.transition(request).await
    }

    /// Suspends the uploads to an active bucket. Returns the write's consistency token, or `None`
    /// if the claim has changed.
    pub(super) async fn suspend_uploads(&self) -> Result<Option<String>, Error> {
        let request =
            pb::ReleaseResourceRequest { suspend_uploads: true, ..self.release_request() };
        let metadata = self.write(request).await?.and_then(|response| response.metadata);
        Ok(metadata.map(|metadata| metadata.token))
    }

    fn release_request(&self) -> pb::ReleaseResourceRequest {
        claim_request!(self, ReleaseResourceRequest { ..Default::default() })
    }

    async fn transition(&self, request: impl Operation) -> Result<bool, Error> {
        Ok(self.write(request).await?.is_some())
    }

    /// Returns `None` if another request has changed the claim.
    async fn write<O: Operation>(&self, request: O) -> Result<Option<O::Response>, Error> {
        let nodes = &self.gateway.nodes;
        nodes.write(request).await.map(Some).or_else(|error| match error.kind() {
            ErrorReason::NoSuchEntity | ErrorReason::ConcurrentModification => Ok(None),
            _ => Err(nodes.unavailable(&error)),
        })
    }
}

/// Returns the node's message, without the name of the reason.
pub(super) fn message(error: &CallError) -> &str {
    match error {
        CallError::Rpc { status, .. } => status.message(),
        _ => "",
    }
}
