//! Push routing: a new change goes to two relays in each remote region, which forward it within
//! their region. In a cluster with hubs, it goes directly to every member.

use std::collections::BTreeMap;

use crate::{Dot, GroupId, Member, NodeId, RegionName};

/// Relays per region. With only one, a lost message would not be recovered until anti-entropy
/// repair.
const RELAYS: usize = 2;

/// Ranks a relay candidate with FNV-1a, so that every build picks the same relays for a change.
fn rank(dot: Dot, node: NodeId) -> u64 {
    let bytes = dot
        .origin
        .to_bytes()
        .into_iter()
        .chain(dot.sequence.to_be_bytes())
        .chain(node.0.to_be_bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3))
}

fn is_voter(member: &Member, group: Option<GroupId>) -> bool {
    group.is_some_and(|g| member.voter_of.contains(&g))
}

/// Returns the nodes that the home node pushes a change to, each with an initial hop count.
///
/// Two relays per region, preferably live ones, get hop count 0 and forward the change. The other
/// non-voters in the home region get hop count 1 and do not, which avoids a quadratic number of
/// messages. Voters are skipped because they get the change from the Raft log.
pub(crate) fn home_targets(
    dot: Dot,
    home: &RegionName,
    members: &BTreeMap<NodeId, Member>,
    alive: impl Fn(NodeId) -> bool,
) -> Vec<(NodeId, u32)> {
    let mut regions: BTreeMap<&RegionName, Vec<NodeId>> = BTreeMap::new();
    for member in members.values().filter(|m| !is_voter(m, dot.origin.group())) {
        regions.entry(&member.region).or_default().push(member.node);
    }
    let mut targets = Vec::new();
    for (region, mut nodes) in regions {
        nodes.sort_by_key(|n| (!alive(*n), rank(dot, *n)));
        if region != home {
            nodes.truncate(RELAYS);
        }
        targets.extend(nodes.into_iter().enumerate().map(|(n, to)| (to, u32::from(n >= RELAYS))));
    }
    targets
}

/// Returns all members that do not vote in the change's group, each with hop count 1.
pub(crate) fn direct_targets(dot: Dot, members: &BTreeMap<NodeId, Member>) -> Vec<(NodeId, u32)> {
    members.values().filter(|m| !is_voter(m, dot.origin.group())).map(|m| (m.node, 1)).collect()
}

/// Returns the nodes that a relay forwards a change to: all other non-voters in its region.
pub(crate) fn relay_targets(
    dot: Dot,
    me: NodeId,
    members: &BTreeMap<NodeId, Member>,
) -> Vec<NodeId> {
    let Some(region) = members.get(&me).map(|m| &m.region) else { return Vec::new() };
    members
        .values()
        .filter(|m| m.node != me && m.region == *region && !is_voter(m, dot.origin.group()))
        .map(|m| m.node)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    fn members() -> BTreeMap<NodeId, Member> {
        let regions = [("a", 1..=4u64), ("b", 5..=9), ("c", 10..=10)];
        let mut all = BTreeMap::new();
        for (region, nodes) in regions {
            for n in nodes {
                let voter_of = if n <= 3 { vec![GroupId(1)] } else { Vec::new() };
                let region = RegionName::new(region).unwrap();
                all.insert(NodeId(n), Member { node: NodeId(n), region, voter_of });
            }
        }
        all
    }

    fn dot(sequence: u64) -> Dot {
        Dot { origin: Origin::Group { group: GroupId(1), generation: 0 }, sequence }
    }

    #[test]
    fn targets_relays_and_home_replicas_but_not_voters() {
        let home = RegionName::new("a").unwrap();
        let targets = home_targets(dot(1), &home, &members(), |_| true);
        let in_b = targets.iter().filter(|(n, _)| (5..=9).contains(&n.0)).count();
        assert_eq!((targets.len(), in_b), (4, 2));
        assert!(targets.contains(&(NodeId(4), 0)) && targets.contains(&(NodeId(10), 0)));
    }

    #[test]
    fn only_two_home_replicas_relay() {
        let mut all = members();
        let home = RegionName::new("a").unwrap();
        for n in 20..60 {
            let node = NodeId(n);
            all.insert(node, Member { node, region: home.clone(), voter_of: Vec::new() });
        }
        let targets = home_targets(dot(1), &home, &all, |_| true);
        let home_hops: Vec<u32> =
            targets.iter().filter(|(n, _)| all[n].region == home).map(|(_, hops)| *hops).collect();
        assert_eq!(home_hops.len(), 41);
        assert_eq!(home_hops.iter().filter(|hops| **hops == 0).count(), RELAYS);
    }

    #[test]
    fn relays_rotate_and_prefer_live_nodes() {
        let home = RegionName::new("a").unwrap();
        let chosen: std::collections::BTreeSet<_> = (0..50)
            .flat_map(|s| home_targets(dot(s), &home, &members(), |_| true))
            .map(|(n, _)| n)
            .collect();
        assert_eq!(chosen.len(), 7, "every non-voter is eventually chosen");
        let alive = |n: NodeId| n.0 >= 8;
        for s in 0..50 {
            let targets = home_targets(dot(s), &home, &members(), alive);
            assert!(targets.contains(&(NodeId(8), 0)) && targets.contains(&(NodeId(9), 0)));
        }
    }

    #[test]
    fn relay_forwards_to_whole_region() {
        let mut targets = relay_targets(dot(1), NodeId(6), &members());
        targets.sort();
        assert_eq!(targets, [5, 7, 8, 9].map(NodeId));
    }
}
