//! Keys of migrated accounts.
//!
//! These keys include the placement epoch, so that the source and destination Raft groups never
//! write the same row. Otherwise the source's state at a given log position would depend on the
//! destination's progress, and equal positions would no longer imply equal states.

use bytes::{BufMut, Bytes, BytesMut};

use crate::Key;

/// Kind byte of a key with an epoch. It is followed by the account ID, the epoch, and the plain key
/// without its account ID.
const EPOCH_KEY_KIND: u8 = 76;
/// Kind bytes of the plain keys that belong to an account. Directory, node-local and migration keys
/// are outside this range.
const ACCOUNT_KINDS: core::ops::RangeInclusive<u8> = 1..=63;

impl Key {
    /// Encodes the key for a placement epoch. Epoch 0, before the first migration, uses the plain
    /// encoding.
    pub fn encode_at(&self, epoch: u64) -> Bytes {
        let plain = self.encode();
        let Some((head, rest)) = plain.split_at_checked(9) else { return plain };
        let Some((kind, account)) = head.split_first() else { return plain };
        if epoch == 0 || !ACCOUNT_KINDS.contains(kind) {
            return plain;
        }
        let mut with_epoch = BytesMut::with_capacity(plain.len() + 9);
        with_epoch.put_u8(EPOCH_KEY_KIND);
        with_epoch.put_slice(account);
        with_epoch.put_u64(epoch);
        with_epoch.put_u8(*kind);
        with_epoch.put_slice(rest);
        with_epoch.freeze()
    }

    /// Decodes a key and its placement epoch, or returns `None` if `bytes` is not a valid key.
    pub fn decode_at(bytes: &[u8]) -> Option<(u64, Self)> {
        let Some(with_epoch) = bytes.strip_prefix(&[EPOCH_KEY_KIND]) else {
            let key = Self::decode(bytes)?;
            let epoch = match key {
                Self::MigrationSource(_, epoch) | Self::Fence(_, epoch) => epoch,
                _ => 0,
            };
            return Some((epoch, key));
        };
        let (account, rest) = with_epoch.split_at_checked(8)?;
        let (epoch, rest) = rest.split_at_checked(8)?;
        let (kind, rest) = rest.split_first()?;
        let epoch = u64::from_be_bytes(epoch.try_into().ok()?);
        if epoch == 0 || !ACCOUNT_KINDS.contains(kind) {
            return None;
        }
        let plain = [&[*kind], account, rest].concat();
        Some((epoch, Self::decode(&plain)?))
    }

    /// Returns the account that an encoded key belongs to, or `None` for a directory key.
    pub fn account(bytes: &[u8]) -> Option<u64> {
        let (kind, rest) = bytes.split_first()?;
        let account = u64::from_be_bytes(rest.get(..8)?.try_into().ok()?);
        (ACCOUNT_KINDS.contains(kind) || (EPOCH_KEY_KIND..=78).contains(kind)).then_some(account)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EntityKind;

    #[test]
    fn keys_differ_between_epochs() {
        let name = || "ada".to_owned();
        let inline = Key::Inline(7, EntityKind::User, name(), name());
        for key in [Key::Account(7), Key::User(7, name()), inline] {
            assert_eq!(key.encode_at(0), key.encode());
            assert_ne!(key.encode_at(1), key.encode_at(2));
            for epoch in [0, 1, u64::MAX] {
                let bytes = key.encode_at(epoch);
                assert_eq!(Key::decode_at(&bytes), Some((epoch, key.clone())));
                assert_eq!(Key::account(&bytes), Some(7));
            }
        }
        assert_eq!(Key::decode_at(&Key::Fence(7, 3).encode()), Some((3, Key::Fence(7, 3))));
        assert_eq!(Key::account(&Key::Node(7).encode()), None);
        let explicit_epoch_zero =
            [&[EPOCH_KEY_KIND][..], &7u64.to_be_bytes(), &0u64.to_be_bytes(), &[1]].concat();
        assert_eq!(Key::decode_at(&explicit_epoch_zero), None, "epoch 0 has only one encoding");
    }
}
