//! Apply versions, which identify the rules that a Raft group uses to turn its log into state.
//!
//! A build supports every version up to [`APPLY_VERSION`]. A Raft group starts at version 1, and a
//! log entry raises the version once every voter has announced support for the next one. All voters
//! therefore apply each entry by the same rules, even if they run different builds. No group is
//! raised before the directory.
//!
//! Tidegate 0.1 has version 1, 0.2 has version 2, and 0.3 has version 3. After a release, any
//! change to a command's behavior requires a new version, and [`TEST_VERSION`] then increases by
//! one. Each command declares the version that introduced it, and a Raft group rejects the command
//! until it has reached that version.
//!
//! A node or follower does not serve an account that depends on a Raft group at a later version
//! than its own, because it would ignore new restrictions. A node still stores and relays the data.
//!
//! A build preserves record fields that it does not know ([`preserve_unknown_fields`]). New fields
//! go last in their message, so that a build that knows a field and one that preserves it write the
//! same bytes.

use bytes::{Bytes, BytesMut};
use prost::{
    Message,
    encoding::{DecodeContext, WireType, decode_key, skip_field},
};

use super::{
    AccessKey, Account, AccountPlacement, Cluster, Group, InlinePolicy, Node, Placement, Policy,
    Role, User,
    federation::Outbound,
    node_local::{Lift, Quarantine, SessionRevocation},
    resource::Resource,
};
use crate::{Key, record};

/// The highest version that a production node announces and applies.
pub const APPLY_VERSION: u32 = 3;

/// The version from which voters can span regions, and accounts get a chosen home region.
pub const SPANNING_VERSION: u32 = 2;

/// The apply version from which a node that is evicted during its decommissioning cannot rejoin.
pub const RETIREMENT_VERSION: u32 = 2;

/// The version from which an account migration is first a request that can be canceled.
pub const MIGRATION_REQUEST_VERSION: u32 = 2;

/// The version from which a sign-in provider can have a userinfo endpoint and a method for its
/// client secret, and a sign-in session a display name.
pub const OIDC_OPTIONS_VERSION: u32 = 2;

/// The version from which a revocation lasts until it is lifted, and commands take the safe choice
/// where earlier versions could allow too much or lose data.
pub const SAFE_DEFAULTS_VERSION: u32 = 3;

/// A version that exists only to test upgrades. It prefixes [`record::User::created_by`] of new
/// users with [`TEST_VERSION_PREFIX`], and is otherwise the same as [`APPLY_VERSION`].
///
/// A node announces it only if it is configured to and its cluster is in development mode.
pub const TEST_VERSION: u32 = APPLY_VERSION + 1;

/// The observable effect of [`TEST_VERSION`].
pub const TEST_VERSION_PREFIX: &str = "test-version:";

/// Splits an encoded message into its top-level fields, as numbers and raw bytes. Returns `None` if
/// it is malformed.
fn top_level_fields(bytes: &[u8]) -> Option<Vec<(u32, &[u8])>> {
    let mut rest = bytes;
    let mut top_level_fields = Vec::new();
    while !rest.is_empty() {
        let field = rest;
        let (number, wire): (u32, WireType) = decode_key(&mut rest).ok()?;
        skip_field(wire, number, &mut rest, DecodeContext::default()).ok()?;
        top_level_fields.push((number, field.get(..field.len() - rest.len())?));
    }
    Some(top_level_fields)
}

/// Returns the raw fields of `bytes` that are lost when it is decoded as `M` and encoded again.
fn unknown_fields<M: Message + Default>(bytes: &[u8]) -> Option<Vec<u8>> {
    let known = M::decode(bytes).ok()?.encode_to_vec();
    if known.len() == bytes.len() {
        return None;
    }
    let known: Vec<u32> = top_level_fields(&known)?.into_iter().map(|(number, _)| number).collect();
    let unknown =
        top_level_fields(bytes)?.into_iter().filter(|(number, _)| !known.contains(number));
    Some(unknown.flat_map(|(_, bytes)| bytes).copied().collect())
}

/// Returns the value to store under `key`: `new`, followed by any fields of `old` that this build
/// does not know, byte for byte.
pub fn preserve_unknown_fields(key: &[u8], old: &[u8], new: Bytes) -> Bytes {
    let Some((_, key)) = Key::decode_at(key) else { return new };
    let unknown = match key {
        Key::Account(_) => unknown_fields::<Account>(old),
        Key::User(..) => unknown_fields::<User>(old),
        Key::Group(..) => unknown_fields::<Group>(old),
        Key::Role(..) => unknown_fields::<Role>(old),
        Key::Policy(..) => unknown_fields::<Policy>(old),
        Key::PolicyVersion(..) => unknown_fields::<record::PolicyVersion>(old),
        Key::Inline(..) => unknown_fields::<InlinePolicy>(old),
        Key::AccessKey(..) => unknown_fields::<AccessKey>(old),
        Key::Resource(..) => unknown_fields::<Resource>(old),
        Key::Outbound(_) => unknown_fields::<Outbound>(old),
        Key::ImportedQuarantine(..) => unknown_fields::<Quarantine>(old),
        Key::Lift(..) => unknown_fields::<Lift>(old),
        Key::SessionRevocation(..) => unknown_fields::<SessionRevocation>(old),
        Key::Cluster => unknown_fields::<Cluster>(old),
        Key::Node(_) => unknown_fields::<Node>(old),
        Key::Placement(_) => unknown_fields::<Placement>(old),
        Key::AccountPlacement(_) => unknown_fields::<AccountPlacement>(old),
        _ => None,
    };
    match unknown {
        Some(unknown) if !unknown.is_empty() => {
            let mut value = BytesMut::from(&*new);
            value.extend_from_slice(&unknown);
            value.freeze()
        }
        _ => new,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A user record as a newer build would write it.
    #[derive(Clone, PartialEq, Message)]
    struct NewerUser {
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
    fn preserves_unknown_fields_byte_for_byte() {
        let newer = NewerUser {
            name: "ada".to_owned(),
            path: "/".to_owned(),
            mood: "bright".to_owned(),
            numbers: vec![1, 300],
        };
        let key = Key::User(7, "ada".to_owned()).encode();
        let mut user = User::decode(&*newer.encode_to_vec()).unwrap();
        user.path = "/moved/".to_owned();
        let preserved =
            preserve_unknown_fields(&key, &newer.encode_to_vec(), user.encode_to_vec().into());
        let moved = NewerUser { path: "/moved/".to_owned(), ..newer };
        assert_eq!(preserved, moved.encode_to_vec(), "must match the newer build's encoding");

        let plain: Bytes = user.encode_to_vec().into();
        assert_eq!(preserve_unknown_fields(&key, &plain, plain.clone()), plain);
        assert_eq!(
            preserve_unknown_fields(&key, b"\xff\xff", plain.clone()),
            plain,
            "nothing is preserved from a malformed value"
        );
        assert_eq!(preserve_unknown_fields(b"\xfa", &moved.encode_to_vec(), plain.clone()), plain);
    }
}
