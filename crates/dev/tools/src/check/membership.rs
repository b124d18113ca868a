//! Changes voters and selects disks to replace or damage, without ever losing a quorum of logs.
//!
//! The history needs no exemption for a lost disk: the workload writes only through Raft, and a
//! node with a new store serves nothing until it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use tidegate_cli::BoxError;
use tidegate_client::{Client, request_id};
use tidegate_proto::cluster::v1::{
    ChangeVotersRequest, DescribeClusterRequest, DescribeNodeRequest,
};

use super::fleet::Fleet;

/// Each disk uses one of the 64 signing keys that a node can register.
const REPLACEMENTS_PER_NODE_MAX: u32 = 60;

/// The last known voters and logs of a local cluster.
#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The nodes that can vote.
    candidates: Vec<u64>,
    /// Every voter set that a Raft group may be using, oldest first.
    voter_sets: Vec<Vec<u64>>,
    /// A change with an unknown outcome. It is repeated, so that it cannot overtake a later one.
    unacknowledged: Option<ChangeVotersRequest>,
    /// Consistency token of the last acknowledged change.
    token: String,
    /// Nodes with a new or damaged disk that are not known to have rejoined.
    rejoining: BTreeSet<u64>,
    replacements: BTreeMap<u64, u32>,
}

/// Returns whether a node votes wherever it should, and knows of no pending change.
pub(super) async fn is_settled(client: &Client) -> bool {
    // In this order, because the directory shows no change until a node has reported its lost logs.
    let Ok(node) = client.send(&DescribeNodeRequest {}).await else { return false };
    let Ok(cluster) = client.send(&DescribeClusterRequest {}).await else { return false };
    node.lost_logs.is_empty()
        && node.learning.is_empty()
        && cluster.groups.iter().all(|g| !g.changing)
}

impl Membership {
    /// Describes a new cluster, in which `voters` vote and `candidates` can.
    pub(super) fn new(voters: Vec<u64>, candidates: Vec<u64>) -> Self {
        Self { voter_sets: vec![voters], candidates, ..Self::default() }
    }

    /// Starts a change to random voters and returns them, without waiting for it to complete.
    pub(super) async fn change_voters(
        &mut self,
        fleet: &Fleet,
        random: &mut StdRng,
    ) -> Result<Vec<u64>, BoxError> {
        let request = self.unacknowledged.take().unwrap_or_else(|| self.next_change(fleet, random));
        for node in &fleet.nodes {
            match node.client().send(&request).await {
                Ok(response) => {
                    self.token = response.metadata.ok_or("the response has no metadata")?.token;
                    return Ok(request.voters);
                }
                Err(error) => tracing::debug!(node = node.name, %error, "failed to change voters"),
            }
        }
        self.unacknowledged = Some(request);
        Err("no node acknowledged the change of voters".into())
    }

    fn next_change(&mut self, fleet: &Fleet, random: &mut StdRng) -> ChangeVotersRequest {
        let mut sizes = vec![1, 3, 3, 5, 7];
        sizes.retain(|size| *size <= self.candidates.len());
        loop {
            let mut voters = self.candidates.clone();
            voters.shuffle(random);
            voters.truncate(sizes.choose(random).copied().unwrap_or(1));
            voters.sort_unstable();
            if self.candidates.len() < 2 || self.voter_sets.last() != Some(&voters) {
                self.voter_sets.push(voters.clone());
                let first = fleet.nodes.iter().find(|node| Some(&node.number) == voters.first());
                return ChangeVotersRequest {
                    request_id: request_id(),
                    voters,
                    groups: Vec::new(),
                    home_region: first.map_or_default(|node| node.region.clone()),
                };
            }
        }
    }

    /// Forgets the changes and disk replacements that are complete.
    async fn refresh(&mut self, fleet: &Fleet) {
        if self.unacknowledged.is_some() {
            return;
        }
        for node in fleet.nodes.iter().filter(|node| self.candidates.contains(&node.number)) {
            let client = node.client();
            client.observe_token(&self.token);
            if is_settled(&client).await {
                self.rejoining.remove(&node.number);
                self.voter_sets = self.voter_sets.pop().into_iter().collect();
            }
        }
    }

    fn can_lose_disk(&self, node: u64) -> bool {
        let keeps_quorum = |voters: &Vec<u64>| {
            let intact = voters.iter().filter(|id| **id != node && !self.rejoining.contains(*id));
            intact.count() * 2 > voters.len()
        };
        self.replacements.get(&node).is_none_or(|count| *count < REPLACEMENTS_PER_NODE_MAX)
            && self.voter_sets.iter().all(keeps_quorum)
    }

    /// Selects a node that can lose its disk, usually one that can vote, and records the loss.
    pub(super) async fn select_disk(&mut self, fleet: &Fleet, random: &mut StdRng) -> Option<u64> {
        self.refresh(fleet).await;
        let mut nodes = if random.random_bool(0.7) {
            self.candidates.clone()
        } else {
            fleet.nodes.iter().map(|node| node.number).collect()
        };
        nodes.retain(|node| self.can_lose_disk(*node));
        let node = *nodes.choose(random)?;
        self.rejoining.insert(node);
        *self.replacements.entry(node).or_default() += 1;
        Some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_possible_voter_set_keeps_a_quorum_of_logs() {
        let eligible = |m: &Membership| (1..=6).filter(|n| m.can_lose_disk(*n)).collect::<Vec<_>>();
        let mut membership = Membership::new(vec![1, 2, 3, 4, 5], vec![1, 2, 3, 4, 5]);
        membership.rejoining.insert(1);
        assert_eq!(eligible(&membership), [1, 2, 3, 4, 5, 6]);
        membership.voter_sets.extend([vec![1, 2, 3], vec![4]]);
        assert_eq!(eligible(&membership), [1, 5, 6]);
        membership.replacements.insert(6, REPLACEMENTS_PER_NODE_MAX);
        assert_eq!(eligible(&membership), [1, 5]);
    }
}
