//! Computes which nodes have published a change, for `WaitForPropagation`.

use std::collections::BTreeMap;

use crate::{NodeId, RegionName};

/// The nodes that must have published a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoverageScope {
    /// Every member.
    All,
    /// Every member of one region.
    Region(RegionName),
    /// More than half of the members of each region.
    QuorumOfEachRegion,
    /// These nodes.
    Nodes(Vec<NodeId>),
}

/// The nodes that have and have not published a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Nodes in the scope whose published view covers the positions.
    pub reached: Vec<NodeId>,
    /// Nodes in the scope that are behind or unknown.
    pub missing: Vec<NodeId>,
    /// Whether the scope is satisfied.
    pub covered: bool,
}

/// Computes coverage from the members that have published a change.
pub(crate) fn coverage(
    members: &BTreeMap<NodeId, RegionName>,
    has_reached: impl Fn(NodeId) -> bool,
    scope: &CoverageScope,
) -> Coverage {
    let in_scope: Vec<NodeId> = match scope {
        CoverageScope::All | CoverageScope::QuorumOfEachRegion => members.keys().copied().collect(),
        CoverageScope::Region(region) => {
            members.iter().filter(|(_, r)| *r == region).map(|(n, _)| *n).collect()
        }
        CoverageScope::Nodes(nodes) => nodes.clone(),
    };
    let (reached, missing): (Vec<_>, Vec<_>) = in_scope.into_iter().partition(|n| has_reached(*n));
    let covered = match scope {
        CoverageScope::QuorumOfEachRegion => {
            let mut regions: BTreeMap<&RegionName, (usize, usize)> = BTreeMap::new();
            for (node, region) in members {
                let (total, count) = regions.entry(region).or_default();
                *total += 1;
                *count += usize::from(reached.contains(node));
            }
            regions.values().all(|(total, count)| 2 * count > *total)
        }
        _ => missing.is_empty() && !reached.is_empty(),
    };
    Coverage { reached, missing, covered }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluates_each_scope() {
        let region = |r: &str| RegionName::new(r).unwrap();
        let members: BTreeMap<_, _> = [(1, "a"), (2, "a"), (3, "a"), (4, "b")]
            .into_iter()
            .map(|(n, r)| (NodeId(n), region(r)))
            .collect();
        let check = |scope| coverage(&members, |node| node.0 != 3, &scope);
        assert_eq!(check(CoverageScope::All).missing, [NodeId(3)]);
        assert!(!check(CoverageScope::All).covered);
        assert!(check(CoverageScope::QuorumOfEachRegion).covered);
        assert!(check(CoverageScope::Region(region("b"))).covered);
        assert!(
            !check(CoverageScope::Region(region("c"))).covered,
            "an empty scope is not covered"
        );
        assert!(check(CoverageScope::Nodes(vec![NodeId(4)])).covered);
        assert!(!check(CoverageScope::Region(region("zz"))).covered);
    }
}
