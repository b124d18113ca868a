//! The events that wait for the writer, and the rules by which some get no place.

use std::collections::BTreeMap;

use prost::Message as _;
use tidegate_audit::{Attribute, Event, Identity};

use crate::log::DAY_MILLIS;

/// Calls wait for the writer while the backlog has this many bytes.
const CROWDED_BYTES: usize = 4 << 20;
/// Bytes of the backlog. The second half is for vital events.
const BYTES_MAX: usize = 64 << 20;

/// Bytes that an event takes in the index of its block, about.
const INDEX_BYTES: usize = 256;
/// Calls under way may overdraw a bucket by half of what it gets in this time.
const DEBT_MILLIS: u64 = 3_600_000;

/// A bucket of bytes for each owner. An empty one fills again within a day.
#[derive(Debug)]
pub(super) struct Budget {
    bytes_max: u64,
    /// The time at which each bucket is full again, in microseconds since the Unix epoch.
    full_at: BTreeMap<u64, u64>,
}

impl Budget {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, full_at: BTreeMap::new() }
    }

    /// `now` is in milliseconds.
    pub(super) fn has_room(&self, owner: u64, now: u64) -> bool {
        // A later time than any debt gives was noted under a wrong clock.
        let empty = now + DAY_MILLIS..=now + DAY_MILLIS + DEBT_MILLIS;
        self.full_at.get(&owner).is_none_or(|at| !empty.contains(&(at / 1_000)))
    }

    pub(super) fn spend(&mut self, owner: u64, bytes: usize, now: u64) {
        let cost = (bytes as u64).saturating_mul(DAY_MILLIS * 1_000) / self.bytes_max;
        let (at, last) =
            (self.full_at.entry(owner).or_default(), (now + DAY_MILLIS + DEBT_MILLIS) * 1_000);
        let from = if (now * 1_000..=last).contains(at) { *at } else { now * 1_000 };
        *at = from.saturating_add(cost).min(last - DEBT_MILLIS * 500);
    }
}

/// The buckets that pay for an event.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Payer {
    pub(super) account: u64,
    /// The owner of the caller's own bucket; `None`: the account's bucket for decisions pays alone.
    principal: Option<u64>,
    /// The time of the event.
    pub(super) time: u64,
}

impl Payer {
    pub(super) fn nobody(time: u64) -> Self {
        Self { time, ..Self::default() }
    }

    pub(super) fn of(account: u64, who: &Identity, time: u64) -> Self {
        let principal = Attribute::Principal.term(account, who.principal()).cast_unsigned();
        Self { account, principal: Some(principal), time }
    }
}

#[derive(Debug)]
pub(super) struct Backlog {
    /// The events, encoded so that `bytes` measures their memory.
    events: Vec<Vec<u8>>,
    /// Those of the events, and of those that the writer has taken and not written yet.
    bytes: usize,
    accounts: Budget,
    principals: Budget,
    decisions: Budget,
    /// Tries to sign in: those that a lockout counts by account, all others under 0.
    tries: Budget,
    /// Calls that were throttled since the last alarm, by account.
    pub(super) throttled: BTreeMap<u64, u64>,
    /// True while the disk has only its reserve left.
    pub(super) is_low: bool,
    /// Events that got no place since the last alarm, by account.
    pub(super) dropped: BTreeMap<u64, u64>,
    /// The same since the last block: the gap in the sequence.
    gap: u64,
}

impl Backlog {
    pub(super) fn new(daily_bytes_max: u64) -> Self {
        Self {
            events: Vec::new(),
            bytes: 0,
            is_low: false,
            dropped: BTreeMap::new(),
            throttled: BTreeMap::new(),
            gap: 0,
            accounts: Budget::new(daily_bytes_max),
            // One caller can't use up its account.
            principals: Budget::new(daily_bytes_max / 2),
            decisions: Budget::new(daily_bytes_max),
            tries: Budget::new(daily_bytes_max.div_ceil(64)),
        }
    }

    /// False if a call must be throttled, since its caller or account has written too much. A remedy
    /// gets past the account's bucket: the root user or a quarantine ends such a flood.
    pub(super) fn admits(&mut self, payer: Payer, who: &Identity, operation: &str) -> bool {
        let Payer { account, principal, time } = payer;
        let is_remedy = who.kind == "Root" || operation == "Quarantine";
        let admits = principal.is_none_or(|principal| self.principals.has_room(principal, time))
            && (is_remedy || self.accounts.has_room(account, time));
        if !admits {
            *self.throttled.entry(account).or_default() += 1;
        }
        admits
    }

    /// Forgets the callers whose buckets are full.
    pub(super) fn sweep(&mut self, now: u64) {
        self.principals.full_at.retain(|_, at| *at / 1_000 > now);
    }

    fn keep(&mut self, event: Vec<u8>) {
        self.bytes += event.len() + INDEX_BYTES;
        self.events.push(event);
    }

    /// Adds the event of a try to sign in. Gives false if it has no room.
    pub(super) fn push_try(&mut self, event: &Event, is_counted: bool) -> bool {
        let (owner, bytes) = (if is_counted { event.account } else { 0 }, event.encoded_len());
        let has_room = self.bytes < CROWDED_BYTES / 2
            && !self.is_low
            && self.tries.has_room(owner, event.time);
        if has_room {
            self.tries.spend(owner, bytes, event.time);
            self.keep(event.encode_to_vec());
        }
        has_room
    }

    /// Adds an event. A vital one is that of a change, of credentials or of an alarm.
    pub(super) fn push(&mut self, event: &Event, is_vital: bool) {
        let mut payer = Payer::of(event.account, &event.identity, event.time);
        payer.principal.take_if(|_| event.is_data);
        self.push_encoded(event.encode_to_vec(), payer, is_vital);
    }

    /// The same for an encoded event.
    pub(super) fn push_encoded(&mut self, event: Vec<u8>, payer: Payer, is_vital: bool) {
        let Payer { account, principal, time } = payer;
        let has_room = if is_vital {
            self.bytes < BYTES_MAX
        } else {
            self.bytes < BYTES_MAX / 2
                && !self.is_low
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
        self.keep(event);
    }

    pub(super) fn is_crowded(&self) -> bool {
        self.bytes >= CROWDED_BYTES
    }

    /// Gives the events, the gap before them, and the bytes that [`Self::written`] frees.
    pub(super) fn take(&mut self) -> (Vec<Vec<u8>>, u64, usize) {
        (core::mem::take(&mut self.events), core::mem::take(&mut self.gap), self.bytes)
    }

    pub(super) fn written(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(account: u64, who: &str, time: u64) -> Event {
        let identity =
            Identity { kind: who.into(), principal_id: who.into(), ..Default::default() };
        Event { account, identity, time, request: "x".repeat(1_000), ..Event::default() }
    }

    #[test]
    fn a_flood_is_throttled_and_costs_nobody_a_record() {
        let mut backlog = Backlog::new(100_000);
        let mut flood = |account, who, time| {
            let operation = if who == "guard" { "Quarantine" } else { "GetUser" };
            let event = event(account, who, time);
            let payer = Payer::of(account, &event.identity, time);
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
    fn the_reserve_is_for_vital_events() {
        let mut backlog = Backlog { is_low: true, ..Backlog::new(100_000) };
        backlog.push(&event(1, "ada", 0), false);
        backlog.push(&event(2, "ada", 0), true);
        let (events, gap, _) = backlog.take();
        assert_eq!(
            (events, gap, backlog.dropped),
            (vec![event(2, "ada", 0).encode_to_vec()], 1, [(1, 1)].into())
        );
    }
}
