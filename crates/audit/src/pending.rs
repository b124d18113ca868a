//! Events that are durable in a node's store before they are in its trail.

use bytes::Bytes;
use prost::{Message as _, encoding::encode_varint, length_delimiter_len};

use crate::{BadBlock, Event, block, filter::id_term};

/// Bytes of a row that holds several events.
const ROW_BYTES: usize = 48 << 10;
/// Bytes of a row from one step of a busy group.
const USUAL_ROW_BYTES: usize = 16 << 10;
/// Texts that many events have and no command has. Log entries point into them, so they never change.
const PHRASES: &[u8] = b"UpdateAssumeRolePolicyCreateAccessKeyPermissionsBoundaryInstanceProfile\
    AttachGroupPolicyDetachRolePolicyDeleteUserPolicyPutUserPolicyAddUserToGroupCreatePolicyVersion\
    eu-central-1eu-west-1us-west-2us-east-2ap-southeast-1\
    \x18\x01\"\x03iam*\x0dPut\n\x0bAssumedRole\x12AROAarn:aws:sts:::assumed-role/\
    \n\x07IAMUser\x12\x15AIDA\n\x04Root\x12\x0c000000000001\x1a\x1earn:aws:iam::000000000001:root2\x04rootB\
    :role/:group/:policy/arn:aws:iam::000000000001:user/\x1a\x05Allow*, statement 1\
    {\"assumeRolePolicyDocument\":\"\\\"Principal\\\":{\\\"Service\\\":\\\"sts:AssumeRole\
    \\\",\\\"Condition\\\":{\\\"StringEquals\\\":{\\\"\\\",\\n            \\\"\\\": \\\"\
    {\"policyDocument\":\"{\\\"Version\\\":\\\"2012-10-17\\\",\\\"Statement\\\":[{\\\"Sid\\\":\\\"\
    \\\",\\\"Effect\\\":\\\"Allow\\\",\\\"Action\\\":\\\"s3:GetObject\\\",\\\"Resource\\\":\\\"arn:aws:s3:::\
    \\\"}]}\",\"policyName\":\"\",\"policyArn\":\"\",\"groupName\":\"\",\"roleName\":\"\
    \",\"requestId\":\"\",\"userName\":\"\",\"tags\":[{\"key\":\"\",\"value\":\"\
    \xba\x01\x1eTLSv1.3 TLS_AES_128_GCM_SHA256\xba\x01\x1eTLSv1.3 TLS_AES_256_GCM_SHA384\xc2\x01";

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

    /// The packed rows.
    pub fn finish(mut self) -> Vec<Bytes> {
        self.close();
        self.full
    }
}

impl PendingRow {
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

impl Pending {
    /// Packs the event against its encoded command, which has the same caller and parameters.
    /// Voters of older builds can't read one that `has_phrases`.
    pub fn pack_against(&mut self, command: &[u8], has_phrases: bool) {
        let dictionary = [if has_phrases { PHRASES } else { &[] }, command].concat();
        let packed = lz4_flex::block::compress_prepend_size_with_dict(&self.event, &dictionary);
        if packed.len() < self.event.len() {
            (self.event, self.packed) = (Bytes::new(), packed.into());
            (self.command_bytes, self.has_phrases) = (command.len() as u64, has_phrases);
        }
    }

    /// The event's entry in [`Index::ids`](crate::Index::ids); `None`: it can't be read.
    pub fn id_term(&self) -> Option<i64> {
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

    #[test]
    fn an_entry_gives_its_event_back_in_all_forms_and_within_its_bound() {
        let command: Vec<u8> = (0..=u8::MAX).collect();
        let plain = Pending { event: command.clone().into(), node: 2, ..Pending::default() };
        let (mut packed, mut phrased) = (plain.clone(), plain.clone());
        packed.pack_against(&command, false);
        phrased.pack_against(&command, true);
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
        let rows = rows.finish();
        let events: Vec<_> = rows.iter().flat_map(|row| PendingRow::unpack(row).unwrap()).collect();
        assert_eq!((rows.len(), events), (4, vec![plain; 600]));
    }

    #[test]
    fn the_phrases_never_change() {
        let hash = tidegate_authn::merkle::leaf([PHRASES]);
        assert_eq!(crate::uuid(&hash), "bc21ce26-2679-b559-dbcc-544da8e362df");
    }
}
