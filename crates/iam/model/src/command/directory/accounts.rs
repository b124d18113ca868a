//! Commands that reserve, activate and close accounts, and reserve their aliases.
//!
//! To close an account, the directory closes it, its Raft group erases it, and the directory then
//! removes it. An account that its organization closes is first suspended, and can be reopened.

use tidegate_base::AccountId;

use super::{ApplyToDirectory, DirectoryContext};
use crate::{
    Key, Rejection, Reply,
    command::{NewMember, account::ApplyResult, group::Changes},
    record::{
        AccountPlacement, EmailOwner,
        registered_resource::{ClaimState, Registration},
        sign_in::DAY_MILLIS,
    },
    validate,
};

/// Maximum length of an account's name, in characters.
pub(super) const ACCOUNT_NAME_MAX: usize = 50;
/// Valid AWS partitions. Empty means `aws`.
const PARTITIONS: [&str; 4] = ["", "aws", "aws-cn", "aws-us-gov"];
/// Time for which a closed member account can be reopened, as on AWS.
const SUSPENSION_MILLIS: u64 = 90 * DAY_MILLIS;

messages! {
    /// Reserves an account ID and email address in the directory.
    ReserveAccount {
        /// Placement of the account, which is not yet active.
        placement: Option<AccountPlacement> = (message, optional, tag = "1");
        /// Set if an organization creates the account. The reply is then `Reply::CreatedAccount`.
        member: Option<NewMember> = (message, optional, tag = "2");
        /// The home region of an account without `member`, or empty for the default. Apply version
        /// 1 ignores it.
        home_region: String = (string, tag = "3");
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

    /// Reopens a suspended account.
    ReopenAccount {
        account: u64 = (uint64, tag = "1");
    }

    /// Like [`CloseAccount`], but only if the account is suspended and can no longer be reopened.
    ExpireAccount {
        account: u64 = (uint64, tag = "1");
    }

    /// Removes a closed and erased account from the directory, along with its email address and
    /// reserved access key IDs.
    ForgetAccount {
        account: u64 = (uint64, tag = "1");
    }
}

pub(super) fn is_valid_email(email: &str) -> bool {
    email.len() <= 254
        && !email.contains('\0')
        && email.split_once('@').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty())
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
        if cx.directory.alias(&self.alias).is_some_and(|owner| owner != self.account) {
            let message = format!("The account alias {} already exists.", self.alias);
            return Err(Rejection::duplicate(message));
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
        if let Some(member) = &self.member {
            return member.apply(cx, requested);
        }
        let home = Some(self.home_region.as_str()).filter(|home| !home.is_empty());
        cx.reserve_account(requested, home).map(Reply::AccountPlacement)
    }

    fn clear_generated(&mut self) {
        if let Some(member) = self.member.as_mut() {
            member.creation_id.clear();
        }
        if let Some(placement) = self.placement.as_mut() {
            placement.root_key = None;
            placement.account = 0;
            placement.group = 0;
            placement.creators.clear();
            if let Some(role) = placement.access_role.as_mut() {
                role.id.clear();
            }
        }
    }
}

impl ApplyToDirectory for ActivateAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let account = cx.directory.require_account(self.account)?;
        let account =
            AccountPlacement { active: true, root_key: None, access_role: None, ..account.clone() };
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
        let placement = cx.require_closable(account)?;
        // A member stays under its policies until it has been erased.
        if let Some(organization) = cx.directory.organizations.of(account)
            && organization.management_account().as_u64() == account
        {
            cx.delete_organization(organization)?;
        }
        cx.close_resources(account);
        let placement =
            AccountPlacement { closing: true, reopenable_until: 0, ..placement.clone() };
        cx.changes.put(Key::AccountPlacement(account), &placement);
        Ok(Reply::AccountPlacement(placement))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ReopenAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let placement = cx.directory.require_account(self.account)?;
        if !placement.is_suspended() {
            return Err(Rejection::invalid(
                "Only an account that its organization has closed in the last 90 days can be \
                 reopened.",
            ));
        }
        cx.set_resource_states(self.account, ClaimState::Orphaned, ClaimState::Active);
        let placement =
            AccountPlacement { closing: false, reopenable_until: 0, ..placement.clone() };
        cx.changes.put(Key::AccountPlacement(self.account), &placement);
        Ok(Reply::AccountPlacement(placement))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ExpireAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let placement = cx.directory.require_account(self.account)?;
        if !placement.is_suspended() || cx.time < placement.reopenable_until {
            return Err(Rejection::conflict("must wait until the account cannot be reopened"));
        }
        CloseAccount { account: self.account }.apply(cx)
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ForgetAccount {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let account = self.account;
        let placement = cx.directory.require_account(account)?;
        if !placement.closing || placement.is_suspended() {
            return Err(Rejection::conflict("must close the account first"));
        }
        cx.leave_organization(account)?;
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
            sponsor: placement.sponsor,
            creator_account: placement.creator_account,
            ..AccountPlacement::default()
        };
        cx.changes.put(Key::AccountPlacement(account), &closed);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl<'a> DirectoryContext<'a> {
    fn require_closable(&self, account: u64) -> Result<&'a AccountPlacement, Rejection> {
        let placement = self.directory.require_account(account)?;
        if self.directory.cluster().is_some_and(|cluster| cluster.operator == account) {
            let message = "The operator account cannot be deleted, because it is required to \
                 create accounts.";
            return Err(Rejection::invalid(message));
        }
        if placement.previous != 0 || placement.requested_group != 0 {
            return Err(Rejection::conflict("must wait until the account migration has finished"));
        }
        if !placement.active {
            return Err(Rejection::conflict("must wait until the account has been created"));
        }
        Ok(placement)
    }

    /// Closes an account, but keeps it and its resource policies so that it can be reopened.
    pub(super) fn suspend_account(&mut self, account: u64) -> ApplyResult {
        let placement = AccountPlacement {
            closing: true,
            reopenable_until: self.time + SUSPENSION_MILLIS,
            ..self.require_closable(account)?.clone()
        };
        self.set_resource_states(account, ClaimState::Creating, ClaimState::Orphaned);
        self.changes.put(Key::AccountPlacement(account), &placement);
        Ok(Reply::AccountPlacement(placement))
    }

    /// Gives `state` to the owner's resources that have reached `at_least`.
    fn set_resource_states(&mut self, owner: u64, at_least: ClaimState, state: ClaimState) {
        for (key, resource) in self.directory.registry.by_owner.get(&owner).into_iter().flatten() {
            if resource.record().state() >= at_least {
                let record = Registration { state: state.into(), ..resource.record().clone() };
                self.changes.put(Key::Registration(key.to_string()), &record);
            }
        }
    }

    /// Validates and reserves a new account, and returns its placement.
    pub(super) fn reserve_account(
        &mut self,
        requested: &AccountPlacement,
        home: Option<&str>,
    ) -> Result<AccountPlacement, Rejection> {
        if !is_valid_email(&requested.email) {
            return Err(Rejection::invalid("A valid email address is required for the root user."));
        }
        let is_name_valid =
            !requested.name.is_empty() && requested.name.chars().count() <= ACCOUNT_NAME_MAX;
        if !is_name_valid {
            return Err(Rejection::invalid("The account name must be 1 to 50 characters long."));
        }
        if let Some(role) = &requested.access_role {
            validate::name("roleName", &role.name, 64)?;
        }
        let id = AccountId::from_u64(requested.account)
            .map_err(|e| Rejection::invalid(e.to_string()))?;
        if self.directory.accounts.contains_key(&requested.account) {
            return Err(Rejection::exists("Account", &id.to_string()));
        }
        if self.directory.closed.contains(&requested.account) {
            let message =
                format!("The account ID {id} belonged to a closed account and cannot be reused.");
            return Err(Rejection::duplicate(message));
        }
        if self.directory.is_encoded_in_reserved_key(requested.account) {
            let message =
                format!("The account ID {id} is encoded in an access key ID of another account.");
            return Err(Rejection::duplicate(message));
        }
        if !PARTITIONS.contains(&requested.partition.as_str()) {
            let message = format!(
                "`{}` is not a valid partition. Use aws, aws-cn or aws-us-gov.",
                requested.partition
            );
            return Err(Rejection::invalid(message));
        }
        if self.directory.email(&requested.email).is_some() {
            let message =
                format!("The email address {} belongs to another account.", requested.email);
            return Err(Rejection::duplicate(message));
        }
        let group = self.group_for_account(requested.account, home)?;
        let placement = AccountPlacement { group: group.0, active: false, ..requested.clone() };
        reserve(self.time, &placement, &mut self.changes);
        Ok(AccountPlacement { created: self.time, ..placement })
    }

    /// Orphans an account's buckets, and removes its other registrations.
    fn close_resources(&mut self, owner: u64) {
        for (key, resource) in self.directory.registry.by_owner.get(&owner).into_iter().flatten() {
            let key = Key::Registration(key.to_string());
            match resource.record().after_closure() {
                Some(record) => self.changes.put(key, &record),
                None => self.changes.delete(key),
            }
        }
    }
}
