//! Holds back requests after a restart, until the node has asked its peers what it has missed.

use std::time::Duration;

use tidegate_cluster::Cluster;
use tidegate_replica::{Clock, GroupId};
use tidegate_service::NotServing;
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
    /// The positions in its digests, which are empty until the first one arrives.
    published: &'a Clock,
}

async fn is_caught_up(cluster: &Cluster) -> bool {
    let Some(status) = cluster.gossip().status().await else { return false };
    let unknown = Clock::default();
    let describe = |node| {
        let contact = cluster.peers().contact(node);
        let reported = status.peers.iter().find(|peer| peer.node == node);
        Peer {
            is_down: contact.link.is_none() && contact.failing_for.is_some(),
            published: reported.map_or(&unknown, |peer| &peer.published),
        }
    };
    let peers: Vec<Peer<'_>> = cluster.peers().linked().into_iter().map(describe).collect();
    let (freshness, view) = (cluster.gossip().freshness.load(), cluster.views.load());
    let is_confirmed = view.directory.placements().all(|placement| {
        freshness.get(&GroupId(placement.group)).is_some_and(|at| *at >= cluster.health().started)
    });
    has_missed_nothing(&view.positions, &peers, is_confirmed)
}

/// Returns true if no peer can have a change from before the start that this node lacks.
/// `is_confirmed` is true if the leader of every Raft group has confirmed its state since then.
fn has_missed_nothing(own: &Clock, peers: &[Peer<'_>], is_confirmed: bool) -> bool {
    peers.iter().all(|peer| {
        if is_confirmed {
            // A confirmation does not cover quarantines and session revocations.
            let mut local = peer.published.iter().filter(|(origin, _)| origin.group().is_none());
            local.all(|(origin, position)| own.get(origin) >= position)
        } else {
            peer.is_down || (!peer.published.is_empty() && own.covers_clock(peer.published))
        }
    })
}

#[cfg(test)]
mod tests {
    use tidegate_replica::Origin;

    use super::*;

    #[test]
    fn waits_for_the_leaders_or_for_every_peer() {
        let at =
            |index| Clock::from_iter([(Origin::Group { group: GroupId(1), generation: 0 }, index)]);
        let (own, later, unknown) = (at(5), at(6), Clock::default());
        let up = |published| Peer { is_down: false, published };
        let down = || Peer { is_down: true, published: &unknown };
        for (case, peers, is_confirmed, expected) in [
            ("alone", vec![], false, true),
            ("all refuse", vec![down(), down()], false, true),
            ("nothing new", vec![up(&own), down()], false, true),
            ("one has not answered", vec![up(&own), up(&unknown)], false, false),
            ("one is ahead", vec![up(&own), up(&later)], false, false),
            ("confirmed", vec![up(&later), up(&unknown)], true, true),
        ] {
            assert_eq!(has_missed_nothing(&own, &peers, is_confirmed), expected, "{case}");
        }
    }
}
