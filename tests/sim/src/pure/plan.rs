//! The fault schedule of a `pure` run, generated up front from its seed.

use std::{fmt, time::Duration};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    layout::{Layout, pick},
    net::NetworkConditions,
};
use crate::scenario::{Scenario, ScenarioError};

/// An index into the members at the time the fault is injected.
pub type MemberIndex = usize;

/// A fault in the `pure` world.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PureFault {
    /// A node loses power and keeps the given number of unsynced writes.
    Crash(MemberIndex, usize),
    /// All nodes of a region lose power.
    CrashRegion(usize),
    /// A node is offline until fault injection ends, but keeps its disk.
    Offline(MemberIndex),
    /// A disk fails during a write, which stops the node.
    DiskFails(MemberIndex),
    /// Disk reads fail. In-memory state stays available.
    Unreadable(MemberIndex),
    /// Syncs take the given time.
    SlowDisk(MemberIndex, Duration),
    /// A node is paused while its clock keeps running.
    Pause(MemberIndex),
    /// A node's clock jumps forward.
    ClockJump(MemberIndex, Duration),
    /// Two nodes are partitioned from each other.
    Partition(MemberIndex, MemberIndex),
    /// Traffic from one node to another is dropped.
    OneWay(MemberIndex, MemberIndex),
    /// A node is partitioned from all peers.
    Isolate(MemberIndex),
    /// A node can send but not receive.
    DropInbound(MemberIndex),
    /// A region is partitioned from all others.
    IsolateRegion(usize),
    /// Traffic between two nodes is buffered until the fault ends.
    Hold(MemberIndex, MemberIndex),
    /// The link between two nodes has extra latency.
    Slow(MemberIndex, MemberIndex, Duration),
    /// Conditions degrade across the whole network.
    Storm(NetworkConditions),
    /// A Raft group elects a different leader.
    Elect(usize),
    /// Running nodes collect the tombstones that all of them have, ignoring offline nodes.
    Collect,
    /// A Raft group writes a record that nodes cannot decode.
    Poison(usize),
    /// A Raft group commits the given number of entries in one burst.
    Burst(usize, u32),
    /// A node loses its disk and is replaced by a new node.
    Wipe(MemberIndex),
    /// A node joins.
    Join(usize),
    /// A node leaves.
    Leave(MemberIndex),
    /// Power fails during a sync, leaving some batches complete and the next one partial.
    TornWrite(MemberIndex),
    /// A disk is full. Nothing becomes durable, and new work is rejected.
    FullDisk(MemberIndex),
    /// The row with the given index is corrupted on disk.
    BitRot(MemberIndex, u64),
    /// A node accepts a quarantine. Partitioned nodes are preferred.
    Quarantine(MemberIndex),
    /// A Raft group lifts the quarantines that its leader knows about.
    Lift(usize),
    /// The account migrates to a Raft group in another region.
    Migrate,
}

/// Fault names used in scenario files and reports.
pub const KINDS: [&str; 29] = [
    "crash",
    "crash-region",
    "offline",
    "disk-fails",
    "unreadable",
    "slow-disk",
    "pause",
    "clock-jump",
    "partition",
    "one-way",
    "isolate",
    "drop-inbound",
    "isolate-region",
    "hold",
    "slow",
    "storm",
    "elect",
    "collect",
    "poison",
    "burst",
    "wipe",
    "join",
    "leave",
    "torn-write",
    "full-disk",
    "bit-rot",
    "quarantine",
    "lift",
    "migrate",
];

impl PureFault {
    /// Returns the index in [`KINDS`].
    pub(crate) fn kind(self) -> usize {
        match self {
            Self::Crash(..) => 0,
            Self::CrashRegion(_) => 1,
            Self::Offline(_) => 2,
            Self::DiskFails(_) => 3,
            Self::Unreadable(_) => 4,
            Self::SlowDisk(..) => 5,
            Self::Pause(_) => 6,
            Self::ClockJump(..) => 7,
            Self::Partition(..) => 8,
            Self::OneWay(..) => 9,
            Self::Isolate(_) => 10,
            Self::DropInbound(_) => 11,
            Self::IsolateRegion(_) => 12,
            Self::Hold(..) => 13,
            Self::Slow(..) => 14,
            Self::Storm(_) => 15,
            Self::Elect(_) => 16,
            Self::Collect => 17,
            Self::Poison(_) => 18,
            Self::Burst(..) => 19,
            Self::Wipe(_) => 20,
            Self::Join(_) => 21,
            Self::Leave(_) => 22,
            Self::TornWrite(_) => 23,
            Self::FullDisk(_) => 24,
            Self::BitRot(..) => 25,
            Self::Quarantine(_) => 26,
            Self::Lift(_) => 27,
            Self::Migrate => 28,
        }
    }

    /// Returns the name of the fault's kind.
    pub fn name(self) -> &'static str {
        KINDS.get(self.kind()).copied().unwrap_or_default()
    }
}

impl fmt::Display for PureFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Self::SlowDisk(_, by) | Self::ClockJump(_, by) | Self::Slow(_, _, by) => {
                write!(f, " by {by:?}")
            }
            Self::Burst(_, entries) => write!(f, " of {entries}"),
            Self::Storm(w) => write!(
                f,
                ": {:.0}% lost, {:.0}% duplicated, up to {:?} jitter",
                100.0 * w.loss,
                100.0 * w.duplication,
                w.jitter_max
            ),
            _ => Ok(()),
        }
    }
}

/// A scheduled fault. Times are relative to the start of the run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PureFaultEvent {
    pub start: Duration,
    pub end: Duration,
    pub fault: PureFault,
}

impl fmt::Display for PureFaultEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} to {:?}: {}", self.start, self.end, self.fault)
    }
}

/// Everything that is generated from the seed before a run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    pub layout: Layout,
    /// Background network conditions.
    pub conditions: NetworkConditions,
    /// Faults in order of start time.
    pub events: Vec<PureFaultEvent>,
    /// Duration of fault injection.
    pub length: Duration,
    /// Time allowed for all nodes to converge after faults end.
    pub converge_timeout: Duration,
    /// If set, messages are encoded and decoded in transit.
    pub serialize: bool,
    /// Keys per Raft group.
    pub keys: u32,
    /// Write rate per Raft group.
    pub writes_per_second: u32,
    /// Number of concurrent clients.
    pub clients: u32,
    /// Fraction of writes that are deletes.
    pub deletes: f64,
    /// If set, the run includes a migrating account.
    pub has_migrations: bool,
}

/// Fault-free time at the start, in which nodes discover each other.
const WARMUP: Duration = Duration::from_millis(500);
/// Default convergence timeout: two seconds after a partition heals (twice the timeout for an
/// unresponsive source), plus the same again for a pull sent to a node that was down.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(4);

/// Picks per-run fault weights (swarm testing), so that a few kinds dominate some runs.
fn swarm_weights(random: &mut ChaCha8Rng) -> Vec<u32> {
    let probability = *pick(random, &[0.15, 0.4, 0.8]);
    // Migrations are scheduled separately by `migration_events`.
    let weight = |_| if random.random_bool(probability) { random.random_range(1..=4) } else { 0 };
    let mut weights: Vec<u32> = (0..MIGRATE_INDEX).map(weight).collect();
    if weights.iter().all(|w| *w == 0) {
        weights.fill(1);
    }
    weights
}

/// The index of `migrate` in [`KINDS`].
const MIGRATE_INDEX: usize = KINDS.len() - 1;

/// Schedules account migrations for one seed in three, from an independent random stream.
fn migration_events(seed: u64, length: Duration) -> Vec<PureFaultEvent> {
    let mut random = ChaCha8Rng::seed_from_u64(seed ^ 0x006d_6f76_6573);
    let mut events = Vec::new();
    if !random.random_ratio(1, 3) {
        return events;
    }
    let mut start = WARMUP;
    loop {
        start += Duration::from_millis(random.random_range(100..2_500));
        if start >= length {
            return events;
        }
        let end = (start + Duration::from_millis(30)).min(length);
        events.push(PureFaultEvent { start, end, fault: PureFault::Migrate });
    }
}

fn pick_weighted(random: &mut ChaCha8Rng, weights: &[u32]) -> usize {
    let mut remaining = random.random_range(0..weights.iter().sum::<u32>().max(1));
    for (index, weight) in weights.iter().enumerate() {
        if remaining < *weight {
            return index;
        }
        remaining -= weight;
    }
    0
}

fn random_conditions(random: &mut ChaCha8Rng) -> NetworkConditions {
    NetworkConditions {
        loss: *pick(random, &[0.0, 0.05, 0.2, 0.5]),
        duplication: *pick(random, &[0.0, 0.1, 0.4]),
        jitter_max: Duration::from_millis(*pick(random, &[1, 50, 400])),
    }
}

fn random_fault(random: &mut ChaCha8Rng, kind: usize) -> PureFault {
    let node: MemberIndex = random.random_range(0..64);
    let other: MemberIndex = random.random_range(0..64);
    let millis = |random: &mut ChaCha8Rng, range| Duration::from_millis(random.random_range(range));
    match kind {
        0 => PureFault::Crash(node, random.random_range(0..4)),
        1 => PureFault::CrashRegion(node),
        2 => PureFault::Offline(node),
        3 => PureFault::DiskFails(node),
        4 => PureFault::Unreadable(node),
        5 => PureFault::SlowDisk(node, millis(random, 20..800)),
        6 => PureFault::Pause(node),
        7 => PureFault::ClockJump(node, millis(random, 100..60_000)),
        8 => PureFault::Partition(node, other),
        9 => PureFault::OneWay(node, other),
        10 => PureFault::Isolate(node),
        11 => PureFault::DropInbound(node),
        12 => PureFault::IsolateRegion(node),
        13 => PureFault::Hold(node, other),
        14 => PureFault::Slow(node, other, millis(random, 50..1_500)),
        15 => PureFault::Storm(random_conditions(random)),
        16 => PureFault::Elect(node),
        17 => PureFault::Collect,
        18 => PureFault::Poison(node),
        19 => PureFault::Burst(node, random.random_range(5..60)),
        20 => PureFault::Wipe(node),
        21 => PureFault::Join(node),
        22 => PureFault::Leave(node),
        23 => PureFault::TornWrite(node),
        24 => PureFault::FullDisk(node),
        25 => PureFault::BitRot(node, random.random_range(0..1 << 20)),
        26 => PureFault::Quarantine(node),
        27 => PureFault::Lift(node),
        _ => PureFault::Migrate,
    }
}

impl Plan {
    /// Generates a plan, randomizing whatever the scenario omits.
    ///
    /// # Errors
    ///
    /// Fails if the scenario names an unknown fault.
    pub fn generate(seed: u64, scenario: &Scenario) -> Result<Self, ScenarioError> {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let random = &mut random;
        let mut layout = Layout::generate(random, scenario);
        let generated = random.random_range(3..=6);
        let length = Duration::from_secs(scenario.seconds.unwrap_or(generated));
        let swarm_weights = swarm_weights(random);
        let weights = scenario.weights(&KINDS)?.unwrap_or(swarm_weights);
        let generated = random.random_range(60..900);
        let interval_ms = scenario.faults.interval_ms.unwrap_or(generated);
        let max_duration_ms = scenario.faults.max_duration_ms.unwrap_or(2_500).max(50);
        let mut events = Vec::new();
        let mut start = WARMUP;
        while weights.iter().any(|w| *w > 0) {
            start += Duration::from_millis(random.random_range(1..=2 * interval_ms));
            if start >= length {
                break;
            }
            let kind = pick_weighted(random, &weights);
            let fault = random_fault(random, kind);
            let duration = Duration::from_millis(random.random_range(30..=max_duration_ms));
            let end = if matches!(fault, PureFault::Offline(_)) {
                length
            } else {
                (start + duration).min(length)
            };
            events.push(PureFaultEvent { start, end, fault });
        }
        if scenario.faults.weights.is_none() {
            events.extend(migration_events(seed, length));
            events.sort_by_key(|event: &PureFaultEvent| event.start);
        }
        let has_migrations = events.iter().any(|event| event.fault == PureFault::Migrate);
        if has_migrations {
            layout.ensure_migration_target();
        }
        let mut conditions = random_conditions(random);
        conditions.loss /= 4.0;
        let messages = &scenario.messages;
        conditions.loss = messages.loss.unwrap_or(conditions.loss);
        conditions.duplication = messages.duplication.unwrap_or(conditions.duplication);
        conditions.jitter_max =
            messages.jitter_ms.map_or(conditions.jitter_max, Duration::from_millis);
        let workload = &scenario.workload;
        let (keys, writes) = (random.random_range(2..16), random.random_range(5..80));
        let bytes = random.random_bool(0.5);
        let deletes = *pick(random, &[0.1, 0.3, 0.6]);
        Ok(Self {
            layout,
            conditions,
            events,
            length,
            converge_timeout: scenario.converge_ms.map_or(CONVERGE_TIMEOUT, Duration::from_millis),
            serialize: bytes,
            keys: workload.keys.unwrap_or(keys),
            writes_per_second: workload.writes_per_second.unwrap_or(writes),
            clients: workload.clients.unwrap_or(3),
            deletes: workload.deletes.unwrap_or(deletes),
            has_migrations,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_deterministic_and_covers_all_kinds() {
        let plan = |seed| Plan::generate(seed, &Scenario::default()).unwrap();
        assert_eq!(plan(7).events, plan(7).events);
        assert_ne!(plan(7).events, plan(8).events);
        let mut counts = [0; KINDS.len()];
        for seed in 0..200 {
            let Plan { events, length, .. } = plan(seed);
            for PureFaultEvent { start, end, fault } in events {
                assert!(WARMUP < start && start < end && end <= length, "seed {seed}");
                counts[fault.kind()] += 1;
            }
        }
        assert!(counts.iter().all(|n| *n > 0), "{counts:?}");
    }

    #[test]
    fn kind_indexes_match_names() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for (index, name) in KINDS.iter().enumerate() {
            let generated = random_fault(&mut random, index);
            assert_eq!((generated.kind(), generated.name()), (index, *name));
        }
    }
}
