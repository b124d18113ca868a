//! Measurement of each node's CPU time and TCP traffic during a time window.

use std::time::{Duration, Instant};

use tidegate_bench::BoxError;
use tokio::time::sleep;

use super::{
    cluster::{LocalCluster, Role},
    sockets::{self, SocketTracker, Traffic},
};
use crate::process::cpu_time;

/// A socket's counters disappear when it closes, so the traffic since its last sample is lost.
/// Shorter intervals would let `ss` compete with a large cluster for the CPU.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

/// One node's resource usage during a window.
pub(super) struct Usage {
    role: Role,
    pub(super) cpu: Duration,
    pub(super) traffic: Traffic,
    /// Established connections at the end of the window.
    pub(super) connections: usize,
}

/// A finished measurement.
pub(super) struct Window {
    pub(super) elapsed: Duration,
    pub(super) nodes: Vec<Usage>,
    /// Peer connections that were opened in the whole cluster.
    pub(super) opened_connections: usize,
}

impl Window {
    /// Returns the usage of the nodes that have `role`.
    pub(super) fn of(&self, role: Role) -> impl Iterator<Item = &Usage> {
        self.nodes.iter().filter(move |usage| usage.role == role)
    }
}

/// A measurement in progress.
pub(super) struct Meter<'a> {
    cluster: &'a LocalCluster,
    tracker: SocketTracker,
    initial_cpu: Vec<Duration>,
    start: Instant,
    last_sample: Instant,
}

impl<'a> Meter<'a> {
    /// Starts a window.
    pub(super) fn start(cluster: &'a LocalCluster) -> Result<Self, BoxError> {
        let peer_addresses = cluster.nodes.iter().map(|node| node.listen.peer.clone()).collect();
        let tracker = SocketTracker::new(peer_addresses, sockets::list()?);
        let initial_cpu = cluster.nodes.iter().map(|node| cpu_time(node.process.id()));
        let initial_cpu = initial_cpu.collect::<Result<_, _>>()?;
        let start = Instant::now();
        Ok(Self { cluster, tracker, initial_cpu, start, last_sample: start })
    }

    /// Returns the time since the window started.
    pub(super) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    fn sample(&mut self) -> Result<(), BoxError> {
        self.tracker.record(sockets::list()?);
        self.last_sample = Instant::now();
        Ok(())
    }

    /// Samples the sockets, unless the last sample is recent.
    pub(super) fn sample_if_due(&mut self) -> Result<(), BoxError> {
        if self.last_sample.elapsed() >= SAMPLE_INTERVAL { self.sample() } else { Ok(()) }
    }

    /// Continues to sample for `time`, then ends the window.
    pub(super) async fn finish_after(mut self, time: Duration) -> Result<Window, BoxError> {
        let end = Instant::now() + time;
        while let Some(remaining) = end.checked_duration_since(Instant::now()) {
            sleep(remaining.min(SAMPLE_INTERVAL)).await;
            self.sample()?;
        }
        let elapsed = self.elapsed();
        let mut nodes = Vec::new();
        for (node, initial_cpu) in self.cluster.nodes.iter().zip(&self.initial_cpu) {
            let pid = node.process.id();
            nodes.push(Usage {
                role: node.role,
                cpu: cpu_time(pid)?.saturating_sub(*initial_cpu),
                traffic: self.tracker.traffic(pid),
                connections: self.tracker.established(pid),
            });
        }
        Ok(Window { elapsed, nodes, opened_connections: self.tracker.opened_connections() })
    }
}
