//! Reads Raft's rows from a simulated disk. The formats mirror those in `tidegate-consensus`.

use std::{collections::BTreeSet, fmt, ops::Bound};

use prost::Message;
use tidegate_replica::GroupId;
use tidegate_store::{Engine, NodeStore, Tree, decode_row};

/// Returns the node that a Raft ID belongs to.
pub(crate) fn node_of(id: u64) -> u64 {
    id & u64::from(u32::MAX)
}

/// Formats a Raft ID as its node and incarnation.
pub(crate) fn name(id: u64) -> String {
    format!("n{}#{:x}", node_of(id), id >> 32)
}

/// The `raft-id` row.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Identity {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) generation: u32,
    #[prost(bool, tag = "3")]
    pub(crate) is_abandoned: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct LogId {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) leader: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@T{}-{}", self.index, self.term, name(self.leader))
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Vote {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) candidate: u64,
    #[prost(bool, tag = "3")]
    pub(crate) committed: bool,
}

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let elected = if self.committed { " (elected)" } else { "" };
        write!(f, "T{}-{}{elected}", self.term, name(self.candidate))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VoterSet {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) ids: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Membership {
    /// One set, or two in the joint state.
    #[prost(message, repeated, tag = "1")]
    pub(crate) configs: Vec<VoterSet>,
    /// Voters and learners.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) ids: Vec<u64>,
}

impl Membership {
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.configs.iter().flat_map(|set| &set.ids).copied().collect()
    }

    pub(crate) fn voting_nodes(&self) -> BTreeSet<u64> {
        self.voters().into_iter().map(node_of).collect()
    }

    pub(crate) fn is_joint(&self) -> bool {
        self.configs.len() > 1
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for set in &self.configs {
            write!(f, "[{}]", set.ids.iter().copied().map(name).collect::<Vec<_>>().join(" "))?;
        }
        let voters = self.voters();
        let mut learners = self.ids.iter().filter(|id| !voters.contains(id));
        learners.try_for_each(|id| write!(f, " +{}", name(*id)))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    #[prost(message, required, tag = "1")]
    pub(super) id: LogId,
    #[prost(message, optional, tag = "4")]
    pub(super) membership: Option<Membership>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Applied {
    #[prost(message, optional, tag = "1")]
    pub(super) last: Option<LogId>,
    #[prost(message, optional, tag = "2")]
    membership: Option<Membership>,
}

/// A summary of one node's log of one Raft group.
#[derive(Debug)]
pub(crate) struct StoredLog {
    pub(crate) identity: Identity,
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
    pub(crate) committed: u64,
    pub(crate) membership: Membership,
}

impl fmt::Display for StoredLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { identity: Identity { id, generation, .. }, vote, last, committed, membership } =
            self;
        write!(f, "{} generation {generation}, vote {vote}, ", name(*id))?;
        if self.identity.is_abandoned {
            write!(f, "abandoned, ")?;
        }
        match last {
            Some(last) => write!(f, "last {last}, committed {committed}, {membership}"),
            None => write!(f, "no log"),
        }
    }
}

/// The rows of one Raft group on one disk.
#[derive(Clone, Copy)]
pub(super) struct GroupRows<'a> {
    pub(super) disk: &'a dyn Engine,
    pub(super) node: u64,
    pub(super) group: u32,
}

impl GroupRows<'_> {
    fn get<M: Message + Default>(self, tree: Tree, key: &[u8]) -> Option<M> {
        let key = NodeStore::group_key(GroupId(self.group), key);
        decode_row(&self.disk.get(tree, &key).ok()??).ok()
    }

    pub(super) fn meta<M: Message + Default>(self, name: &str) -> Option<M> {
        self.get(Tree::Meta, name.as_bytes())
    }

    /// Returns the stored Raft ID, which defaults to the node's number.
    pub(super) fn identity(self) -> Identity {
        self.meta("raft-id").unwrap_or(Identity { id: self.node, ..Identity::default() })
    }

    pub(super) fn entry(self, index: u64) -> Option<Entry> {
        self.get(Tree::Log, &index.to_be_bytes())
    }

    /// Returns the unapplied entries before `end`, newest first, and what precedes them.
    fn tail(self, end: u64) -> (Vec<Entry>, Applied) {
        let applied: Applied = self.meta("applied").unwrap_or_default();
        let key = |index: u64| NodeStore::group_key(GroupId(self.group), &index.to_be_bytes());
        let (from, to) = (key(applied.last.map_or(0, |id| id.index + 1)), key(end));
        let rows =
            self.disk.scan(Tree::Log, Bound::Included(&from), Bound::Excluded(&to), usize::MAX);
        let rows = rows.unwrap_or_default();
        (rows.iter().rev().filter_map(|(_, row)| decode_row(row).ok()).collect(), applied)
    }

    /// Returns the membership in effect before the unapplied entry at `index`.
    pub(super) fn membership_before(self, index: u64) -> Membership {
        let (entries, applied) = self.tail(index);
        entries.into_iter().find_map(|e| e.membership).or(applied.membership).unwrap_or_default()
    }

    pub(super) fn summary(self) -> StoredLog {
        let (entries, applied) = self.tail(u64::MAX);
        StoredLog {
            identity: self.identity(),
            vote: self.meta("vote").unwrap_or_default(),
            last: entries.first().map(|entry| entry.id).or(applied.last),
            committed: self.meta::<LogId>("committed").map_or(0, |id| id.index),
            membership: self.membership_before(u64::MAX),
        }
    }
}
