//! Arrivals of all changes, as seen from any node. The leader of a group measures each; the others
//! hear how far every node has come.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::Stream;
use tidegate_proto::propagation::v1::{Arrival, WatchPropagationResponse};
use tidegate_replica::{Clock, Dot, GroupId, NodeId, Origin, PropagationEvent};
use tidegate_service::Caller;
use tokio::sync::broadcast::{
    Receiver,
    error::{RecvError, TryRecvError},
};
use tonic::Status;

use super::{ANSWER_MAX, arrival, ask, watching};
use tidegate_cluster::{
    cluster::Cluster,
    gossip::{self, Input},
};

/// How often a watch looks at what the node has heard of the others, and whether its caller may
/// still watch.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How far each node has come in each generation of a group, as far as the watcher was told.
#[derive(Debug, Default)]
struct Told(BTreeMap<(NodeId, Origin), u64>);

impl Told {
    /// Notes a position, and gives whether it is news.
    fn note(&mut self, node: NodeId, Dot { origin, sequence: position }: Dot) -> bool {
        let told = self.0.entry((node, origin)).or_default();
        let news = position > *told;
        *told = position.max(*told);
        news
    }

    /// Notes how far a node is, and gives what of it is news.
    fn hear(&mut self, node: NodeId, published: &Clock) -> Vec<(GroupId, u64)> {
        let dots = published.iter().map(|(origin, sequence)| Dot { origin, sequence });
        let news = dots.filter(|dot| self.note(node, *dot));
        news.filter_map(|dot| Some((dot.origin.group()?, dot.sequence))).collect()
    }

    /// The same for all nodes.
    fn hear_all(
        &mut self,
        cluster: &Cluster,
        status: &gossip::Status,
    ) -> Vec<(NodeId, GroupId, u64)> {
        let peers = status.peers.iter().filter(|p| p.node != cluster.me);
        let all = peers.map(|p| (p.node, &p.published)).chain([(cluster.me, &status.published)]);
        let mut news = Vec::new();
        for (node, published) in all {
            let of = |(group, position)| (node, group, position);
            news.extend(self.hear(node, published).into_iter().map(of));
        }
        news
    }
}

/// An event that waits already.
fn waiting(events: &mut Receiver<PropagationEvent>, skipped: &mut u64) -> Option<PropagationEvent> {
    match events.try_recv() {
        Ok(happened) => Some(happened),
        Err(TryRecvError::Lagged(n)) => {
            *skipped += n;
            events.try_recv().ok()
        }
        Err(TryRecvError::Empty | TryRecvError::Closed) => None,
    }
}

fn response(
    group: GroupId,
    revision: u64,
    arrival: Arrival,
    skipped: &mut u64,
) -> WatchPropagationResponse {
    let skipped = core::mem::take(skipped);
    WatchPropagationResponse { group: group.0, revision, arrival: Some(arrival), skipped }
}

/// Each arrival from now on of a change that the caller may know of.
pub(super) fn arrivals(
    cluster: Arc<Cluster>,
    caller: Caller,
) -> impl Stream<Item = Result<WatchPropagationResponse, Status>> + Send {
    let mut events = cluster.gossip.events.subscribe();
    async_stream::try_stream! {
        let mut skipped = 0;
        let mut told = Told::default();
        told.hear_all(&cluster, &ask(&cluster, ANSWER_MAX, Input::Status).await?);
        let mut look_at = cluster.platform.monotonic() + LOOK_EVERY;
        loop {
            let left = look_at.saturating_sub(cluster.platform.monotonic());
            let mut next = match tokio::time::timeout(left, events.recv()).await {
                Ok(Ok(happened)) => Some(happened),
                Ok(Err(RecvError::Lagged(n))) => { skipped += n; None }
                Ok(Err(RecvError::Closed)) => return,
                Err(_silence) => None,
            };
            let only = watching(&cluster, &caller)?;
            let concerns = |group: GroupId| only.is_none_or(|own| own == group);
            // Events that the status below rests on were sent before it: they say more, so they are
            // told first.
            let status = if cluster.platform.monotonic() >= look_at {
                look_at = cluster.platform.monotonic() + LOOK_EVERY;
                Some(ask(&cluster, ANSWER_MAX, Input::Status).await?)
            } else {
                None
            };
            next = next.or_else(|| waiting(&mut events, &mut skipped));
            while let Some(happened) = next.take() {
                // What nodes write has receipts of its own, and other accounts' changes are none of
                // the caller's business.
                if let Some(group) = happened.dot.origin.group().filter(|g| concerns(*g)) {
                    let revision = happened.dot.sequence;
                    told.note(happened.node, happened.dot);
                    yield response(group, revision, arrival(&happened), &mut skipped);
                }
                next = waiting(&mut events, &mut skipped);
            }
            let Some(status) = status else { continue };
            let view = cluster.views.load();
            let region = |node: NodeId| view.directory.node(node.0).map(|n| n.region.clone());
            for (node, group, revision) in told.hear_all(&cluster, &status) {
                if concerns(group) {
                    let region = region(node).unwrap_or_default();
                    let arrival =
                        Arrival { node: node.to_string(), region, ..Arrival::default() };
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
    fn a_position_is_news_once_and_never_again_when_it_is_old() {
        let (node, group) = (NodeId(4), GroupId(1));
        let origin = |generation| Origin::Group { group, generation };
        let at = |position| Clock::from_iter([(origin(0), position)]);
        let mut told = Told::default();
        assert_eq!(told.hear(node, &at(5)), [(group, 5)]);
        assert!(
            told.note(node, Dot { origin: origin(0), sequence: 7 }),
            "an event that was measured"
        );
        for old in [5, 7] {
            assert!(told.hear(node, &at(old)).is_empty());
        }
        assert_eq!(told.hear(node, &at(9)), [(group, 9)]);
        assert_eq!(told.hear(NodeId(5), &at(9)), [(group, 9)], "each node for itself");
        let anew = Clock::from_iter([(origin(0), 9), (origin(1), 2)]);
        assert_eq!(
            told.hear(node, &anew),
            [(group, 2)],
            "positions of a new generation begin anew"
        );
    }
}
