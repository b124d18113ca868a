//! Reservations of custom access key IDs.
//!
//! A generated ID encodes its account ([`ids::account_of_key`]), while a custom ID is reserved
//! here. Two rules keep IDs unique across accounts: a custom ID must not encode another existing
//! account, and an account cannot be created if another account's custom ID encodes it.

use tidegate_base::AccountId;

use super::{ApplyToDirectory, DirectoryContext};
use crate::{Key, Rejection, Reply, command::account::ApplyResult, ids, record::KeyOwner};

fn key_id_in_use(id: &str) -> Rejection {
    Rejection::duplicate(format!("The access key ID {id} belongs to another account."))
}

impl ApplyToDirectory for ReserveAccessKey {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        ids::check_custom_key_id(&self.id).map_err(Rejection::invalid)?;
        cx.directory.require_account(self.account)?;
        let encoded_account = ids::account_of_key(&self.id).map(AccountId::as_u64);
        let is_other_account =
            |number: u64| number != self.account && cx.directory.accounts.contains_key(&number);
        match cx.directory.reserved_keys.get(self.id.as_str()) {
            Some(owner) if *owner == self.account => return Ok(Reply::Done(false)),
            None if !encoded_account.is_some_and(is_other_account) => {}
            _ => return Err(key_id_in_use(&self.id)),
        }
        cx.changes.put(Key::CustomKeyId(self.id.clone()), &KeyOwner { account: self.account });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Reserves an access key ID that does not encode its account, so that it is unique across
    /// accounts. The reservation lasts until the account is deleted.
    ReserveAccessKey {
        account: u64 = (uint64, tag = "1");
        id: String = (string, tag = "2");
    }
}
