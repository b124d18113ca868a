//! Events waiting for the writer, and the quotas that bound them.

use std::collections::BTreeMap;

use prost::Message as _;
use tidegate_audit::{Attribute, Event, Identity};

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
}

/// The quota buckets that an event is charged to.
#[derive(Clone, Copy, Debug, Default)]
pub struct Payer {
    /// The account; 0 until the caller is authenticated.
    pub account: u64,
    /// Key of the caller's bucket. `None` charges only the account's bucket for decisions.
    principal: Option<u64>,
    /// Time of the event, in milliseconds since the Unix epoch.
    pub time: u64,
}

impl Payer {
    /// Returns the payer of a request whose caller is not authenticated yet.
    pub fn unauthenticated(time: u64) -> Self {
        Self { time, ..Self::default() }
    }

    /// Returns the payer for an authenticated caller in `account`.
    pub fn new(account: u64, identity: &Identity, time: u64) -> Self {
        let principal = Attribute::Principal.term(account, identity.principal()).cast_unsigned();
        Self { account, principal: Some(principal), time }
    }
}

#[derive(Debug)]
pub(crate) struct Backlog {
    /// The events, encoded so that `bytes` measures their memory.
    events: Vec<Vec<u8>>,
    /// Size of `events` plus the events that the writer has taken but not yet written.
    bytes: usize,
    accounts: Budget,
    principals: Budget,
    decisions: Budget,
    /// Sign-in attempts, by account if they count toward a lockout and under key 0 otherwise.
    sign_ins: Budget,
    /// Requests throttled since the last alarm, by account.
    pub(crate) throttled: BTreeMap<u64, u64>,
    /// True while the disk has only its reserve left.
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
            accounts: Budget::new(daily_bytes_max),
            // One caller cannot exhaust its account's quota.
            principals: Budget::new(daily_bytes_max / 2),
            decisions: Budget::new(daily_bytes_max),
            sign_ins: Budget::new(daily_bytes_max.div_ceil(64)),
        }
    }

    /// Returns `false` if the request must be throttled because its caller or account is over
    /// quota. The root user and quarantines are exempt from the account quota, so that they can
    /// stop a flood.
    pub(crate) fn admits(&mut self, payer: Payer, identity: &Identity, operation: &str) -> bool {
        let Payer { account, principal, time } = payer;
        let is_exempt = identity.kind == "Root" || operation == "Quarantine";
        let admits = principal.is_none_or(|principal| self.principals.has_room(principal, time))
            && (is_exempt || self.accounts.has_room(account, time));
        if !admits {
            *self.throttled.entry(account).or_default() += 1;
        }
        admits
    }

    /// Forgets the callers whose buckets are full.
    pub(crate) fn sweep(&mut self, now: u64) {
        self.principals.full_at.retain(|_, full_at| *full_at / 1_000 > now);
    }

    /// Adds an encoded event without charging a budget.
    pub(crate) fn push_uncharged(&mut self, event: Vec<u8>) {
        self.bytes += event.len() + INDEX_BYTES;
        self.events.push(event);
    }

    /// Charges the event of a sign-in attempt to its budget. Returns `false` if there is no room.
    pub(crate) fn reserve_sign_in(&mut self, event: &Event, is_counted: bool) -> bool {
        let (owner, bytes) = (if is_counted { event.account } else { 0 }, event.encoded_len());
        let has_room = self.bytes < BACKPRESSURE_BYTES / 2
            && !self.is_disk_low
            && self.sign_ins.has_room(owner, event.time);
        if has_room {
            self.sign_ins.spend(owner, bytes, event.time);
        }
        has_room
    }

    /// Adds an event. Events of changes, issued credentials and alarms are vital.
    pub(crate) fn push(&mut self, event: &Event, is_vital: bool) {
        let mut payer = Payer::new(event.account, &event.identity, event.time);
        payer.principal.take_if(|_| event.is_data);
        self.push_encoded(event.encode_to_vec(), payer, is_vital);
    }

    /// Like [`Self::push`], for an encoded event.
    pub(crate) fn push_encoded(&mut self, event: Vec<u8>, payer: Payer, is_vital: bool) {
        let Payer { account, principal, time } = payer;
        let has_room = if is_vital {
            self.bytes < BYTES_MAX
        } else {
            self.bytes < BYTES_MAX / 2
                && !self.is_disk_low
                && (principal.is_some() || self.decisions.has_room(account, time))
        };
        if !has_room {
            *self.dropped.entry(account).or_default() += 1;
            self.gap += 1;
            return;
        }
        if let Some(principal) = principal {
            self.accounts.spend(account, event.len(), time);
            self.principals.spend(principal, event.len(), time);
        } else {
            self.decisions.spend(account, event.len(), time);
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
mod tests {
    use super::*;

    fn event(account: u64, caller: &str, time: u64) -> Event {
        let identity =
            Identity { kind: caller.into(), principal_id: caller.into(), ..Default::default() };
        Event { account, identity, time, request: "x".repeat(1_000), ..Event::default() }
    }

    #[test]
    fn throttles_flood_without_dropping_events() {
        let mut backlog = Backlog::new(100_000);
        let mut flood = |account, identity, time| {
            let operation = if identity == "guard" { "Quarantine" } else { "GetUser" };
            let event = event(account, identity, time);
            let payer = Payer::new(account, &event.identity, time);
            (0..500)
                .filter(|_| {
                    backlog
                        .admits(payer, &event.identity, operation)
                        .then(|| backlog.push(&event, false))
                        .is_some()
                })
                .count()
        };
        let admitted = [
            flood(1, "eve", 0),
            flood(1, "ada", 0),
            flood(1, "bob", 0),
            flood(1, "Root", 0),
            flood(1, "guard", 0),
            flood(2, "eve", 0),
        ];
        assert_eq!(admitted.map(|calls| (calls + 5) / 10), [5, 5, 0, 5, 5, 5]);
        assert!((20..30).contains(&flood(1, "eve", DAY_MILLIS / 2)));
        assert!(
            flood(3, "ada", 900 * DAY_MILLIS) > 40 && flood(3, "ada", 0) > 40,
            "the clock was wrong"
        );
        assert!(backlog.dropped.is_empty());
    }

    #[test]
    fn reserve_is_for_vital_events() {
        let mut backlog = Backlog { is_disk_low: true, ..Backlog::new(100_000) };
        backlog.push(&event(1, "ada", 0), false);
        backlog.push(&event(2, "ada", 0), true);
        let (events, gap, _) = backlog.take();
        assert_eq!(
            (events, gap, backlog.dropped),
            (vec![event(2, "ada", 0).encode_to_vec()], 1, [(1, 1)].into())
        );
    }
}
