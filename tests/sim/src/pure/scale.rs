//! Measures propagation delay, traffic and hashing in a large, healthy cluster.
//!
//! To fit thousands of nodes in memory, nodes share record bytes and invariants are not checked.

use std::{collections::BTreeMap, fmt, time::Duration};

use tidegate_replica::{Dot, GroupId};

use super::{
    bug::Bug,
    group_log::origin,
    invariants::InvariantMask,
    plan::Plan,
    world::{PureWorld, WorldOptions},
};
use crate::scenario::{Scenario, ScenarioError};

/// Time for nodes to discover each other.
const WARMUP: Duration = Duration::from_secs(3);
/// Changes committed this close to the end are still in flight, so their delay is not measured.
const DRAIN: Duration = Duration::from_secs(1);
/// Records that fit in a 256 KiB page.
const PAGE_RECORDS: usize = 2_000;

/// The measured steady-state cost of a cluster.
#[derive(Clone, Debug)]
pub struct Costs {
    pub nodes: usize,
    /// Commits during the measurement.
    pub changes: usize,
    /// Commit-to-publication delay for each change and node, in ascending order.
    pub delays: Vec<Duration>,
    /// `(change, node)` pairs that were still unpublished at the end.
    pub missing: usize,
    /// `(messages, bytes)` by message kind during the measurement.
    pub sent: BTreeMap<&'static str, (u64, u64)>,
    /// Duration of the measurement.
    pub measured: Duration,
    /// `(hashes, input bytes)` computed for digests across all nodes.
    pub hashed: (u64, u64),
    /// Total events processed.
    pub events: u64,
    /// Total pulls sent.
    pub pulls: u64,
}

impl Costs {
    /// Returns a delay quantile, in thousandths. For example, 990 is p99.
    pub fn delay_permille(&self, permille: usize) -> Duration {
        let index = (self.delays.len() * permille / 1_000).min(self.delays.len().saturating_sub(1));
        self.delays.get(index).copied().unwrap_or_default()
    }
}

fn ratio(part: u64, whole: u64) -> u64 {
    part.checked_div(whole).unwrap_or(0)
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, changes) = (self.nodes as u64, self.changes as u64);
        writeln!(
            f,
            "{nodes} nodes, {changes} changes, {:?} measured, {} events; {} deliveries missing, \
             {} pulls",
            self.measured, self.events, self.missing, self.pulls
        )?;
        let [p50, p99, p999, max] =
            [500, 990, 999, 1_000].map(|n| self.delay_permille(n).as_micros());
        writeln!(
            f,
            "commit to publication: p50 {p50} us, p99 {p99} us, p99.9 {p999} us, max {max} us"
        )?;
        let hashes = ratio(100 * self.hashed.0, changes * nodes);
        writeln!(
            f,
            "digest: {hashes} hashes per node per 100 changes, {} bytes each",
            ratio(self.hashed.1, self.hashed.0)
        )?;
        let millis = u64::try_from(self.measured.as_millis()).unwrap_or(1).max(1);
        for (kind, (messages, bytes)) in &self.sent {
            writeln!(
                f,
                "{kind}: {} messages/s and {} bytes/s per node, {} bytes per node per change",
                ratio(messages * 1_000, millis * nodes),
                ratio(bytes * 1_000, millis * nodes),
                ratio(*bytes, changes * nodes)
            )?;
        }
        Ok(())
    }
}

/// Runs and measures one seed without faults.
///
/// # Errors
///
/// Fails if the scenario names an unknown fault.
pub fn measure(seed: u64, scenario: &Scenario) -> Result<Costs, ScenarioError> {
    let mut plan = Plan::generate(seed, scenario)?;
    // Responses are not checked, so no clients are needed.
    (plan.events, plan.serialize, plan.clients) = (Vec::new(), true, 0);
    let end = (WARMUP + DRAIN + Duration::from_millis(500)).max(plan.length);
    let mut options = WorldOptions::new(seed, Bug::None, InvariantMask::default());
    (options.checks, options.page_records) = (false, PAGE_RECORDS);
    options.filled = scenario.workload.prefill.unwrap_or(false);
    let mut world = PureWorld::new(plan, options);
    world.run_until(WARMUP);
    let (before, hashed) = (world.counts.sent.clone(), world.hashed());
    world.run_until(end);
    let mut costs = Costs {
        nodes: world.nodes.len(),
        changes: 0,
        delays: Vec::new(),
        missing: 0,
        sent: world.counts.sent.clone(),
        measured: end.saturating_sub(WARMUP),
        hashed: world.hashed(),
        events: world.counts.events,
        pulls: world
            .nodes
            .values()
            .filter_map(|n| n.replica.as_ref())
            .map(|r| r.counters().pulls)
            .sum(),
    };
    for (kind, (messages, bytes)) in before {
        if let Some(sum) = costs.sent.get_mut(kind) {
            *sum = (sum.0 - messages, sum.1 - bytes);
        }
    }
    costs.hashed = (costs.hashed.0 - hashed.0, costs.hashed.1 - hashed.1);
    for log in world.logs.values().filter(|h| h.group != GroupId::DIRECTORY) {
        for entry in log.entries.iter().filter(|e| e.committed_at >= WARMUP) {
            costs.changes += 1;
            if entry.committed_at + DRAIN > end {
                continue;
            }
            let dot = Dot { origin: origin(log.group), sequence: entry.frame.upto };
            for node in world.nodes.keys() {
                match world.published_at(*node, dot) {
                    Some(at) => costs.delays.push(at.saturating_sub(entry.committed_at)),
                    None => costs.missing += 1,
                }
            }
        }
    }
    costs.delays.sort_unstable();
    Ok(costs)
}

impl PureWorld {
    fn hashed(&self) -> (u64, u64) {
        let all = self.nodes.values().map(|n| n.disk.written.hashed);
        all.fold((0, 0), |(hashes, bytes), (h, b)| (hashes + h, bytes + b))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn propagation_is_close_to_one_way_latency() {
        let mut scenario = Scenario::default();
        scenario.cluster.nodes = Some(vec![4, 4, 4]);
        scenario.cluster.latency_ms = Some(40);
        scenario.messages.loss = Some(0.0);
        scenario.messages.jitter_ms = Some(1);
        scenario.workload.writes_per_second = Some(50);
        scenario.seconds = Some(6);
        let costs = measure(3, &scenario).unwrap();
        assert!(costs.changes > 50 && costs.missing == 0, "{costs}");
        // The farthest region is 80 ms away. The margin covers two syncs and one hop within the
        // region.
        assert!(costs.delay_permille(990) <= Duration::from_millis(100), "{costs}");
        assert!(costs.sent.get("push").is_some_and(|(_, bytes)| *bytes > 0));
        assert!(costs.hashed.0 >= (costs.changes as u64) * 6, "{costs}");
    }
}
