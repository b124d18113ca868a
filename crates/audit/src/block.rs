//! The unit that a node signs, stores and passes on.

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::{NodeKey, merkle, verify_signature};

use crate::{
    Event, Found, Index, alarms,
    codec::{self, BadBlock},
    event::{EVENTS_PER_BLOCK, RESOURCES_MAX},
};

const PURPOSE: &str = "tidegate audit block v1";
/// A block takes no more events once they have this many bytes.
const FULL_BYTES: usize = 256 << 10;
/// Bytes of a block's contents, packed or not.
pub(crate) const BYTES_MAX: usize = 512 << 10;
/// Size limit of an encoded event. It also bounds the memory that decoding one takes.
const EVENT_BYTES_MAX: usize = FULL_BYTES / 2;
/// Numbers stay below this, so that readers of JSON and SQL take them as they are.
const NUMBER_END: u64 = 1 << 53;

/// The hash of all that a block's signature covers.
pub type Name = merkle::Hash;

/// The kinds of blocks. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Kind {
    /// Calls that the node answered, and its reports.
    Calls = 0,
    /// Changes from a group's log whose own node left no event.
    Recovered = 1,
    /// Counts of failed authentications.
    Strangers = 2,
    /// Digests, and the state of sinks.
    Delivery = 3,
    /// Countersignatures.
    Witness = 4,
}

crate::messages! {
    /// Signed, packed contents.
    Block {
        /// The node that made it.
        node: u64 = (uint64, tag = "1");
        /// Its kind.
        kind: i32 = (enumeration = "Kind", tag = "2");
        /// The sequence number of its first event.
        first: u64 = (uint64, tag = "3");
        /// The time of its making, in milliseconds since the Unix epoch.
        sealed: u64 = (uint64, tag = "4");
        /// Its [`Contents`], packed with LZ4.
        body: Bytes = (bytes = "bytes", tag = "5");
        /// The node's signature.
        signature: Bytes = (bytes = "bytes", tag = "6");
    }
    /// The contents of a block.
    Contents {
        /// Encoded events. A search decodes only those that its index names.
        events: Vec<Bytes> = (bytes = "bytes", repeated, tag = "1");
        /// Digests that the node has delivered.
        digests: Vec<DigestNote> = (message, repeated, tag = "2");
        /// The state of its sinks.
        statuses: Vec<SinkStatus> = (message, repeated, tag = "3");
        /// Names of blocks with digests that the node countersigns.
        witnessed: Vec<Bytes> = (bytes = "bytes", repeated, tag = "4");
    }
    /// A digest file, as the cluster remembers it.
    DigestNote {
        /// Its account.
        account: u64 = (uint64, tag = "1");
        /// The name of its sink.
        sink: String = (string, tag = "2");
        /// The end of its period, in milliseconds since the Unix epoch.
        end: u64 = (uint64, tag = "3");
        /// Its path, from `AWSLogs` on.
        key: String = (string, tag = "4");
        /// SHA-256 of the unpacked file, in hexadecimal.
        hash: String = (string, tag = "5");
    }
    /// The state of a sink. Times are milliseconds since the Unix epoch; 0: never.
    SinkStatus {
        /// Its owner; 0: it is the operator's, and gets the records of all accounts.
        account: u64 = (uint64, tag = "1");
        /// Its name.
        name: String = (string, tag = "2");
        /// `folder`, `s3`, `syslog` or `webhook`.
        kind: String = (string, tag = "3");
        /// The bucket that its digests name; empty: it gets no files.
        bucket: String = (string, tag = "4");
        /// The path before `AWSLogs`.
        prefix: String = (string, tag = "5");
        /// The region of the node that delivers.
        region: String = (string, tag = "6");
        /// The key that signs its digests, in PKCS #1.
        public_key: Bytes = (bytes = "bytes", tag = "7");
        /// The last delivery of records.
        delivered: u64 = (uint64, tag = "8");
        /// The last delivery of digests.
        digested: u64 = (uint64, tag = "9");
        /// The reason why it fails now.
        error: String = (string, tag = "10");
    }
}

/// A block with its decoded contents.
#[derive(Clone, Debug)]
pub struct Opened {
    /// The block.
    pub block: Block,
    /// Its name.
    pub name: Name,
    /// Its contents. The events are left out where the index stands for them.
    pub contents: Contents,
    /// The index of its events.
    pub index: Index,
    /// Those events of another node's block that count for this node's alarms.
    pub refusals: Vec<Event>,
}

/// The events of one block to come.
#[derive(Clone, Debug, Default)]
struct Part {
    events: Vec<Bytes>,
    bytes: usize,
    index: Index,
}

/// Events on their way into blocks. They are encoded and indexed, but not yet signed.
#[derive(Clone, Debug, Default)]
pub struct Unsealed(Vec<Part>);

impl Unsealed {
    /// Adds an event.
    pub fn push(&mut self, event: &Event) {
        let has_room =
            |part: &Part| part.events.len() < Block::ITEMS_MAX && part.bytes < FULL_BYTES;
        if !self.0.last().is_some_and(has_room) {
            self.0.push(Part::default());
        }
        if let Some(part) = self.0.last_mut() {
            let encoded = Bytes::from(event.encode_to_vec());
            part.index.add(event);
            part.bytes += encoded.len();
            part.events.push(encoded);
        }
    }

    /// The number of events.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|part| part.events.len() as u64).sum()
    }
}

impl Block {
    /// Events of one block, and notes. A byte names an event's place.
    pub const ITEMS_MAX: usize = EVENTS_PER_BLOCK;

    /// A block like this one with these contents, not signed yet.
    pub fn holding(&self, contents: Contents) -> Opened {
        Self { body: codec::compress(&contents), ..self.clone() }.opened(contents)
    }

    fn opened(self, contents: Contents) -> Opened {
        let (index, refusals) = (Index::default(), Vec::new());
        Opened { name: self.name(), block: self, contents, index, refusals }
    }

    /// As many blocks like this one as the events need, numbered on from `first`.
    pub fn sealing(mut self, events: &Unsealed) -> Vec<Opened> {
        let seal = |Part { events, index, .. }: &Part| {
            let contents = Contents { events: events.clone(), ..Contents::default() };
            let block = Self { body: codec::compress(&contents), ..self.clone() };
            self.first += events.len() as u64;
            Opened { index: index.clone(), ..block.opened(Contents::default()) }
        };
        events.0.iter().map(seal).collect()
    }

    /// The same for events that are not encoded yet.
    pub fn filled(self, events: Vec<Event>) -> Vec<Opened> {
        let mut unsealed = Unsealed::default();
        for event in events {
            unsealed.push(&event);
        }
        self.sealing(&unsealed)
    }

    /// Its name.
    pub fn name(&self) -> Name {
        let numbers = [self.node, self.first, self.sealed].map(u64::to_be_bytes);
        merkle::leaf([numbers.as_flattened(), &self.kind.to_be_bytes(), &self.body])
    }

    /// True if the owner of the public key has signed the block for this cluster.
    pub fn is_signed_by(&self, public: &[u8], cluster: &str) -> bool {
        verify_signature(public, PURPOSE, &[cluster.as_bytes(), &self.name()], &self.signature)
    }

    /// Unpacks the contents.
    pub fn contents(&self) -> Result<Contents, BadBlock> {
        codec::decompress(&self.body, BYTES_MAX)
    }

    /// An event of this block, with its place.
    pub fn found(&self, place: u64, event: Event) -> Found {
        let is_recovered = self.kind() == Kind::Recovered;
        Found { event, node: self.node, sequence: self.first + place, is_recovered }
    }

    /// Decodes all of the block, and holds it against its bounds.
    pub fn open(self) -> Result<Opened, BadBlock> {
        let contents = self.contents()?;
        let notes = contents.digests.len() + contents.statuses.len();
        let items = notes + contents.events.len() + contents.witnessed.len();
        if items > Self::ITEMS_MAX
            || (notes > 0 && self.kind() != Kind::Delivery)
            || self.signature.len() > 64
        {
            return Err(BadBlock);
        }
        let numbers = [self.node, self.first, self.sealed].into_iter();
        let numbers = numbers.chain(contents.digests.iter().flat_map(|d| [d.account, d.end]));
        let greatest = numbers.chain(contents.statuses.iter().map(|s| s.account)).max();
        if greatest >= Some(NUMBER_END) {
            return Err(BadBlock);
        }
        let (mut index, mut refusals) = (Index::default(), Vec::new());
        for encoded in &contents.events {
            let event = Event::decode_checked(encoded)?;
            index.add(&event);
            if alarms::counts_everywhere(&event) {
                refusals.push(event);
            }
        }
        Ok(Opened { name: self.name(), block: self, contents, index, refusals })
    }
}

impl Event {
    /// Decodes an event from an untrusted source.
    ///
    /// # Errors
    /// The event is too long, malformed, or not [within bounds](Self::is_sound).
    pub fn decode_checked(encoded: &[u8]) -> Result<Self, BadBlock> {
        if encoded.len() > EVENT_BYTES_MAX {
            return Err(BadBlock);
        }
        Self::decode(encoded).ok().filter(Self::is_sound).ok_or(BadBlock)
    }

    /// True if the event is within the bounds of a block.
    pub fn is_sound(&self) -> bool {
        self.id.len() == 16
            && self.resources.len().max(self.checks.len()) <= RESOURCES_MAX
            && self.time.max(self.account).max(self.identity.issued) < NUMBER_END
    }
}

impl Opened {
    /// Signs the block for a cluster.
    pub fn sign(&mut self, key: &NodeKey, cluster: &str) {
        self.block.signature = key.sign(PURPOSE, &[cluster.as_bytes(), &self.name]).to_vec().into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event() -> Event {
        Event { id: vec![1; 16].into(), ..Event::default() }
    }

    #[test]
    fn a_signature_covers_all_of_a_block() {
        let key = NodeKey::from_seed(&[7; 32]).unwrap();
        let mut blocks = Block { first: 10, ..Block::default() }.filled(vec![event(); 300]);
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
    fn an_event_takes_over_nothing_of_the_one_before() {
        let mut denied = event();
        denied.identity.name = "eve".into();
        denied.fail("AccessDenied", "no on resource: arn:aws:iam::1:user/ada");
        let made = Block::default().filled(vec![denied.clone(), event()]).remove(0);
        let opened = made.block.open().unwrap();
        assert_eq!((opened.index.terms(), opened.refusals), (made.index.terms(), vec![denied]));
    }

    #[test]
    fn blocks_beyond_their_bounds_are_refused() {
        let of = |event: Event, count| Contents {
            events: vec![event.encode_to_vec().into(); count],
            ..Contents::default()
        };
        for contents in [
            of(event(), 257),
            of(Event::default(), 1),
            of(Event { time: u64::MAX, ..event() }, 1),
            of(Event { request: "x".repeat(60_000), ..event() }, 10),
            of(Event { request: "x".repeat(EVENT_BYTES_MAX), ..event() }, 1),
            of(Event { resources: vec![String::new(); RESOURCES_MAX + 1], ..event() }, 1),
            of(Event { checks: vec![crate::Check::default(); RESOURCES_MAX + 1], ..event() }, 1),
            Contents { events: vec![Bytes::from_static(b"\xff")], ..Contents::default() },
            Contents { statuses: vec![SinkStatus::default()], ..Contents::default() },
        ] {
            assert!(Block::default().holding(contents).block.open().is_err());
        }
    }
}
