//! Records, the unit of replication, and frames, which cover a gap-free range of them.

use bytes::Bytes;

use crate::{Dot, Origin, Weight};

/// Maximum size of a record key.
pub(crate) const KEY_BYTES_MAX: usize = 4 << 10;
/// Maximum size of a record value: the store's row limit minus the record metadata. Writers stay
/// well below it, and receivers reject a whole message that exceeds it.
pub(crate) const VALUE_BYTES_MAX: usize = 56 << 10;

/// Maximum total [size](Record::size) of the records of one dot. They are never split across
/// messages, so a writer must reject a change that exceeds it.
pub const WRITE_BYTES_MAX: usize = 12 << 20;

/// Maximum size of a frame's proof: a signature, a few hashes and a Merkle path over all frames of
/// one step.
pub(crate) const PROOF_BYTES_MAX: usize = 2 << 10;

/// Per-record overhead in bytes: the stamp, the dot and their index entries.
const OVERHEAD: usize = 64;

/// The version of a record, ordered by the account's placement epoch and then by revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// Incremented when the key's home changes.
    pub epoch: u64,
    /// Raft log index of the write.
    pub revision: u64,
}

/// The unit of replication: one entity or one edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Opaque to this crate.
    pub key: Bytes,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    pub stamp: Stamp,
    /// The write that produced this record.
    pub dot: Dot,
}

impl Record {
    /// Returns the size in bytes in memory, which approximates the size on the wire.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + OVERHEAD
    }
}

/// The metadata of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub stamp: Stamp,
    /// The write that produced the record.
    pub dot: Dot,
}

/// Everything that `origin` wrote in the range `(after, upto]`. An empty frame asserts that the
/// range has no records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub origin: Origin,
    /// Start of the sequence range (exclusive).
    pub after: u64,
    /// End of the sequence range (inclusive).
    pub upto: u64,
    /// The latest record of each key written in the range.
    pub records: Vec<Record>,
    /// W3C `traceparent` of the write, for tracing across nodes.
    pub trace: Option<String>,
    /// Attestation, opaque to this crate. For a pushed frame it covers the frame. For the last page
    /// of a catch-up it covers the origin's state at the end of the page.
    pub proof: Option<Bytes>,
}

impl Frame {
    /// Returns the total size of the records in bytes.
    pub fn size(&self) -> usize {
        self.records.iter().map(Record::size).sum()
    }

    /// Returns how much the frame counts toward the driver's batch limits.
    pub fn weight(&self) -> Weight {
        Weight { records: self.records.len(), bytes: self.size() }
    }
}

/// A source's attestation of an origin's state at a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Attestation is disabled.
    NotRequired,
    Present(Bytes),
    /// An attestation is required but unavailable, so this node cannot serve as a source.
    Missing,
}

/// One page of an origin's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangePage {
    /// The latest record of each key, in sequence order.
    pub records: Vec<Record>,
    /// The page is complete up to this sequence.
    pub upto: u64,
    /// True if more pages follow.
    pub more: bool,
    /// The stored clock position after the page was read. A key that was overwritten after `upto`
    /// is omitted from the page. Its new sequence is at most `end`, unless it was written ahead of
    /// the clock.
    pub end: u64,
}

/// Read access to the store for the replication state machine.
pub trait Records {
    /// Returns the metadata of the record stored under `key`.
    fn header(&self, key: &[u8]) -> Option<Header>;
    /// Returns about `limit_bytes` of the records that `origin` wrote after `after`, and at least
    /// one if any exist. On the last page, `upto` is the stored clock position. If the store is
    /// unreadable, returns an empty page with `more` set.
    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage;
    /// Returns the sequence up to which tombstones of `origin` have been garbage collected.
    fn floor(&self, origin: Origin) -> u64;
    /// Returns the attestation of the state of `origin` at exactly this position.
    fn proof(&self, _origin: Origin, _position: u64) -> Proof {
        Proof::NotRequired
    }
}
