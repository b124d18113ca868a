//! Computes the gauges that no event updates, such as staleness and disk space, for each scrape.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_cluster::{Cluster, health, sealing::voters};
use tidegate_net::telemetry::metrics::{GroupLabel, InfoLabels, NodeLabel};
use tidegate_replica::{GroupId, NodeId};

/// Returns a function that encodes the node's current metrics. It does not keep the store open.
pub fn metrics_encoder(cluster: &Arc<Cluster>) -> Box<dyn Fn() -> String + Send + Sync> {
    let metrics = Arc::clone(&cluster.metrics);
    // The lock keeps one scrape from seeing the series that another has just cleared.
    let cluster = Mutex::new(Arc::downgrade(cluster));
    Box::new(move || {
        let cluster = cluster.lock();
        if let Some(cluster) = cluster.upgrade() {
            export_node(&cluster);
            export_peers(&cluster);
            export_groups(&cluster);
        }
        metrics.encode_text()
    })
}

fn export_node(cluster: &Cluster) {
    let status = &cluster.metrics.status;
    let info = InfoLabels {
        node: cluster.me.to_string(),
        region: cluster.region.to_string(),
        version: env!("CARGO_PKG_VERSION"),
    };
    status.info.get_or_create(&info).set(1);
    cluster.metrics.ready.set(health::readiness(cluster).is_empty().into());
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
        if id == cluster.me { Duration::ZERO } else { cluster.peers().contact(id).silence }
    };
    standbys.map(silence).min().unwrap_or_default()
}

fn export_peers(cluster: &Cluster) {
    let last_heard = &cluster.metrics.peer_last_heard;
    last_heard.clear();
    for peer in cluster.peers().linked() {
        let silence = cluster.peers().contact(peer).silence;
        last_heard.get_or_create(&NodeLabel { node: peer.to_string() }).set(silence.as_secs_f64());
    }
}

/// Exports series for every Raft group in the directory, reachable or not: an alert cannot fire on
/// a series that is missing.
fn export_groups(cluster: &Cluster) {
    let (metrics, view) = (&cluster.metrics, cluster.views.load());
    let placed = view.directory.placements().map(|placement| GroupId(placement.group));
    let groups: BTreeSet<GroupId> = placed.chain([GroupId::DIRECTORY]).collect();
    metrics.staleness.clear();
    metrics.status.leader.clear();
    metrics.status.term.clear();
    for id in groups {
        let label = GroupLabel { group: id.0 };
        let staleness = cluster.gossip().staleness(cluster.platform.monotonic(), &[id]);
        let staleness = staleness.or_else(|| cluster.staleness_since_previous_run());
        let seconds = staleness.map_or(f64::INFINITY, |age| age.as_secs_f64());
        metrics.staleness.get_or_create(&label).set(seconds);
        let group = cluster.group(id);
        let is_leader = cluster.leads(id) && group.as_ref().is_some_and(|g| !g.has_lost_quorum());
        metrics.status.leader.get_or_create(&label).set(is_leader.into());
        if let Some(group) = group {
            let term = i64::try_from(group.status().term).unwrap_or(i64::MAX);
            metrics.status.term.get_or_create(&label).set(term);
        }
    }
}
