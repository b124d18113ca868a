//! Blocks: the unit that a node signs, stores and replicates.

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::{NodeKey, merkle, verify_signature};

use crate::{
    BlockIndex, Event, LoggedEvent, alarms,
    codec::{self, InvalidBlock},
    event::{EVENTS_PER_BLOCK, RESOURCES_MAX},
};

const PURPOSE: &str = "tidegate audit block v1";
/// A block is full once its events reach this size.
const FULL_BYTES: usize = 256 << 10;
/// Maximum size of a block's contents, compressed or not.
pub(crate) const BYTES_MAX: usize = 768 << 10;
/// Size limit of an encoded event. It also bounds the memory that decoding one takes.
pub(crate) const EVENT_BYTES_MAX: usize = 448 << 10;
/// Exclusive upper bound on numbers, so that JSON and SQL represent them exactly.
const NUMBER_LIMIT: u64 = 1 << 53;

/// The hash of everything that a block's signature covers.
pub type BlockId = merkle::Hash;

/// The kind of a block. The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum BlockKind {
    /// Requests that the node served, and its service events.
    Requests = 0,
    /// Changes recovered from a Raft log because the serving node wrote no event.
    Recovered = 1,
    /// Counts of failed authentications, and of other requests that have no record.
    AuthenticationFailures = 2,
    /// Digests and sink statuses.
    Delivery = 3,
    /// Countersignatures.
    Witness = 4,
}

crate::messages! {
    /// Signed, compressed contents.
    Block {
        /// The node that created the block.
        node: u64 = (uint64, tag = "1");
        /// The block's [`BlockKind`].
        kind: i32 = (enumeration = "BlockKind", tag = "2");
        /// The sequence number of the first event.
        first: u64 = (uint64, tag = "3");
        /// The creation time, in milliseconds since the Unix epoch.
        sealed: u64 = (uint64, tag = "4");
        /// The LZ4-compressed [`BlockContents`].
        body: Bytes = (bytes = "bytes", tag = "5");
        /// The node's signature.
        signature: Bytes = (bytes = "bytes", tag = "6");
    }
    /// The contents of a block.
    BlockContents {
        /// Encoded events. A search decodes only those that match the index.
        events: Vec<Bytes> = (bytes = "bytes", repeated, tag = "1");
        /// Digests that the node has delivered.
        digests: Vec<DigestRecord> = (message, repeated, tag = "2");
        /// The statuses of the node's sinks.
        statuses: Vec<SinkStatus> = (message, repeated, tag = "3");
        /// Ids of the digest blocks that the node countersigns.
        witnessed: Vec<Bytes> = (bytes = "bytes", repeated, tag = "4");
    }
    /// The cluster's record of a delivered digest file.
    DigestRecord {
        /// The account.
        account: u64 = (uint64, tag = "1");
        /// The sink's name.
        sink: String = (string, tag = "2");
        /// The end of the digest period, in milliseconds since the Unix epoch.
        end: u64 = (uint64, tag = "3");
        /// The file's path, starting at `AWSLogs`.
        key: String = (string, tag = "4");
        /// Hex-encoded SHA-256 of the uncompressed file.
        hash: String = (string, tag = "5");
    }
    /// The status of a sink. Times are in milliseconds since the Unix epoch; 0 means never.
    SinkStatus {
        /// The owning account, or 0 for an operator sink, which receives all accounts' records.
        account: u64 = (uint64, tag = "1");
        /// The sink's name.
        name: String = (string, tag = "2");
        /// `folder`, `s3`, `syslog` or `webhook`.
        kind: String = (string, tag = "3");
        /// The bucket named in digests; empty if the sink does not receive files.
        bucket: String = (string, tag = "4");
        /// The path before `AWSLogs`.
        prefix: String = (string, tag = "5");
        /// The region of the delivering node.
        region: String = (string, tag = "6");
        /// The PKCS #1 public key that verifies the sink's digests.
        public_key: Bytes = (bytes = "bytes", tag = "7");
        /// The time of the last record delivery.
        delivered: u64 = (uint64, tag = "8");
        /// The time of the last digest delivery.
        digested: u64 = (uint64, tag = "9");
        /// The current delivery error, if any.
        error: String = (string, tag = "10");
        /// True if the sink receives only alarms.
        alarms_only: bool = (bool, tag = "11");
        /// The unique ID of an account's sink. Empty for an operator sink.
        sink_id: String = (string, tag = "12");
    }
}

/// A block with its decoded contents.
#[derive(Clone, Debug)]
pub struct DecodedBlock {
    /// The signed block.
    pub block: Block,
    /// The block's id.
    pub id: BlockId,
    /// The contents. Events may be omitted once they are indexed.
    pub contents: BlockContents,
    /// The index of its events.
    pub index: BlockIndex,
    /// Events in another node's block that count toward this node's alarms.
    pub alarm_events: Vec<Event>,
}

/// The events of one future block.
#[derive(Clone, Debug, Default)]
struct EventBatch {
    events: Vec<Bytes>,
    bytes: usize,
    index: BlockIndex,
}

/// Events that are encoded and indexed but not yet signed into blocks.
#[derive(Clone, Debug, Default)]
pub struct UnsealedEvents(Vec<EventBatch>);

impl UnsealedEvents {
    /// Adds an event.
    pub fn push(&mut self, event: &Event) {
        self.push_encoded(event, event.encode_to_vec().into());
    }

    /// Like [`Self::push`], for a caller that has the event's encoding.
    pub fn push_encoded(&mut self, event: &Event, encoded: Bytes) {
        debug_assert_eq!(encoded, event.encode_to_vec(), "the event changed after it was encoded");
        let has_room =
            |batch: &EventBatch| batch.events.len() < Block::ITEMS_MAX && batch.bytes < FULL_BYTES;
        if !self.0.last().is_some_and(has_room) {
            self.0.push(EventBatch::default());
        }
        if let Some(batch) = self.0.last_mut() {
            batch.index.add(event);
            batch.bytes += encoded.len();
            batch.events.push(encoded);
        }
    }

    /// Returns the number of events.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|batch| batch.events.len() as u64).sum()
    }
}

impl Block {
    /// Maximum number of events and metadata items per block, so that an event's index fits in a
    /// byte.
    pub const ITEMS_MAX: usize = EVENTS_PER_BLOCK;

    /// Returns an unsigned block with this block's header and `contents`.
    pub fn with_contents(&self, contents: BlockContents) -> DecodedBlock {
        Self { body: codec::compress(&contents), ..self.clone() }.into_decoded(contents)
    }

    fn into_decoded(self, contents: BlockContents) -> DecodedBlock {
        let (index, alarm_events) = (BlockIndex::default(), Vec::new());
        DecodedBlock { id: self.id(), block: self, contents, index, alarm_events }
    }

    /// Packs events into unsigned blocks with this block's header, numbering them from `first`.
    pub fn seal_events(mut self, events: &UnsealedEvents) -> Vec<DecodedBlock> {
        let seal = |EventBatch { events, index, .. }: &EventBatch| {
            let contents = BlockContents { events: events.clone(), ..BlockContents::default() };
            let block = Self { body: codec::compress(&contents), ..self.clone() };
            self.first += events.len() as u64;
            DecodedBlock { index: index.clone(), ..block.into_decoded(BlockContents::default()) }
        };
        events.0.iter().map(seal).collect()
    }

    /// Like [`Self::seal_events`], for events that are not encoded yet.
    pub fn with_events(self, events: Vec<Event>) -> Vec<DecodedBlock> {
        let mut unsealed = UnsealedEvents::default();
        for event in events {
            unsealed.push(&event);
        }
        self.seal_events(&unsealed)
    }

    /// Computes the block's id.
    pub fn id(&self) -> BlockId {
        let numbers = [self.node, self.first, self.sealed].map(u64::to_be_bytes);
        merkle::leaf([numbers.as_flattened(), &self.kind.to_be_bytes(), &self.body])
    }

    /// Verifies the block's signature for this public key and cluster.
    pub fn is_signed_by(&self, public: &[u8], cluster: &str) -> bool {
        verify_signature(public, PURPOSE, &[cluster.as_bytes(), &self.id()], &self.signature)
    }

    /// Decompresses and decodes the contents.
    pub fn contents(&self) -> Result<BlockContents, InvalidBlock> {
        codec::decompress(&self.body, BYTES_MAX)
    }

    /// Attaches this block's node and sequence number to the event at `index`.
    pub fn logged_event(&self, index: u64, event: Event) -> LoggedEvent {
        let is_recovered = self.kind() == BlockKind::Recovered;
        LoggedEvent { event, node: self.node, sequence: self.first + index, is_recovered }
    }

    /// Decodes and indexes the whole block, enforcing its limits.
    pub fn open(self) -> Result<DecodedBlock, InvalidBlock> {
        let contents = self.contents()?;
        let metadata_count = contents.digests.len() + contents.statuses.len();
        let items = metadata_count + contents.events.len() + contents.witnessed.len();
        if items > Self::ITEMS_MAX
            || (metadata_count > 0 && self.kind() != BlockKind::Delivery)
            || self.signature.len() > 64
        {
            return Err(InvalidBlock);
        }
        let numbers = [self.node, self.first, self.sealed].into_iter();
        let numbers = numbers.chain(contents.digests.iter().flat_map(|d| [d.account, d.end]));
        let max_number = numbers.chain(contents.statuses.iter().map(|s| s.account)).max();
        if max_number >= Some(NUMBER_LIMIT) {
            return Err(InvalidBlock);
        }
        let (mut index, mut alarm_events) = (BlockIndex::default(), Vec::new());
        for encoded in &contents.events {
            let event = Event::decode_checked(encoded)?;
            index.add(&event);
            if alarms::is_counted_cluster_wide(&event) {
                alarm_events.push(event);
            }
        }
        Ok(DecodedBlock { id: self.id(), block: self, contents, index, alarm_events })
    }
}

impl Event {
    /// Decodes an event from an untrusted source.
    ///
    /// # Errors
    ///
    /// The event is too long, malformed, or not [within limits](Self::is_within_limits).
    pub fn decode_checked(encoded: &[u8]) -> Result<Self, InvalidBlock> {
        if encoded.len() > EVENT_BYTES_MAX {
            return Err(InvalidBlock);
        }
        Self::decode(encoded).ok().filter(Self::is_within_limits).ok_or(InvalidBlock)
    }

    /// Returns true if the event is within the limits that a block enforces.
    pub fn is_within_limits(&self) -> bool {
        self.id.len() == 16
            && self.resources.len().max(self.checks.len()) <= RESOURCES_MAX
            && self.cause_attributes.len() <= crate::event::CAUSE_ATTRIBUTES_MAX
            && self.time.max(self.account).max(self.payer).max(self.identity.issued) < NUMBER_LIMIT
    }
}

impl DecodedBlock {
    /// Signs the block for a cluster.
    pub fn sign(&mut self, key: &NodeKey, cluster: &str) {
        self.block.signature = key.sign(PURPOSE, &[cluster.as_bytes(), &self.id]).to_vec().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> Event {
        Event { id: vec![1; 16].into(), ..Event::default() }
    }

    #[test]
    fn signature_covers_whole_block() {
        let key = NodeKey::from_seed(&[7; 32]).unwrap();
        let mut blocks = Block { first: 10, ..Block::default() }.with_events(vec![event(); 300]);
        blocks[1].sign(&key, "ours");
        let good = &blocks[1].block;
        assert_eq!((good.first, good.clone().open().unwrap().index.ids.len()), (266, 44));
        assert!(
            good.is_signed_by(&key.public(), "ours") && !good.is_signed_by(&key.public(), "theirs")
        );
        for forged in [
            Block { node: 2, ..good.clone() },
            Block { kind: 1, ..good.clone() },
            Block { first: 2, ..good.clone() },
            Block { sealed: 2, ..good.clone() },
            Block { body: blocks[0].block.body.clone(), ..good.clone() },
        ] {
            assert!(!forged.is_signed_by(&key.public(), "ours"));
        }
    }

    #[test]
    fn events_decode_independently() {
        let mut denied = event();
        denied.identity.name = "eve".into();
        denied.fail("AccessDenied", "no on resource: arn:aws:iam::1:user/ada");
        let sealed = Block::default().with_events(vec![denied.clone(), event()]).remove(0);
        let decoded = sealed.block.open().unwrap();
        assert_eq!(
            (decoded.index.terms(), decoded.alarm_events),
            (sealed.index.terms(), vec![denied])
        );
    }

    #[test]
    fn largest_event_fits_in_an_almost_full_block() {
        use crate::redaction::{REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX};
        let first = Event { request: "x".repeat(FULL_BYTES - 100), ..event() };
        let largest = Event {
            request: "x".repeat(REQUEST_BYTES_MAX),
            response: "x".repeat(RESPONSE_BYTES_MAX),
            user_agent: "x".repeat(127 << 10),
            ..event()
        };
        let sealed = Block::default().with_events(vec![first, largest]).remove(0);
        assert_eq!(sealed.block.open().unwrap().index.ids.len(), 2);
    }

    #[test]
    fn rejects_blocks_over_limits() {
        let contents_with = |event: Event, count| BlockContents {
            events: vec![event.encode_to_vec().into(); count],
            ..BlockContents::default()
        };
        for contents in [
            contents_with(event(), 257),
            contents_with(Event::default(), 1),
            contents_with(Event { time: u64::MAX, ..event() }, 1),
            contents_with(Event { request: "x".repeat(60_000), ..event() }, 14),
            contents_with(Event { request: "x".repeat(EVENT_BYTES_MAX), ..event() }, 1),
            contents_with(
                Event { resources: vec![String::new(); RESOURCES_MAX + 1], ..event() },
                1,
            ),
            contents_with(
                Event { checks: vec![crate::Check::default(); RESOURCES_MAX + 1], ..event() },
                1,
            ),
            BlockContents { events: vec![Bytes::from_static(b"\xff")], ..BlockContents::default() },
            BlockContents { statuses: vec![SinkStatus::default()], ..BlockContents::default() },
        ] {
            assert!(Block::default().with_contents(contents).block.open().is_err());
        }
    }
}
