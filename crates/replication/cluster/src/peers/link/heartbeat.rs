//! Composes and interprets the heartbeats of one link. All times are running times.

use std::{sync::Arc, time::Duration};

use tidegate_base::{Timeout, UnixMillis};
use tidegate_proto::peer::v1::{Announcement, Heartbeat};

use crate::clock::Reading;

/// The interval between the heartbeats of a link, unless digests are due more often.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A peer that has not answered for this long is not alive.
pub const SILENCE_MAX: Timeout = Timeout::from_secs(3);
/// How late a digest may be before a heartbeat is sent without one.
const DIGEST_GRACE: Duration = Duration::from_millis(250);
/// The limit on each list in an announcement. An honest one has at most three items per Raft group.
const LIST_ITEMS_MAX: usize = 16_384;

/// The news in a peer's heartbeat.
#[derive(Clone, Debug)]
pub(in crate::peers) struct Heard {
    /// The peer's clock, if it has recently received a heartbeat from this node.
    pub(in crate::peers) reading: Option<Reading>,
    /// True if the last one that it received is too old. A new link has had none yet.
    pub(in crate::peers) is_deaf: bool,
    pub(in crate::peers) announcement: Arc<Announcement>,
}

/// The state of both directions.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// When a heartbeat without a digest is due.
    pub(super) due_at: Duration,
    /// The announcement that the peer has received on this link.
    sent: Arc<Announcement>,
    /// The `sent_micros` of the peer's latest heartbeat, and when it arrived.
    latest: Option<(u64, Duration)>,
    received: Arc<Announcement>,
}

impl Heartbeats {
    /// Adds the times and the changes of `own` to a heartbeat. Unless `is_reliable`, heartbeats may
    /// be lost or overtaken, so this one and the next contain the whole announcement.
    pub(super) fn complete(
        &mut self,
        heartbeat: &mut Heartbeat,
        now: Duration,
        own: &Arc<Announcement>,
        is_reliable: bool,
    ) {
        let grace = if heartbeat.digest.is_empty() { Duration::ZERO } else { DIGEST_GRACE };
        self.due_at = now + HEARTBEAT_INTERVAL + grace;
        heartbeat.sent_micros = to_micros(now);
        if let Some((sent_micros, arrived_at)) = self.latest {
            heartbeat.echo_micros = Some(sent_micros);
            heartbeat.held_micros = to_micros(now.saturating_sub(arrived_at));
        }
        if !is_reliable {
            heartbeat.changes = Some(Announcement::clone(own));
            self.forget_sent();
        } else if !Arc::ptr_eq(&self.sent, own) {
            heartbeat.changes = Some(changes(&self.sent, own));
            self.sent = Arc::clone(own);
        }
    }

    /// Makes the next heartbeat contain the whole announcement.
    pub(super) fn forget_sent(&mut self) {
        self.sent = Arc::default();
    }

    /// Records a peer's heartbeat. Returns `None` if a later one has overtaken it.
    pub(super) fn receive(&mut self, heartbeat: &mut Heartbeat, now: Duration) -> Option<Heard> {
        if self.latest.is_some_and(|(sent_micros, _)| heartbeat.sent_micros < sent_micros) {
            return None;
        }
        self.latest = Some((heartbeat.sent_micros, now));
        if let Some(changes) = heartbeat.changes.take().filter(is_bounded) {
            let updated = with_changes(Announcement::clone(&self.received), changes);
            if updated != *self.received {
                self.received = Arc::new(updated);
            }
        }
        let held = Duration::from_micros(heartbeat.held_micros);
        let is_deaf = held >= SILENCE_MAX.get();
        let echo = if is_deaf { None } else { heartbeat.echo_micros };
        // The peer read its clock after it had held the echoed heartbeat.
        let reading = echo.map(|echo| Reading {
            time: UnixMillis(heartbeat.time),
            sent: (Duration::from_micros(echo) + held).min(now),
            received: now,
        });
        Some(Heard { reading, is_deaf, announcement: Arc::clone(&self.received) })
    }
}

fn to_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns true if no list is too long to keep. An empty item is far larger in memory than encoded.
fn is_bounded(changes: &Announcement) -> bool {
    let lengths = [
        changes.reach.as_ref().map(|reach| reach.nodes.len()),
        changes.health.as_ref().map(|health| health.available.len()),
        changes.histories.as_ref().map(|set| set.histories.len()),
        changes.progress.as_ref().map(|progress| progress.positions.len()),
        changes.audit.as_ref().map(|head| head.complete.len()),
    ];
    lengths.into_iter().flatten().all(|length| length <= LIST_ITEMS_MAX)
}

/// Returns the parts of `new` that differ from `old`.
fn changes(old: &Announcement, new: &Announcement) -> Announcement {
    fn changed<T: Clone + PartialEq>(old: Option<&T>, new: Option<&T>) -> Option<T> {
        if old == new { None } else { new.cloned() }
    }
    Announcement {
        reach: changed(old.reach.as_ref(), new.reach.as_ref()),
        health: changed(old.health.as_ref(), new.health.as_ref()),
        counter: changed(old.counter.as_ref(), new.counter.as_ref()),
        histories: changed(old.histories.as_ref(), new.histories.as_ref()),
        progress: changed(old.progress.as_ref(), new.progress.as_ref()),
        rosters: changed(old.rosters.as_ref(), new.rosters.as_ref()),
        audit: changed(old.audit.as_ref(), new.audit.as_ref()),
    }
}

fn with_changes(old: Announcement, changes: Announcement) -> Announcement {
    Announcement {
        reach: changes.reach.or(old.reach),
        health: changes.health.or(old.health),
        counter: changes.counter.or(old.counter),
        histories: changes.histories.or(old.histories),
        progress: changes.progress.or(old.progress),
        rosters: changes.rosters.or(old.rosters),
        audit: changes.audit.or(old.audit),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::peer::v1::{Reach, SignedStoreCounter};

    use super::*;

    fn announcement(reach: u64, count: u64) -> Arc<Announcement> {
        Arc::new(Announcement {
            reach: Some(Reach { nodes: vec![reach] }),
            counter: Some(SignedStoreCounter { count, ..SignedStoreCounter::default() }),
            ..Announcement::default()
        })
    }

    fn send(from: &mut Heartbeats, ms: u64, own: &Arc<Announcement>, reliable: bool) -> Heartbeat {
        let mut heartbeat = Heartbeat::default();
        from.complete(&mut heartbeat, Duration::from_millis(ms), own, reliable);
        heartbeat
    }

    fn receive(at: &mut Heartbeats, ms: u64, mut heartbeat: Heartbeat) -> Option<Heard> {
        at.receive(&mut heartbeat, Duration::from_millis(ms))
    }

    #[test]
    fn a_part_travels_only_when_it_changes() {
        let (mut a, mut b) = (Heartbeats::default(), Heartbeats::default());
        let (first, second) = (announcement(1, 1), announcement(2, 1));
        receive(&mut b, 0, send(&mut a, 0, &first, true));
        assert_eq!(send(&mut a, 1, &first, true).changes, None);
        let heartbeat = send(&mut a, 2, &second, true);
        assert_eq!(heartbeat.changes.as_ref().unwrap().counter, None);
        assert_eq!(receive(&mut b, 2, heartbeat).unwrap().announcement, second);
    }

    #[test]
    fn a_lost_or_overtaken_heartbeat_loses_no_change() {
        let (mut a, mut b) = (Heartbeats::default(), Heartbeats::default());
        let late = send(&mut a, 0, &announcement(1, 1), false);
        let own = announcement(2, 1);
        assert_eq!(receive(&mut b, 1, send(&mut a, 1, &own, true)).unwrap().announcement, own);
        assert!(receive(&mut b, 2, late).is_none());
    }

    #[test]
    fn an_announcement_with_a_huge_list_is_ignored() {
        let (mut a, mut b) = (Heartbeats::default(), Heartbeats::default());
        let reach = Some(Reach { nodes: vec![0; LIST_ITEMS_MAX + 1] });
        let huge = Arc::new(Announcement { reach, ..Announcement::default() });
        let heard = receive(&mut b, 0, send(&mut a, 0, &huge, true)).unwrap();
        assert_eq!(*heard.announcement, Announcement::default());
    }

    #[test]
    fn only_a_peer_that_hears_this_node_answers() {
        let (mut a, mut b) = (Heartbeats::default(), Heartbeats::default());
        let own = Arc::default();
        assert!(receive(&mut b, 7_000, send(&mut a, 0, &own, true)).unwrap().reading.is_none());
        let answer = receive(&mut a, 540, send(&mut b, 7_500, &own, true)).unwrap();
        let Reading { sent, received, .. } = answer.reading.unwrap();
        assert_eq!(received.checked_sub(sent), Some(Duration::from_millis(40)));
        let deaf = receive(&mut a, 3_040, send(&mut b, 10_000, &own, true)).unwrap();
        assert!(deaf.is_deaf && deaf.reading.is_none());
    }
}
