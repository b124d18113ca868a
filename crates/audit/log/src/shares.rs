//! Divides `audit.bytes_max` among the tenants, and each tenant's part among its accounts.
//!
//! Usage is what the archive stores, whichever node wrote it, so a restart or another node gives no
//! new allowance. In each [`Pool`], a tenant may use three quarters of what the others have left,
//! and always an equal part of a guaranteed amount. The largest tenant therefore stops first, and
//! no number of tenants can take a small one's room. See
//! `docs/adr/0033-bound-and-back-up-the-audit-log.md`.

use core::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_archive::Usage;
use tidegate_audit::Pool;
use tidegate_base::Tenancy;

/// Maximum number of allowances that a node reports as low or exhausted.
pub(crate) const STRAINED_MAX: usize = 4_096;
/// Beyond this many entries, only accounts that exist are tracked. A compromised node can name any.
const UNCHECKED_ENTRIES_MAX: usize = 65_536;

/// For each pool, the percentages of the limit that tenants compete for and that are guaranteed.
const POOLS: [(Pool, u64, u64); 10] = [
    (Pool::Share, 66, 8),
    (Pool::Rejected, 3, 1),
    (Pool::SignIn, 1, 1),
    (Pool::Lockout, 1, 1),
    (Pool::Anonymous, 1, 1),
    (Pool::Public, 1, 1),
    (Pool::Reserve, 2, 2),
    (Pool::Operator, 6, 0),
    (Pool::Reports, 1, 1),
    (Pool::Summaries, 2, 0),
];

/// How much of an allowance is left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Room {
    #[default]
    Ample,
    /// At most a quarter.
    Low,
    Exhausted,
}

/// An account's usage and limit in one pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// The pool.
    pub pool: Pool,
    /// The account.
    pub account: u64,
    /// The bytes in use.
    pub bytes: u64,
    /// The most that the account may use while the other accounts' usage stays the same.
    pub limit_bytes: u64,
}

impl Allowance {
    pub(crate) fn room(self) -> Room {
        match self.limit_bytes.saturating_sub(self.bytes) {
            0 => Room::Exhausted,
            left if left <= self.limit_bytes / 4 => Room::Low,
            _ => Room::Ample,
        }
    }
}

/// The properties of a change or a session that can entitle it to a reserve.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub struct Purpose {
    /// The caller is a root user or can grant permissions.
    pub is_administrator: bool,
    /// The caller is in the operator's account, and administers it or the cluster.
    pub is_operator: bool,
    /// The request revokes access.
    pub is_revocation: bool,
    /// The request issues credentials.
    pub is_session: bool,
}

/// The space that is divided.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capacity {
    pub(crate) limit: u64,
    /// The archive's actual size.
    pub(crate) size: u64,
    pub(crate) tenants: u64,
    /// False on a window that still has room. What it stores says nothing about the full log.
    pub(crate) is_binding: bool,
}

/// Bytes by pool and account, with the sums of each sponsor's members.
#[derive(Debug, Default)]
struct Ledger {
    accounts: BTreeMap<(Pool, u64), u64>,
    members: BTreeMap<(Pool, u64), u64>,
}

impl Ledger {
    fn of(&self, pool: Pool, account: u64) -> u64 {
        self.accounts.get(&(pool, account)).copied().unwrap_or(0)
    }

    fn of_members(&self, pool: Pool, sponsor: u64) -> u64 {
        self.members.get(&(pool, sponsor)).copied().unwrap_or(0)
    }

    /// Sets an account's bytes, and returns the previous value.
    fn set(&mut self, pool: Pool, tenancy: Tenancy, bytes: u64) -> u64 {
        let key = (pool, tenancy.account);
        let old =
            if bytes == 0 { self.accounts.remove(&key) } else { self.accounts.insert(key, bytes) };
        let old = old.unwrap_or(0);
        if tenancy.is_member() && old != bytes {
            let sum = self.members.entry((pool, tenancy.sponsor)).or_default();
            *sum = (*sum + bytes).saturating_sub(old);
        }
        old
    }
}

/// Returns the part of `space` that one user of it can take when `others` is in use.
fn most_of(space: u64, others: u64) -> u64 {
    space.saturating_sub(others) / 4 * 3
}

/// Every account's usage of the log.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    capacity: Capacity,
    /// The sponsor of each member, including the closed ones.
    sponsors: BTreeMap<u64, u64>,
    stored: Ledger,
    /// The version of the archive's usage that `stored` reflects.
    version: u64,
    /// The size of the events that are not in `stored` yet.
    pending: Ledger,
    /// The part of `pending` that is held for requests in progress.
    held: BTreeMap<(Pool, u64), u64>,
    /// The part of `pending` that the writer has taken.
    flushing: BTreeMap<(Pool, u64), u64>,
    /// On a window: the strained allowances of a voter that keeps the full log.
    at_voter: BTreeMap<(Pool, u64), Room>,
    /// The result of [`Self::strained`], unless the usage has changed since.
    strained: Option<Vec<Allowance>>,
}

impl Shares {
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Returns the tenant that pays for `account`. The operator's reserve is a pool of its own.
    pub(crate) fn tenancy(&self, account: u64) -> Tenancy {
        let sponsor = self.sponsors.get(&account).copied().unwrap_or(account);
        Tenancy { account, sponsor, is_operator: false }
    }

    /// Moves an account and its usage to a tenant.
    pub(crate) fn assign(&mut self, new: Tenancy) {
        let old = self.tenancy(new.account);
        if old.sponsor == new.sponsor {
            return;
        }
        self.sponsors.insert(new.account, new.sponsor);
        self.strained = None;
        for ledger in [&mut self.stored, &mut self.pending] {
            for (pool, ..) in POOLS {
                let bytes = ledger.set(pool, old, 0);
                ledger.set(pool, new, bytes);
            }
        }
    }

    /// Applies the archive's changes.
    pub(crate) fn update(
        &mut self,
        capacity: Capacity,
        changes: &[Usage],
        exists: impl Fn(u64) -> bool,
    ) {
        if self.capacity != capacity || !changes.is_empty() {
            self.strained = None;
        }
        self.capacity = capacity;
        for &Usage { version, pool, account, bytes } in changes {
            // The writer and a pull can read the same changes.
            if version <= self.version {
                continue;
            }
            self.version = version;
            let is_tracked = self.stored.accounts.len() < UNCHECKED_ENTRIES_MAX
                || account == Usage::ALL_ACCOUNTS
                || self.sponsors.contains_key(&account)
                || exists(account);
            self.stored.set(pool, self.tenancy(account), if is_tracked { bytes } else { 0 });
        }
    }

    /// Counts an event from the time that it is queued.
    pub(crate) fn add_pending(&mut self, pool: Pool, account: u64, bytes: usize) {
        for account in [account, Usage::ALL_ACCOUNTS] {
            let sum = self.pending.of(pool, account) + bytes as u64;
            self.pending.set(pool, self.tenancy(account), sum);
        }
    }

    /// Counts an event that is not queued yet, until [`Self::release`] is called.
    pub(crate) fn hold(&mut self, pool: Pool, account: u64, bytes: usize) {
        self.add_pending(pool, account, bytes);
        for account in [account, Usage::ALL_ACCOUNTS] {
            *self.held.entry((pool, account)).or_default() += bytes as u64;
        }
    }

    /// Undoes [`Self::hold`].
    pub(crate) fn release(&mut self, pool: Pool, account: u64, bytes: usize) {
        let bytes = bytes as u64;
        for account in [account, Usage::ALL_ACCOUNTS] {
            let held = self.held.remove(&(pool, account)).unwrap_or(0);
            if held > bytes {
                self.held.insert((pool, account), held - bytes);
            }
            let rest = self.pending.of(pool, account).saturating_sub(bytes);
            self.pending.set(pool, self.tenancy(account), rest);
        }
    }

    /// Notes that the writer has taken all queued events.
    pub(crate) fn start_flush(&mut self) {
        self.flushing.clone_from(&self.pending.accounts);
        for (key, bytes) in &mut self.flushing {
            *bytes = bytes.saturating_sub(self.held.get(key).copied().unwrap_or(0));
        }
    }

    /// Forgets the events that the writer has taken, once the archive's usage includes them. Those
    /// that were queued during the write still count.
    pub(crate) fn finish_flush(&mut self) {
        for ((pool, account), flushed) in core::mem::take(&mut self.flushing) {
            let rest = self.pending.of(pool, account).saturating_sub(flushed);
            self.pending.set(pool, self.tenancy(account), rest);
        }
    }

    /// Replaces what a voter has reported.
    pub(crate) fn follow_voter(&mut self, strained: impl Iterator<Item = Allowance>) {
        let strained = strained.take(STRAINED_MAX);
        self.at_voter = strained.map(|found| ((found.pool, found.account), found.room())).collect();
    }

    /// Returns an account's allowance. With `pending`, it includes the queued events.
    pub(crate) fn allowance(&self, pool: Pool, account: u64, pending: bool) -> Allowance {
        let Capacity { limit, size, tenants, .. } = self.capacity;
        let stored = |pool, account| self.stored.of(pool, account);
        let none = Ledger::default();
        let queued = if pending { &self.pending } else { &none };
        let total = if pool == Pool::Share {
            // The actual size corrects any error in the estimates.
            let others = POOLS.iter().filter(|row| row.0 != pool);
            size.saturating_sub(others.map(|row| stored(row.0, Usage::ALL_ACCOUNTS)).sum())
        } else {
            stored(pool, Usage::ALL_ACCOUNTS)
        };
        let total = total + queued.of(pool, Usage::ALL_ACCOUNTS);
        let tenancy = self.tenancy(account);
        let [bytes, sponsor] =
            [account, tenancy.sponsor].map(|id| stored(pool, id) + queued.of(pool, id));
        let members = self.stored.of_members(pool, tenancy.sponsor)
            + queued.of_members(pool, tenancy.sponsor);
        let (_, common, guaranteed) =
            POOLS.into_iter().find(|row| row.0 == pool).unwrap_or_default();
        let (common, guaranteed) =
            (limit / 100 * common, limit / 100 * guaranteed / tenants.max(1));
        let neighbors = total.saturating_sub(sponsor + members);
        let tenant_limit = most_of(common, neighbors).max(guaranteed);
        let limit_bytes = if tenancy.is_member() {
            most_of(most_of(tenant_limit, sponsor), members.saturating_sub(bytes))
        } else {
            // The tenant's limit can shrink below what its members have already stored. The sponsor
            // then keeps its quarter, as far as the pool has room for it.
            let reserve = (tenant_limit / 4).min(most_of(common, neighbors + members));
            tenant_limit.saturating_sub(members).max(reserve).max(guaranteed / 4)
        };
        Allowance { pool, account, bytes, limit_bytes }
    }

    pub(crate) fn room(&self, pool: Pool, account: u64) -> Room {
        let at_voter = self.at_voter.get(&(pool, account)).copied().unwrap_or_default();
        let here = self.capacity.is_binding.then(|| self.allowance(pool, account, true).room());
        here.unwrap_or_default().max(at_voter)
    }

    /// Returns the allowances that are low or exhausted on this node, largest first.
    pub(crate) fn strained(&mut self) -> Vec<Allowance> {
        let strained = self.strained.take().unwrap_or_else(|| {
            let keys = self.stored.accounts.keys().filter(|key| key.1 != Usage::ALL_ACCOUNTS);
            let all = keys.map(|&(pool, account)| self.allowance(pool, account, false));
            let mut strained: Vec<_> = all
                .filter(|found| self.capacity.is_binding && found.room() != Room::Ample)
                .collect();
            strained.sort_by_key(|found| Reverse(found.bytes));
            strained.truncate(STRAINED_MAX);
            strained
        });
        self.strained.insert(strained).clone()
    }

    /// Returns the fraction in use of the log or of the largest share, whichever is higher.
    #[expect(clippy::cast_precision_loss, reason = "an approximate ratio")]
    pub(crate) fn used_ratio(&self, is_open: impl Fn(u64) -> bool) -> f64 {
        let ratio = |bytes: u64, limit: u64| bytes as f64 / limit.max(1) as f64;
        let mut largest = (0, 0);
        for (&(_, account), &bytes) in
            self.stored.accounts.range((Pool::Share, 1)..=(Pool::Share, u64::MAX))
        {
            if bytes > largest.1 && is_open(account) {
                largest = (account, bytes);
            }
        }
        let share = ratio(largest.1, self.allowance(Pool::Share, largest.0, false).limit_bytes);
        share.max(ratio(self.capacity.size, self.capacity.limit))
    }

    /// Returns the reserve that pays for a request when its account's share cannot.
    pub(crate) fn reserve_for(&self, account: u64, purpose: Purpose) -> Option<Pool> {
        let Purpose { is_administrator, is_operator, is_revocation, is_session } = purpose;
        if is_operator && self.room(Pool::Operator, account) != Room::Exhausted {
            return Some(Pool::Operator);
        }
        let is_entitled = match self.room(Pool::Reserve, account) {
            // An administrator may need to sign in first.
            Room::Ample => is_revocation || (is_administrator && is_session),
            // A stolen key that can manage only itself must not be able to take the rest.
            Room::Low => is_revocation && is_administrator,
            Room::Exhausted => is_revocation && is_administrator && is_operator,
        };
        is_entitled.then_some(Pool::Reserve)
    }
}

#[cfg(test)]
mod tests;
