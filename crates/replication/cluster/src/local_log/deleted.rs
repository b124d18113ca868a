//! Bounds the number of last-used records whose key, user, role or account was deleted.
//!
//! Such a record normally stays for a day, because a use can arrive before the credential does, and
//! a dropped record is never fetched again. But the credential was created before it was used. So
//! if a view has been current since the record arrived and lacks the credential, it was deleted.

use core::time::Duration;

use tidegate_base::AccountId;
use tidegate_model::node_local::{CRASH_RECORD, NodeLocalKey};
use tidegate_replica::{Clock, Record};
use tidegate_service::View;

/// The records that may be added to the live ones, plus a quarter of those, before a sweep is due.
const EXCESS_MIN: u64 = 4_096;

/// The state of the credential or entity that a record describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// It exists, its account cannot be read, or the record is not a last use.
    Live,
    /// The directory lacks its account, which may still arrive.
    UnknownAccount,
    /// Its account lacks it, but it may still arrive.
    Unknown,
    /// It or its account was deleted.
    Deleted,
}

/// The results of earlier sweeps.
#[derive(Debug)]
pub(super) struct DeletedUses {
    /// The number of [`Subject::Live`] records at the last sweep.
    live: u64,
    /// A monotonic time.
    marked_at: Duration,
    /// The positions that had arrived by `marked_at`.
    arrived: Clock,
}

impl DeletedUses {
    /// `arrived` has the stored positions at the monotonic time `now`.
    pub(super) fn new(live: u64, now: Duration, arrived: Clock) -> Self {
        Self { live, marked_at: now, arrived }
    }

    fn is_confirmed(&self, fresh_since: Option<Duration>) -> bool {
        fresh_since.is_some_and(|at| at > self.marked_at)
    }

    /// Returns true if `records` is well above the live ones, and a sweep can make progress.
    pub(super) fn has_excess(&self, records: u64, fresh_since: Option<Duration>) -> bool {
        records.saturating_sub(self.live) >= EXCESS_MIN + self.live / 4
            && self.is_confirmed(fresh_since)
    }

    /// Looks up a record's subject in a view that was current at `fresh_since`.
    pub(super) fn subject(
        &self,
        view: &View,
        record: &Record,
        fresh_since: Option<Duration>,
    ) -> Subject {
        let Some((NodeLocalKey::LastUsed(account, cell), _)) = NodeLocalKey::decode(&record.key)
        else {
            return Subject::Live;
        };
        let id = AccountId::from_u64(account).ok().filter(|_| account != CRASH_RECORD.0);
        let Some(id) = id else { return Subject::Live };
        let missing = if view.directory.account(id).is_none() {
            Subject::UnknownAccount
        } else if view.account(id).is_ok_and(|account| !account.has_credential(&cell)) {
            Subject::Unknown
        } else {
            return Subject::Live;
        };
        let is_deleted = self.is_confirmed(fresh_since) && self.arrived.covers(record.dot);
        if is_deleted { Subject::Deleted } else { missing }
    }

    /// Records a sweep that found `live` records, in a view with `positions`.
    pub(super) fn end_sweep(
        &mut self,
        live: u64,
        fresh_since: Option<Duration>,
        now: Duration,
        positions: &Clock,
    ) {
        self.live = live;
        if self.is_confirmed(fresh_since) {
            self.marked_at = now;
            self.arrived.clone_from(positions);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{Dot, NodeId, Origin, Stamp};

    use super::*;

    const ORIGIN: Origin = Origin::Node { node: NodeId(1), incarnation: 1 };

    fn second(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    fn last_use(account: u64, sequence: u64) -> Record {
        let key = NodeLocalKey::LastUsed(account, "AKIA".to_owned()).encode(ORIGIN).unwrap();
        Record { key, value: None, stamp: Stamp::default(), dot: Dot { origin: ORIGIN, sequence } }
    }

    #[test]
    fn a_subject_is_deleted_only_if_the_view_was_current_after_the_use_arrived() {
        let view = View::default();
        let mut uses = DeletedUses::new(0, second(10), Clock::from_iter([(ORIGIN, 5)]));
        for (record, fresh_since, expected) in [
            (last_use(7, 5), None, Subject::UnknownAccount),
            (last_use(7, 5), Some(10), Subject::UnknownAccount),
            (last_use(7, 6), Some(11), Subject::UnknownAccount),
            (last_use(7, 5), Some(11), Subject::Deleted),
            (last_use(CRASH_RECORD.0, 5), Some(11), Subject::Live),
        ] {
            assert_eq!(uses.subject(&view, &record, fresh_since.map(second)), expected);
        }
        uses.end_sweep(0, Some(second(11)), second(12), &Clock::from_iter([(ORIGIN, 6)]));
        let subject = |at| uses.subject(&view, &last_use(7, 6), Some(second(at)));
        assert_eq!((subject(11), subject(13)), (Subject::UnknownAccount, Subject::Deleted));
    }

    #[test]
    fn the_excess_is_limited_in_proportion_to_the_live_records() {
        let (uses, limit) = (DeletedUses::new(400, second(10), Clock::default()), 500 + EXCESS_MIN);
        assert!(!uses.has_excess(limit - 1, Some(second(11))));
        assert!(uses.has_excess(limit, Some(second(11))));
        assert!(!uses.has_excess(limit, Some(second(9))), "a stale node cannot drop anything");
    }
}
