//! An immutable, indexed list of the cluster's members, which many replicas can share.

use std::collections::{BTreeMap, BTreeSet};

use crate::{GroupId, NodeId, RegionName};

/// A member of the cluster, as listed in the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's ID.
    pub node: NodeId,
    /// The node's region.
    pub region: RegionName,
    /// The Raft groups in which the node votes.
    pub voter_of: Vec<GroupId>,
}

/// The members of a cluster, as listed in the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    by_node: BTreeMap<NodeId, Member>,
    voters: BTreeMap<GroupId, Vec<NodeId>>,
    hubs: BTreeSet<NodeId>,
}

impl FromIterator<Member> for Members {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> Self {
        let by_node: BTreeMap<NodeId, Member> = members.into_iter().map(|m| (m.node, m)).collect();
        let mut voters: BTreeMap<GroupId, Vec<NodeId>> = BTreeMap::new();
        for member in by_node.values() {
            for group in &member.voter_of {
                voters.entry(*group).or_default().push(member.node);
            }
        }
        let hubs = voters.values().flatten().copied().collect();
        Self { by_node, voters, hubs }
    }
}

impl Members {
    /// Adds hubs to the voters, which always are. Two members keep in contact only if one of them
    /// is a hub.
    #[must_use]
    pub fn with_hubs(mut self, hubs: BTreeSet<NodeId>) -> Self {
        self.hubs.extend(hubs.into_iter().filter(|node| self.by_node.contains_key(node)));
        self
    }

    pub(crate) fn hubs(&self) -> &BTreeSet<NodeId> {
        &self.hubs
    }

    /// Returns true if `node` keeps in contact with all members.
    pub(crate) fn is_hub(&self, node: NodeId) -> bool {
        self.hubs.contains(&node)
    }

    /// Returns true if `node` votes in `group`.
    pub(crate) fn votes_in(&self, node: NodeId, group: GroupId) -> bool {
        self.voters.get(&group).is_some_and(|voters| voters.contains(&node))
    }

    /// Returns true if no members are known yet.
    pub fn is_empty(&self) -> bool {
        self.by_node.is_empty()
    }

    /// Looks up a member by ID.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.by_node.get(&node)
    }

    /// Returns true if `node` is a member.
    pub fn contains(&self, node: NodeId) -> bool {
        self.by_node.contains_key(&node)
    }

    /// Returns all members, ordered by ID.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.by_node.values()
    }

    /// Returns the IDs of all members, in order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.keys().copied()
    }

    /// Returns the voters of each group, in order.
    pub(crate) fn voters(&self) -> &BTreeMap<GroupId, Vec<NodeId>> {
        &self.voters
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RegionName;

    #[test]
    fn indexes_voters_by_group() {
        let member = |node, voter_of: &[u32]| Member {
            node: NodeId(node),
            region: RegionName::new("a").unwrap(),
            voter_of: voter_of.iter().map(|g| GroupId(*g)).collect(),
        };
        let members = Members::from_iter([member(3, &[1]), member(1, &[0, 1]), member(2, &[])]);
        assert!(members.nodes().eq([1, 2, 3].map(NodeId)));
        assert_eq!(members.voters()[&GroupId(1)], [NodeId(1), NodeId(3)]);
        assert!(members.contains(NodeId(2)) && members.get(NodeId(4)).is_none());
    }
}
