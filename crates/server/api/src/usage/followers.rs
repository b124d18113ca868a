//! Records whether followers have reported their uses, so that silence is not taken for inactivity.

use std::sync::Arc;

use tidegate_model::node_local::{
    ABSENCE_MILLIS_MAX, FollowerReport, UNTRACKED_USE, follower_phase,
};
use tidegate_net::platform::Platform;
use tidegate_replica::NodeId;
use tidegate_service::View;

use super::{ENTRIES_MAX, Usage};

/// One stream of a follower. Dropping it before the final report marks the follower as detached.
pub(crate) struct FollowerStream {
    usage: Arc<Usage>,
    platform: Arc<dyn Platform>,
    follower: (u64, String),
    report: FollowerReport,
}

impl FollowerStream {
    /// `follower` is the account and the public ID. `report` has no phase yet.
    pub(crate) fn new(
        usage: Arc<Usage>,
        platform: Arc<dyn Platform>,
        follower: (u64, String),
        report: FollowerReport,
    ) -> Self {
        Self { usage, platform, follower, report }
    }

    /// Enters one of [`follower_phase`], unless the stream has already reached it.
    pub(crate) fn advance(&mut self, phase: u32) {
        if phase > self.report.phase {
            (self.report.phase, self.report.time) = (phase, self.platform.wall().0);
            self.usage.record_follower(self.follower.clone(), self.report);
        }
    }
}

impl Drop for FollowerStream {
    fn drop(&mut self) {
        // A stream that has delivered nothing has caused no decision.
        if self.report.phase >= follower_phase::OPENED {
            self.advance(follower_phase::DETACHED);
        }
    }
}

impl Usage {
    fn record_follower(&self, follower: (u64, String), report: FollowerReport) {
        let mut pending = self.followers.lock();
        if pending.len() < ENTRIES_MAX || pending.contains_key(&follower) {
            let latest = pending.entry(follower).or_insert(report);
            *latest = report.max(*latest);
        } else {
            self.give_up_on(follower.0, report);
        }
    }

    /// Records that a follower's uses are lost, if it is detached.
    pub(super) fn give_up_on(&self, account: u64, report: FollowerReport) {
        if let Some(until) = report.unreported_until() {
            self.buffer.lock().record(account, UNTRACKED_USE, until / 60_000, "", None);
        }
    }

    /// Ends the streams that `node` was serving before it restarted.
    pub(super) fn detach_followers(&self, view: &View, node: NodeId, now: u64) {
        for account in view.region.followed_accounts() {
            let own = view.region.follower_reports(account, |writer, _| writer == node);
            for (id, report) in own.filter(|(_, report)| report.is_open()) {
                let report =
                    FollowerReport { phase: follower_phase::DETACHED, time: now, ..report };
                self.record_follower((account, id.to_owned()), report);
            }
        }
    }

    /// Gives up on detached followers before their reports expire. This cannot be undone, so it
    /// waits until a later report would have arrived from any node.
    pub(super) fn expire_followers(&self, view: &View, now: u64) {
        let limit = now.saturating_sub(ABSENCE_MILLIS_MAX);
        for account in view.region.followed_accounts() {
            let recorded = view.region.last_minute_used(account, UNTRACKED_USE).unwrap_or(0);
            let is_due = |until| until < limit && until / 60_000 > recorded;
            for (_, report) in view.region.follower_reports(account, |_, _| true) {
                if report.unreported_until().is_some_and(is_due) {
                    self.give_up_on(account, report);
                }
            }
        }
    }
}
