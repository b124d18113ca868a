//! The limit on the accounts that tenants create.
//!
//! A created account counts against its *sponsor* until it is deleted, even after it has left the
//! organization. The accounts that it creates in turn have the same sponsor, unless an operator has
//! given it a limit of its own. A tenant therefore gains nothing by removing accounts, or by
//! creating more organizations.
//!
//! A closed account still counts while it has orphaned buckets, because they occupy a store.

use imbl::{OrdMap, OrdSet};
use tidegate_base::{AccountId, Tenancy};

use crate::{
    DirectoryState,
    record::{
        AccountPlacement,
        organization::{ACCOUNT_LIMIT_DEFAULT, ACCOUNT_LIMIT_DEVELOPMENT},
    },
};

/// The limit that applies when an account calls `CreateAccount`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountQuota {
    /// The account whose limit applies: the account itself, or the sponsor that it was created for.
    pub sponsor: u64,
    /// The maximum of `used`. It is 0 if the sponsor has been deleted.
    pub limit: u32,
    /// The number of accounts that were created for the sponsor and are open or can be reopened.
    pub used: u32,
}

/// An index of the accounts that have a sponsor.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SponsoredAccounts {
    /// Sponsor, closing time and account. The time is 0 for an open or suspended account, and
    /// `u64::MAX` for one that is being deleted.
    by_sponsor: OrdSet<(u64, u64, u64)>,
    /// Each account's entry in `by_sponsor`.
    entries: OrdMap<u64, (u64, u64, u64)>,
    /// The accounts that an account other than their sponsor created.
    indirect: OrdSet<u64>,
}

impl SponsoredAccounts {
    pub(crate) fn set(&mut self, account: u64, placement: Option<&AccountPlacement>) {
        if let Some(old) = self.entries.remove(&account) {
            self.by_sponsor.remove(&old);
            self.indirect.remove(&account);
        }
        if let Some(new) = placement.filter(|placement| placement.sponsor.is_some()) {
            let is_being_deleted = new.closing && new.closed == 0 && !new.is_suspended();
            let closed = if is_being_deleted { u64::MAX } else { new.closed };
            let entry = (new.sponsor(), closed, account);
            self.by_sponsor.insert(entry);
            self.entries.insert(account, entry);
            if ![0, new.sponsor()].contains(&new.creator_account) {
                self.indirect.insert(account);
            }
        }
    }

    /// Counts the sponsor's accounts that are being closed, or were closed at `time` or later.
    /// If `manager` is the sponsor, only the accounts that it created count, so that a former
    /// member cannot use up its closures.
    pub(crate) fn closed_since(&self, sponsor: u64, manager: u64, time: u64) -> usize {
        let all = self.by_sponsor.range((sponsor, time.max(1), 0)..=(sponsor, u64::MAX, u64::MAX));
        all.filter(|(_, _, account)| manager != sponsor || !self.indirect.contains(account)).count()
    }

    fn count(&self, sponsor: u64, from: u64, to: u64) -> u32 {
        let count = self.by_sponsor.range((sponsor, from, 0)..=(sponsor, to, u64::MAX)).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}

impl DirectoryState {
    /// Returns the limit of a sponsor for which no operator has set one.
    pub fn default_account_limit(&self) -> u32 {
        if self.cluster().is_some_and(|cluster| cluster.development) {
            ACCOUNT_LIMIT_DEVELOPMENT
        } else {
            ACCOUNT_LIMIT_DEFAULT
        }
    }

    /// Returns the tenant whose limits apply to `account`. A closed account stays with its sponsor,
    /// because what it has stored still takes space.
    pub fn tenancy(&self, account: u64) -> Tenancy {
        let entry = self.sponsored.entries.get(&account).filter(|_| !self.is_detached(account));
        Tenancy {
            account,
            sponsor: entry.map_or(account, |entry| entry.0),
            is_operator: self.cluster().is_some_and(|cluster| cluster.operator == account),
        }
    }

    /// Returns true if an operator has made a created account a tenant of its own. A limit of 0
    /// only restricts an account, unless it is a sponsor already.
    fn is_detached(&self, account: u64) -> bool {
        let members = (account, 0, 0)..=(account, u64::MAX, u64::MAX);
        match self.accounts.get(&account).and_then(|a| a.account_limit) {
            None => false,
            Some(0) => self.sponsored.by_sponsor.range(members).next().is_some(),
            Some(_) => true,
        }
    }

    /// Returns the tenancy of each account that an organization has created, even if it is closed.
    pub fn created_accounts(&self) -> impl Iterator<Item = Tenancy> {
        self.sponsored.entries.keys().map(|account| self.tenancy(*account))
    }

    /// Counts the sponsor's closed accounts that still have buckets. They count against the limit
    /// in addition to [`AccountQuota::used`].
    pub(crate) fn accounts_with_orphans(&self, sponsor: u64) -> usize {
        let closed =
            self.sponsored.by_sponsor.range((sponsor, 1, 0)..=(sponsor, u64::MAX, u64::MAX));
        closed.filter(|(_, _, account)| self.registry.has_orphans(*account)).count()
    }

    /// Returns the limit on the accounts that `account` can create, and its usage.
    pub fn account_quota(&self, account: AccountId) -> AccountQuota {
        let without_limit = self.account(account).filter(|a| a.account_limit.is_none());
        let sponsor = without_limit.and_then(|a| a.sponsor).unwrap_or_else(|| account.as_u64());
        let default = self.default_account_limit();
        let limit = self.accounts.get(&sponsor).map_or(0, |a| a.account_limit.unwrap_or(default));
        AccountQuota { sponsor, limit, used: self.sponsored.count(sponsor, 0, 0) }
    }
}
