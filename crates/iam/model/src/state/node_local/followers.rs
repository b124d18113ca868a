//! Queries on the reports about followers, and their retention.

use tidegate_replica::NodeId;

use super::{ABSENCE_MILLIS_MAX, LAST_USED_MILLIS_MAX, NodeLocalState, times::Timestamped};
use crate::record::node_local::follower::{FollowerReport, follower_phase};

/// Returns `true` if a report can be deleted. That of a detached follower stays until the nodes
/// have recorded its loss for the whole account, and a final one outlives those it supersedes.
pub(super) fn is_obsolete(report: &FollowerReport, now: u64) -> bool {
    let retention = match report.phase {
        follower_phase::DETACHED => 4 * ABSENCE_MILLIS_MAX,
        follower_phase::CLOSED => 6 * ABSENCE_MILLIS_MAX,
        _ => LAST_USED_MILLIS_MAX,
    };
    now > report.time.saturating_add(retention)
}

impl NodeLocalState {
    /// Returns the ID and the greatest report of each of an account's followers, among the reports
    /// that `filter` accepts from their writers.
    pub fn follower_reports(
        &self,
        account: u64,
        filter: impl Fn(NodeId, &FollowerReport) -> bool,
    ) -> impl Iterator<Item = (&str, FollowerReport)> {
        self.followers.iter_account(account, u64::MAX, filter).map(|(id, report)| (&**id, **report))
    }

    /// Returns the greatest report about one follower.
    pub fn follower_report(&self, account: u64, id: &str) -> Option<FollowerReport> {
        self.followers.get(account, id, u64::MAX, |_, _| true).map(|report| **report)
    }

    /// Returns the number of an account's followers that have reports.
    pub fn follower_count(&self, account: u64) -> usize {
        self.followers.count(account)
    }

    /// Returns the accounts that have reports about followers.
    pub fn followed_accounts(&self) -> impl Iterator<Item = u64> {
        self.followers.accounts().copied()
    }
}

impl Timestamped for FollowerReport {
    fn millis(&self) -> u64 {
        self.time
    }
}
