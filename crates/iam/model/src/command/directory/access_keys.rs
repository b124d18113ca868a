//! Reservations of custom access key IDs.
//!
//! A generated ID encodes its account ([`ids::account_of_key`]), while a custom ID is reserved
//! here. Two rules keep IDs unique across accounts: a custom ID must not encode another existing
//! account, and an account cannot be created if another account's custom ID encodes it.

use tidegate_base::AccountId;

use super::{ApplyToDirectory, DirectoryContext};
use crate::{
    Key, Rejection, RejectionKind, Reply, command::account::ApplyResult, ids, record::KeyOwner,
};

/// Valid lengths of an access key ID, from the IAM service model.
const ID_LENGTHS: core::ops::RangeInclusive<usize> = 16..=128;

fn key_id_in_use(id: &str) -> Rejection {
    let message = format!("The access key ID {id} belongs to another account.");
    Rejection::new(RejectionKind::EntityAlreadyExists, message)
}

impl ApplyToDirectory for ReserveAccessKey {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let is_word_char = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
        if !ID_LENGTHS.contains(&self.id.len()) || !self.id.bytes().all(is_word_char) {
            let message =
                "An access key ID must consist of 16 to 128 letters, digits and underscores.";
            return Err(Rejection::invalid(message));
        }
        // This prefix identifies session keys, which are never looked up in the directory.
        if self.id.starts_with("ASIA") {
            return Err(Rejection::invalid(
                "Access key IDs that begin with ASIA are reserved for sessions.",
            ));
        }
        cx.directory.require_account(self.account)?;
        let encoded_account = ids::account_of_key(&self.id).map(AccountId::as_u64);
        let is_other_account =
            |number: u64| number != self.account && cx.directory.accounts.contains_key(&number);
        if cx.directory.reserved_keys.contains_key(self.id.as_str())
            || encoded_account.is_some_and(is_other_account)
        {
            return Err(key_id_in_use(&self.id));
        }
        cx.changes.put(Key::CustomKeyId(self.id.clone()), &KeyOwner { account: self.account });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Reserves an access key ID that does not encode its account, so that it is unique across
    /// accounts.
    ReserveAccessKey {
        account: u64 = (uint64, tag = "1");
        id: String = (string, tag = "2");
    }
}
