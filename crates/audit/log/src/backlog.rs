//! Events waiting for the writer, and the quotas that bound them.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher as _},
    sync::Arc,
};

use prost::Message as _;
use tidegate_audit::{Event, Identity, Pool};
use tidegate_base::Tenancy;
use tokio::sync::Notify;

use crate::{
    shares::{Room, Shares},
    unrecorded::Unrecorded,
};

/// Milliseconds in a day.
pub const DAY_MILLIS: u64 = 86_400_000;

/// Backlog size at which requests wait for the writer.
const BACKPRESSURE_BYTES: usize = 4 << 20;
/// Maximum backlog size. The second half is reserved for vital events.
const BYTES_MAX: usize = 64 << 20;

/// Backlog size at which a batch of deferrable events is worth a commit.
const BATCH_BYTES: usize = 64 << 10;

/// Approximate size of an event in its block's index.
pub(crate) const INDEX_BYTES: usize = 256;
/// Requests in flight may overdraw a bucket by half of what it refills in this time.
const DEBT_MILLIS: u64 = 3_600_000;
/// A principal's large reserve is this fraction (1/n) of its tenant's budget.
const LARGE_RESERVE_FRACTION: u64 = 128;
/// A principal's small reserve is this fraction (1/n) of its tenant's budget.
const SMALL_RESERVE_FRACTION: u64 = 8_192;
/// The smallest reserve. It is enough to list and disable a few access keys.
const RESERVE_BYTES_MIN: u64 = 32 << 10;
/// The nominal size of a request that revokes access while its caller is throttled.
const REVOCATION_BYTES: usize = 1 << 10;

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

/// A token bucket per tenant, of which members get only a part.
#[derive(Debug)]
struct TenantBudget {
    tenants: Budget,
    /// All members together, by sponsor.
    members: Budget,
    each_member: Budget,
}

impl TenantBudget {
    fn new(bytes_max: u64) -> Self {
        let (together, each) = Tenancy::member_limits(bytes_max);
        Self {
            tenants: Budget::new(bytes_max),
            members: Budget::new(together),
            each_member: Budget::new(each),
        }
    }

    fn has_room(&self, tenancy: Tenancy, now: u64) -> bool {
        self.tenants.has_room(tenancy.sponsor, now)
            && (!tenancy.is_member()
                || (self.members.has_room(tenancy.sponsor, now)
                    && self.each_member.has_room(tenancy.account, now)))
    }

    fn spend(&mut self, tenancy: Tenancy, bytes: usize, now: u64) {
        if tenancy.is_member() {
            // A request that is exempt from the members' limit must not cost the sponsor its part.
            if !self.members.has_room(tenancy.sponsor, now) {
                return;
            }
            self.members.spend(tenancy.sponsor, bytes, now);
            self.each_member.spend(tenancy.account, bytes, now);
        }
        self.tenants.spend(tenancy.sponsor, bytes, now);
    }
}

/// An allowance for each principal of a tenant.
#[derive(Debug)]
struct Reserve {
    principals: Budget,
    /// The sum of the allowances that a tenant has used. A tenant can create any number of
    /// principals.
    totals: TenantBudget,
}

impl Reserve {
    /// The root user is exempt from the total, which the other principals can spend together.
    fn has_room(&self, tenancy: Tenancy, Payer { reserve, is_root, time, .. }: Payer) -> bool {
        self.principals.has_room(reserve, time) && (is_root || self.totals.has_room(tenancy, time))
    }
}

/// A budget that a tenant's principals share. Once it is spent, each draws on reserves of its
/// own, so that a flood by some does not lock out the others.
#[derive(Debug)]
struct SharedBudget {
    tenants: TenantBudget,
    /// A large reserve, which a few flooding principals cannot take from the others, and then a
    /// small one, which thousands cannot.
    reserves: [Reserve; 2],
}

impl SharedBudget {
    fn new(bytes_max: u64) -> Self {
        let reserve = |each: u64, total: u64| Reserve {
            principals: Budget::new(each.max(1)),
            totals: TenantBudget::new(total.max(1)),
        };
        let small = (bytes_max / SMALL_RESERVE_FRACTION).max(RESERVE_BYTES_MIN);
        Self {
            tenants: TenantBudget::new(bytes_max),
            reserves: [
                reserve(bytes_max / LARGE_RESERVE_FRACTION, bytes_max / 4),
                reserve(small, bytes_max / 2),
            ],
        }
    }

    fn has_room(&self, tenancy: Tenancy, payer: Payer) -> bool {
        self.tenants.has_room(tenancy, payer.time)
            || self.reserves.iter().any(|reserve| reserve.has_room(tenancy, payer))
    }

    fn spend(&mut self, tenancy: Tenancy, payer: Payer, bytes: usize) {
        let time = payer.time;
        if self.tenants.has_room(tenancy, time) {
            self.tenants.spend(tenancy, bytes, time);
            return;
        }
        let [large, small] = &mut self.reserves;
        let reserve = if large.has_room(tenancy, payer) { large } else { small };
        reserve.principals.spend(payer.reserve, bytes, time);
        reserve.totals.spend(tenancy, bytes, time);
    }
}

/// The kind of budget that an event is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charge {
    /// A request that a policy allowed and that succeeded.
    Accepted,
    /// A request that any key can send: it was rejected, or needs no permission.
    Unprivileged,
    /// A look-up that any client of a gateway can cause.
    Lookup,
}

/// The reason that a decision cannot be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// The account's share of the log is exhausted.
    Share,
    /// A daily budget is exhausted.
    Budget,
    /// This node has no room.
    Node,
}

/// The quota buckets that an event is charged to.
#[derive(Clone, Copy, Debug)]
pub struct Payer {
    pub(crate) account: u64,
    /// The account that is told if the event is dropped.
    recipient: u64,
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
            recipient: account,
            principal: bucket_key((account, identity.principal())),
            credential: bucket_key((account, &identity.principal_id, &identity.access_key)),
            reserve: bucket_key((account, &identity.kind, owner)),
            is_root: identity.kind == "Root",
            charge: Charge::Accepted,
            time,
        }
    }

    /// Reports the loss of the event to `recipient` instead of the account that pays.
    #[must_use]
    pub fn reporting_to(self, recipient: u64) -> Self {
        Self { recipient, ..self }
    }

    /// Returns the payer of a request that was rejected or needs no permission. Such requests have
    /// their own budget, which throttles only the credential that sent them.
    #[must_use]
    pub fn unprivileged(self) -> Self {
        Self { charge: Charge::Unprivileged, ..self }
    }

    /// Returns the payer of a look-up that a gateway makes for its clients. Such requests have a
    /// small budget of their own, and never throttle anyone.
    #[must_use]
    pub fn lookup(self) -> Self {
        Self { charge: Charge::Lookup, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Backlog {
    /// The events, encoded so that `bytes` measures their memory.
    events: Vec<(Vec<u8>, Pool)>,
    /// Size of `events` plus the events that the writer has taken but not yet written.
    bytes: usize,
    /// True if one of `events` must not wait for a batch.
    is_urgent: bool,
    accepted: SharedBudget,
    /// Accepted requests, by user or role.
    principals: Budget,
    unprivileged: SharedBudget,
    /// Unprivileged requests, by credential.
    credentials: Budget,
    decisions: TenantBudget,
    /// Denied decisions.
    denials: Reserve,
    /// Requests without a caller; see [`Self::reserve_anonymous`].
    anonymous: Budget,
    /// The small amount that each principal may add to a pool that is low. A flood would otherwise
    /// use up the pool for the whole retention period.
    rations: Budget,
    /// Requests that revoke access, by throttled user or role.
    revocation: Budget,
    pub(crate) shares: Shares,
    pub(crate) unrecorded: Unrecorded,
    /// Requests throttled since the last alarm, by account.
    pub(crate) throttled: BTreeMap<u64, u64>,
    /// True while the disk has only its reserve left, or the archive is at its size limit.
    pub(crate) is_disk_low: bool,
    /// Events dropped since the last alarm, by account.
    pub(crate) dropped: BTreeMap<u64, u64>,
    /// The accounts whose alarm about dropped events is queued, but not written yet.
    pub(crate) reporting: Vec<u64>,
    /// Events dropped since the last block. They leave a gap in the sequence numbers.
    gap: u64,
    /// Notified when the backlog stops being empty.
    pub(crate) has_work: Arc<Notify>,
}

impl Backlog {
    pub(crate) fn new(daily_bytes_max: u64) -> Self {
        let small = (daily_bytes_max / SMALL_RESERVE_FRACTION).max(RESERVE_BYTES_MIN);
        Self {
            events: Vec::new(),
            bytes: 0,
            is_urgent: false,
            is_disk_low: false,
            dropped: BTreeMap::new(),
            reporting: Vec::new(),
            throttled: BTreeMap::new(),
            gap: 0,
            has_work: Arc::default(),
            accepted: SharedBudget::new(daily_bytes_max),
            // One caller cannot exhaust its account's quota.
            principals: Budget::new(daily_bytes_max / 2),
            unprivileged: SharedBudget::new(daily_bytes_max / 2),
            credentials: Budget::new(daily_bytes_max / 4),
            decisions: TenantBudget::new(daily_bytes_max),
            denials: Reserve {
                principals: Budget::new(daily_bytes_max.div_ceil(LARGE_RESERVE_FRACTION)),
                totals: TenantBudget::new(daily_bytes_max.div_ceil(4)),
            },
            anonymous: Budget::new(daily_bytes_max.div_ceil(64)),
            rations: Budget::new(small),
            revocation: Budget::new(small),
            shares: Shares::default(),
            unrecorded: Unrecorded::default(),
        }
    }

    /// Returns `false` if the request must be throttled because its caller or tenant is over quota.
    /// The sponsor's root user and requests that revoke access are exempt from the tenant's quota,
    /// so that they can stop a flood. An unprivileged `payer` also needs room in that budget.
    pub(crate) fn admits(
        &mut self,
        payer: Payer,
        identity: &Identity,
        is_revocation: bool,
    ) -> bool {
        let Payer { account, principal, credential, charge, time, .. } = payer;
        let tenancy = self.shares.tenancy(account);
        let is_exempt = (identity.kind == "Root" && !tenancy.is_member()) || is_revocation;
        let is_rationed = || {
            self.shares.room(Pool::Rejected, account) != Room::Ample
                && !self.rations.has_room(bucket_key((Pool::Rejected, payer.reserve)), time)
        };
        if self.principals.has_room(principal, time)
            && self.credentials.has_room(credential, time)
            && (is_exempt || self.accepted.has_room(tenancy, payer))
            && (charge != Charge::Unprivileged
                || (self.unprivileged.has_room(tenancy, payer) && !is_rationed()))
        {
            return true;
        }
        if is_revocation && self.revocation.has_room(principal, time) {
            self.revocation.spend(principal, REVOCATION_BYTES, time);
            return true;
        }
        *self.throttled.entry(account).or_default() += 1;
        false
    }

    /// Forgets the callers whose buckets are full.
    pub(crate) fn sweep(&mut self, now: u64) {
        self.principals.sweep(now);
        self.credentials.sweep(now);
        self.denials.principals.sweep(now);
        self.anonymous.sweep(now);
        self.rations.sweep(now);
        self.revocation.sweep(now);
        for reserve in self.accepted.reserves.iter_mut().chain(&mut self.unprivileged.reserves) {
            reserve.principals.sweep(now);
        }
    }

    /// Adds an encoded event that `account` pays for, without charging a daily budget.
    pub(crate) fn enqueue(&mut self, event: Vec<u8>, pool: Pool, account: u64) {
        self.bytes += event.len() + INDEX_BYTES;
        self.shares.add_pending(pool, account, event.len() + INDEX_BYTES);
        if self.events.is_empty() {
            self.has_work.notify_one();
        }
        self.events.push((event, pool));
        self.is_urgent |=
            !matches!(pool, Pool::Rejected | Pool::Anonymous | Pool::Public | Pool::SignIn);
    }

    /// Returns true if no event waits to be written.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns true if there are a few events, all of requests that need no permission to cause.
    pub(crate) fn is_deferrable(&self) -> bool {
        !self.events.is_empty() && !self.is_urgent && self.bytes < BATCH_BYTES
    }

    /// Counts an event instead of recording it, and reports the loss to `account`.
    pub(crate) fn drop_event(&mut self, event: &Event, account: u64) {
        *self.dropped.entry(account).or_default() += 1;
        self.gap += 1;
        self.unrecorded.count(event);
    }

    /// Returns true if there is room for an event that anyone can cause. Such events never delay
    /// other requests.
    fn is_idle(&self) -> bool {
        self.bytes < BACKPRESSURE_BYTES / 2 && !self.is_disk_low
    }

    /// Returns true if `account` has room in one of the small pools. Once that is low, the event is
    /// charged to the daily ration of `owner`.
    fn draw(&mut self, pool: Pool, account: u64, owner: u64, bytes: usize, time: u64) -> bool {
        let room = self.shares.room(pool, account);
        room == Room::Ample
            || (self.draw_ration(bucket_key((pool, owner)), bytes, time) && room == Room::Low)
    }

    fn draw_ration(&mut self, key: u64, bytes: usize, time: u64) -> bool {
        let has_room = self.rations.has_room(key, time);
        if has_room {
            self.rations.spend(key, bytes, time);
        }
        has_room
    }

    /// Charges the event of a request without a caller to its budget. Returns `false` if there is
    /// no room.
    ///
    /// Each tenant has separate budgets for sign-in attempts that count toward a lockout, for
    /// identities that its providers have asserted, and for the requests that a gateway allows and
    /// denies. Anyone can cause the other attempts, which share a budget.
    pub(crate) fn reserve_anonymous(&mut self, event: &Event) -> bool {
        let (pool, bytes) = (event.pool(), event.encoded_len());
        let part = self.shares.tenancy(event.account).part();
        let owner = match &*event.identity.kind {
            _ if event.is_data || pool == Pool::Public => bucket_key((pool, part)),
            "SAMLUser" | "WebIdentityUser" => bucket_key(part),
            _ if pool == Pool::Lockout => bucket_key((pool, part)),
            _ => 0,
        };
        // Each kind has room in the backlog when a flood of the kinds below it has none.
        let has_backlog_room = match pool {
            Pool::Lockout => self.bytes < BYTES_MAX / 2 && !self.is_disk_low,
            Pool::SignIn => self.bytes < BACKPRESSURE_BYTES / 4 * 3 && !self.is_disk_low,
            _ => self.is_idle(),
        };
        let has_room = has_backlog_room
            && self.anonymous.has_room(owner, event.time)
            && self.draw(pool, event.account, owner, bytes, event.time);
        if has_room {
            self.anonymous.spend(owner, bytes, event.time);
        }
        has_room
    }

    /// Adds the event of a denied decision, or counts it as dropped.
    pub(crate) fn push_denial(&mut self, event: &Event) {
        let payer = Payer::new(event.account, &event.identity, event.time);
        let (Payer { account, reserve, time, .. }, bytes) = (payer, event.encoded_len());
        let tenancy = self.shares.tenancy(account);
        if !(self.is_idle()
            && self.denials.has_room(tenancy, payer)
            && self.draw(Pool::Rejected, account, reserve, bytes, time))
        {
            self.drop_event(event, account);
            return;
        }
        self.denials.principals.spend(reserve, bytes, time);
        self.denials.totals.spend(tenancy, bytes, time);
        self.enqueue(event.encode_to_vec(), Pool::Rejected, account);
    }

    /// Adds the encoded event of a decision that lets a request proceed.
    pub(crate) fn push_decision(&mut self, encoded: Vec<u8>, payer: Payer) -> Result<(), Shortage> {
        let Payer { account, time, .. } = payer;
        let tenancy = self.shares.tenancy(account);
        let principal = bucket_key(("decisions", payer.principal));
        if self.shares.room(Pool::Share, account) == Room::Exhausted {
            return Err(Shortage::Share);
        }
        if !(self.decisions.has_room(tenancy, time) && self.principals.has_room(principal, time)) {
            return Err(Shortage::Budget);
        }
        if self.bytes >= BYTES_MAX / 2 || self.is_disk_low {
            return Err(Shortage::Node);
        }
        self.decisions.spend(tenancy, encoded.len(), time);
        self.principals.spend(principal, encoded.len(), time);
        self.enqueue(encoded, Pool::Share, account);
        Ok(())
    }

    /// Adds a vital event that the cluster itself has generated.
    pub(crate) fn push_service_event(&mut self, event: &Event) {
        self.is_urgent = true;
        if self.bytes < BYTES_MAX {
            self.enqueue(event.encode_to_vec(), event.pool(), event.paying_account());
        } else {
            self.drop_event(event, event.account);
        }
    }

    /// Adds a request's event and its encoding. Events of changes and issued credentials are vital.
    pub(crate) fn push(&mut self, event: &Event, encoded: Vec<u8>, payer: Payer, is_vital: bool) {
        let Payer { account, principal, credential, reserve, charge, time, .. } = payer;
        let tenancy = self.shares.tenancy(account);
        let bytes = encoded.len();
        self.is_urgent |= is_vital;
        if charge == Charge::Lookup {
            if event.is_denied() {
                self.push_denial(event);
            } else if self.is_idle()
                && self.shares.room(Pool::Public, account) == Room::Ample
                && self.draw_ration(reserve, bytes, time)
            {
                self.enqueue(encoded, Pool::Public, account);
            } else {
                self.unrecorded.count(event);
            }
            return;
        }
        // An account that has exhausted its share can still read, on the budget for rejections.
        let is_unprivileged = charge == Charge::Unprivileged
            || (!is_vital && self.shares.room(Pool::Share, account) == Room::Exhausted);
        if is_unprivileged {
            self.credentials.spend(credential, bytes, time);
        }
        // Anyone may be able to get a token from an account's identity provider.
        let small = if event.identity.account == 0 { Pool::SignIn } else { Pool::Rejected };
        let has_room = if is_vital {
            self.bytes < BYTES_MAX
        } else {
            self.bytes < BYTES_MAX / 2 && !self.is_disk_low
        };
        if has_room
            && is_unprivileged
            && self.unprivileged.has_room(tenancy, payer)
            && self.draw(small, account, reserve, bytes, time)
        {
            self.unprivileged.spend(tenancy, payer, bytes);
            self.enqueue(encoded, small, account);
        } else if has_room && (is_vital || !is_unprivileged) {
            // A permitted change that its Raft group rejected is recorded even beyond that budget.
            self.accepted.spend(tenancy, payer, bytes);
            self.principals.spend(principal, bytes, time);
            self.enqueue(encoded, event.pool(), account);
        } else {
            self.drop_event(event, payer.recipient);
        }
    }

    /// Returns true if the account may have lost records that no alarm in the log mentions. Losses
    /// are reported once a minute, and only while there is room for the alarms.
    pub(crate) fn has_unreported_loss(&self, account: u64) -> bool {
        self.dropped.contains_key(&account)
            || self.reporting.contains(&account)
            || self.shares.room(Pool::Reports, account) == Room::Exhausted
    }

    /// Returns true if the next report writes the counts of requests without merging them.
    pub(crate) fn writes_every_count(&self, operator: u64) -> bool {
        !self.is_disk_low && self.shares.room(Pool::Summaries, operator) == Room::Ample
    }

    pub(crate) fn needs_backpressure(&self) -> bool {
        self.bytes >= BACKPRESSURE_BYTES
    }

    /// Takes the events. Also returns the gap before them and the size to pass to
    /// [`Self::mark_written`].
    pub(crate) fn take(&mut self) -> (Vec<(Vec<u8>, Pool)>, u64, usize) {
        self.shares.start_flush();
        self.is_urgent = false;
        (core::mem::take(&mut self.events), core::mem::take(&mut self.gap), self.bytes)
    }

    pub(crate) fn mark_written(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests;
