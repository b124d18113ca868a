//! Passes the messages that arrive on links through peer authorization to their handlers.

use std::sync::Arc;

use bytes::Bytes;
use tidegate_cluster::{
    Cluster, peer_authz,
    peers::{Inbox, rpc},
};
use tidegate_net::platform::BoxFuture;
use tidegate_proto::peer::v1::{Answer, MethodCall, RaftRequest};
use tidegate_replica::{Channel, NodeId};
use tonic::body::Body;
use tower::Service;

/// The inbox of all links. `S` is the gRPC service that the peer port serves too.
pub(super) struct LinkInbox<S> {
    pub(super) cluster: Arc<Cluster>,
    pub(super) service: S,
}

impl<S> core::fmt::Debug for LinkInbox<S> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("LinkInbox").finish_non_exhaustive()
    }
}

impl<S> Inbox for LinkInbox<S>
where
    S: Service<
            http::Request<Body>,
            Response = http::Response<Body>,
            Error = core::convert::Infallible,
            Future: Send,
        > + Clone
        + Send
        + Sync
        + 'static,
{
    fn gossip(&self, from: NodeId, channel: Channel, message: Bytes) -> BoxFuture<()> {
        let input = peer_authz::gossip::admit(&self.cluster, from, message);
        let cluster = Arc::clone(&self.cluster);
        Box::pin(async move {
            // Node-local records take priority over Raft group records.
            match (input, channel) {
                (Some(input), Channel::Urgent) if input.is_urgent() => {
                    cluster.gossip().send_urgent(input).await;
                }
                (Some(input), Channel::Urgent) => cluster.gossip().try_send(input),
                (Some(input), Channel::Bulk) => cluster.gossip().send(input).await,
                (None, _) => {}
            }
        })
    }

    fn raft(&self, from: NodeId, request: RaftRequest) -> BoxFuture<Answer> {
        let cluster = Arc::clone(&self.cluster);
        Box::pin(async move {
            match peer_authz::deliver_raft(&cluster, from, request).await {
                Ok(body) => Answer { body, ..Answer::default() },
                Err(reason) => Answer { refusal: Some(reason), ..Answer::default() },
            }
        })
    }

    fn method(&self, from: NodeId, call: MethodCall) -> BoxFuture<Answer> {
        Box::pin(rpc::serve(self.service.clone(), from, call))
    }
}
