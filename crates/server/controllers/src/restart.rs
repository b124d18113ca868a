//! Holds back requests after a restart, until the node has asked its peers what it has missed.

use std::time::Duration;

use tidegate_cluster::Cluster;
use tidegate_replica::{Clock, GroupId, NodeId};
use tidegate_service::{NotServing, View};
use tokio::time::{sleep, timeout};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// After this long, the node counts as cut off, and decides from the state that it has.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The delay between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Ends [`NotServing::Starting`].
pub(crate) struct Restart;

impl Controller for Restart {
    const NAME: &'static str = "restart";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let caught_up = async {
            while !is_caught_up(cluster).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        if cluster.serving().has(NotServing::Starting)
            && timeout(WAIT_MAX, caught_up).await.is_err()
        {
            tracing::info!("could not catch up with the peers in time; serving the stored state");
        }
        cluster.serving().set(NotServing::Starting, false);
        Ok(Requeue::Done)
    }
}

/// A peer that this node keeps a link to.
struct Peer<'a> {
    /// True if the attempt to open the link has failed.
    is_down: bool,
    is_directory_voter: bool,
    /// The positions in its digests, which are empty until the first one arrives.
    published: &'a Clock,
}

/// The source that has confirmed the state of the Raft groups since the start.
#[derive(Clone, Copy)]
enum Confirmation {
    /// At least one group is unconfirmed.
    Incomplete,
    /// This node leads a group, so the confirmations may have involved no peer.
    AsLeader,
    /// Other nodes lead all groups.
    AsFollower,
}

async fn is_caught_up(cluster: &Cluster) -> bool {
    let Some(status) = cluster.gossip().status().await else { return false };
    let unknown = Clock::default();
    let view = cluster.views.load();
    let describe = |node: NodeId| {
        let contact = cluster.peers().contact(node);
        Peer {
            is_down: contact.link.is_none() && contact.failing_for.is_some(),
            is_directory_voter: view.directory.is_trusted_voter(node.0, GroupId::DIRECTORY),
            published: status.peers.get(&node).unwrap_or(&unknown),
        }
    };
    let peers: Vec<Peer<'_>> = cluster.peers().linked().into_iter().map(describe).collect();
    has_missed_nothing(&view.positions, &peers, confirmation(cluster, &view))
}

fn confirmation(cluster: &Cluster, view: &View) -> Confirmation {
    let freshness = cluster.gossip().freshness.load();
    let groups = || view.directory.placements().map(|placement| GroupId(placement.group));
    if !groups().all(|id| freshness.get(&id).is_some_and(|at| *at >= cluster.health().started)) {
        Confirmation::Incomplete
    } else if groups().any(|id| cluster.leads(id)) {
        Confirmation::AsLeader
    } else {
        Confirmation::AsFollower
    }
}

/// Returns true if no peer can have a change from before the start that this node lacks.
fn has_missed_nothing(own: &Clock, peers: &[Peer<'_>], confirmation: Confirmation) -> bool {
    let is_heard = |peer: &Peer<'_>| !peer.published.is_empty();
    // A confirmation does not cover quarantines and session revocations.
    let mut published = peers.iter().flat_map(|peer| peer.published.iter());
    let has_local_logs =
        published.all(|(origin, position)| origin.group().is_some() || own.get(origin) >= position);
    match confirmation {
        Confirmation::Incomplete => peers
            .iter()
            .all(|peer| peer.is_down || (is_heard(peer) && own.covers_clock(peer.published))),
        Confirmation::AsLeader => {
            has_local_logs && peers.iter().all(|peer| peer.is_down || is_heard(peer))
        }
        Confirmation::AsFollower => {
            has_local_logs && peers.iter().any(|peer| peer.is_directory_voter && is_heard(peer))
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::Origin;

    use super::{
        Confirmation::{AsFollower, AsLeader, Incomplete},
        *,
    };

    #[test]
    fn waits_for_the_leaders_or_for_every_peer() {
        let at =
            |index| Clock::from_iter([(Origin::Group { group: GroupId(1), generation: 0 }, index)]);
        let (own, later, unknown) = (at(5), at(6), Clock::default());
        let quarantine = Clock::from_iter([(Origin::Node { node: NodeId(4), incarnation: 1 }, 1)]);
        let voter = |published| Peer { is_down: false, is_directory_voter: true, published };
        let replica = |published| Peer { is_directory_voter: false, ..voter(published) };
        let down = || Peer { is_down: true, ..voter(&unknown) };
        for (case, peers, confirmation, expected) in [
            ("alone", vec![], Incomplete, true),
            ("all refuse", vec![down(), down()], Incomplete, true),
            ("nothing new", vec![voter(&own), down()], Incomplete, true),
            ("one has not answered", vec![voter(&own), voter(&unknown)], Incomplete, false),
            ("one is ahead", vec![voter(&own), voter(&later)], Incomplete, false),
            ("a voter has answered", vec![voter(&later), voter(&unknown)], AsFollower, true),
            ("no voter has answered", vec![replica(&own), voter(&unknown)], AsFollower, false),
            ("a follower lacks a record", vec![voter(&quarantine)], AsFollower, false),
            ("the only node", vec![], AsLeader, true),
            ("all have answered or refuse", vec![replica(&later), down()], AsLeader, true),
            ("a replica has not answered", vec![voter(&own), replica(&unknown)], AsLeader, false),
            ("a leader lacks a record", vec![replica(&quarantine)], AsLeader, false),
        ] {
            assert_eq!(has_missed_nothing(&own, &peers, confirmation), expected, "{case}");
        }
    }
}
