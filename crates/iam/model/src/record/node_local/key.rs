//! Keys of node-local records.

use bytes::{BufMut, Bytes, BytesMut};
use tidegate_replica::{NodeId, Origin, Record};

/// Kind bytes of node-local keys. All other kinds belong to Raft groups. Unknown kinds in this
/// range are still stored and replicated.
const KINDS: core::ops::RangeInclusive<u8> = 128..=191;

/// Inclusive start and exclusive end of the range that contains all node-local keys.
pub const KEY_RANGE: (&[u8], &[u8]) = (&[128], &[192]);

/// The key of a node-local record. It is encoded as a stable kind byte, the writer, and then the
/// fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeLocalKey {
    /// A quarantine, by account and ID.
    Quarantine(u64, String),
    /// A session revocation, by account and the role's unique ID. `/` and a slot number follow if
    /// the writer's earlier slots hold future times.
    SessionRevocation(u64, String),
    /// A last-used time, by account and the ID of an access key, user or role.
    LastUsed(u64, String),
    /// The writer's `UsageCheckpoint`.
    UsageCheckpoint,
    /// A `FollowerReport`, by account and the follower's public ID.
    FollowerReport(u64, String),
    /// The writer's `WatchLease`.
    WatchLease,
}

/// The text in the key of a checkpoint, which belongs to no account.
const CHECKPOINT_NAME: &str = "usage";
/// The same for a lease.
const LEASE_NAME: &str = "watch";

impl NodeLocalKey {
    /// Encodes the key for `writer`, or returns `None` if `writer` is not a node.
    pub fn encode(&self, writer: Origin) -> Option<Bytes> {
        let Origin::Node { node, incarnation } = writer else { return None };
        let (kind, account, text) = match self {
            Self::Quarantine(account, id) => (128, account, id.as_str()),
            Self::SessionRevocation(account, role) => (129, account, role.as_str()),
            Self::LastUsed(account, cell) => (130, account, cell.as_str()),
            Self::UsageCheckpoint => (131, &0, CHECKPOINT_NAME),
            Self::FollowerReport(account, id) => (132, account, id.as_str()),
            Self::WatchLease => (133, &0, LEASE_NAME),
        };
        let mut b = BytesMut::with_capacity(21 + text.len());
        b.put_u8(kind);
        b.put_u64(node.0);
        b.put_u32(incarnation);
        b.put_u64(*account);
        b.put_slice(text.as_bytes());
        Some(b.freeze())
    }

    /// Returns the prefixes of the encoded keys of a node's quarantines and session revocations.
    pub fn denial_prefixes(node: NodeId) -> [Bytes; 2] {
        [128, 129].map(|kind| [&[kind][..], &node.0.to_be_bytes()].concat().into())
    }

    /// Decodes a key and its writer, or returns `None` if `bytes` is not a valid key.
    pub fn decode(bytes: &[u8]) -> Option<(Self, Origin)> {
        let writer = writer(bytes)?;
        let (kind, rest) = (bytes.first()?, bytes.get(13..)?);
        let (account, text) = rest.split_at_checked(8)?;
        let account = u64::from_be_bytes(account.try_into().ok()?);
        let text = String::from_utf8(text.to_vec()).ok().filter(|t| !t.is_empty())?;
        let key = match kind {
            128 => Self::Quarantine(account, text),
            129 => Self::SessionRevocation(account, text),
            130 => Self::LastUsed(account, text),
            131 if account == 0 && text == CHECKPOINT_NAME => Self::UsageCheckpoint,
            132 => Self::FollowerReport(account, text),
            133 if account == 0 && text == LEASE_NAME => Self::WatchLease,
            _ => return None,
        };
        Some((key, writer))
    }
}

/// Returns the node that owns a key, even if its kind is unknown. Returns `None` if the key is
/// malformed or belongs to a Raft group.
pub fn writer(key: &[u8]) -> Option<Origin> {
    let (kind, rest) = key.split_first()?;
    let (node, rest) = rest.split_at_checked(8)?;
    let incarnation = rest.get(..4)?;
    let node = NodeId(u64::from_be_bytes(node.try_into().ok()?));
    let incarnation = u32::from_be_bytes(incarnation.try_into().ok()?);
    KINDS.contains(kind).then_some(Origin::Node { node, incarnation })
}

/// Checks that a record's origin owns its key.
///
/// # Errors
///
/// Fails if a node writes a key other than its own, or a Raft group writes a node-local key.
pub fn check_writer(record: &Record) -> Result<(), String> {
    let is_own_key = match record.dot.origin {
        Origin::Group { .. } => record.key.first().is_none_or(|kind| !KINDS.contains(kind)),
        origin @ Origin::Node { .. } => writer(&record.key) == Some(origin),
    };
    if is_own_key {
        Ok(())
    } else {
        Err(format!("{} wrote a key that it does not own", record.dot))
    }
}
