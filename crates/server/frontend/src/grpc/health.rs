//! Reports the node's status to the standard gRPC health service.

use std::time::Duration;

use tidegate_cluster::{Cluster, health};
use tidegate_replica::GroupId;
use tonic_health::{ServingStatus, server::HealthReporter};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the statuses and the readiness metric up to date. The unnamed service matches `/readyz`,
/// `voter` matches `/readyz?voter`, and `freshness` also requires the soft staleness limit.
pub(super) async fn report(cluster: &Cluster, reporter: HealthReporter) -> ! {
    let status = |is_ok| if is_ok { ServingStatus::Serving } else { ServingStatus::NotServing };
    let mut reported = [None; 3];
    loop {
        let is_ready = health::readiness(cluster).is_empty();
        cluster.metrics.ready.set(i64::from(is_ready));
        let services = [
            ("", is_ready),
            ("voter", is_ready && health::voter_readiness(cluster).is_empty()),
            ("freshness", is_ready && is_fresh(cluster)),
        ];
        for ((service, is_ok), reported) in services.into_iter().zip(&mut reported) {
            // Watchers receive every update, even one that changes nothing.
            if reported.replace(is_ok) != Some(is_ok) {
                reporter.set_service_status(service, status(is_ok)).await;
            }
        }
        tokio::time::sleep(cluster.platform.until_next(POLL_INTERVAL)).await;
    }
}

fn is_fresh(cluster: &Cluster) -> bool {
    let view = cluster.views.load();
    let groups: Vec<_> = view.directory.placements().map(|p| GroupId(p.group)).collect();
    let soft_limit = Duration::from_millis(cluster.config.limits.staleness_soft_ms);
    let staleness = cluster.gossip().staleness(cluster.platform.monotonic(), &groups);
    staleness.is_some_and(|staleness| staleness <= soft_limit)
}
