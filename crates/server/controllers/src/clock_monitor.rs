//! Keeps a node with a wrong clock from campaigning, and reports it. Each heartbeat brings a
//! reading of its sender's clock, and [`crate::leaders`] moves leadership.
//!
//! Timestamps and credentials do not depend on how often this runs: they are checked against the
//! stored readings each time. See `docs/adr/0026-confirm-clocks-with-a-majority-of-voters.md`.

use std::{collections::BTreeMap, time::Duration};

use tidegate_base::units;
use tidegate_cluster::{
    Cluster,
    clock::GRACE_PERIOD,
    clock_status::{self, GroupClock},
};
use tidegate_net::telemetry::metrics::{GroupLabel, NodeLabel};
use tidegate_replica::{GroupId, NodeId};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The interval between a voter's passes while its clock is confirmed.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between them while it is not.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between the passes of a read replica, which only reports.
const REPLICA_INTERVAL: Duration = Duration::from_secs(2);

/// Raises an audit alarm with the given message.
pub type AlarmSink = Box<dyn Fn(String) + Send + Sync>;

/// A condition that raises one alarm each time that it outlasts [`GRACE_PERIOD`].
#[derive(Default)]
struct Condition {
    since: Option<Duration>,
    is_reported: bool,
}

impl Condition {
    /// Returns `true` if the alarm is due.
    fn update(&mut self, holds: bool, now: Duration) -> bool {
        if !holds {
            *self = Self::default();
            return false;
        }
        now >= *self.since.get_or_insert(now) + GRACE_PERIOD
            && !core::mem::replace(&mut self.is_reported, true)
    }
}

/// Stops campaigning while this node's clock is wrong, exports clock offsets, and raises alarms.
pub(crate) struct ClockMonitor {
    alarm_sink: AlarmSink,
    skewed: Condition,
    time_ahead: BTreeMap<GroupId, Condition>,
}

impl Controller for ClockMonitor {
    const NAME: &'static str = "clock_monitor";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let groups = clock_status::compare(cluster);
        let view = cluster.views.load();
        cluster.clock().retain_readings(|peer| {
            let is_known = view.directory.node(peer.0).is_some() || is_voter(&groups, peer);
            is_known && !view.directory.is_revoked(peer.0)
        });
        self.report_skew(cluster, &groups);
        self.report_group_times(cluster, &groups);
        for clock in &groups {
            if let Some(group) = cluster.group(clock.group) {
                group.set_campaigning(!clock.agreement.is_outvoted());
            }
        }
        Ok(Requeue::After(if cluster.is_read_replica() {
            REPLICA_INTERVAL
        } else if groups.iter().all(|clock| clock.agreement.is_confirmed()) {
            PASS_INTERVAL
        } else {
            RETRY_INTERVAL
        }))
    }
}

fn is_voter(groups: &[GroupClock], node: NodeId) -> bool {
    groups.iter().any(|clock| clock.voters.contains(&node))
}

impl ClockMonitor {
    pub(crate) fn new(alarm_sink: AlarmSink) -> Self {
        Self { alarm_sink, skewed: Condition::default(), time_ahead: BTreeMap::new() }
    }

    fn report_skew(&mut self, cluster: &Cluster, groups: &[GroupClock]) {
        let metrics = &cluster.metrics;
        metrics.peer_clock_offset.clear();
        let offsets = cluster.clock().peer_offsets().into_iter();
        for (peer, seconds) in offsets.filter(|(peer, _)| is_voter(groups, *peer)) {
            let label = NodeLabel { node: peer.to_string() };
            metrics.peer_clock_offset.get_or_create(&label).set(seconds);
        }
        let skewed = groups.iter().find(|clock| clock.agreement.is_skewed());
        metrics.clock_skewed.set(skewed.is_some().into());
        if self.skewed.update(skewed.is_some(), cluster.platform.monotonic())
            && let Some(skewed) = skewed
        {
            let detail = skewed.describe_skew(cluster.me);
            tracing::error!(detail, "clock is skewed; not leading or issuing credentials");
            metrics.clock_alarms.inc();
            metrics.alarms.inc();
            (self.alarm_sink)(detail);
        }
    }

    fn report_group_times(&mut self, cluster: &Cluster, groups: &[GroupClock]) {
        let (metrics, now) = (&cluster.metrics, cluster.platform.monotonic());
        self.time_ahead.retain(|group, _| groups.iter().any(|clock| clock.group == *group));
        metrics.group_time_ahead.clear();
        // Only a leader with a confirmed clock can tell that it is the group's time that is wrong.
        for GroupClock { group, agreement, .. } in groups {
            let is_leading = cluster.leads(*group);
            if !is_leading || !agreement.is_confirmed() {
                self.time_ahead.remove(group);
                continue;
            }
            // A store that cannot be read stops the node.
            let Ok(ahead) = clock_status::time_ahead(cluster, *group) else { continue };
            let seconds = ahead.unwrap_or_default().as_secs_f64();
            metrics.group_time_ahead.get_or_create(&GroupLabel { group: group.0 }).set(seconds);
            if self.time_ahead.entry(*group).or_default().update(ahead.is_some(), now) {
                let detail = format!(
                    "the time of {group} is {} ahead of its voters' clocks; check the \
                     clocks, then run `tidegate cluster reset-time {}`",
                    units::duration(ahead.unwrap_or_default()),
                    group.0
                );
                tracing::error!(detail, "Raft group's time is ahead of the clocks");
                metrics.clock_alarms.inc();
                metrics.alarms.inc();
                (self.alarm_sink)(detail);
            }
        }
    }
}
