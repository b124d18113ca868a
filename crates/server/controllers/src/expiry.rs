//! Lets old data leave a Raft group that has no writes.
//!
//! A voter drops expired idempotency records, tombstones and old log entries only while it applies
//! an entry. The leader therefore proposes one that changes nothing, once an hour.

use std::{ops::Bound, time::Duration};

use tidegate_cluster::Cluster;
use tidegate_model::{Command, Envelope, command::RaiseVersion};
use tidegate_replica::{GroupId, Origin};
use tidegate_service::ServiceError;
use tidegate_store::{Rows, Tree};

use crate::{
    error::ControllerError,
    proposal::{propose, system_envelope},
    runner::{Controller, Requeue},
};

const INTERVAL: Duration = Duration::from_hours(1);
/// A round is skipped if the wall clock has jumped by more than this since the last one.
const CLOCK_STEP_MAX: Duration = Duration::from_mins(1);

/// Proposes empty changes to the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct Expiry {
    /// The monotonic and the wall-clock time at which the current interval began.
    last_round: Option<(Duration, Duration)>,
}

impl Controller for Expiry {
    const NAME: &'static str = "expiry";
    const VOTERS_ONLY: bool = true;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let now = cluster.platform.monotonic();
        let wall = Duration::from_millis(cluster.platform.wall().0);
        let (started, started_wall) = *self.last_round.get_or_insert((now, wall));
        let elapsed = now.saturating_sub(started);
        if elapsed < INTERVAL {
            return Ok(Requeue::After(INTERVAL.saturating_sub(elapsed)));
        }
        self.last_round = Some((now, wall));
        // An entry fixes its Raft group's time, and nobody corrects a sole voter's clock.
        if wall.abs_diff(started_wall + elapsed) > CLOCK_STEP_MAX {
            return Ok(Requeue::After(INTERVAL));
        }
        let groups: Vec<GroupId> =
            cluster.views.load().directory.placements().map(|p| GroupId(p.group)).collect();
        for group in groups.into_iter().filter(|group| cluster.leads(*group)) {
            if let Err(error) = expire(cluster, group).await {
                tracing::debug!(%group, %error, "failed to expire old data; will retry");
            }
        }
        Ok(Requeue::After(INTERVAL))
    }
}

/// Returns a command that changes no record. Its request ID makes idempotency records expire.
fn empty_change(now: u64) -> Envelope {
    // Every Raft group has reached the first version.
    let command = Command::RaiseVersion(RaiseVersion { version: 1 });
    Envelope { request_id: format!("expiry-{now}"), ..system_envelope(0, command) }
}

/// Proposes empty changes for as long as they collect tombstones, a batch at a time.
async fn expire(cluster: &Cluster, group: GroupId) -> Result<(), ServiceError> {
    let change = empty_change(cluster.platform.wall().0);
    loop {
        let before = first_tombstone(cluster, group)?;
        propose(cluster, group, &change).await?;
        if first_tombstone(cluster, group)? == before {
            return Ok(());
        }
    }
}

/// Returns the index row of a Raft group's oldest tombstone, if it has one.
fn first_tombstone(cluster: &Cluster, group: GroupId) -> Result<Rows, ServiceError> {
    let [from, to] = [0, u32::MAX].map(|generation| Origin::Group { group, generation }.to_bytes());
    let (from, to) = (Bound::Included(from.as_slice()), Bound::Excluded(to.as_slice()));
    cluster.store().engine().scan(Tree::Tombstone, from, to, 1).map_err(ServiceError::internal)
}

#[cfg(test)]
mod tests {
    use tidegate_model::{DirectoryState, GroupState, REQUEST_RETENTION_MILLIS};

    use super::*;

    #[test]
    fn an_empty_change_writes_no_record_and_expires_idempotency_records() {
        let (mut directory, mut group) = (DirectoryState::default(), GroupState::new(GroupId(1)));
        for time in [1, REQUEST_RETENTION_MILLIS + 2] {
            let change = empty_change(time);
            for output in [directory.apply(time, time, &change), group.apply(time, time, &change)] {
                assert!(output.records.is_empty());
                output.outcome.into_result().unwrap();
            }
            assert_eq!(directory.requests_mut().ids_after(0, "").count(), 1);
            assert_eq!(group.requests().ids_after(0, "").count(), 1);
        }
    }
}
