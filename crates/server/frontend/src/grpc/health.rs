//! Reports the node's status to the standard gRPC health service.

use std::time::Duration;

use tidegate_cluster::{Cluster, health};
use tidegate_replica::GroupId;
use tokio::sync::{Mutex, Notify};
use tonic_health::{ServingStatus, server::HealthReporter};

/// How often the statuses are updated for watchers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The statuses. The unnamed service matches `/readyz`, `voter` matches `/readyz?voter`, and
/// `freshness` also requires the soft staleness limit.
pub(super) struct Statuses {
    reporter: HealthReporter,
    reported: Mutex<[Option<bool>; 3]>,
    watched: Notify,
}

impl Statuses {
    pub(super) fn new(reporter: HealthReporter) -> Self {
        Self { reporter, reported: Mutex::default(), watched: Notify::new() }
    }

    /// Updates the statuses before the health service answers a request for `path`.
    pub(super) async fn prepare(&self, cluster: &Cluster, path: &str) {
        self.update(cluster).await;
        if path.ends_with("/Watch") {
            self.watched.notify_one();
        }
    }

    /// Keeps the statuses up to date, once a client has started to watch one.
    pub(super) async fn follow(&self, cluster: &Cluster) -> ! {
        self.watched.notified().await;
        loop {
            tokio::time::sleep(cluster.platform.until_next(POLL_INTERVAL)).await;
            self.update(cluster).await;
        }
    }

    async fn update(&self, cluster: &Cluster) {
        let status = |is_ok| if is_ok { ServingStatus::Serving } else { ServingStatus::NotServing };
        let mut reported = self.reported.lock().await;
        let is_ready = health::readiness(cluster).is_empty();
        let services = [
            ("", is_ready),
            ("voter", is_ready && health::voter_readiness(cluster).is_empty()),
            ("freshness", is_ready && is_fresh(cluster)),
        ];
        for ((service, is_ok), reported) in services.into_iter().zip(reported.iter_mut()) {
            // Watchers receive every update, even one that changes nothing.
            if *reported != Some(is_ok) {
                self.reporter.set_service_status(service, status(is_ok)).await;
                *reported = Some(is_ok);
            }
        }
    }
}

fn is_fresh(cluster: &Cluster) -> bool {
    let view = cluster.views.load();
    let groups: Vec<_> = view.directory.placements().map(|p| GroupId(p.group)).collect();
    let soft_limit = Duration::from_millis(cluster.config.limits.staleness_soft_ms);
    let staleness = cluster.gossip().staleness(cluster.platform.monotonic(), &groups);
    staleness.is_some_and(|staleness| staleness <= soft_limit)
}
