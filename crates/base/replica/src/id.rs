//! Identifiers of nodes, regions, Raft groups, origins and writes.

use core::fmt;
use std::sync::Arc;

/// A node's ID, which is never reused within a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// The ID of one log within a generation of a Raft group. It is never reused (ADR 42).
///
/// The low 32 bits are the node's number, and the high 32 bits are the log's incarnation.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftId(pub u64);

impl RaftId {
    /// Returns the ID of a node's log. Both numbers must fit in 32 bits.
    pub const fn new(node: NodeId, incarnation: u64) -> Self {
        Self(incarnation << 32 | node.0)
    }

    /// Returns the node that stores the log.
    pub const fn node(self) -> NodeId {
        NodeId(self.0 & 0xffff_ffff)
    }

    /// Returns the incarnation. It is 0 for the logs with which a generation starts.
    pub const fn incarnation(self) -> u64 {
        self.0 >> 32
    }
}

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.node(), self.incarnation())
    }
}

impl fmt::Debug for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A Raft group's ID. Group 0 is the directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

impl GroupId {
    /// The Raft group that stores the cluster's directory.
    pub const DIRECTORY: Self = Self(0);
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

/// The name of a region: 1 to 64 letters, digits and hyphens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegionName(Arc<str>);

/// The error for an invalid region name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid region name `{0}`: expected 1 to 64 letters, digits and hyphens")]
pub struct RegionNameError(String);

impl RegionName {
    /// Validates a region name.
    pub fn new(text: &str) -> Result<Self, RegionNameError> {
        let well_formed = (1..=64).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        if well_formed {
            Ok(Self(text.into()))
        } else {
            Err(RegionNameError(text.chars().take(80).collect()))
        }
    }

    /// Returns the name as a string slice.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RegionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A source of sequenced writes: one generation of a Raft group, or one incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// A Raft group, whose sequence is the log index.
    Group {
        /// The Raft group.
        group: GroupId,
        /// Changes only when the group is recovered or restored.
        generation: u32,
    },
    /// A node's local log, for writes that need no consensus.
    Node {
        /// The node.
        node: NodeId,
        /// Changes whenever the node may have lost its own writes.
        incarnation: u32,
    },
}

impl Origin {
    /// Returns the node, if this is a node-local log.
    pub fn node(self) -> Option<NodeId> {
        match self {
            Self::Node { node, .. } => Some(node),
            Self::Group { .. } => None,
        }
    }

    /// Returns the Raft group, if this is one.
    pub fn group(self) -> Option<GroupId> {
        match self {
            Self::Group { group, .. } => Some(group),
            Self::Node { .. } => None,
        }
    }

    /// Encodes the origin as 13 bytes that sort in the same order as origins.
    pub fn to_bytes(self) -> [u8; 13] {
        let (kind, number, epoch) = match self {
            Self::Group { group, generation } => (0, u64::from(group.0), generation),
            Self::Node { node, incarnation } => (1, node.0, incarnation),
        };
        let mut bytes = [kind; 13];
        let (_, rest) = bytes.split_at_mut(1);
        let (number_bytes, epoch_bytes) = rest.split_at_mut(8);
        number_bytes.copy_from_slice(&number.to_be_bytes());
        epoch_bytes.copy_from_slice(&epoch.to_be_bytes());
        bytes
    }

    /// Decodes the output of [`Origin::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let (number, epoch) = rest.split_at_checked(8)?;
        let number = u64::from_be_bytes(number.try_into().ok()?);
        let epoch = u32::from_be_bytes(epoch.try_into().ok()?);
        match kind {
            0 => Some(Self::Group { group: GroupId(number.try_into().ok()?), generation: epoch }),
            1 => Some(Self::Node { node: NodeId(number), incarnation: epoch }),
            _ => None,
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group { group, generation } => write!(f, "{group}.{generation}"),
            Self::Node { node, incarnation } => write!(f, "{node}.{incarnation}"),
        }
    }
}

/// The unique ID of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The writer.
    pub origin: Origin,
    /// The write's sequence number within its origin.
    pub sequence: u64,
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.origin, self.sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_encoding_round_trips_and_preserves_order() {
        let all = [
            Origin::Group { group: GroupId(0), generation: 0 },
            Origin::Group { group: GroupId(300), generation: 2 },
            Origin::Node { node: NodeId(1), incarnation: 9 },
        ];
        for origin in all {
            assert_eq!(Origin::from_bytes(&origin.to_bytes()), Some(origin));
        }
        assert!(all.windows(2).all(|w| w[0].to_bytes() < w[1].to_bytes()));
        assert_eq!(Origin::from_bytes(&[7; 13]), None);
        assert_eq!(Origin::from_bytes(&[0; 5]), None);
    }

    #[test]
    fn validates_region_names() {
        assert!(RegionName::new("eu-central-1").is_ok());
        for bad in ["", "eu central", &"x".repeat(65)] {
            assert!(RegionName::new(bad).is_err());
        }
    }
}
