//! Account closure. The directory closes the account, its Raft group erases it, and the directory
//! then removes it.

use super::DirectoryState;
use crate::{Key, Reply, apply::Changes, record::AccountPlacement, rejection::Rejection};

impl DirectoryState {
    fn require_account(&self, account: u64) -> Result<&AccountPlacement, Rejection> {
        let found = self.accounts.get(&account);
        found.map(|a| &**a).ok_or_else(|| Rejection::no_such("account", &format!("{account:012}")))
    }

    pub(super) fn close_account(
        &self,
        account: u64,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let placement = self.require_account(account)?;
        if self.cluster().is_some_and(|c| c.operator == account) {
            let message = "The operator account cannot be deleted, because it is required to \
                 create accounts.";
            return Err(Rejection::invalid(message));
        }
        if placement.previous != 0 {
            return Err(Rejection::conflict("must wait until the account migration has finished"));
        }
        if !placement.active {
            return Err(Rejection::conflict("must wait until the account has been created"));
        }
        self.release_resources(account, changes);
        let placement = AccountPlacement { closing: true, ..placement.clone() };
        changes.put(Key::AccountPlacement(account), &placement);
        Ok(Reply::AccountPlacement(placement))
    }

    pub(super) fn forget_account(
        &self,
        time: u64,
        account: u64,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let placement = self.require_account(account)?;
        if !placement.closing {
            return Err(Rejection::conflict("must close the account first"));
        }
        changes.delete(Key::Email(placement.email.to_ascii_lowercase()));
        for (alias, _) in self.aliases.iter().filter(|(_, (owner, _))| *owner == account) {
            changes.delete(Key::Alias(alias.to_string()));
        }
        for id in self.keys_of(account) {
            changes.delete(Key::CustomKeyId(id.to_owned()));
        }
        // Keep a marker so that the ID is never reused. Old credentials must not become valid in a
        // new account.
        let closed = AccountPlacement {
            account,
            group: placement.group,
            closing: true,
            closed: time.max(1),
            ..AccountPlacement::default()
        };
        changes.put(Key::AccountPlacement(account), &closed);
        Ok(Reply::Done(true))
    }
}
