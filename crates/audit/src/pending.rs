//! Events that are durable in a node's store before they are in its trail.

use bytes::Bytes;
use prost::{Message as _, encoding::encode_varint, length_delimiter_len};

use crate::{
    BadBlock, Event, block,
    fields::{self, Field, put_bytes, put_number, put_with},
    id_term,
    packing::{PHRASES, pack},
};

/// Bytes of a row that holds several events.
const ROW_BYTES: usize = 48 << 10;
/// Bytes of a row from one step of a busy group.
const USUAL_ROW_BYTES: usize = 16 << 10;
/// Entries of such a step.
const USUAL_ENTRIES: usize = 64;

crate::messages! {
    /// An event that must not be lost.
    Pending {
        /// The encoded event.
        event: Bytes = (bytes = "bytes", tag = "1");
        /// The node that was called. It writes the event itself, unless it dies.
        node: u64 = (uint64, tag = "2");
        /// The group and log index of a change; empty: the event is whole already.
        place: String = (string, tag = "3");
        /// The code of a refusal at apply.
        error_code: String = (string, tag = "4");
        /// Its message.
        error_message: String = (string, tag = "5");
        /// In a log entry, in the place of `event`: the same, packed with LZ4.
        packed: Bytes = (bytes = "bytes", tag = "6");
        /// So many bytes at the start of the entry are the dictionary of `packed`.
        command_bytes: u64 = (uint64, tag = "7");
        /// True if fixed phrases stand before those bytes in the dictionary.
        has_phrases: bool = (bool, tag = "8");
        /// In a log entry: the event's [`id_term`]; 0: voters must copy the event out of the log.
        id_term: u64 = (uint64, tag = "9");
    }
    /// A row of the store that names log entries with events.
    Held {
        /// The voter's time when it applied them, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
        /// Their log indexes.
        indexes: Vec<u64> = (uint64, repeated, tag = "2");
        /// The node that was called for each.
        nodes: Vec<u64> = (uint64, repeated, tag = "3");
        /// The [`id_term`] of each event.
        id_terms: Vec<i64> = (sfixed64, repeated, tag = "4");
    }
    /// A row of the store.
    PendingRow {
        /// Its events.
        events: Vec<Pending> = (message, repeated, tag = "1");
    }
}

/// Gathers events into rows. A voter unpacks each event of its log straight into its row.
#[derive(Debug, Default)]
pub struct PendingRows {
    full: Vec<Bytes>,
    /// The last row, encoded and not packed yet.
    open: Vec<u8>,
    /// The phrases and the last command.
    dictionary: Vec<u8>,
    /// Bytes of the full rows before they were packed.
    full_bytes: usize,
}

/// The key of a message's first field, if that has a length.
const FIRST_FIELD: u8 = 10;

impl PendingRows {
    /// Begins an item with all fields of `rest`, and with an event of `size` bytes that must follow.
    /// Gives the item's start.
    fn begin(&mut self, rest: &Pending, size: usize) -> usize {
        let length = rest.encoded_len() + 1 + length_delimiter_len(size) + size;
        if self.open.len() + length >= ROW_BYTES {
            self.close();
        }
        let start = self.open.len();
        self.open.reserve(length.max(USUAL_ROW_BYTES.saturating_sub(start)));
        self.open.push(FIRST_FIELD);
        encode_varint(length as u64, &mut self.open);
        rest.encode_raw(&mut self.open);
        self.open.push(FIRST_FIELD);
        encode_varint(size as u64, &mut self.open);
        start
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            self.full.push(lz4_flex::compress_prepend_size(&self.open).into());
            self.full_bytes += self.open.len();
            self.open.clear();
        }
    }

    /// Adds an encoded event. `rest` has the other fields.
    pub fn add(&mut self, event: &[u8], rest: &Pending) {
        self.begin(rest, event.len());
        self.open.extend_from_slice(event);
    }

    /// Adds the event that a log entry carries, unless it has none, or one of more than `bytes_max`.
    /// `rest` has the place and the refusal.
    pub fn add_of_entry(
        &mut self,
        (entry, carried): (&[u8], Bytes),
        bytes_max: usize,
        rest: &mut Pending,
    ) -> Option<()> {
        let Pending { event, node, packed, command_bytes, has_phrases, .. } =
            Pending::decode(carried).ok()?;
        rest.node = node;
        if packed.is_empty() {
            return (1..=bytes_max).contains(&event.len()).then(|| self.add(&event, rest));
        }
        let command = entry.get(..usize::try_from(command_bytes).ok()?)?;
        let sized = lz4_flex::block::uncompressed_size(&packed).ok();
        let (size, packed) = sized.filter(|(size, _)| (1..=bytes_max).contains(size))?;
        let start = self.begin(rest, size);
        if self.dictionary.is_empty() {
            self.dictionary.reserve(PHRASES.len() + 2 * command.len());
            self.dictionary.extend_from_slice(PHRASES);
        }
        self.dictionary.truncate(PHRASES.len());
        self.dictionary.extend_from_slice(command);
        let dictionary = if has_phrases { &self.dictionary } else { command };
        let at = self.open.len();
        self.open.resize(at + size, 0);
        let room = self.open.get_mut(at..)?;
        if lz4_flex::block::decompress_into_with_dict(packed, room, dictionary).ok() != Some(size) {
            self.open.truncate(start);
            return None;
        }
        Some(())
    }

    /// Bytes of the rows when they are unpacked.
    pub fn bytes(&self) -> usize {
        self.full_bytes + self.open.len()
    }

    /// The packed rows.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.close();
        self.full
    }
}

impl PendingRow {
    /// Bytes of a row when it is unpacked; 0: it is damaged.
    pub fn bytes(row: &[u8]) -> usize {
        lz4_flex::block::uncompressed_size(row).map_or(0, |(size, _)| size)
    }

    /// The events of a row.
    pub fn unpack(row: &[u8]) -> Result<Vec<Pending>, BadBlock> {
        block::unpack::<Self>(row).map(|row| row.events)
    }
}

/// The fields of an [`Event`] that name it.
#[derive(prost::Message)]
struct Head {
    #[prost(bytes = "bytes", tag = "1")]
    id: Bytes,
    #[prost(uint64, tag = "3")]
    account: u64,
}

impl Held {
    /// The node and the term that an entry's encoded [`Pending`] names; `None`: it is not [`Form::Labeled`].
    pub fn label(mut carried: &[u8]) -> Option<(u64, i64)> {
        // They are the first two fields that `Carried` writes.
        match (fields::next(&mut carried)?, fields::next(&mut carried)?) {
            ((2, Field::Number(node)), (9, Field::Number(term))) => {
                Some((node, term.cast_signed()))
            }
            _ => None,
        }
    }

    /// Adds an entry with its label.
    pub fn add(&mut self, index: u64, (node, id_term): (u64, i64)) {
        if self.indexes.is_empty() {
            self.indexes.reserve(USUAL_ENTRIES);
            self.nodes.reserve(USUAL_ENTRIES);
            self.id_terms.reserve(USUAL_ENTRIES);
        }
        self.indexes.push(index);
        self.nodes.push(node);
        self.id_terms.push(id_term);
    }

    /// The index, the node and the term of each entry.
    pub fn entries(&self) -> impl Iterator<Item = (u64, u64, i64)> {
        let all = self.indexes.iter().zip(&self.nodes).zip(&self.id_terms);
        all.map(|((index, node), term)| (*index, *node, *term))
    }
}

/// The forms of an event in a log entry. A voter that reads one reads all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Form {
    /// As it is encoded.
    Plain,
    /// Packed against its command, which has the same caller and parameters.
    Packed,
    /// Packed against fixed phrases too.
    Phrased,
    /// The same, with the term of its id beside it.
    Labeled,
}

/// An event on its way into a log entry.
#[derive(Clone, Copy, Debug)]
pub struct Carried<'a> {
    /// The encoded event.
    pub event: &'a [u8],
    /// Its [`id_term`].
    pub id_term: i64,
    /// The node that was called.
    pub node: u64,
}

impl Carried<'_> {
    /// Bytes that an entry grows by at most, besides the event's own.
    pub const OVERHEAD_BYTES: usize = 64;

    /// Appends it to an encoded command as a [`Pending`], in the field with this tag.
    pub fn append_to(self, entry: &mut Vec<u8>, tag: u32, form: Form) {
        let (command_bytes, has_phrases) = (entry.len(), form >= Form::Phrased);
        put_with(entry, tag, |entry| {
            put_number(entry, 2, self.node);
            if form >= Form::Labeled {
                put_number(entry, 9, self.id_term.cast_unsigned());
            }
            let start = entry.len();
            if form >= Form::Packed {
                put_with(entry, 6, |entry| pack(entry, command_bytes, has_phrases, self.event));
                put_number(entry, 7, command_bytes as u64);
                put_number(entry, 8, has_phrases.into());
            }
            if !(1..self.event.len()).contains(&(entry.len() - start)) {
                entry.truncate(start);
                put_bytes(entry, 1, self.event);
            }
        });
    }
}

impl Pending {
    /// The [`id_term`] of its event; `None`: that can't be read.
    pub fn event_term(&self) -> Option<i64> {
        Head::decode(self.event.clone()).ok().map(|head| id_term(head.account, &head.id))
    }

    /// Adds the outcome from the log to the decoded event. A refusal gets an id of its own: the same
    /// call may have succeeded with another command.
    pub fn complete(&self, event: &mut Event) {
        if self.place.is_empty() {
            return;
        }
        event.note("position", &self.place);
        event.note("calledNode", format!("n{}", self.node));
        if !self.error_code.is_empty() {
            event.id = event.derived_id(b"refused");
            event.fail(&self.error_code, &self.error_message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry, and what it carries.
    fn carried(command: &[u8], event: &[u8], form: Form) -> (Vec<u8>, Pending) {
        let mut entry = command.to_vec();
        Carried { event, id_term: -7, node: 2 }.append_to(&mut entry, 1, form);
        let pending = PendingRow::decode(&entry[command.len()..]).unwrap().events.remove(0);
        (entry, pending)
    }

    #[test]
    fn an_entry_gives_its_event_back_in_all_forms_and_within_its_bound() {
        let command: Vec<u8> = (0..=u8::MAX).collect();
        let plain = Pending { event: command.clone().into(), node: 2, ..Pending::default() };
        let [packed, phrased] =
            [Form::Packed, Form::Phrased].map(|form| carried(&command, &command, form).1);
        assert!(packed.encoded_len().max(phrased.encoded_len()) < 40);
        let mut rows = PendingRows::default();
        let mut add = |form: &Pending, command: &[u8], bytes_max| {
            let carried = Bytes::from(form.encode_to_vec());
            let entry = [command, &carried].concat();
            rows.add_of_entry((&entry, carried), bytes_max, &mut Pending::default()).is_some()
        };
        // 600 events fill several rows. `cut` has lost its end, and `long` claims one byte too many.
        for form in [&plain, &packed, &phrased].repeat(200) {
            assert!(add(form, &command, 256) && !add(form, &command, 255));
            let cut = Pending { packed: phrased.packed.slice(..8), ..phrased.clone() };
            let long =
                Pending { packed: [&[1], &phrased.packed[1..]].concat().into(), ..cut.clone() };
            assert!(!add(&cut, &command, 300) && !add(&long, &command, 300));
            assert!(!add(&packed, &[], 256) && !add(&Pending::default(), &command, 256));
        }
        let (bytes, rows) = (rows.bytes(), rows.finish());
        assert_eq!(rows.iter().map(|row| PendingRow::bytes(row)).sum::<usize>(), bytes);
        let events: Vec<_> = rows.iter().flat_map(|row| PendingRow::unpack(row).unwrap()).collect();
        assert_eq!((rows.len(), events), (4, vec![plain; 600]));
    }

    #[test]
    fn the_phrases_never_change() {
        let hash = tidegate_authn::merkle::leaf([PHRASES]);
        assert_eq!(crate::uuid(&hash), "bc21ce26-2679-b559-dbcc-544da8e362df");
    }
}
