//! Measures the time and traffic that a node needs to catch up after a partition.
//!
//! The cost depends on the number of changed keys, not the number of changes. A key that was
//! written a thousand times is sent once.

use std::{collections::BTreeSet, fmt, time::Duration};

use tidegate_replica::NodeId;

use super::{
    bug::Bug,
    counts::PureCounts,
    group_log::origin,
    invariants::InvariantMask,
    net::NetworkConditions,
    plan::Plan,
    world::{PureWorld, WorldOptions},
};
use crate::scenario::{Scenario, ScenarioError};

/// Time for nodes to discover each other.
const WARMUP: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// Records that fit in a 256 KiB page.
const PAGE_RECORDS: usize = 2_000;

/// The measured cost of a catch-up.
#[derive(Clone, Debug)]
pub struct RepairCost {
    pub partition_duration: Duration,
    /// Commits that the node missed.
    pub changes: usize,
    /// Distinct keys in those commits.
    pub keys: usize,
    /// Time from healing until the node published everything, or `None` on timeout.
    pub catch_up_time: Option<Duration>,
    /// Pulls that the node sent, as `(count, bytes)`.
    pub pulls: (u64, u64),
    /// Pages that the node received, as `(count, bytes)`. They are buffered until the last one
    /// arrives.
    pub pages: (u64, u64),
}

impl fmt::Display for RepairCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { partition_duration, changes, keys, catch_up_time, pulls, pages } = self;
        let catch_up_time =
            catch_up_time.map_or("never".to_owned(), |t| format!("in {} ms", t.as_millis()));
        let bytes_per_key = pages.1.checked_div(*keys as u64).unwrap_or(0);
        writeln!(
            f,
            "partitioned for {partition_duration:?}, missed {changes} changes to {keys} keys: \
             caught up {catch_up_time}"
        )?;
        writeln!(
            f,
            "{} pulls ({} bytes), {} pages ({} bytes): {bytes_per_key} bytes per changed key",
            pulls.0, pulls.1, pages.0, pages.1
        )
    }
}

impl PureWorld {
    fn isolate(&mut self, node: NodeId, isolated: bool) {
        for other in self.nodes.keys().copied().filter(|n| *n != node).collect::<Vec<_>>() {
            self.net.set_closed((node, other), isolated);
            self.net.set_closed((other, node), isolated);
        }
    }

    fn is_caught_up(&self, node: NodeId) -> bool {
        self.logs.values().all(|h| self.published_position(node, h.group) == h.end())
    }

    /// Returns `(count, bytes)` of one message kind sent to or by the metered node.
    fn metered_traffic(&self, kind: &str) -> (u64, u64) {
        self.metered.as_ref().and_then(|(_, c)| c.sent.get(kind).copied()).unwrap_or_default()
    }
}

/// Partitions the last node for the scenario's duration and measures its catch-up. Injects no other
/// faults.
///
/// # Errors
///
/// Fails if the scenario names an unknown fault.
pub fn measure_repair(seed: u64, scenario: &Scenario) -> Result<RepairCost, ScenarioError> {
    let mut plan = Plan::generate(seed, scenario)?;
    (plan.events, plan.serialize, plan.clients, plan.conditions) =
        (Vec::new(), true, 0, NetworkConditions::IDEAL);
    let partition_duration = plan.length;
    let mut options = WorldOptions::new(seed, Bug::None, InvariantMask::default());
    (options.checks, options.page_records) = (false, PAGE_RECORDS);
    let mut world = PureWorld::new(plan, options);
    world.run_until(WARMUP);
    let isolated = world.nodes.keys().next_back().copied().unwrap_or_default();
    world.isolate(isolated, true);
    world.run_until(WARMUP + partition_duration);
    let (mut changes, mut keys) = (0, BTreeSet::new());
    for log in world.logs.values() {
        for entry in log.entries_after(world.published_position(isolated, log.group)) {
            changes += 1;
            keys.extend(entry.frame.records.iter().map(|r| (origin(log.group), r.key.clone())));
        }
    }
    world.heal();
    world.isolate(isolated, false);
    world.metered = Some((isolated, PureCounts::default()));
    let healed = world.now;
    while !world.is_caught_up(isolated) && world.now < healed + CATCH_UP_TIMEOUT {
        world.run_until(world.now + POLL_INTERVAL);
    }
    let catch_up_time = world.is_caught_up(isolated).then(|| world.now.saturating_sub(healed));
    let (pulls, pages) = (world.metered_traffic("pull"), world.metered_traffic("page"));
    Ok(RepairCost { partition_duration, changes, keys: keys.len(), catch_up_time, pulls, pages })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUPS: u32 = 2;

    fn measure(keys: u32, writes_per_second: u32) -> RepairCost {
        let mut scenario = Scenario::default();
        scenario.cluster.nodes = Some(vec![3, 1, 1]);
        (scenario.cluster.latency_ms, scenario.cluster.groups) = (Some(40), Some(GROUPS));
        scenario.cluster.voters = Some(3);
        scenario.workload.keys = Some(keys);
        scenario.workload.writes_per_second = Some(writes_per_second);
        scenario.workload.deletes = Some(0.1);
        scenario.seconds = Some(30);
        measure_repair(1, &scenario).unwrap()
    }

    #[test]
    fn catch_up_sends_each_changed_key_once() {
        let (few, some, many) = (measure(50, 100), measure(500, 100), measure(100_000, 100));
        assert!([&few, &some, &many].iter().all(|r| r.changes > 2_500), "{few}{some}{many}");
        assert!(few.keys <= 102 && some.keys > 400 && many.keys > 2_000, "{few}{some}{many}");
        for cost in [&few, &some, &many] {
            let (keys, groups) = (cost.keys as u64, u64::from(GROUPS));
            // One digest exchange, one pull and its pages.
            assert!(cost.catch_up_time.is_some_and(|t| t <= Duration::from_millis(500)), "{cost}");
            // A record consists of its key, stamp, dot and a value of 24 (occasionally 600) bytes.
            assert!(cost.pages.1 <= 120 * keys + 10_000, "{cost}");
            // Only the last page of a Raft group can be partial.
            assert!(cost.pages.0 <= keys / PAGE_RECORDS as u64 + 3 * groups, "{cost}");
            assert!(cost.pulls.0 <= keys / (4 * PAGE_RECORDS as u64) + 3 * groups, "{cost}");
        }
        assert!(many.pages.1 > 20 * few.pages.1 && many.pages.1 > 4 * some.pages.1, "{some}{many}");
    }

    #[test]
    fn cost_is_independent_of_overwrites() {
        let (once, thrice) = (measure(500, 100), measure(500, 300));
        assert!(thrice.changes > 2 * once.changes, "{once}{thrice}");
        assert!(once.keys >= 400 && thrice.keys >= 400, "{once}{thrice}");
        assert!(thrice.pages.1 < once.pages.1 * 3 / 2, "{once}{thrice}");
    }
}
