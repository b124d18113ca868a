//! Commands that reserve, activate and close accounts, and reserve their aliases.
//!
//! To close an account, the directory closes it, its Raft group erases it, and the directory then
//! removes it.

use tidegate_base::AccountId;

use super::{ApplyToDirectory, DirectoryContext};
use crate::{
    Key, Rejection, RejectionKind, Reply,
    command::{account::ApplyResult, group::Changes},
    record::{AccountPlacement, EmailOwner},
    validate,
};

/// Valid AWS partitions. Empty means `aws`.
const PARTITIONS: [&str; 4] = ["", "aws", "aws-cn", "aws-us-gov"];

messages! {
    /// Reserves an account ID and email address in the directory.
    ReserveAccount {
        /// Placement of the account, which is not yet active.
        placement: Option<AccountPlacement> = (message, optional, tag = "1");
    }

    /// Marks an account as active after its Raft group has created it.
    ActivateAccount {
        account: u64 = (uint64, tag = "1");
    }

    /// Reserves an alias for an account in the directory.
    ReserveAlias {
        alias: String = (string, tag = "1");
        account: u64 = (uint64, tag = "2");
    }

    /// Releases an account's alias reservations, unless they were renewed in the meantime.
    ReleaseAlias {
        /// Alias to release, or empty to release all except `keep`.
        alias: String = (string, tag = "1");
        account: u64 = (uint64, tag = "2");
        /// Only reservations made at or before this directory log index are released.
        up_to: u64 = (uint64, tag = "3");
        /// Alias to keep when releasing all, or empty to keep none.
        keep: String = (string, tag = "4");
    }

    /// Closes an account, after which its credentials are no longer accepted. Followed by
    /// `EraseAccount` and [`ForgetAccount`].
    CloseAccount {
        account: u64 = (uint64, tag = "1");
    }

    /// Removes a closed and erased account from the directory, along with its email address and
    /// reserved access key IDs.
    ForgetAccount {
        account: u64 = (uint64, tag = "1");
    }
}

pub(super) fn reserve(time: u64, placement: &AccountPlacement, changes: &mut Changes) {
    let placement = AccountPlacement { created: time, ..placement.clone() };
    changes.put(
        Key::Email(placement.email.to_ascii_lowercase()),
        &EmailOwner { account: placement.account },
    );
    changes.put(Key::AccountPlacement(placement.account), &placement);
}

impl ApplyToDirectory for ReserveAlias {
    /// Reserves an alias. Aliases are unique across the cluster.
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        validate::alias(&self.alias)?;
        cx.directory.require_account(self.account)?;
        if cx
            .directory
            .aliases
            .get(self.alias.as_str())
            .is_some_and(|(owner, _)| *owner != self.account)
        {
            let message = format!("The account alias {} already exists.", self.alias);
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        cx.changes.put(Key::Alias(self.alias.clone()), &EmailOwner { account: self.account });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ReserveAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let requested = self
            .placement
            .as_ref()
            .ok_or_else(|| Rejection::invalid("The account definition is missing."))?;
        let well_formed = requested.email.len() <= 254
            && requested.email.split_once('@').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
        if !well_formed || requested.email.contains('\0') {
            return Err(Rejection::invalid("A valid email address is required for the root user."));
        }
        let is_name_valid = !requested.name.is_empty() && requested.name.chars().count() <= 50;
        if !is_name_valid {
            return Err(Rejection::invalid("The account name must be 1 to 50 characters long."));
        }
        let id = AccountId::from_u64(requested.account)
            .map_err(|e| Rejection::invalid(e.to_string()))?;
        if cx.directory.accounts.contains_key(&requested.account) {
            return Err(Rejection::exists("Account", &id.to_string()));
        }
        if cx.directory.closed.contains(&requested.account) {
            let message =
                format!("The account ID {id} belonged to a closed account and cannot be reused.");
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        if cx.directory.is_encoded_in_reserved_key(requested.account) {
            let message =
                format!("The account ID {id} is encoded in an access key ID of another account.");
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        if !PARTITIONS.contains(&requested.partition.as_str()) {
            let message = format!(
                "`{}` is not a valid partition. Use aws, aws-cn or aws-us-gov.",
                requested.partition
            );
            return Err(Rejection::invalid(message));
        }
        if cx.directory.emails.contains_key(requested.email.to_ascii_lowercase().as_str()) {
            let message =
                format!("The email address {} belongs to another account.", requested.email);
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        let group = cx
            .directory
            .group_for(requested.account)
            .ok_or_else(|| Rejection::invalid("The cluster has no Raft group for accounts."))?;
        let placement = AccountPlacement { group: group.0, active: false, ..requested.clone() };
        reserve(cx.time, &placement, &mut cx.changes);
        Ok(Reply::AccountPlacement(AccountPlacement { created: cx.time, ..placement }))
    }

    fn clear_generated(&mut self) {
        if let Some(placement) = self.placement.as_mut() {
            placement.root_key = None;
            placement.account = 0;
            placement.group = 0;
        }
    }
}

impl ApplyToDirectory for ActivateAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let account = cx.directory.require_account(self.account)?;
        let account = AccountPlacement { active: true, root_key: None, ..account.clone() };
        cx.changes.put(Key::AccountPlacement(self.account), &account);
        Ok(Reply::AccountPlacement(account))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ReleaseAlias {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let should_release = |alias: &str, (account, reserved_at): &(u64, u64)| {
            let is_selected =
                if self.alias.is_empty() { alias != self.keep } else { alias == self.alias };
            is_selected && *account == self.account && *reserved_at <= self.up_to
        };
        for (alias, _) in cx.directory.aliases.iter().filter(|(a, owner)| should_release(a, owner))
        {
            cx.changes.delete(Key::Alias(alias.to_string()));
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for CloseAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let account = self.account;
        let placement = cx.directory.require_account(account)?;
        if cx.directory.cluster().is_some_and(|cluster| cluster.operator == account) {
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
        cx.release_resources(account);
        let placement = AccountPlacement { closing: true, ..placement.clone() };
        cx.changes.put(Key::AccountPlacement(account), &placement);
        Ok(Reply::AccountPlacement(placement))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ForgetAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let account = self.account;
        let placement = cx.directory.require_account(account)?;
        if !placement.closing {
            return Err(Rejection::conflict("must close the account first"));
        }
        cx.changes.delete(Key::Email(placement.email.to_ascii_lowercase()));
        for (alias, _) in cx.directory.aliases.iter().filter(|(_, (owner, _))| *owner == account) {
            cx.changes.delete(Key::Alias(alias.to_string()));
        }
        for id in cx.directory.keys_of(account) {
            cx.changes.delete(Key::CustomKeyId(id.to_owned()));
        }
        // Keep a marker so that the ID is never reused. Old credentials must not become valid in a
        // new account.
        let closed = AccountPlacement {
            account,
            group: placement.group,
            closing: true,
            closed: cx.time.max(1),
            ..AccountPlacement::default()
        };
        cx.changes.put(Key::AccountPlacement(account), &closed);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl DirectoryContext<'_> {
    /// Removes all registrations of an account.
    fn release_resources(&mut self, owner: u64) {
        for (key, _) in self.directory.registry.by_owner.get(&owner).into_iter().flatten() {
            self.changes.delete(Key::Registration(key.to_string()));
        }
    }
}
