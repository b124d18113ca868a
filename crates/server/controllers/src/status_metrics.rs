//! Exports the node's version, clock, disk space, last backup, leadership and staleness as metrics.

use std::{collections::BTreeSet, time::Duration};

use tidegate_cluster::{Cluster, peer_authz::time_since_last_gossip, sealing::voters};
use tidegate_net::telemetry::metrics::{GroupLabel, InfoLabels};
use tidegate_replica::{GroupId, NodeId};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

const PASS_INTERVAL: Duration = Duration::from_secs(1);

/// Refreshes the gauges that no event updates.
#[derive(Default)]
pub(crate) struct StatusMetrics {
    /// The Raft groups that have series.
    groups: BTreeSet<GroupId>,
}

impl Controller for StatusMetrics {
    const NAME: &'static str = "status_metrics";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        export_node(cluster);
        self.export_groups(cluster);
        Ok(Requeue::Every(PASS_INTERVAL))
    }
}

fn export_node(cluster: &Cluster) {
    let status = &cluster.metrics.status;
    let info = InfoLabels {
        node: cluster.me.to_string(),
        region: cluster.region.to_string(),
        version: env!("CARGO_PKG_VERSION"),
    };
    status.info.get_or_create(&info).set(1);
    let uptime = cluster.platform.monotonic().saturating_sub(cluster.health().started);
    status.uptime.set(uptime.as_secs_f64());
    status.time.set(Duration::from_millis(cluster.platform.real_wall().0).as_secs_f64());
    let limit = Duration::from_millis(cluster.config.limits.staleness_hard_ms);
    status.staleness_limit.set(limit.as_secs_f64());
    status.standby_last_heard.set(time_since_any_standby(cluster).as_secs_f64());
    let last_backup = cluster.views.load().directory.cluster().map_or(0, |c| c.last_backup);
    cluster.metrics.last_backup.set(i64::try_from(last_backup / 1_000).unwrap_or(i64::MAX));
    status.store_untrusted.set(cluster.untrusted().is_some().into());
    status.disk_stall.set(cluster.disk_stall().unwrap_or_default().as_secs_f64());
    let engine = cluster.store().engine();
    if let (Some(size), Some(available)) = (engine.total_bytes(), engine.available_bytes()) {
        status.set_disk("store", size, available, cluster.config.store.reserve_bytes);
    }
}

/// Ignores a standby that a recovery has made a voter, because it is now in the home region.
fn time_since_any_standby(cluster: &Cluster) -> Duration {
    let view = cluster.views.load();
    let voters = voters(&view);
    let standbys = view.directory.standbys().filter(|id| !voters.contains(id)).map(NodeId);
    let silence = |id| {
        if id == cluster.me { Duration::ZERO } else { time_since_last_gossip(cluster, id) }
    };
    standbys.map(silence).min().unwrap_or_default()
}

impl StatusMetrics {
    /// Exports series for every Raft group in the directory, reachable or not: an alert cannot
    /// fire on a series that is missing.
    fn export_groups(&mut self, cluster: &Cluster) {
        let (metrics, view) = (&cluster.metrics, cluster.views.load());
        let placed = view.directory.placements().map(|placement| GroupId(placement.group));
        let groups: BTreeSet<GroupId> = placed.chain([GroupId::DIRECTORY]).collect();
        for removed in self.groups.difference(&groups) {
            let label = GroupLabel { group: removed.0 };
            metrics.staleness.remove(&label);
            metrics.status.leader.remove(&label);
            metrics.status.term.remove(&label);
        }
        for id in &groups {
            let label = GroupLabel { group: id.0 };
            let staleness = cluster.gossip().staleness(cluster.platform.monotonic(), &[*id]);
            let staleness = staleness.or_else(|| cluster.staleness_since_previous_run());
            let seconds = staleness.map_or(f64::INFINITY, |age| age.as_secs_f64());
            metrics.staleness.get_or_create(&label).set(seconds);
            let group = cluster.group(*id);
            let is_leader =
                cluster.leads(*id) && group.as_ref().is_some_and(|g| !g.has_lost_quorum());
            metrics.status.leader.get_or_create(&label).set(is_leader.into());
            if let Some(group) = group {
                let term = i64::try_from(group.status().term).unwrap_or(i64::MAX);
                metrics.status.term.get_or_create(&label).set(term);
            } else {
                metrics.status.term.remove(&label);
            }
        }
        self.groups = groups;
    }
}
