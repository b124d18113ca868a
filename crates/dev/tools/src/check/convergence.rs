//! Waits for the nodes to converge after a run, and reads their final state.
//!
//! All waiting ends at one deadline. After it, a node is read only for as long as it responds.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use parking_lot::Mutex;
use tidegate_history::{
    catch_up::{CatchUp, Lag},
    log::EventKind,
    servers,
};
use tidegate_proto::common::v1::ErrorReason;
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    fleet::FleetNode,
    membership::is_settled,
    monitor::poll_status,
    operations::{self, Register},
    requests::{self, Outcome},
    workload::WorkloadState,
};

/// Pause between two attempts on a node.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Interval between the messages that name the nodes being waited for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// Number of concurrent final reads per node.
const FINAL_READS_IN_FLIGHT: usize = 4;

/// Reports a node's status to `catch_up` until the future is dropped.
async fn track(
    shared: &WorkloadState,
    node: &FleetNode,
    must_settle: bool,
    catch_up: &Mutex<CatchUp>,
) {
    loop {
        let is_changing = must_settle && !is_settled(&node.client()).await;
        let status = match poll_status(shared, node).await {
            Ok(_) if is_changing => Err(Lag::ChangingVoters),
            Ok(positions) => Ok(positions),
            Err(error) => Err(Lag::Unavailable(requests::reason(&error))),
        };
        catch_up.lock().update(node.number, status);
        sleep(RETRY_DELAY).await;
    }
}

/// Returns once no node lags, and says meanwhile which ones do.
async fn all_caught_up(catch_up: &Mutex<CatchUp>) {
    let mut last_message = Instant::now();
    loop {
        let lagging = catch_up.lock().lagging();
        if lagging.is_empty() {
            return;
        }
        if last_message.elapsed() >= PROGRESS_INTERVAL {
            last_message = Instant::now();
            let names: Vec<String> = lagging.into_keys().map(servers::name).collect();
            eprintln!("still waiting for {}", names.join(", "));
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until all nodes have caught up, or until `deadline`. Returns those that have not. With
/// `must_settle`, all membership changes must also be complete.
async fn wait_for_nodes(
    shared: &WorkloadState,
    deadline: Instant,
    must_settle: bool,
) -> BTreeMap<u64, Lag> {
    let nodes = &shared.fleet.nodes;
    let catch_up = Mutex::new(CatchUp::new(nodes.iter().map(|node| node.number)));
    tokio::select! {
        biased;
        _ = join_all(nodes.iter().map(|node| track(shared, node, must_settle, &catch_up))) => {}
        () = all_caught_up(&catch_up) => {}
        () = sleep_until(deadline) => {}
    }
    catch_up.into_inner().lagging()
}

/// Records a register's final value on a node. Retries until `deadline`.
async fn read_final_value(
    shared: &WorkloadState,
    node: &FleetNode,
    register: Register,
    deadline: Instant,
) -> Result<(), Lag> {
    // Equal positions are not enough: all nodes that respond may be equally far behind.
    let options = shared.last_write.borrow().read_options();
    loop {
        let start = shared.recorder.now();
        let read = operations::read(&node.client(), &register, &options).await;
        shared.recorder.count_request("final read", Outcome::of(&read));
        match read {
            Ok((state, ..)) => {
                let kind = EventKind::FinalRead { register: register.number, state };
                shared.recorder.record(0, node.number, start, kind);
                return Ok(());
            }
            Err(_) if Instant::now() + RETRY_DELAY < deadline => sleep(RETRY_DELAY).await,
            Err(error) if error.kind() == ErrorReason::NotYetPropagated => {
                return Err(Lag::LacksLastWrite);
            }
            Err(error) => return Err(Lag::Unavailable(requests::reason(&error))),
        }
    }
}

async fn read_final_state(shared: &WorkloadState, node: &FleetNode, deadline: Instant) {
    let reads = stream::iter(shared.registers())
        .map(Ok)
        .try_for_each_concurrent(FINAL_READS_IN_FLIGHT, |register| {
            read_final_value(shared, node, register, deadline)
        });
    if let Err(lag) = reads.await {
        shared.recorder.set_lagging(node.number, lag);
    }
}

/// Reads every register on every node that catches up by `deadline`, and records why the others
/// did not.
pub(crate) async fn settle(shared: &WorkloadState, deadline: Instant, must_settle: bool) {
    let start = shared.recorder.now();
    let lagging = wait_for_nodes(shared, deadline, must_settle).await;
    shared.recorder.set_converged(shared.recorder.now().saturating_sub(start));
    let caught_up = shared.fleet.nodes.iter().filter(|node| !lagging.contains_key(&node.number));
    eprintln!("reading the final state");
    join_all(caught_up.map(|node| read_final_state(shared, node, deadline))).await;
    for (node, lag) in lagging {
        shared.recorder.set_lagging(node, lag);
    }
}
