//! Decides from the peers' announced heads when to pull, and how complete this node's log is.
//!
//! A head changes with every block that its node stores. So a node that has listed a peer's blocks
//! to the end has all of them for as long as the peer's heartbeats bring no other head. Times are
//! in milliseconds since the Unix epoch, except where they are monotonic.

use std::time::Duration;

use tidegate_proto::peer::v1::{AuditHead, BlockRef};

/// A node's events may be missing if this node has not been known to have its blocks for this long.
const GAP_MILLIS: u64 = 5_000;
/// The longest time between two heartbeats of a peer that answers.
const HEARTBEAT_GAP_MILLIS: u64 = 2_000;
/// A voter's report says nothing about this much of the time before the heartbeat that carried it.
pub(crate) const REPORT_LAG_MILLIS: u64 = GAP_MILLIS + HEARTBEAT_GAP_MILLIS;
/// The shortest time between two pulls from one peer, unless the first ended with a full page.
pub(crate) const PULL_INTERVAL: Duration = Duration::from_secs(1);
/// The same for a peer that has only stored other nodes' blocks, which a voter normally provides.
const LAZY_INTERVAL: Duration = Duration::from_secs(10);

/// The time up to which this node has some set of a peer's blocks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Watermark {
    pub(crate) at: Option<u64>,
    /// True if each heartbeat advances `at`, so that it is only as recent as the last observation.
    pub(crate) is_current: bool,
}

impl Watermark {
    fn observe(&mut self, is_current: bool, heard_at: u64) {
        if is_current {
            self.at = Some(heard_at);
        } else if self.is_current {
            // The heartbeat before the one that has ended it still counts.
            self.at = self.at.max(Some(heard_at.saturating_sub(HEARTBEAT_GAP_MILLIS)));
        }
        self.is_current = is_current;
    }

    pub(crate) fn is_recent(self, now: u64) -> bool {
        self.at.is_some_and(|at| now.abs_diff(at) <= GAP_MILLIS)
    }
}

/// The head of a peer that answers, and the link that it has arrived on.
#[derive(Clone, Debug)]
pub(crate) struct Announced {
    pub(crate) link: u64,
    pub(crate) head: AuditHead,
}

/// The position in a peer's list of blocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cursor {
    /// The last block that was listed.
    pub(crate) last: BlockRef,
    /// True while this node refetches the blocks that it evicted as a window.
    pub(crate) is_backfilling: bool,
    /// The number of corrupt blocks that this node had found when the listing began.
    pub(crate) damaged: u64,
    /// The most blocks to request at once.
    pub(crate) batch: usize,
}

/// The reasons to pull from a peer, besides the peer's own blocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Needs {
    /// The blocks of other nodes, without a delay.
    pub(crate) relays: bool,
    /// To confirm which blocks it has, because this node is a voter with the full log.
    pub(crate) confirms: bool,
}

/// The progress of replication from one node.
#[derive(Debug, Default)]
pub(crate) struct PeerProgress {
    /// `None` until the first pull has loaded it.
    pub(crate) cursor: Option<Cursor>,
    pub(crate) is_pulling: bool,
    /// The monotonic time at which the last pull began.
    pub(crate) pulled_at: Option<Duration>,
    /// True if the last page of block ids was full.
    pub(crate) is_behind: bool,
    /// The head that the peer had announced before the last listing that reached its end.
    pub(crate) reached: Option<Announced>,
    /// True if the peer has evicted blocks, and so cannot attest that this node has them.
    has_evicted: bool,
    /// For the blocks that the peer has written.
    pub(crate) own: Watermark,
    /// For all blocks that the peer has stored.
    pub(crate) all: Watermark,
    /// The nodes that the peer reported as complete at the time of `all`.
    pub(crate) report: Vec<u64>,
    /// The time up to which this node has the peer's blocks according to a voter.
    pub(crate) reported_at: Option<u64>,
}

impl PeerProgress {
    /// Returns whether this node has the peer's own blocks, and all of its blocks, up to `current`.
    fn has_reached(&self, current: &Announced) -> (bool, bool) {
        let reached = self.reached.as_ref().filter(|reached| reached.link == current.link);
        reached.map_or((false, false), |Announced { head, .. }| {
            (head.own_version == current.head.own_version, head.version == current.head.version)
        })
    }

    /// Takes in the peer's latest heartbeat. `current` is `None` unless the peer answers.
    pub(crate) fn observe(&mut self, current: Option<&Announced>, heard_at: u64) {
        let current = current.filter(|current| current.head.is_writing);
        let (has_own, has_all) = current.map_or((false, false), |head| self.has_reached(head));
        self.own.observe(has_own, heard_at);
        self.all.observe(has_all, heard_at);
    }

    /// Adopts the report in a head whose blocks this node has.
    pub(crate) fn adopt_report(&mut self, head: &AuditHead) {
        if self.has_evicted {
            self.report.clear();
        } else {
            self.report.clone_from(&head.complete);
        }
    }

    /// Records a listing that began after the heartbeat at `heard_at`, and has reached its end.
    pub(crate) fn reach(&mut self, announced: Announced, heard_at: u64, has_evicted: bool) {
        self.has_evicted = has_evicted;
        if announced.head.is_writing {
            self.own.at = Some(heard_at);
            self.all.at = Some(heard_at);
            self.adopt_report(&announced.head);
        }
        self.reached = Some(announced);
    }

    /// Returns the monotonic time at which the next pull is due, or `None` if none is needed.
    pub(crate) fn next_pull(&self, current: &Announced, needs: Needs) -> Option<Duration> {
        let (has_own, has_all) = self.has_reached(current);
        let is_urgent = !has_own
            || (needs.relays && !has_all)
            || (needs.confirms && current.head.wants_confirmation);
        let interval = if self.is_behind {
            Duration::ZERO
        } else if is_urgent {
            PULL_INTERVAL
        } else if has_all {
            return None;
        } else {
            LAZY_INTERVAL
        };
        Some(self.pulled_at.map_or(Duration::ZERO, |at| at + interval))
    }

    /// Returns the time up to which this node has the peer's own blocks, from any source.
    pub(crate) fn complete_at(&self) -> Option<u64> {
        self.own.at.max(self.reported_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(link: u64, own_version: u64, version: u64) -> Announced {
        let head = AuditHead { version, own_version, is_writing: true, ..AuditHead::default() };
        Announced { link, head }
    }

    /// Returns the progress of a node that has reached `head(1, 1, 1)` at time 0.
    fn caught_up() -> PeerProgress {
        let mut peer = PeerProgress { pulled_at: Some(Duration::ZERO), ..PeerProgress::default() };
        peer.reach(head(1, 1, 1), 0, false);
        peer.observe(Some(&head(1, 1, 1)), 0);
        peer
    }

    #[test]
    fn pulls_only_when_a_head_moves() {
        let lazy = Needs { relays: false, confirms: false };
        let mut evicting = head(1, 1, 1);
        evicting.head.wants_confirmation = true;
        for (current, needs, expected, case) in [
            (head(1, 1, 1), Needs { relays: true, confirms: true }, None, "idle"),
            (head(1, 2, 2), lazy, Some(PULL_INTERVAL), "a block of its own"),
            (head(1, 1, 2), lazy, Some(LAZY_INTERVAL), "a replica's copy"),
            (head(1, 1, 2), Needs { relays: true, ..lazy }, Some(PULL_INTERVAL), "a voter's copy"),
            (head(2, 1, 1), lazy, Some(PULL_INTERVAL), "the same versions after a restart"),
            (evicting.clone(), lazy, None, "this node cannot confirm"),
            (evicting, Needs { confirms: true, ..lazy }, Some(PULL_INTERVAL), "a full window"),
        ] {
            assert_eq!(caught_up().next_pull(&current, needs), expected, "{case}");
        }
    }

    #[test]
    fn only_heartbeats_with_a_reached_head_advance_completeness() {
        let mut hanging = head(1, 1, 1);
        hanging.head.is_writing = false;
        for (current, expected, case) in [
            (Some(head(1, 1, 1)), 70_000, "idle"),
            (Some(head(1, 1, 2)), 70_000, "it has stored another node's block"),
            (Some(head(1, 2, 2)), 58_000, "its new block has not been pulled"),
            (Some(head(2, 1, 1)), 58_000, "it has restarted"),
            (Some(hanging), 58_000, "its writer hangs"),
            (None, 58_000, "only a voter says that it is alive"),
        ] {
            let mut peer = caught_up();
            peer.observe(current.as_ref(), 60_000);
            assert!(peer.own.is_recent(60_000), "{case}");
            peer.observe(current.as_ref(), 70_000);
            assert_eq!(peer.complete_at(), Some(expected), "{case}");
        }
    }

    #[test]
    fn a_peer_that_was_never_listed_is_not_complete() {
        let mut peer = PeerProgress::default();
        peer.observe(Some(&head(1, 0, 0)), 1_000);
        assert_eq!(peer.complete_at(), None);
    }

    #[test]
    fn a_voter_that_has_evicted_blocks_reports_nothing() {
        let mut announced = head(1, 1, 1);
        announced.head.complete = vec![7];
        for (has_evicted, expected) in [(false, vec![7]), (true, Vec::new())] {
            let mut voter = PeerProgress::default();
            voter.reach(announced.clone(), 0, has_evicted);
            assert_eq!(voter.report, expected);
        }
    }
}
