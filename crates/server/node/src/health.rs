//! Answers the health checks on the metrics port.

use std::sync::{Arc, Weak};

use tidegate_cluster::{
    Cluster,
    health::{self, StopCheck},
};
use tidegate_net::telemetry::server::{Check, HealthChecks};

use crate::supervisor::Health;

/// Returns the handler of a node's health checks. It does not keep the node's store open.
pub(crate) fn checks(cluster: &Arc<Cluster>, tasks: Health) -> HealthChecks {
    let checker = Checker { cluster: Arc::downgrade(cluster), tasks, stop: StopCheck::default() };
    let checker = Arc::new(checker);
    Arc::new(move |check| {
        let checker = Arc::clone(&checker);
        Box::pin(async move { checker.run(check).await })
    })
}

struct Checker {
    cluster: Weak<Cluster>,
    tasks: Health,
    stop: StopCheck,
}

impl Checker {
    async fn run(&self, check: Check) -> Vec<String> {
        let Some(cluster) = self.cluster.upgrade() else {
            return vec!["the node has stopped".to_owned()];
        };
        if !self.tasks.is_healthy() {
            return vec!["a background task has failed".to_owned()];
        }
        match check {
            Check::Live => Vec::new(),
            Check::Ready => health::readiness(&cluster),
            Check::ReadyVoter => {
                [health::readiness(&cluster), health::voter_readiness(&cluster)].concat()
            }
            Check::SafeToStop => self.stop.run(&cluster).await,
        }
    }
}
