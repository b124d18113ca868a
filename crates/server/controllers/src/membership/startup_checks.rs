//! Checks a starting node's cluster key, ID and store with its peers.

use std::time::Duration;

use futures::future::{join, join_all};
use tidegate_base::Timeout;
use tidegate_cluster::{
    Cluster,
    peers::{PeerCallError, dial::WRONG_CLUSTER_KEY},
};
use tidegate_proto::peer::v1::{IntroduceRequest, IntroduceResponse};
use tidegate_replica::{GroupId, NodeId};
use tidegate_store::StoreError;

use crate::rollback_detection::{self, StoreCheck, StoreCounters};

/// How long a starting node waits for its peers.
const STARTUP_TIMEOUT: Timeout = Timeout::from_secs(1);

/// The reason why a node must not start.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// The peers reject this node's cluster key.
    #[error(
        "the other nodes use a different cluster key: {peer} responded \"{response}\"; see \
         docs/guides/key-rotation.md"
    )]
    WrongClusterKey {
        /// A peer that rejected the key.
        peer: NodeId,
        /// Its error message.
        response: String,
    },
    /// A running node already uses this node's ID.
    #[error("another node is already running as {0}")]
    DuplicateNode(NodeId),
    /// The local store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Asks each peer whether it belongs to a cluster.
pub(crate) async fn introduce(
    cluster: &Cluster,
    peers: &[NodeId],
    timeout: Duration,
) -> Vec<Result<IntroduceResponse, PeerCallError>> {
    let requests = peers.iter().map(|peer| {
        cluster
            .peers()
            .call(*peer, timeout, |mut c| async move { c.introduce(IntroduceRequest {}).await })
    });
    join_all(requests).await
}

/// Fails if the peers reject the cluster keys. One peer that accepts them is enough, so that a
/// compromised peer cannot keep a node from starting.
///
/// A node that knows the directory asks only its voters. If its keys have changed, a single
/// rejection is enough, because it means that a step of the rotation was skipped.
pub(crate) async fn check_key(cluster: &Cluster, timeout: Duration) -> Result<(), StartupError> {
    let view = cluster.views.load();
    let placement = view.directory.placement(GroupId::DIRECTORY);
    let is_trusted = |peer: &NodeId| {
        placement.is_none_or(|p| view.directory.is_trusted_voter(peer.0, GroupId(p.group)))
    };
    let peers: Vec<NodeId> = cluster.peers().known().into_iter().filter(is_trusted).collect();
    let responses = introduce(cluster, &peers, timeout).await;
    let is_accepted = responses.iter().flatten().any(|response| response.has_cluster);
    if is_accepted && !cluster.has_changed_keys()? {
        return Ok(());
    }
    for (peer, response) in peers.into_iter().zip(responses) {
        if let Err(PeerCallError::Connect(_, status)) = response
            && status.message().starts_with(WRONG_CLUSTER_KEY)
        {
            let response = status.message().to_owned();
            return Err(StartupError::WrongClusterKey { peer, response });
        }
    }
    Ok(())
}

/// Checks with the peers that the store is current and that the node's ID is not in use.
pub async fn check_at_startup(
    cluster: &Cluster,
    counters: &StoreCounters,
) -> Result<(), StartupError> {
    // A new store runs these checks once it knows the directory.
    if cluster.views.load().directory.cluster().is_none() {
        return check_key(cluster, STARTUP_TIMEOUT.get()).await;
    }
    let store = rollback_detection::check_store(cluster, counters);
    let (key, store) = join(check_key(cluster, STARTUP_TIMEOUT.get()), store).await;
    key?;
    match store {
        StoreCheck::DuplicateNode => Err(StartupError::DuplicateNode(cluster.me)),
        StoreCheck::RolledBack if !counters.status.get().is_new => {
            tracing::error!(
                "this node's store was restored from an old copy; it will vote again once it \
                 has received new logs"
            );
            Ok(counters.status.mark_rolled_back().await?)
        }
        StoreCheck::RolledBack | StoreCheck::Current => Ok(()),
    }
}

/// Handles a peer's `Introduce` request.
pub fn handle(cluster: &Cluster) -> IntroduceResponse {
    let has_directory = cluster.views.load().directory.cluster().is_some();
    let has_store = !cluster.is_read_replica() || cluster.untrusted().is_some();
    IntroduceResponse { has_cluster: has_directory || has_store }
}
