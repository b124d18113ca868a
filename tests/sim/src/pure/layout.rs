//! The initial topology of the `pure` world.

use std::time::Duration;

use bytes::Bytes;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use tidegate_replica::{GroupId, Member, NodeId, RegionName};

use crate::scenario::Scenario;

/// Regions, nodes, Raft groups and their voters.
#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    /// Each node and the index of its region.
    pub nodes: Vec<(NodeId, usize)>,
    /// One-way latency between regions, by region index.
    pub latency: Vec<Vec<Duration>>,
    /// Each Raft group and its voters, starting with the directory.
    pub groups: Vec<(GroupId, Vec<NodeId>)>,
}

/// Picks the number of nodes per region. Small clusters keep seeds fast.
fn random_region_sizes(random: &mut ChaCha8Rng) -> Vec<u32> {
    (0..random.random_range(2..=3)).map(|_| random.random_range(1..=3)).collect()
}

impl Layout {
    /// Generates a layout, randomizing whatever the scenario omits.
    pub fn generate(random: &mut ChaCha8Rng, scenario: &Scenario) -> Self {
        let cluster = &scenario.cluster;
        let random_sizes = random_region_sizes(random);
        let random_region_sizes = cluster.nodes.clone().unwrap_or(random_sizes);
        let mut nodes = Vec::new();
        for (region, size) in random_region_sizes.iter().enumerate() {
            for _ in 0..*size {
                nodes.push((NodeId(nodes.len() as u64 + 1), region));
            }
        }
        let remote_ms = cluster.latency_ms.unwrap_or(random.random_range(20..120));
        let latency = |a: usize, b: usize| match a.abs_diff(b) {
            0 => Duration::from_micros(500),
            n => Duration::from_millis(remote_ms * u64::try_from(n).unwrap_or(1).min(3)),
        };
        let regions = 0..random_region_sizes.len();
        let latency =
            regions.clone().map(|a| regions.clone().map(|b| latency(a, b)).collect()).collect();
        let (groups, voters) = (random.random_range(1..=2), *pick(random, &[1, 3]));
        let groups = cluster.groups.unwrap_or(groups);
        let voters = cluster.voters.unwrap_or(voters) as usize;
        let home = |group: u32| {
            let region = group as usize % random_region_sizes.len();
            nodes.iter().filter(|(_, r)| *r == region).map(|(n, _)| *n).take(voters).collect()
        };
        let groups = (0..=groups).map(|g| (GroupId(g), home(g))).collect();
        Self { nodes, latency, groups }
    }

    /// Ensures that there is a second account Raft group to migrate to, in another region if
    /// possible.
    pub(crate) fn ensure_migration_target(&mut self) {
        if self.groups.len() > 2 {
            return;
        }
        let voters = self.groups.first().map_or(1, |(_, voters)| voters.len());
        let region = 2 % self.latency.len().max(1);
        let home = self.nodes.iter().filter(|(_, r)| *r == region).map(|(n, _)| *n);
        self.groups.push((GroupId(2), home.take(voters).collect()));
    }

    /// Returns the initial members.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.nodes.iter().map(|(node, region)| self.member(*node, *region)).collect()
    }

    /// Returns a node's directory entry.
    pub(crate) fn member(&self, node: NodeId, region: usize) -> Member {
        let votes = self.groups.iter().filter(|(_, voters)| voters.contains(&node));
        Member { node, region: region_name(region), voter_of: votes.map(|(g, _)| *g).collect() }
    }
}

/// Picks a random element of a non-empty slice.
pub(crate) fn pick<'a, T>(random: &mut ChaCha8Rng, choices: &'a [T]) -> &'a T {
    let index = random.random_range(0..choices.len().max(1));
    choices.get(index).unwrap_or_else(|| unreachable!("cannot pick from an empty slice"))
}

/// Returns the name of a region.
pub(crate) fn region_name(region: usize) -> RegionName {
    let name = RegionName::new(&format!("r{region}"));
    name.unwrap_or_else(|_| unreachable!("alphanumeric region names are valid"))
}

/// The directory key of the member list.
pub(crate) const MEMBERS: &[u8] = b"\0members";

/// Encodes each member as 8-byte integers: node, region, group count and group IDs.
pub(crate) fn encode(members: &[Member]) -> Bytes {
    let mut bytes = Vec::new();
    let mut put = |n: u64| bytes.extend(n.to_be_bytes());
    for member in members {
        put(member.node.0);
        put(member.region.as_str().get(1..).and_then(|r| r.parse().ok()).unwrap_or(0));
        put(member.voter_of.len() as u64);
        for group in &member.voter_of {
            put(u64::from(group.0));
        }
    }
    bytes.into()
}

/// Decodes the output of [`encode`], skipping malformed data.
pub(crate) fn decode(bytes: &[u8]) -> Vec<Member> {
    let mut numbers = bytes.as_chunks::<8>().0.iter().copied().map(u64::from_be_bytes);
    let mut members = Vec::new();
    while let (Some(node), Some(region), Some(groups)) =
        (numbers.next(), numbers.next(), numbers.next())
    {
        let voter_of = numbers
            .by_ref()
            .take(usize::try_from(groups).unwrap_or(0))
            .filter_map(|g| u32::try_from(g).ok().map(GroupId))
            .collect();
        let region = region_name(usize::try_from(region).unwrap_or(0));
        members.push(Member { node: NodeId(node), region, voter_of });
    }
    members
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn members_round_trip() {
        for seed in 0..20 {
            let layout =
                Layout::generate(&mut ChaCha8Rng::seed_from_u64(seed), &Scenario::default());
            let members = layout.members();
            assert_eq!(decode(&encode(&members)), members);
            assert!(layout.groups.iter().all(|(_, voters)| !voters.is_empty()), "seed {seed}");
        }
    }
}
