//! Determines whether every Raft group keeps its quorum without this node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::ReadVoterStatusRequest;
use tidegate_replica::{GroupId, NodeId};
use tokio::sync::Mutex;

use super::{is_caught_up_voter, list};
use crate::{clock_status, cluster::Cluster};

/// A voter whose view is staler than this, plus one probe interval, is not counted.
const STALENESS_MAX: Duration = Duration::from_secs(3);
/// How long to wait for another voter's status.
const RESPONSE_TIMEOUT: Timeout = Timeout::from_secs(2);
/// The minimum interval between queries of the other voters.
const QUERY_INTERVAL: Duration = Duration::from_millis(100);

/// The Raft groups in which each other voter is available.
type Availability = BTreeMap<NodeId, BTreeSet<GroupId>>;

/// Returns the Raft groups whose writes can count on this node now.
pub fn available_groups(cluster: &Cluster) -> Vec<GroupId> {
    if cluster.health.is_stopping.load(Ordering::Acquire)
        || cluster.store.engine().is_nearly_full()
        || cluster.disk_stall().is_some()
    {
        return Vec::new();
    }
    let staleness_max = STALENESS_MAX + Duration::from_millis(cluster.config.gossip.probe_ms);
    clock_status::compare(cluster)
        .into_iter()
        .filter(|clock| !clock.agreement.is_skewed())
        .map(|clock| clock.group)
        .filter(|group| is_caught_up_voter(cluster, *group, staleness_max))
        .collect()
}

/// Checks whether this node can be stopped. The check is unauthenticated, so concurrent callers
/// share one query of the other voters, and queries are rate limited.
#[derive(Debug, Default)]
pub struct StopCheck {
    /// The monotonic time at which the last query started, and its result.
    last: Mutex<Option<(Duration, Vec<String>)>>,
}

impl StopCheck {
    /// Returns the reasons why this node should not be stopped now, if any. The result is never
    /// older than the call.
    pub async fn run(&self, cluster: &Cluster) -> Vec<String> {
        let called_at = cluster.platform.monotonic();
        let mut last = self.last.lock().await;
        if let Some((started_at, reasons)) = &*last {
            if *started_at > called_at {
                return reasons.clone();
            }
            let next = *started_at + QUERY_INTERVAL;
            tokio::time::sleep(next.saturating_sub(cluster.platform.monotonic())).await;
        }
        // A caller that disconnects cancels the query, which still counts toward the rate limit.
        let started_at = cluster.platform.monotonic();
        *last = Some((started_at, vec!["the check was interrupted; retry".to_owned()]));
        let reasons = query(cluster).await;
        *last = Some((started_at, reasons.clone()));
        reasons
    }
}

async fn query(cluster: &Cluster) -> Vec<String> {
    let (me, view) = (cluster.me, cluster.views.load());
    if view.directory.cluster().is_none() || cluster.is_store_incomplete() {
        return vec![format!("{me} has not caught up, so the current voters are unknown")];
    }
    let placements: Vec<&Placement> =
        view.directory.placements().filter(|p| p.members().any(|node| node == me.0)).collect();
    let others: BTreeSet<NodeId> =
        placements.iter().flat_map(|p| p.members()).map(NodeId).filter(|n| *n != me).collect();
    let requests = others.into_iter().map(|node| async move {
        let request = cluster.peers.call(node, RESPONSE_TIMEOUT.get(), |mut client| async move {
            client.read_voter_status(ReadVoterStatusRequest {}).await
        });
        let health = request.await.ok().and_then(|response| response.health);
        let groups = health.map_or_default(|health| health.available);
        (node, groups.into_iter().map(GroupId).collect::<BTreeSet<_>>())
    });
    let availability: Availability = join_all(requests).await.into_iter().collect();
    evaluate(me, &placements, &availability)
}

/// Returns one reason for each distinct problem in the Raft groups in which `me` votes.
fn evaluate(me: NodeId, placements: &[&Placement], availability: &Availability) -> Vec<String> {
    let mut problems: BTreeMap<String, Vec<GroupId>> = BTreeMap::new();
    for placement in placements {
        let group = GroupId(placement.group);
        let others = placement.voters.iter().copied().map(NodeId).filter(|node| *node != me);
        let (available, missing): (Vec<NodeId>, Vec<NodeId>) = others
            .partition(|node| availability.get(node).is_some_and(|groups| groups.contains(&group)));
        let problem = if placement.is_changing() {
            "the voters are changing".to_owned()
        } else if 2 * available.len() > placement.voters.len() {
            continue;
        } else if missing.is_empty() {
            format!("there are too few voters for a quorum without {me}")
        } else {
            format!("no quorum without {me}; unreachable or not caught up: {}", list(&missing))
        };
        problems.entry(problem).or_default().push(group);
    }
    problems.into_iter().map(|(problem, groups)| format!("{}: {problem}", list(&groups))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(voters: u64, changes: u64, available: &[(u64, u32)]) -> String {
        let voters = (1..=voters).collect();
        let placement = Placement { group: 1, voters, changes, ..Placement::default() };
        let availability =
            available.iter().map(|(node, group)| (NodeId(*node), [GroupId(*group)].into()));
        evaluate(NodeId(1), &[&placement], &availability.collect()).join("\n")
    }

    #[test]
    fn the_other_voters_must_form_a_majority() {
        let missing = "g1: no quorum without n1; unreachable or not caught up:";
        assert_eq!(check(3, 0, &[(2, 1), (3, 1)]), "");
        assert_eq!(check(5, 0, &[(2, 1), (3, 1), (5, 1)]), "");
        assert_eq!(check(5, 0, &[(2, 1), (3, 1)]), format!("{missing} n4, n5"));
        assert_eq!(check(3, 0, &[(2, 1), (3, 2)]), format!("{missing} n3"));
        assert_eq!(check(3, 0, &[(1, 1), (2, 1), (4, 1)]), format!("{missing} n3"));
        assert_eq!(check(1, 0, &[]), "g1: there are too few voters for a quorum without n1");
        assert_eq!(check(3, 1, &[(2, 1), (3, 1)]), "g1: the voters are changing");
    }
}
