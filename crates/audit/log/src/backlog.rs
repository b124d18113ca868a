//! Events waiting for the writer, and the quotas that bound them.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher as _},
};

use prost::Message as _;
use tidegate_audit::{Event, Identity};

/// Milliseconds in a day.
pub const DAY_MILLIS: u64 = 86_400_000;

/// Backlog size at which requests wait for the writer.
const BACKPRESSURE_BYTES: usize = 4 << 20;
/// Maximum backlog size. The second half is reserved for vital events.
const BYTES_MAX: usize = 64 << 20;

/// Approximate size of an event in its block's index.
pub(crate) const INDEX_BYTES: usize = 256;
/// Requests in flight may overdraw a bucket by half of what it refills in this time.
const DEBT_MILLIS: u64 = 3_600_000;
/// A principal's large reserve is this fraction (1/n) of its account's budget.
const LARGE_RESERVE_FRACTION: u64 = 128;
/// A principal's small reserve is this fraction (1/n) of its account's budget.
const SMALL_RESERVE_FRACTION: u64 = 8_192;
/// The smallest reserve. It is enough to list and disable a few access keys.
const RESERVE_BYTES_MIN: u64 = 32 << 10;

/// A token bucket of bytes per owner. An empty bucket refills in one day.
#[derive(Debug)]
pub(crate) struct Budget {
    bytes_max: u64,
    /// The time at which each bucket is full again, in microseconds since the Unix epoch.
    full_at: BTreeMap<u64, u64>,
}

impl Budget {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, full_at: BTreeMap::new() }
    }

    /// `now` is in milliseconds.
    pub(crate) fn has_room(&self, owner: u64, now: u64) -> bool {
        // A time beyond the maximum debt was recorded under a wrong clock.
        let empty = now + DAY_MILLIS..=now + DAY_MILLIS + DEBT_MILLIS;
        self.full_at.get(&owner).is_none_or(|full_at| !empty.contains(&(full_at / 1_000)))
    }

    pub(crate) fn spend(&mut self, owner: u64, bytes: usize, now: u64) {
        let cost = (bytes as u64).saturating_mul(DAY_MILLIS * 1_000) / self.bytes_max;
        let (full_at, last) =
            (self.full_at.entry(owner).or_default(), (now + DAY_MILLIS + DEBT_MILLIS) * 1_000);
        let from = if (now * 1_000..=last).contains(full_at) { *full_at } else { now * 1_000 };
        *full_at = from.saturating_add(cost).min(last - DEBT_MILLIS * 500);
    }

    /// Forgets the owners whose buckets are full.
    fn sweep(&mut self, now: u64) {
        self.full_at.retain(|_, full_at| *full_at / 1_000 > now);
    }
}

/// An allowance for each principal of an account.
#[derive(Debug)]
struct Reserve {
    principals: Budget,
    /// The sum of the allowances that an account has used. An account can create any number of
    /// principals.
    totals: Budget,
}

impl Reserve {
    /// The root user is exempt from the total, which the other principals can spend together.
    fn has_room(&self, Payer { account, reserve, is_root, time, .. }: Payer) -> bool {
        self.principals.has_room(reserve, time) && (is_root || self.totals.has_room(account, time))
    }
}

/// A budget that an account's principals share. Once it is spent, each draws on reserves of its
/// own, so that a flood by some does not lock out the others.
#[derive(Debug)]
struct SharedBudget {
    accounts: Budget,
    /// A large reserve, which a few flooding principals cannot take from the others, and then a
    /// small one, which thousands cannot.
    reserves: [Reserve; 2],
}

impl SharedBudget {
    fn new(bytes_max: u64) -> Self {
        let reserve = |each: u64, total: u64| Reserve {
            principals: Budget::new(each.max(1)),
            totals: Budget::new(total.max(1)),
        };
        let small = (bytes_max / SMALL_RESERVE_FRACTION).max(RESERVE_BYTES_MIN);
        Self {
            accounts: Budget::new(bytes_max),
            reserves: [
                reserve(bytes_max / LARGE_RESERVE_FRACTION, bytes_max / 4),
                reserve(small, bytes_max / 2),
            ],
        }
    }

    fn has_room(&self, payer: Payer) -> bool {
        self.accounts.has_room(payer.account, payer.time)
            || self.reserves.iter().any(|reserve| reserve.has_room(payer))
    }

    fn spend(&mut self, payer: Payer, bytes: usize) {
        let Payer { account, time, .. } = payer;
        if self.accounts.has_room(account, time) {
            self.accounts.spend(account, bytes, time);
            return;
        }
        let [large, small] = &mut self.reserves;
        let reserve = if large.has_room(payer) { large } else { small };
        reserve.principals.spend(payer.reserve, bytes, time);
        reserve.totals.spend(account, bytes, time);
    }
}

/// The kind of budget that an event is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charge {
    /// A request that a policy allowed and that succeeded.
    Accepted,
    /// A request that any key can send: it was rejected, or needs no permission.
    Unprivileged,
    /// A data event.
    Decision,
}

/// The quota buckets that an event is charged to.
#[derive(Clone, Copy, Debug)]
pub struct Payer {
    account: u64,
    /// Key of the user or role.
    principal: u64,
    /// Key of the access key, session or external identity.
    credential: u64,
    /// Key of the caller's reserve.
    reserve: u64,
    is_root: bool,
    charge: Charge,
    /// Time of the event, in milliseconds since the Unix epoch.
    time: u64,
}

fn bucket_key(owner: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    owner.hash(&mut hasher);
    hasher.finish()
}

impl Payer {
    /// Returns the payer for an authenticated caller in `account`.
    pub fn new(account: u64, identity: &Identity, time: u64) -> Self {
        // A provider can assert any number of subjects, so they share a reserve.
        let owner = if identity.account == 0 { &*identity.provider } else { identity.principal() };
        Self {
            account,
            principal: bucket_key((account, identity.principal())),
            credential: bucket_key((account, &identity.principal_id, &identity.access_key)),
            reserve: bucket_key((account, &identity.kind, owner)),
            is_root: identity.kind == "Root",
            charge: Charge::Accepted,
            time,
        }
    }

    /// Returns the payer of a request that was rejected or needs no permission. Such requests have
    /// their own budget, which throttles only the credential that sent them.
    #[must_use]
    pub fn unprivileged(self) -> Self {
        Self { charge: Charge::Unprivileged, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Backlog {
    /// The events, encoded so that `bytes` measures their memory.
    events: Vec<Vec<u8>>,
    /// Size of `events` plus the events that the writer has taken but not yet written.
    bytes: usize,
    accepted: SharedBudget,
    /// Accepted requests, by user or role.
    principals: Budget,
    unprivileged: SharedBudget,
    /// Unprivileged requests, by credential.
    credentials: Budget,
    decisions: Budget,
    /// Requests that a gateway denied.
    denials: Reserve,
    /// Sign-in attempts; see [`Self::reserve_sign_in`].
    sign_ins: Budget,
    /// Requests throttled since the last alarm, by account.
    pub(crate) throttled: BTreeMap<u64, u64>,
    /// True while the disk has only its reserve left, or the archive is at its size limit.
    pub(crate) is_disk_low: bool,
    /// Events dropped since the last alarm, by account.
    pub(crate) dropped: BTreeMap<u64, u64>,
    /// Events dropped since the last block. They leave a gap in the sequence numbers.
    gap: u64,
}

impl Backlog {
    pub(crate) fn new(daily_bytes_max: u64) -> Self {
        Self {
            events: Vec::new(),
            bytes: 0,
            is_disk_low: false,
            dropped: BTreeMap::new(),
            throttled: BTreeMap::new(),
            gap: 0,
            accepted: SharedBudget::new(daily_bytes_max),
            // One caller cannot exhaust its account's quota.
            principals: Budget::new(daily_bytes_max / 2),
            unprivileged: SharedBudget::new(daily_bytes_max / 2),
            credentials: Budget::new(daily_bytes_max / 4),
            decisions: Budget::new(daily_bytes_max),
            denials: Reserve {
                principals: Budget::new(daily_bytes_max.div_ceil(LARGE_RESERVE_FRACTION)),
                totals: Budget::new(daily_bytes_max.div_ceil(4)),
            },
            sign_ins: Budget::new(daily_bytes_max.div_ceil(64)),
        }
    }

    /// Returns `false` if the request must be throttled because its caller or account is over
    /// quota. The root user and quarantines are exempt from the account quota, so that they can
    /// stop a flood. An unprivileged `payer` also needs room in that budget.
    pub(crate) fn admits(&mut self, payer: Payer, identity: &Identity, operation: &str) -> bool {
        let Payer { account, principal, credential, charge, time, .. } = payer;
        let is_exempt = identity.kind == "Root" || operation == "Quarantine";
        let admits = self.principals.has_room(principal, time)
            && self.credentials.has_room(credential, time)
            && (is_exempt || self.accepted.has_room(payer))
            && (charge != Charge::Unprivileged || self.unprivileged.has_room(payer));
        if !admits {
            *self.throttled.entry(account).or_default() += 1;
        }
        admits
    }

    /// Forgets the callers whose buckets are full.
    pub(crate) fn sweep(&mut self, now: u64) {
        self.principals.sweep(now);
        self.credentials.sweep(now);
        self.denials.principals.sweep(now);
        for reserve in self.accepted.reserves.iter_mut().chain(&mut self.unprivileged.reserves) {
            reserve.principals.sweep(now);
        }
    }

    /// Adds an encoded event without charging a budget.
    pub(crate) fn push_uncharged(&mut self, event: Vec<u8>) {
        self.bytes += event.len() + INDEX_BYTES;
        self.events.push(event);
    }

    /// Charges the event of a sign-in attempt to its budget. Returns `false` if there is no room.
    ///
    /// Each account has one budget for attempts that count toward a lockout, and one for identities
    /// that its providers have asserted. Anyone can cause the other attempts, which share a budget.
    pub(crate) fn reserve_sign_in(&mut self, event: &Event, is_counted: bool) -> bool {
        let owner = match &*event.identity.kind {
            "SAMLUser" | "WebIdentityUser" => bucket_key(event.account),
            _ if is_counted => event.account,
            _ => 0,
        };
        let bytes = event.encoded_len();
        let has_room = self.bytes < BACKPRESSURE_BYTES / 2
            && !self.is_disk_low
            && self.sign_ins.has_room(owner, event.time);
        if has_room {
            self.sign_ins.spend(owner, bytes, event.time);
        }
        has_room
    }

    /// Adds the event of a request that a gateway denied, or counts it as dropped.
    pub(crate) fn push_denial(&mut self, event: &Event) {
        let payer = Payer::new(event.account, &event.identity, event.time);
        if self.bytes >= BACKPRESSURE_BYTES / 2 || self.is_disk_low || !self.denials.has_room(payer)
        {
            *self.dropped.entry(payer.account).or_default() += 1;
            self.gap += 1;
            return;
        }
        let event = event.encode_to_vec();
        self.denials.principals.spend(payer.reserve, event.len(), payer.time);
        self.denials.totals.spend(payer.account, event.len(), payer.time);
        self.push_uncharged(event);
    }

    /// Adds an event. Events of changes, issued credentials and alarms are vital.
    pub(crate) fn push(&mut self, event: &Event, is_vital: bool) {
        let mut payer = Payer::new(event.account, &event.identity, event.time);
        if event.is_data {
            payer.charge = Charge::Decision;
        }
        self.push_encoded(event.encode_to_vec(), payer, is_vital);
    }

    /// Like [`Self::push`], for an encoded event.
    pub(crate) fn push_encoded(&mut self, event: Vec<u8>, payer: Payer, is_vital: bool) {
        let Payer { account, principal, credential, charge, time, .. } = payer;
        let is_within_budget = match charge {
            Charge::Accepted => true,
            Charge::Unprivileged => self.unprivileged.has_room(payer),
            Charge::Decision => self.decisions.has_room(account, time),
        };
        if charge == Charge::Unprivileged {
            self.credentials.spend(credential, event.len(), time);
        }
        let has_room = if is_vital {
            self.bytes < BYTES_MAX
        } else {
            self.bytes < BYTES_MAX / 2 && !self.is_disk_low && is_within_budget
        };
        if !has_room {
            *self.dropped.entry(account).or_default() += 1;
            self.gap += 1;
            return;
        }
        match charge {
            Charge::Decision => self.decisions.spend(account, event.len(), time),
            Charge::Unprivileged if is_within_budget => self.unprivileged.spend(payer, event.len()),
            // A permitted change that its Raft group rejected is recorded even beyond that budget.
            Charge::Accepted | Charge::Unprivileged => {
                self.accepted.spend(payer, event.len());
                self.principals.spend(principal, event.len(), time);
            }
        }
        self.push_uncharged(event);
    }

    pub(crate) fn needs_backpressure(&self) -> bool {
        self.bytes >= BACKPRESSURE_BYTES
    }

    /// Takes the events. Also returns the gap before them and the size to pass to
    /// [`Self::mark_written`].
    pub(crate) fn take(&mut self) -> (Vec<Vec<u8>>, u64, usize) {
        (core::mem::take(&mut self.events), core::mem::take(&mut self.gap), self.bytes)
    }

    pub(crate) fn mark_written(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests;
