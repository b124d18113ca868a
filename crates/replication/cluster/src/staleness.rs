//! The hard limit on how stale a view may be when it serves a request.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use crate::{cluster::Cluster, gossip::max_staleness};

impl Cluster {
    /// Rejects a view whose state of `groups` is older than `limits.staleness_hard_ms`.
    ///
    /// `freshness` must have been loaded before the view. Until a group's home region first
    /// responds, the age is the wall-clock time since the previous run last knew it was fresh.
    pub fn check_staleness_ceiling(
        &self,
        freshness: &BTreeMap<GroupId, Duration>,
        groups: &[GroupId],
    ) -> Result<(), ServiceError> {
        let hard = Duration::from_millis(self.config.limits.staleness_hard_ms);
        let since_previous_run = || self.staleness_since_previous_run();
        let staleness = max_staleness(freshness, self.platform.monotonic(), groups);
        if staleness.or_else(since_previous_run).is_some_and(|age| age > hard) {
            let (node, seconds) = (self.me, hard.as_secs());
            let message = format!("the view of {node} exceeds the staleness limit of {seconds} s");
            return Err(ServiceError::new(Reason::TooStale, message).with_detail("node", node));
        }
        Ok(())
    }

    /// Returns the wall-clock time since the previous run last knew that its view was fresh.
    pub fn staleness_since_previous_run(&self) -> Option<Duration> {
        let at = self.fresh_before_start?;
        Some(Duration::from_millis(self.platform.real_wall().0.saturating_sub(at.0)))
    }
}
