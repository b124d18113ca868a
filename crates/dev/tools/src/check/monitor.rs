//! Watches the nodes during a run: polls their status, times propagation and prints progress.

use std::{collections::BTreeMap, time::Duration};

use futures::future::{join, join_all};
use tidegate_client::CallError;
use tidegate_history::{catch_up::Positions, log::EventKind};
use tidegate_proto::{common::v1::ErrorReason, propagation::v1::GetReplicationStatusRequest};
use tokio::time::{Instant, sleep};

use super::{
    fleet::FleetNode, operations, recorder::Metric, requests::Outcome, workload::WorkloadState,
};

/// Interval between replication status polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two requests that time the propagation to a node.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// Records a node's replication status, and returns its positions.
pub(super) async fn poll_status(
    shared: &WorkloadState,
    node: &FleetNode,
) -> Result<Positions, CallError> {
    let start = shared.recorder.now();
    let status = node.client().send(&GetReplicationStatusRequest {}).await;
    shared.recorder.count_request("status", Outcome::of(&status));
    let groups: BTreeMap<u32, (u64, String)> =
        status?.groups.iter().map(|g| (g.group, (g.published, hex::encode(&g.digest)))).collect();
    let positions = groups.iter().map(|(group, (position, _))| (*group, *position)).collect();
    shared.recorder.record(0, node.number, start, EventKind::Status { groups });
    Ok(positions)
}

async fn keep_polling(shared: &WorkloadState, node: &FleetNode) {
    loop {
        if let Err(error) = poll_status(shared, node).await {
            tracing::debug!(node = node.name, %error, "failed to poll the status");
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Measures the time from a write's acknowledgment until `node` serves its token, for one write
/// after another.
async fn time_propagation(shared: &WorkloadState, node: &FleetNode) {
    let Some(register) = shared.registers().into_iter().next() else { return };
    loop {
        let mut writes = shared.last_write.subscribe();
        if writes.changed().await.is_err() {
            return;
        }
        let write = writes.borrow().clone();
        let mut has_arrived = false;
        while !has_arrived {
            let read = operations::read(&node.client(), &register, &write.read_options()).await;
            has_arrived = read.is_ok();
            // The time so far also counts, or a write that never arrives would leave no trace.
            if has_arrived || read.is_err_and(|e| e.kind() == ErrorReason::NotYetPropagated) {
                shared.recorder.sample_since(Metric::Propagation, node.number, write.acknowledged);
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

async fn print_progress(shared: &WorkloadState, duration: Duration) {
    let start = Instant::now();
    let interval = Duration::from_secs((duration.as_secs() / 10).clamp(5, 30));
    loop {
        sleep(interval).await;
        let counts = shared.recorder.request_totals();
        eprintln!(
            "{} of {}: {} requests succeeded, {} expected refusals, {} outage errors",
            tidegate_base::duration::format(Duration::from_secs(start.elapsed().as_secs())),
            tidegate_base::duration::format(duration),
            counts.succeeded,
            counts.refusal_count(),
            counts.outage_count(),
        );
    }
}

/// Watches a run of `duration` until the future is dropped. No node waits for another.
pub(crate) async fn watch(shared: &WorkloadState, duration: Duration) {
    let watch_node = |node| join(keep_polling(shared, node), time_propagation(shared, node));
    let nodes = join_all(shared.fleet.nodes.iter().map(watch_node));
    join(nodes, print_progress(shared, duration)).await;
}
