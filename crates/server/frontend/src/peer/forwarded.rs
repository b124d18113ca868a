//! Hands the client requests that other nodes forward to this node's front ends.

use std::sync::Arc;

use http_body_util::Full;
use tidegate_api::{
    Api, Flag, Operation, Service,
    authenticate::verify_signature,
    forward::{ForwardedRequest, decode_request, encode_response, signing_keys},
    request::{Protocol, RequestHead, claimed_access_key},
};
use tidegate_net::fair_limiter::{Client, ClientLimiter};
use tidegate_proto::peer::v1::{DayKey, ForwardCallResponse, ForwardedCall};
use tidegate_replica::NodeId;
use tidegate_service::Reason;
use tokio::sync::Semaphore;
use tonic::{Status, body::Body};

use crate::{aws, grpc, sign_in};

/// Serves forwarded requests, within a limit of which one peer can use at most half.
#[derive(Debug)]
pub(super) struct ForwardedRequests {
    api: Arc<Api>,
    total: Arc<Semaphore>,
    per_peer: ClientLimiter,
}

impl ForwardedRequests {
    pub(super) fn new(api: Arc<Api>) -> Self {
        let limit = api.cluster.config.limits.requests_max;
        Self {
            api,
            total: Arc::new(Semaphore::new(limit)),
            per_peer: ClientLimiter::new(limit.div_ceil(2)),
        }
    }

    fn admit(
        &self,
        peer: NodeId,
        request: Option<ForwardedCall>,
    ) -> Result<ForwardedRequest, Status> {
        let (cluster, view) = (&self.api.cluster, self.api.cluster.views.load());
        let region = view.directory.node(peer.0).map(|node| node.region.clone());
        let region = region.unwrap_or_else(|| cluster.region.to_string());
        let mut request = request
            .and_then(|request| decode_request(request, region))
            .ok_or_else(|| Status::invalid_argument("malformed forwarded request"))?;
        let total = Arc::clone(&self.total).try_acquire_owned().ok();
        if let Some(permits) = self.per_peer.try_acquire(Client::Peer(peer)).zip(total) {
            request.source.permits = Some(Arc::new(permits));
        } else if let Some(permit) = self.api.operator_permit(&claimed_access_key(&request.parts)) {
            request.source.permits = Some(Arc::new(permit));
        } else {
            return Err(Status::resource_exhausted("too many forwarded requests in progress"));
        }
        Ok(request)
    }

    /// Runs a request through its front end, and returns the encoded response.
    pub(super) async fn handle(
        &self,
        peer: NodeId,
        request: Option<ForwardedCall>,
    ) -> Result<ForwardCallResponse, Status> {
        // The peer tries the next voter after this status, but would relay an error response.
        let accepted = self.api.cluster.check_accepts_writes();
        accepted.map_err(|error| Status::failed_precondition(error.message))?;
        let ForwardedRequest { protocol, parts, body, source } = self.admit(peer, request)?;
        let api = &self.api;
        let response = match protocol {
            Protocol::Grpc => {
                let request = http::Request::from_parts(parts, Body::new(Full::new(body)));
                return encode_response(Box::pin(grpc::handle(api, request, source)).await).await;
            }
            Protocol::Aws => Box::pin(aws::handle(api, parts, body, source, None)).await,
            Protocol::Browser => Box::pin(sign_in::handle_forwarded(api, parts, body, source))
                .await
                .map_err(|error| Status::failed_precondition(error.message))?,
        };
        let Ok(response) = encode_response(response).await;
        Ok(response)
    }

    /// Verifies a request's signature for a read replica, and returns the derived signing keys.
    pub(super) async fn grant(
        &self,
        peer: NodeId,
        request: Option<ForwardedCall>,
    ) -> Result<Vec<DayKey>, Status> {
        let ForwardedRequest { protocol, parts, body, source } = self.admit(peer, request)?;
        let operation = match protocol {
            Protocol::Aws => aws::signed_service(&parts, &body),
            // Either signing name is accepted, because the keys are derived for that name only.
            Protocol::Grpc => Operation {
                flags: &[Flag::Status],
                ..Operation::unsupported(Service::Tidegate, None)
            },
            Protocol::Browser => {
                return Err(Status::invalid_argument("sign-in requests are not signed"));
            }
        };
        let (api, head) = (&self.api, RequestHead::new(protocol, operation, parts, source));
        let verified =
            Box::pin(verify_signature(api, &head, &body, api.cluster.config.wait_max())).await;
        let (_, signature) = verified.map_err(|error| match error.service().reason {
            // This node cannot verify the signature now, but another may.
            Reason::NotReady | Reason::AccountFenced => {
                Status::failed_precondition(error.to_string())
            }
            // A standby may be behind the node that asks, so it cannot rule out a key.
            Reason::InvalidClientTokenId if api.cluster.is_read_replica() => {
                Status::failed_precondition(error.to_string())
            }
            _ => signing_keys::rejection_to_status(error.service()),
        })?;
        signing_keys::derive(&api.cluster, &signature)
            .ok_or_else(|| Status::failed_precondition("this node does not have the secret either"))
    }
}
