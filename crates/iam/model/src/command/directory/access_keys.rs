//! Reservations of custom access key IDs.
//!
//! A generated ID encodes its account ([`ids::account_of_key`]), while a custom ID is reserved
//! here. Two rules keep IDs unique across accounts: a custom ID must not encode another existing
//! account, and an account cannot be created if another account's custom ID encodes it.

use tidegate_base::AccountId;

use super::DirectoryState;
use crate::{
    Key, Reply,
    apply::Changes,
    command::ReserveAccessKey,
    ids,
    record::KeyOwner,
    rejection::{Rejection, RejectionKind},
};

/// Valid lengths of an access key ID, from the IAM service model.
const ID_LENGTHS: core::ops::RangeInclusive<usize> = 16..=128;

fn key_id_in_use(id: &str) -> Rejection {
    let message = format!("The access key ID {id} belongs to another account.");
    Rejection::new(RejectionKind::EntityAlreadyExists, message)
}

impl DirectoryState {
    /// Returns the account that reserved the access key ID or, if it is not reserved, the account
    /// that the ID encodes.
    pub fn account_of_key(&self, id: &str) -> Option<AccountId> {
        match self.reserved_keys.get(id) {
            Some(account) => AccountId::from_u64(*account).ok(),
            None => ids::account_of_key(id),
        }
    }

    /// Returns the IDs that an account has reserved, in order.
    pub(super) fn keys_of(&self, account: u64) -> impl Iterator<Item = &str> {
        self.reserved_keys.iter().filter(move |(_, owner)| **owner == account).map(|(id, _)| &**id)
    }

    /// Returns `true` if an ID reserved by another account encodes `account`.
    pub(super) fn is_encoded_in_reserved_key(&self, account: u64) -> bool {
        let encodes_account =
            |id: &str| ids::account_of_key(id).is_some_and(|a| a.as_u64() == account);
        self.reserved_keys.iter().any(|(id, owner)| *owner != account && encodes_account(id))
    }

    pub(super) fn reserve_access_key(
        &self,
        c: &ReserveAccessKey,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let is_word_char = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
        if !ID_LENGTHS.contains(&c.id.len()) || !c.id.bytes().all(is_word_char) {
            let message =
                "An access key ID must consist of 16 to 128 letters, digits and underscores.";
            return Err(Rejection::invalid(message));
        }
        // This prefix identifies session keys, which are never looked up in the directory.
        if c.id.starts_with("ASIA") {
            return Err(Rejection::invalid(
                "Access key IDs that begin with ASIA are reserved for sessions.",
            ));
        }
        if !self.accounts.contains_key(&c.account) {
            return Err(Rejection::no_such("account", &format!("{:012}", c.account)));
        }
        let encoded_account = ids::account_of_key(&c.id).map(AccountId::as_u64);
        let is_other_account =
            |number: u64| number != c.account && self.accounts.contains_key(&number);
        if self.reserved_keys.contains_key(c.id.as_str())
            || encoded_account.is_some_and(is_other_account)
        {
            return Err(key_id_in_use(&c.id));
        }
        changes.put(Key::CustomKeyId(c.id.clone()), &KeyOwner { account: c.account });
        Ok(Reply::Done(true))
    }
}
