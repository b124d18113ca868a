//! The hard limit on how stale a view may be when it serves a request.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::GroupId;
use tidegate_service::{NotServing, Reason, ServiceError};

use crate::{cluster::Cluster, gossip::max_staleness};

impl Cluster {
    /// Rejects a view whose state of `groups` is older than `limits.staleness_hard_ms`.
    ///
    /// `freshness` must have been loaded before the view. Until a group's home region first
    /// responds, the age is the time since the previous run last knew it was fresh, or the uptime.
    pub fn check_staleness_ceiling(
        &self,
        freshness: &BTreeMap<GroupId, Duration>,
        groups: &[GroupId],
    ) -> Result<(), ServiceError> {
        let hard = Duration::from_millis(self.config.limits.staleness_hard_ms);
        let unconfirmed = || self.staleness_since_previous_run().unwrap_or_else(|| self.uptime());
        let staleness = max_staleness(freshness, self.platform.monotonic(), groups);
        if staleness.unwrap_or_else(unconfirmed) > hard {
            let (node, seconds) = (self.me, hard.as_secs());
            let cause = NotServing::TooStale;
            let message = format!("the view of {node} {cause} of {seconds} s");
            let error = ServiceError::new(Reason::TooStale, message);
            return Err(error.with_detail("node", node).with_cause(cause));
        }
        Ok(())
    }

    /// Returns the time since the previous run last knew that its view was fresh. It keeps growing
    /// if the wall clock is set back.
    pub fn staleness_since_previous_run(&self) -> Option<Duration> {
        let at = self.fresh_before_start?;
        let by_wall = Duration::from_millis(self.platform.real_wall().0.saturating_sub(at.0));
        Some(by_wall.max(self.uptime()))
    }

    fn uptime(&self) -> Duration {
        self.platform.monotonic().saturating_sub(self.health.started)
    }
}
