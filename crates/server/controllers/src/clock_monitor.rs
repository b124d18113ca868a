//! Reads the clocks of the voters, and keeps a node with a wrong clock from leading.
//!
//! Timestamps and credentials do not depend on how often this runs: they are checked against the
//! stored readings each time. See `docs/adr/0026-confirm-clocks-with-a-majority-of-voters.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_base::{UnixMillis, units};
use tidegate_cluster::{
    Cluster,
    clock::{ROUND_TRIP_MAX, Reading},
    clock_status::{self, GroupClock},
    peer_authz::is_reachable,
};
use tidegate_consensus::Group;
use tidegate_net::telemetry::metrics::{GroupLabel, NodeLabel};
use tidegate_proto::peer::v1::ReadClockRequest;
use tidegate_replica::{GroupId, NodeId};
use tokio::task::JoinHandle;

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The interval between passes while the clock is confirmed.
const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between passes, and between readings of one peer, while it is not.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between a voter's readings of one peer.
const VOTER_READ_INTERVAL: Duration = Duration::from_secs(2);
/// The same for read replicas, thousands of which may read the same voters.
const REPLICA_READ_INTERVAL: Duration = Duration::from_secs(10);
/// How long a condition must last before the node acts on it. After a machine resumes from
/// suspension, its readings are wrong until they are repeated.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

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

/// The latest request for one peer's time. Each runs on its own, so that a slow peer delays no
/// other.
struct Probe {
    started: Duration,
    task: JoinHandle<()>,
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Measures clock offsets, gives up leadership if this node's clock is wrong, and raises alarms.
pub(crate) struct ClockMonitor {
    alarm_sink: AlarmSink,
    probes: BTreeMap<NodeId, Probe>,
    /// For each group in which the clock is unconfirmed, when to try the next leadership transfer.
    next_transfer: BTreeMap<GroupId, Duration>,
    /// Counts transfers, so that a successor that fails to take over is not chosen every time.
    transfers: usize,
    skewed: Condition,
    time_ahead: BTreeMap<GroupId, Condition>,
}

impl Controller for ClockMonitor {
    const NAME: &'static str = "clock_monitor";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let groups = clock_status::compare(cluster);
        let is_confirmed = groups.iter().all(|clock| clock.agreement.is_confirmed());
        self.read_clocks(cluster, &groups, is_confirmed);
        self.report_skew(cluster, &groups);
        self.report_group_times(cluster, &groups);
        self.next_transfer.retain(|group, _| {
            groups.iter().any(|clock| clock.group == *group && !clock.agreement.is_confirmed())
        });
        for clock in &groups {
            let Some(group) = cluster.group(clock.group) else { continue };
            group.set_campaigning(!clock.agreement.is_outvoted());
            if !clock.agreement.is_confirmed() {
                self.give_up_leadership(cluster, &group, &clock.voters).await;
            }
        }
        Ok(Requeue::After(if is_confirmed { PASS_INTERVAL } else { RETRY_INTERVAL }))
    }
}

impl ClockMonitor {
    pub(crate) fn new(alarm_sink: AlarmSink) -> Self {
        Self {
            alarm_sink,
            probes: BTreeMap::new(),
            next_transfer: BTreeMap::new(),
            transfers: 0,
            skewed: Condition::default(),
            time_ahead: BTreeMap::new(),
        }
    }

    /// Starts the readings that are due, including those of nodes that are about to become voters.
    fn read_clocks(&mut self, cluster: &Cluster, groups: &[GroupClock], is_confirmed: bool) {
        let view = cluster.views.load();
        let own = view.directory.placements().filter(|p| p.members().any(|n| n == cluster.me.0));
        let mut voters: BTreeSet<NodeId> = own.flat_map(|p| p.members().map(NodeId)).collect();
        voters.extend(groups.iter().flat_map(|clock| &clock.voters));
        voters.retain(|node| *node != cluster.me && !view.directory.is_revoked(node.0));
        cluster.clock().set_measured_peers(|peer| voters.contains(&peer));
        cluster.peers().silences().retain(|peer| voters.contains(&peer));
        self.probes.retain(|peer, _| voters.contains(peer));
        let interval = match (is_confirmed, cluster.is_read_replica()) {
            (false, _) => RETRY_INTERVAL,
            (true, false) => VOTER_READ_INTERVAL,
            (true, true) => REPLICA_READ_INTERVAL,
        };
        let now = cluster.platform.monotonic();
        for peer in voters {
            let is_due = |last: &Probe| last.task.is_finished() && now >= last.started + interval;
            if self.probes.get(&peer).is_none_or(is_due) {
                self.probes.insert(peer, Probe { started: now, task: spawn_read(cluster, peer) });
            }
        }
    }

    async fn give_up_leadership(&mut self, cluster: &Cluster, group: &Group, voters: &[NodeId]) {
        let now = cluster.platform.monotonic();
        let due = self.next_transfer.entry(group.id()).or_insert(now + GRACE_PERIOD);
        if now < *due || !group.is_leading() {
            return;
        }
        *due = now + GRACE_PERIOD;
        let can_lead = |node: &&NodeId| {
            is_reachable(cluster, **node)
                && cluster.clock().agreement(**node, voters).is_confirmed()
        };
        let others = voters.iter().filter(|node| **node != cluster.me);
        let successors: Vec<NodeId> = others.filter(can_lead).copied().collect();
        // Without a successor, this node stays the leader and serves only reads.
        let index = self.transfers.checked_rem(successors.len());
        let Some(successor) = index.and_then(|index| successors.get(index).copied()) else {
            return;
        };
        self.transfers = self.transfers.wrapping_add(1);
        let result = group.transfer_leader(successor).await;
        tracing::warn!(
            group = %group.id(),
            %successor,
            ?result,
            "transferring leadership because the voters do not confirm this node's clock"
        );
    }

    fn report_skew(&mut self, cluster: &Cluster, groups: &[GroupClock]) {
        let metrics = &cluster.metrics;
        metrics.peer_clock_offset.clear();
        for (peer, seconds) in cluster.clock().peer_offsets() {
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
                metrics.alarms.inc();
                (self.alarm_sink)(detail);
            }
        }
    }
}

fn spawn_read(cluster: &Cluster, peer: NodeId) -> JoinHandle<()> {
    let (peers, clock) = (Arc::clone(cluster.peers()), Arc::clone(cluster.clock()));
    tokio::spawn(async move {
        let sent = clock.running_time();
        let response = peers.call(peer, ROUND_TRIP_MAX, |mut client| async move {
            client.read_clock(ReadClockRequest {}).await
        });
        match response.await {
            Ok(response) => {
                let (time, received) = (UnixMillis(response.time), clock.running_time());
                clock.record(peer, Reading { time, sent, received });
                peers.silences().record_response(peer);
            }
            Err(error) => {
                tracing::debug!(%peer, %error, "failed to read a peer's clock");
                peers.silences().record_failure(peer, clock.running_time());
            }
        }
    })
}
