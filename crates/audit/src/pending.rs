//! Events that are durable in a node's store before they are in its trail.

use std::borrow::Cow;

use bytes::Bytes;
use prost::Message as _;

use crate::{BadBlock, Event, block, filter::id_term};

/// Bytes of a row that holds several events.
const ROW_BYTES: usize = 48 << 10;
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

impl PendingRow {
    /// Packs events into as many rows as they need.
    pub fn pack(events: Vec<Pending>) -> Vec<Bytes> {
        let (mut rest, mut rows) = (events.into_iter().peekable(), Vec::new());
        while let Some(first) = rest.next() {
            let mut bytes = first.encoded_len();
            let mut events = vec![first];
            while let Some(next) = rest.next_if(|next| bytes + next.encoded_len() < ROW_BYTES) {
                bytes += next.encoded_len();
                events.push(next);
            }
            rows.push(block::pack(&Self { events }));
        }
        rows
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

fn dictionary(command: &[u8], has_phrases: bool) -> Cow<'_, [u8]> {
    if has_phrases { [PHRASES, command].concat().into() } else { command.into() }
}

impl Pending {
    /// Packs the event against its encoded command, which has the same caller and parameters.
    /// Voters of older builds can't read one that `has_phrases`.
    pub fn pack_against(&mut self, command: &[u8], has_phrases: bool) {
        let dictionary = dictionary(command, has_phrases);
        let packed = lz4_flex::block::compress_prepend_size_with_dict(&self.event, &dictionary);
        if packed.len() < self.event.len() {
            (self.event, self.packed) = (Bytes::new(), packed.into());
            (self.command_bytes, self.has_phrases) = (command.len() as u64, has_phrases);
        }
    }

    /// Reads what a log entry carries. `None`: it has no event, or one of more than `bytes_max`.
    pub fn of_entry(entry: &[u8], carried: Bytes, bytes_max: usize) -> Option<Self> {
        let Self { mut event, node, packed, command_bytes, has_phrases, .. } =
            Self::decode(carried).ok()?;
        if !packed.is_empty() {
            let command = entry.get(..usize::try_from(command_bytes).ok()?)?;
            let sized = lz4_flex::block::uncompressed_size(&packed).ok();
            let (size, packed) = sized.filter(|(size, _)| *size <= bytes_max)?;
            let dictionary = dictionary(command, has_phrases);
            event = lz4_flex::block::decompress_with_dict(packed, size, &dictionary).ok()?.into();
        }
        (1..=bytes_max).contains(&event.len()).then(|| Self { event, node, ..Self::default() })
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
        for form in [&plain, &packed, &phrased] {
            let carried = Bytes::from(form.encode_to_vec());
            let entry = [&command[..], &carried].concat();
            assert_eq!(Pending::of_entry(&entry, carried.clone(), 256).as_ref(), Some(&plain));
            assert_eq!(Pending::of_entry(&entry, carried, 255), None);
        }
        assert_eq!(Pending::of_entry(&[], packed.encode_to_vec().into(), 256), None);
    }

    #[test]
    fn the_phrases_never_change() {
        let hash = tidegate_authn::merkle::leaf([PHRASES]);
        assert_eq!(crate::uuid(&hash), "bc21ce26-2679-b559-dbcc-544da8e362df");
    }
}
