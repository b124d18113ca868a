//! Streams the arrival of every change at every node.
//!
//! Only a group's leader measures how long an arrival took. Other nodes infer arrivals from the
//! positions that their peers gossip.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::Stream;
use tidegate_cluster::{
    Cluster, ClusterHandle,
    gossip::{self, GossipInput},
};
use tidegate_proto::propagation::v1 as pb;
use tidegate_replica::{Clock, Dot, GroupId, NodeId, Origin, PropagationEvent};
use tidegate_service::{Caller, ServiceError, check, is_operator};
use tokio::sync::broadcast::{
    Receiver,
    error::{RecvError, TryRecvError},
};

use super::{GOSSIP_TIMEOUT, measured_arrival, query_gossip, region_of, unmeasured_arrival};
use crate::error::ApiError;

pub(super) const ACTION: &str = "tidegate:WatchPropagation";
/// How often a watch polls the peers' positions and reauthorizes its caller.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The highest position that the client has been sent, per node and origin.
#[derive(Debug, Default)]
struct Reported(BTreeMap<(NodeId, Origin), u64>);

impl Reported {
    /// Records a position, and returns true if it is new.
    fn advance(&mut self, node: NodeId, Dot { origin, sequence: position }: Dot) -> bool {
        let highest = self.0.entry((node, origin)).or_default();
        let is_new = position > *highest;
        *highest = position.max(*highest);
        is_new
    }

    /// Records a node's positions, and returns the new ones in Raft groups.
    fn advance_node(&mut self, node: NodeId, published: &Clock) -> Vec<(GroupId, u64)> {
        let dots = published.iter().map(|(origin, sequence)| Dot { origin, sequence });
        let new = dots.filter(|dot| self.advance(node, *dot));
        new.filter_map(|dot| Some((dot.origin.group()?, dot.sequence))).collect()
    }

    /// Like [`Self::advance_node`], for all nodes. `me` is this node.
    fn advance_all(
        &mut self,
        me: NodeId,
        status: &gossip::GossipStatus,
    ) -> Vec<(NodeId, GroupId, u64)> {
        let peers = status.peers.iter().filter(|(node, _)| **node != me);
        let nodes = peers.chain([(&me, &status.published)]);
        let mut new = Vec::new();
        for (&node, published) in nodes {
            let at_node = |(group, position)| (node, group, position);
            new.extend(self.advance_node(node, published).into_iter().map(at_node));
        }
        new
    }
}

/// Authorizes the caller on the current view. Returns the only group that it may watch; `None` for
/// an operator, who may watch all.
fn reauthorize(cluster: &ClusterHandle, caller: &Caller) -> Result<Option<GroupId>, ServiceError> {
    let (view, mut caller) = (cluster.views.load(), caller.clone());
    caller.revalidate(&view, cluster.platform.wall())?;
    check(&caller, ACTION, "*")?;
    Ok((!is_operator(&view, &caller)).then_some(caller.group))
}

/// Returns a buffered event without waiting, and counts dropped ones in `skipped`.
fn try_next(
    events: &mut Receiver<PropagationEvent>,
    skipped: &mut u64,
) -> Option<PropagationEvent> {
    match events.try_recv() {
        Ok(event) => Some(event),
        Err(TryRecvError::Lagged(count)) => {
            *skipped += count;
            events.try_recv().ok()
        }
        Err(TryRecvError::Empty | TryRecvError::Closed) => None,
    }
}

fn response(
    group: GroupId,
    revision: u64,
    arrival: pb::NodeArrival,
    skipped: &mut u64,
) -> pb::WatchPropagationResponse {
    let skipped = core::mem::take(skipped);
    pb::WatchPropagationResponse { group: group.0, revision, arrival: Some(arrival), skipped }
}

/// Returns the future arrivals that the caller may see. It fails once the caller loses permission.
pub(super) fn arrivals(
    cluster: Arc<Cluster>,
    caller: Caller,
) -> impl Stream<Item = Result<pb::WatchPropagationResponse, ApiError>> + Send {
    let mut events = cluster.gossip().events.subscribe();
    async_stream::try_stream! {
        let mut skipped = 0;
        let mut reported = Reported::default();
        let initial =
            query_gossip(&cluster, GOSSIP_TIMEOUT.get(), GossipInput::GossipStatus).await?;
        reported.advance_all(cluster.me, &initial);
        let mut next_poll = cluster.platform.monotonic() + POLL_INTERVAL;
        loop {
            let timeout = next_poll.saturating_sub(cluster.platform.monotonic());
            let mut next = match tokio::time::timeout(timeout, events.recv()).await {
                Ok(Ok(event)) => Some(event),
                Ok(Err(RecvError::Lagged(count))) => {
                    skipped += count;
                    None
                }
                Ok(Err(RecvError::Closed)) => return,
                Err(_elapsed) => None,
            };
            let only_group = reauthorize(&cluster, &caller)?;
            let is_visible = |group: GroupId| only_group.is_none_or(|only| only == group);
            let status = if cluster.platform.monotonic() >= next_poll {
                next_poll = cluster.platform.monotonic() + POLL_INTERVAL;
                Some(query_gossip(&cluster, GOSSIP_TIMEOUT.get(), GossipInput::GossipStatus).await?)
            } else {
                None
            };
            // Events were sent before the status that includes them. They have timings, so they
            // take precedence.
            next = next.or_else(|| try_next(&mut events, &mut skipped));
            while let Some(event) = next.take() {
                // Writes to a node-local log are reported by the request that made them.
                if let Some(group) = event.dot.origin.group().filter(|group| is_visible(*group)) {
                    reported.advance(event.node, event.dot);
                    let arrival = measured_arrival(&event);
                    yield response(group, event.dot.sequence, arrival, &mut skipped);
                }
                next = try_next(&mut events, &mut skipped);
            }
            let Some(status) = status else { continue };
            let view = cluster.views.load();
            for (node, group, revision) in reported.advance_all(cluster.me, &status) {
                if is_visible(group) {
                    let arrival = unmeasured_arrival(node, region_of(&view, node));
                    yield response(group, revision, arrival, &mut skipped);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_position_is_reported_once() {
        let (node, group) = (NodeId(4), GroupId(1));
        let origin = |generation| Origin::Group { group, generation };
        let clock_at = |position| Clock::from_iter([(origin(0), position)]);
        let mut reported = Reported::default();
        assert_eq!(reported.advance_node(node, &clock_at(5)), [(group, 5)]);
        assert!(reported.advance(node, Dot { origin: origin(0), sequence: 7 }), "a measured event");
        for old in [5, 7] {
            assert!(reported.advance_node(node, &clock_at(old)).is_empty());
        }
        assert_eq!(reported.advance_node(node, &clock_at(9)), [(group, 9)]);
        assert_eq!(
            reported.advance_node(NodeId(5), &clock_at(9)),
            [(group, 9)],
            "nodes are independent"
        );
        let recovered = Clock::from_iter([(origin(0), 9), (origin(1), 2)]);
        assert_eq!(reported.advance_node(node, &recovered), [(group, 2)], "a new generation");
    }
}
