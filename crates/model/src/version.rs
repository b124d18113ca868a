//! Apply versions: the rules by which a Raft group turns its log into state.
//!
//! A build supports every version up to [`APPLY_VERSION`]. A group starts at version 1, and a log
//! entry raises it once every voter has announced support for the next one. So all voters apply
//! each entry by the same rules, whatever builds they run.
//!
//! Until the first tagged release, version 1 changes in place. After that, a change to what a
//! command does needs a new version, and [`TEST_VERSION`] moves up by one.
//!
//! A build preserves the fields of a record that it does not know ([`carry`]). New fields go last
//! in their message, so that a build that knows a field and one that preserves it write the same
//! bytes.

use bytes::{Bytes, BytesMut};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

use crate::{Key, federation, record, region, resource};

/// The highest version that a production node announces and applies.
pub const APPLY_VERSION: u32 = 1;

/// A version that exists only to test upgrades. It prefixes [`record::User::created_by`] of new
/// users with [`TEST_VERSION_PREFIX`], and is otherwise the same as [`APPLY_VERSION`].
///
/// A node announces it only if it is configured to and its cluster is in development mode.
pub const TEST_VERSION: u32 = APPLY_VERSION + 1;

/// The observable effect of [`TEST_VERSION`].
pub const TEST_VERSION_PREFIX: &str = "test-version:";

/// Raises the version that a group is applied by. Only the cluster itself says so, once every voter knows it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RaiseVersion {
    /// The next one.
    #[prost(uint32, tag = "1")]
    pub version: u32,
}

/// Says what a node knows: it says so itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AnnounceNode {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The greatest apply version that it knows.
    #[prost(uint32, tag = "2")]
    pub apply_version_max: u32,
    /// Ids of the sealing keys that it holds, the newest first.
    #[prost(fixed32, repeated, tag = "3")]
    pub sealing_keys: Vec<u32>,
}

/// The fields of a message at its top, each with its number and its bytes; `None`: these are no message.
fn fields(bytes: &[u8]) -> Option<Vec<(u32, &[u8])>> {
    let mut rest = bytes;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let field = rest;
        let (number, wire): (u32, WireType) = decode_key(&mut rest).ok()?;
        skip_field(wire, number, &mut rest, DecodeContext::default()).ok()?;
        fields.push((number, field.get(..field.len() - rest.len())?));
    }
    Some(fields)
}

/// What of a message its type does not know: fields that are gone once it was read and written.
fn unknown<M: Message + Default>(bytes: &[u8]) -> Option<Vec<u8>> {
    let known = M::decode(bytes).ok()?.encode_to_vec();
    if known.len() == bytes.len() {
        return None;
    }
    let known: Vec<u32> = fields(&known)?.into_iter().map(|(number, _)| number).collect();
    let theirs = fields(bytes)?.into_iter().filter(|(number, _)| !known.contains(number));
    Some(theirs.flat_map(|(_, bytes)| bytes).copied().collect())
}

/// The value that is to be stored of a key: the new one, with what stood there and this build does not know carried along, byte for byte.
pub fn carry(key: &[u8], old: &[u8], new: Bytes) -> Bytes {
    let Some((_, key)) = Key::decode_at(key) else { return new };
    let theirs = match key {
        Key::Account(_) => unknown::<record::Account>(old),
        Key::User(..) => unknown::<record::User>(old),
        Key::Group(..) => unknown::<record::Group>(old),
        Key::Role(..) => unknown::<record::Role>(old),
        Key::Policy(..) => unknown::<record::Policy>(old),
        Key::PolicyVersion(..) => unknown::<record::PolicyVersion>(old),
        Key::Inline(..) => unknown::<record::InlinePolicy>(old),
        Key::AccessKey(..) => unknown::<record::AccessKey>(old),
        Key::Resource(..) => unknown::<resource::Resource>(old),
        Key::Outbound(_) => unknown::<federation::Outbound>(old),
        Key::Imported(..) => unknown::<region::Quarantine>(old),
        Key::Lift(..) => unknown::<region::Lift>(old),
        Key::Void(..) => unknown::<region::VoidSessions>(old),
        Key::Cluster => unknown::<record::Cluster>(old),
        Key::Node(_) => unknown::<record::Node>(old),
        Key::Placement(_) => unknown::<record::Placement>(old),
        Key::AccountPlacement(_) => unknown::<record::AccountPlacement>(old),
        _ => None,
    };
    match theirs {
        Some(theirs) if !theirs.is_empty() => {
            let mut value = BytesMut::from(&*new);
            value.extend_from_slice(&theirs);
            value.freeze()
        }
        _ => new,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A user as a later build writes it.
    #[derive(Clone, PartialEq, Message)]
    struct LaterUser {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(string, tag = "2")]
        path: String,
        #[prost(string, tag = "900")]
        mood: String,
        #[prost(uint64, repeated, tag = "901")]
        numbers: Vec<u64>,
    }

    #[test]
    fn what_a_build_does_not_know_stays_byte_for_byte() {
        let later = LaterUser {
            name: "ada".to_owned(),
            path: "/".to_owned(),
            mood: "bright".to_owned(),
            numbers: vec![1, 300],
        };
        let key = Key::User(7, "ada".to_owned()).encode();
        let mut user = record::User::decode(&*later.encode_to_vec()).unwrap();
        user.path = "/moved/".to_owned();
        let carried = carry(&key, &later.encode_to_vec(), user.encode_to_vec().into());
        let moved = LaterUser { path: "/moved/".to_owned(), ..later };
        assert_eq!(carried, moved.encode_to_vec(), "as the later build itself writes it");

        let plain: Bytes = user.encode_to_vec().into();
        assert_eq!(carry(&key, &plain, plain.clone()), plain);
        assert_eq!(carry(&key, b"\xff\xff", plain.clone()), plain, "no message carries nothing");
        assert_eq!(carry(b"\xfa", &moved.encode_to_vec(), plain.clone()), plain);
    }
}
