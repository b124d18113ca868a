//! Packs one short event into an LZ4 block whose dictionary is its command, with fixed phrases before it.
//!
//! The library unpacks it. Its own packer takes a new table of 16 KiB and hashes the phrases for each
//! event, which was a tenth of what the trail cost a write.
//! Source: `lz4_Block_format.md` of the LZ4 project.

use std::sync::LazyLock;

/// Texts that many events have and no command has. Log entries point into them, so they never change.
pub(crate) const PHRASES: &[u8] = b"UpdateAssumeRolePolicyCreateAccessKeyPermissionsBoundaryInstanceProfile\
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
/// The shortest match.
const WORD: usize = 4;
/// A block ends in so many literals, and no match begins in its last twelve bytes.
const END: (usize, usize) = (5, 12);

/// For each hash of four bytes, the last place where they stood. `N` is a power of two.
struct Table<const N: usize>([u16; N]);

/// The hash of the first four bytes.
#[inline]
fn hash(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.first_chunk()?).wrapping_mul(0x9e37_79b1))
}

impl<const N: usize> Table<N> {
    /// A table with every `step`th place of these bytes.
    fn of(bytes: &[u8], step: usize) -> Self {
        let (mut table, mut at) = (Self([0; N]), 0);
        while let Some(hash) = bytes.get(at..).and_then(hash) {
            table.set(hash, at);
            at += step;
        }
        table
    }

    #[inline]
    fn get(&self, hash: u32) -> usize {
        self.0.get((hash >> (32 - N.ilog2())) as usize).map_or(0, |place| usize::from(*place))
    }

    #[inline]
    fn set(&mut self, hash: u32, place: usize) {
        if let (Some(slot), Ok(place)) =
            (self.0.get_mut((hash >> (32 - N.ilog2())) as usize), u16::try_from(place))
        {
            *slot = place;
        }
    }
}

/// The number of equal bytes at the starts.
#[inline]
fn common(mut one: &[u8], mut other: &[u8]) -> usize {
    let mut count = 0;
    while let (Some((a, ones)), Some((b, others))) =
        (one.split_first_chunk(), other.split_first_chunk())
    {
        let different = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if different != 0 {
            return count + different.trailing_zeros() as usize / 8;
        }
        (one, other, count) = (ones, others, count + 8);
    }
    while let ([a, ones @ ..], [b, others @ ..]) = (one, other)
        && a == b
    {
        (one, other, count) = (ones, others, count + 1);
    }
    count
}

/// Appends the part of a length that its four bits in the token don't hold.
#[inline]
fn put_length(out: &mut Vec<u8>, length: usize) {
    if let Some(mut rest) = length.checked_sub(15) {
        while rest >= 255 {
            out.push(255);
            rest -= 255;
        }
        out.push(rest.to_le_bytes()[0]);
    }
}

/// Appends literals and a match: its distance, and its length less [`WORD`]. The last sequence has none.
fn put_sequence(out: &mut Vec<u8>, literals: &[u8], found: Option<(u16, usize)>) {
    let token = literals.len().min(15) << 4 | found.map_or(0, |(_, length)| length.min(15));
    out.push(token.to_le_bytes()[0]);
    put_length(out, literals.len());
    out.extend_from_slice(literals);
    if let Some((distance, length)) = found {
        out.extend_from_slice(&distance.to_le_bytes());
        put_length(out, length);
    }
}

/// Appends the size and the block of an event to `entry`, whose first `command_bytes` are the command.
pub(crate) fn pack(entry: &mut Vec<u8>, command_bytes: usize, has_phrases: bool, event: &[u8]) {
    static OF_PHRASES: LazyLock<Table<2_048>> = LazyLock::new(|| Table::of(PHRASES, 1));
    let (phrases, of_phrases) = (if has_phrases { PHRASES } else { &[] }, &*OF_PHRASES);
    // Its places count from the start of the command, and the event follows that.
    let mut own = Table::<1_024>::of(entry.get(..command_bytes).unwrap_or_default(), 3);
    entry.extend_from_slice(&u32::try_from(event.len()).unwrap_or(0).to_le_bytes());
    let matched = event.get(..event.len().saturating_sub(END.0)).unwrap_or_default();
    // The bytes before `done` are packed.
    let (mut done, mut at) = (0, 0);
    while at + END.1 <= event.len() {
        let (rest, here) = (matched.get(at..).unwrap_or_default(), command_bytes + at);
        let Some(hash) = hash(rest) else { break };
        let (place, phrase) = (own.get(hash), of_phrases.get(hash));
        own.set(hash, here);
        let (mut source, mut from) = match place.checked_sub(command_bytes) {
            Some(from) => (event, from),
            None => (entry.get(..command_bytes).unwrap_or_default(), place),
        };
        // Most places begin no match.
        let word = rest.first_chunk::<WORD>();
        let begins = |bytes: &[u8], at| bytes.get(at..).and_then(<[u8]>::first_chunk) == word;
        if !begins(source, from) && !begins(phrases, phrase) {
            at += 1;
            continue;
        }
        let (mut length, mut distance) =
            (common(source.get(from..).unwrap_or_default(), rest), here - place);
        let phrased = common(phrases.get(phrase..).unwrap_or_default(), rest);
        if phrased > length {
            (source, from, length, distance) =
                (phrases, phrase, phrased, phrases.len() - phrase + here);
        }
        let (WORD.., Ok(distance @ 1..)) = (length, u16::try_from(distance)) else {
            at += 1;
            continue;
        };
        let mut back = 0;
        while back < from.min(at - done) && source.get(from - back - 1) == event.get(at - back - 1)
        {
            back += 1;
        }
        let literals = event.get(done..at - back).unwrap_or_default();
        put_sequence(entry, literals, Some((distance, back + length - WORD)));
        at += length;
        done = at;
    }
    put_sequence(entry, event.get(done..).unwrap_or_default(), None);
}

#[cfg(test)]
mod tests {
    use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};
    use proptest::prelude::*;

    use super::*;

    /// Noise, runs, and pieces of the phrases.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let piece = prop_oneof![
            8 => prop::collection::vec(any::<u8>(), 0..300),
            8 => prop::collection::vec(0_u8..2, 0..40),
            8 => (0..PHRASES.len(), 0_usize..600)
                .prop_map(|(at, length)| PHRASES[at..].iter().take(length).copied().collect()),
            1 => (any::<u8>(), 0_usize..70_000).prop_map(|(byte, length)| vec![byte; length]),
        ];
        prop::collection::vec(piece, 0..6).prop_map(|pieces| pieces.concat())
    }

    fn packed(command: &[u8], has_phrases: bool, event: &[u8]) -> Vec<u8> {
        let mut entry = [command, b"\x3a\x00"].concat();
        pack(&mut entry, command.len(), has_phrases, event);
        entry.split_off(command.len() + 2)
    }

    proptest! {
        #[test]
        fn the_library_unpacks_it(
            command in bytes(), own in bytes(), shared in any::<(bool, bool)>(), has_phrases: bool,
        ) {
            let part = |is_there| if is_there { &command[..] } else { &[] };
            let event = [part(shared.0), &own, part(shared.1)].concat();
            let dictionary = [if has_phrases { PHRASES } else { &[] }, &command].concat();
            let packed = packed(&command, has_phrases, &event);
            prop_assert_eq!(decompress_size_prepended_with_dict(&packed, &dictionary).unwrap(), event);
        }
    }

    #[test]
    fn it_packs_about_as_well_as_the_library() {
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::holiday-photos"}]}"#;
        let command = format!("AKIA4F2JQ7ZP0M1X9C3D 10.1.2.3 aws-cli/2.17 ada photos {policy}");
        let request = serde_json::json!({ "policyDocument": policy, "userName": "ada" });
        let event = format!("PutUserPolicy AKIA4F2JQ7ZP0M1X9C3D 10.1.2.3 aws-cli/2.17 {request}");
        let dictionary = [PHRASES, command.as_bytes()].concat();
        let theirs = compress_prepend_size_with_dict(event.as_bytes(), &dictionary).len();
        let ours = packed(command.as_bytes(), true, event.as_bytes()).len();
        assert!(ours <= theirs + theirs / 8 && ours < event.len() / 2, "{ours} and {theirs}");
    }
}
