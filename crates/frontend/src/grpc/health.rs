//! Reports the node's status to the standard gRPC health service.

use std::{convert::Infallible, time::Duration};

use tidegate_cluster::Cluster;
use tidegate_model::record::node_state;
use tidegate_replica::GroupId;
use tonic_health::{ServingStatus, server::HealthReporter};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps two statuses up to date: the unnamed service is serving while the node is ready and not
/// drained, and `freshness` while its view is also within the soft staleness limit.
pub(super) async fn report(cluster: &Cluster, reporter: HealthReporter) -> Infallible {
    let status = |is_ok| if is_ok { ServingStatus::Serving } else { ServingStatus::NotServing };
    let mut reported = None;
    loop {
        let (is_ready, is_fresh) = check(cluster);
        // Watchers receive every update, even one that changes nothing.
        if reported != Some((is_ready, is_fresh)) {
            reported = Some((is_ready, is_fresh));
            reporter.set_service_status("", status(is_ready)).await;
            reporter.set_service_status("freshness", status(is_ready && is_fresh)).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether the node is ready, and whether its view is fresh.
fn check(cluster: &Cluster) -> (bool, bool) {
    let view = cluster.views.load();
    let is_drained =
        view.directory.node(cluster.me.0).is_some_and(|node| node.state != node_state::ACTIVE);
    let is_ready =
        !is_drained && cluster.check_ready().is_ok() && view.directory.cluster().is_some();
    let groups: Vec<_> = view.directory.placements().map(|p| GroupId(p.group)).collect();
    let soft_limit = Duration::from_millis(cluster.config.limits.staleness_soft_ms);
    let staleness = cluster.gossip.staleness(cluster.platform.monotonic(), &groups);
    (is_ready, staleness.is_some_and(|staleness| staleness <= soft_limit))
}
