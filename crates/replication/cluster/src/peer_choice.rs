//! Chooses among the nodes that can serve a request. All forwarding uses this.
//!
//! A node counts as responsive while its gossip arrives. Unlike the outcomes of earlier requests,
//! that needs no request to fail first, and clients cannot influence it.

use std::time::Duration;

use tidegate_base::Timeout;
use tidegate_proto::peer::v1::peer_service_client::PeerServiceClient;
use tidegate_replica::NodeId;
use tonic::transport::Channel;

use crate::{cluster::Cluster, peer_authz::time_since_last_gossip, peers::PeerCallError};

/// A node that has sent nothing for this long has missed two pings.
const SILENCE: Timeout = Timeout::from_secs(1);
/// The number of hubs that a node pings at a time. If there are more, pings are less frequent.
const PINGED_PEERS: usize = 64;
/// How often a waiting request checks whether its node is still responsive.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Yields each node once: always the first remaining one that is responsive, if there is one.
#[derive(Debug)]
pub struct Turns<'a> {
    cluster: &'a Cluster,
    all: Vec<NodeId>,
    remaining: Vec<NodeId>,
}

impl Cluster {
    /// Returns one round of attempts at `nodes`, which are in order of preference.
    pub fn in_turn(&self, nodes: Vec<NodeId>) -> Turns<'_> {
        Turns { cluster: self, remaining: nodes.clone(), all: nodes }
    }
}

impl Iterator for Turns<'_> {
    type Item = NodeId;

    fn next(&mut self) -> Option<NodeId> {
        let index = self.remaining.iter().position(|node| self.is_responsive(*node));
        (!self.remaining.is_empty()).then(|| self.remaining.remove(index.unwrap_or(0)))
    }
}

impl Turns<'_> {
    fn is_responsive(&self, node: NodeId) -> bool {
        let peers = self.cluster.peers.hub_count();
        let rounds = u32::try_from(peers.div_ceil(PINGED_PEERS).max(1)).unwrap_or(u32::MAX);
        node == self.cluster.me
            || time_since_last_gossip(self.cluster, node) < SILENCE.get() * rounds
    }

    /// Runs an RPC that is safe to repeat at another node. If `node` is silent while another one is
    /// responsive, it times out after a third of `timeout`, but not within the first second.
    pub async fn call<T, F, R>(
        &self,
        node: NodeId,
        timeout: Duration,
        rpc: F,
    ) -> Result<T, PeerCallError>
    where
        F: FnOnce(PeerServiceClient<Channel>) -> R,
        R: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let fell_silent = async {
            tokio::time::sleep(SILENCE.get().max(timeout / 3)).await;
            while self.is_responsive(node) || !self.all.iter().any(|n| self.is_responsive(*n)) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            response = self.cluster.peers.call(node, timeout, rpc) => response,
            () = fell_silent => Err(PeerCallError::Timeout),
        }
    }
}
