//! Requests to peers: their timeouts, and the faults that are injected into them.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_consensus::{RaftMessage, TransportError};
use tidegate_net::fault_injection::shaper::{LinkEnds, delay_unary};
use tidegate_proto::peer::v1::{
    Answer, ForwardCallRequest, ForwardCallResponse, RaftRequest, call::Request,
    peer_service_client::PeerServiceClient,
};
use tidegate_replica::NodeId;
use tokio::time::{Instant, timeout_at};
use tonic::{Status, transport};

use super::{
    PeerAddress, Peers,
    rpc::{self, PeerClient},
};

/// Why a request to a peer failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PeerCallError {
    /// The node is not a known peer. Nothing was sent.
    #[error("unknown node {0}")]
    Unknown(NodeId),
    /// There is no link, or the peer takes no requests on it. The request had no effect.
    #[error("failed to connect to node {0}: {message}", message = .1.message())]
    Connect(NodeId, Status),
    /// The peer responded with a gRPC error.
    #[error("peer returned an error")]
    Status(#[source] Status),
    /// The link closed before the response arrived.
    #[error("connection lost")]
    ConnectionLost,
    /// No response arrived in time.
    #[error("request timed out")]
    Timeout,
}

/// When a request is given up.
#[derive(Clone, Copy, Debug)]
pub(super) enum Limit {
    /// After this long.
    Total(Duration),
    /// After this long, and no faults are injected.
    TotalWithoutFaults(Duration),
    /// Once neither the request nor its response has advanced for this long.
    Stalled(Duration),
}

impl Peers {
    /// Calls a method of a peer, and waits up to `timeout` for the response.
    pub async fn call<T, F, R>(
        self: &Arc<Self>,
        to: NodeId,
        timeout: Duration,
        rpc: F,
    ) -> Result<T, PeerCallError>
    where
        F: FnOnce(PeerClient) -> R,
        R: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        Ok(rpc(rpc::client(self, to, Limit::Total(timeout))).await?.into_inner())
    }

    /// Like [`Self::call`], for a request or response that can be large. It times out only once its
    /// transfer has made no progress for `timeout`.
    pub async fn transfer<T, F, R>(
        self: &Arc<Self>,
        to: NodeId,
        timeout: Duration,
        rpc: F,
    ) -> Result<T, PeerCallError>
    where
        F: FnOnce(PeerClient) -> R,
        R: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        Ok(rpc(rpc::client(self, to, Limit::Stalled(timeout))).await?.into_inner())
    }

    /// Sends a Raft message, and waits for the response as [`Self::transfer`] does.
    pub async fn raft(
        self: &Arc<Self>,
        to: NodeId,
        timeout: Duration,
        message: RaftMessage,
    ) -> Result<Bytes, TransportError> {
        let request = Request::Raft(RaftRequest {
            group: message.group.0,
            generation: message.generation,
            recipient: message.recipient.0,
            kind: message.kind,
            body: message.body,
        });
        match self.request(to, Limit::Stalled(timeout), request).await {
            Ok(Answer { refusal: Some(reason), .. }) => Err(TransportError::Unreachable(reason)),
            Ok(answer) => Ok(answer.body),
            Err(PeerCallError::Timeout) => Err(TransportError::Timeout),
            Err(error) => Err(TransportError::Unreachable(error.to_string())),
        }
    }

    /// Forwards a request, bypassing fault injection, so that the console can heal a partition that
    /// it created.
    pub async fn forward_without_faults(
        self: &Arc<Self>,
        to: NodeId,
        timeout: Duration,
        request: ForwardCallRequest,
    ) -> Result<ForwardCallResponse, PeerCallError> {
        let mut client = rpc::client(self, to, Limit::TotalWithoutFaults(timeout));
        Ok(client.forward_call(request).await?.into_inner())
    }

    /// Connects to a node that is not a peer. Returns `None` if that fails or a fault is injected.
    pub(crate) async fn connect(
        &self,
        to: NodeId,
        address: &PeerAddress,
    ) -> Option<PeerServiceClient<transport::Channel>> {
        delay_unary(&self.faults, &self.ends(&address.region)).await.then_some(())?;
        let channel = self.dialer.channel(to, &address.address, self.timeout_factor(to)).await;
        channel.ok().map(PeerServiceClient::new)
    }

    /// Sends a request on the peer's link, which it opens if necessary.
    pub(super) async fn request(
        self: &Arc<Self>,
        to: NodeId,
        limit: Limit,
        request: Request,
    ) -> Result<Answer, PeerCallError> {
        let (Limit::Total(timeout) | Limit::TotalWithoutFaults(timeout) | Limit::Stalled(timeout)) =
            limit;
        let mut deadline = Instant::now() + timeout;
        let region = self.address(to).ok_or(PeerCallError::Unknown(to))?.region;
        let ends = self.ends(&region);
        let departure = timeout_at(deadline, self.inject_faults(limit, &ends)).await;
        departure.map_err(|_| PeerCallError::Timeout)?;
        let unsent = |reason| PeerCallError::Connect(to, Status::unavailable(reason));
        let link = timeout_at(deadline, self.link_to(to)).await;
        let link = link.map_err(|_| unsent("timed out"))??;
        let mut call = link.call(request).ok_or_else(|| unsent("the link has no room"))?;
        let mut progress = call.progress();
        let answer = loop {
            if let Ok(answer) = timeout_at(deadline, call.answer()).await {
                break answer.ok_or(PeerCallError::ConnectionLost)?;
            }
            let before = core::mem::replace(&mut progress, call.progress());
            if progress == before || !matches!(limit, Limit::Stalled(_)) {
                return Err(PeerCallError::Timeout);
            }
            deadline = Instant::now() + timeout;
        };
        let inbound = ends.reversed();
        let arrival = timeout_at(deadline, self.inject_faults(limit, &inbound)).await;
        arrival.map(|()| answer).map_err(|_| PeerCallError::Timeout)
    }

    /// Waits for the injected delay of one message, or forever if it is lost.
    async fn inject_faults(&self, limit: Limit, ends: &LinkEnds) {
        let is_exempt = matches!(limit, Limit::TotalWithoutFaults(_));
        if !is_exempt
            && self.faults.faults(ends).is_some()
            && !delay_unary(&self.faults, ends).await
        {
            core::future::pending::<()>().await;
        }
    }
}
