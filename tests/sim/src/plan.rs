//! The fault schedule of a run, generated up front from its seed.

use std::{collections::BTreeSet, fmt, time::Duration};

use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;

use crate::{
    pure::clocks::DRIFT_PPM_MAX,
    scenario::{Scenario, ScenarioError},
};

/// The region of the initial voters.
pub const HOME: &str = "eu-central-1";

/// The initial nodes and their regions.
pub const NODES: [(u64, &str); 5] =
    [(1, HOME), (2, HOME), (3, HOME), (4, "us-east-1"), (5, "ap-southeast-2")];

/// The initial nodes of [`Layout::ManyReplicas`].
pub const MANY_NODES: [(u64, &str); 7] = [
    (1, HOME),
    (2, HOME),
    (3, HOME),
    (4, "us-east-1"),
    (5, "ap-southeast-2"),
    (6, "us-east-1"),
    (7, "ap-southeast-2"),
];

/// The initial nodes of [`Layout::Spanning`].
pub const SPANNING_NODES: [(u64, &str); 6] = [
    (1, HOME),
    (2, "us-east-1"),
    (3, "ap-southeast-2"),
    (4, HOME),
    (5, "us-east-1"),
    (6, "ap-southeast-2"),
];

/// The initial nodes of a run. In all of them, the voters are [`VOTERS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// Voters in one region, and so few read replicas that every node contacts every other.
    #[default]
    OneHome,
    /// Voters in one region, and read replicas that contact only them.
    ManyReplicas,
    /// A voter and a read replica in each of three regions.
    Spanning,
}

impl Layout {
    /// Returns the layout of a run with random faults.
    pub fn of_seed(seed: u64) -> Self {
        match seed % 4 {
            0 => Self::OneHome,
            1 => Self::ManyReplicas,
            _ => Self::Spanning,
        }
    }

    /// Returns the nodes and their regions.
    pub fn nodes(self) -> &'static [(u64, &'static str)] {
        match self {
            Self::OneHome => &NODES,
            Self::ManyReplicas => &MANY_NODES,
            Self::Spanning => &SPANNING_NODES,
        }
    }
}

/// The initial voters.
pub const VOTERS: [u64; 3] = [1, 2, 3];

/// An index into the nodes that exist when the fault is injected, modulo their number.
pub type NodeIndex = usize;

/// A fault in the `nodes` world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node loses power and some of its unsynced writes.
    Crash(NodeIndex),
    /// All voters, and the other nodes of a region that has all of them, lose power simultaneously.
    Power,
    /// Two nodes are partitioned from each other.
    Partition(NodeIndex, NodeIndex),
    /// Traffic from one node to another is dropped.
    OneWay(NodeIndex, NodeIndex),
    /// Traffic between two nodes is buffered until the fault ends.
    Hold(NodeIndex, NodeIndex),
    /// A node is partitioned from all peers, but clients can still reach it.
    Isolate(NodeIndex),
    /// The link between two nodes has the given latency.
    Slow(NodeIndex, NodeIndex, Duration),
    /// A disk is full. No write becomes durable, and the node should reject new work.
    FullDisk(NodeIndex),
    /// A node's monotonic clock jumps forward, and its wall clock is stepped by the given
    /// milliseconds.
    ClockJump(NodeIndex, Duration, i64),
    /// A node's clocks start to drift by the given parts per million.
    Drift(NodeIndex, i64),
    /// Power fails in the middle of a write.
    TornWrite(NodeIndex),
    /// A sync fails and loses its data, although the next sync succeeds.
    SyncFails(NodeIndex),
    /// The row with the given index is corrupted on disk. Unless the node has healed by the end of
    /// the fault, it is then stopped and one of its files is damaged.
    BitRot(NodeIndex, usize),
    /// All of a node's traffic, including client traffic, is buffered until the fault ends.
    Pause(NodeIndex),
    /// A non-voter is offline until fault injection ends, then returns with its old disk.
    Offline(NodeIndex),
    /// A new node replaces a voter.
    ReplaceVoter(NodeIndex),
    /// A node joins in the region of one of the initial nodes.
    Join(NodeIndex),
    /// A non-voter leaves.
    Leave(NodeIndex),
    /// A node permanently loses its disk and is replaced.
    Wipe(NodeIndex),
    /// The clients' account migrates to the other Raft group in its home region.
    Migrate,
    /// The account migrates to or from a Raft group in another region. The first such fault picks
    /// that group's voter.
    MigrateRegion(NodeIndex),
    /// A node's disk is copied when the fault starts and restored when it ends.
    OldDisk(NodeIndex),
    /// All nodes in the region of a node lose power simultaneously.
    RegionLoss(NodeIndex),
    /// A node gets an empty disk but keeps its ID.
    NewDisk(NodeIndex),
    /// Two nodes run with each other's disks until the fault ends.
    Swap(NodeIndex, NodeIndex),
    /// A disk is read-only until the fault ends.
    ReadOnly(NodeIndex),
    /// A node runs with the wrong cluster key until the fault ends.
    WrongKey(NodeIndex),
    /// A copy of a node's data directory is started on another host.
    CloneNode(NodeIndex),
    /// Copies of all nodes are started next to the cluster, as in a restore drill.
    CloneCluster,
    /// A node's traffic with its peers is limited to the given bits per second in each direction,
    /// and a client writes large policies.
    Bandwidth(NodeIndex, u64),
    /// A node can connect to its peers, but they cannot connect to it.
    Nat(NodeIndex),
    /// Two regions are partitioned from each other, but not from the third.
    RegionLink(NodeIndex, NodeIndex),
}

/// Fault names used in scenario files and reports.
pub const KINDS: [&str; 32] = [
    "crash",
    "power",
    "partition",
    "one-way",
    "hold",
    "isolate",
    "slow",
    "full-disk",
    "clock-jump",
    "drift",
    "torn-write",
    "sync-fails",
    "bit-rot",
    "pause",
    "offline",
    "replace-voter",
    "join",
    "leave",
    "wipe",
    "migrate",
    "migrate-region",
    "old-disk",
    "region-loss",
    "new-disk",
    "swap",
    "read-only",
    "wrong-key",
    "clone-node",
    "clone-cluster",
    "bandwidth",
    "nat",
    "region-link",
];

/// How many of the first [`KINDS`] a seed's mix picks from.
const DEFAULT_KINDS: usize = 23;

/// The [`KINDS`] of lasting link faults, which a run has in addition to its mix.
const LINK_KINDS: [usize; 5] = [2, 3, 29, 30, 31];
/// The longest time between two lasting link faults, in milliseconds.
const LINK_INTERVAL_MS_MAX: u64 = 40_000;
/// The longest such fault, in milliseconds. It leaves time for leaders to move and nodes to stall.
const LINK_DURATION_MS_MAX: u64 = 25_000;

/// Returns the kinds of fault in runs without a scenario. The rest occur only if one lists them.
pub fn standard_kinds() -> BTreeSet<&'static str> {
    (0..DEFAULT_KINDS).chain(LINK_KINDS).filter_map(|kind| KINDS.get(kind).copied()).collect()
}

impl Fault {
    /// Returns the index in [`KINDS`].
    pub fn kind(&self) -> usize {
        match self {
            Self::Crash(_) => 0,
            Self::Power => 1,
            Self::Partition(..) => 2,
            Self::OneWay(..) => 3,
            Self::Hold(..) => 4,
            Self::Isolate(_) => 5,
            Self::Slow(..) => 6,
            Self::FullDisk(_) => 7,
            Self::ClockJump(..) => 8,
            Self::Drift(..) => 9,
            Self::TornWrite(_) => 10,
            Self::SyncFails(_) => 11,
            Self::BitRot(..) => 12,
            Self::Pause(_) => 13,
            Self::Offline(_) => 14,
            Self::ReplaceVoter(_) => 15,
            Self::Join(_) => 16,
            Self::Leave(_) => 17,
            Self::Wipe(_) => 18,
            Self::Migrate => 19,
            Self::MigrateRegion(_) => 20,
            Self::OldDisk(_) => 21,
            Self::RegionLoss(_) => 22,
            Self::NewDisk(_) => 23,
            Self::Swap(..) => 24,
            Self::ReadOnly(_) => 25,
            Self::WrongKey(_) => 26,
            Self::CloneNode(_) => 27,
            Self::CloneCluster => 28,
            Self::Bandwidth(..) => 29,
            Self::Nat(_) => 30,
            Self::RegionLink(..) => 31,
        }
    }

    /// Returns the name of the fault's kind.
    pub fn name(&self) -> &'static str {
        KINDS.get(self.kind()).copied().unwrap_or_default()
    }
}

impl fmt::Display for FaultEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} to {:?}: {:?}", self.start, self.end, self.fault)
    }
}

/// A scheduled fault. Times are relative to the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultEvent {
    pub start: Duration,
    pub end: Duration,
    pub fault: Fault,
}

/// Per-run fault weights. Varying them (swarm testing) lets a few kinds dominate some runs.
#[derive(Clone, Copy, Debug)]
struct FaultMix {
    weights: [u32; KINDS.len()],
    /// Mean interval between faults.
    pause_ms: u64,
}

impl FaultMix {
    fn random(rng: &mut ChaCha8Rng) -> Self {
        let mut weights = [0; KINDS.len()];
        for weight in weights.iter_mut().take(DEFAULT_KINDS) {
            *weight = if rng.random_bool(0.6) { rng.random_range(1..=4) } else { 0 };
        }
        if weights.iter().all(|w| *w == 0) {
            weights = [1; KINDS.len()];
        }
        Self { weights, pause_ms: rng.random_range(500..4_000) }
    }

    /// Picks a weighted random index into [`KINDS`].
    fn pick(&self, rng: &mut ChaCha8Rng) -> usize {
        let mut remaining = rng.random_range(0..self.weights.iter().sum::<u32>());
        for (index, weight) in self.weights.iter().enumerate() {
            if remaining < *weight {
                return index;
            }
            remaining -= weight;
        }
        0
    }
}

fn random_fault(rng: &mut ChaCha8Rng, kind: usize) -> Fault {
    let (node, other): (NodeIndex, NodeIndex) = (rng.random_range(0..64), rng.random_range(0..64));
    match kind {
        0 => Fault::Crash(node),
        1 => Fault::Power,
        2 => Fault::Partition(node, other),
        3 => Fault::OneWay(node, other),
        4 => Fault::Hold(node, other),
        5 => Fault::Isolate(node),
        6 => Fault::Slow(node, other, Duration::from_millis(rng.random_range(50..1_500))),
        7 => Fault::FullDisk(node),
        8 => {
            let jump = Duration::from_millis(rng.random_range(0..30_000));
            Fault::ClockJump(node, jump, rng.random_range(-1_500..4_000))
        }
        9 => Fault::Drift(node, rng.random_range(-DRIFT_PPM_MAX..=DRIFT_PPM_MAX)),
        10 => Fault::TornWrite(node),
        11 => Fault::SyncFails(node),
        12 => Fault::BitRot(node, rng.random_range(0..1 << 20)),
        13 => Fault::Pause(node),
        14 => Fault::Offline(node),
        15 => Fault::ReplaceVoter(node),
        16 => Fault::Join(node),
        17 => Fault::Leave(node),
        18 => Fault::Wipe(node),
        19 => Fault::Migrate,
        20 => Fault::MigrateRegion(node),
        21 => Fault::OldDisk(node),
        22 => Fault::RegionLoss(node),
        23 => Fault::NewDisk(node),
        24 => Fault::Swap(node, other),
        25 => Fault::ReadOnly(node),
        26 => Fault::WrongKey(node),
        27 => Fault::CloneNode(node),
        28 => Fault::CloneCluster,
        29 => Fault::Bandwidth(node, 250_000 << rng.random_range(0..6_u32)),
        30 => Fault::Nat(node),
        _ => Fault::RegionLink(node, other),
    }
}

/// Generates lasting link faults, one at a time. They have their own random stream, so that a
/// change to them leaves a seed's other faults as they are.
fn link_faults(seed: u64, warmup: Duration, length: Duration) -> Vec<FaultEvent> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(1);
    let mut events = Vec::new();
    let mut end = warmup;
    loop {
        let start = end + Duration::from_millis(rng.random_range(1..=LINK_INTERVAL_MS_MAX));
        if start >= length {
            return events;
        }
        let duration = Duration::from_millis(rng.random_range(1_000..=LINK_DURATION_MS_MAX));
        end = (start + duration).min(length);
        let kind = LINK_KINDS.choose(&mut rng).copied().unwrap_or_default();
        events.push(FaultEvent { start, end, fault: random_fault(&mut rng, kind) });
    }
}

/// Generates the faults for a run of `length`. All start after `warmup` and end by `length`.
///
/// # Errors
///
/// Fails if the scenario names an unknown fault.
pub fn faults(
    seed: u64,
    warmup: Duration,
    length: Duration,
    scenario: &Scenario,
) -> Result<Vec<FaultEvent>, ScenarioError> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut mix = FaultMix::random(&mut rng);
    if let Some(weights) = scenario.weights(&KINDS)? {
        for (weight, configured) in mix.weights.iter_mut().zip(weights) {
            *weight = configured;
        }
    }
    mix.pause_ms = scenario.faults.interval_ms.unwrap_or(mix.pause_ms);
    let last_ms = scenario.faults.max_duration_ms.unwrap_or(6_000).max(51);
    let mut events = Vec::new();
    let mut start = warmup;
    while mix.weights.iter().any(|w| *w > 0) {
        start += Duration::from_millis(rng.random_range(1..=2 * mix.pause_ms));
        if start >= length {
            break;
        }
        let kind = mix.pick(&mut rng);
        let fault = random_fault(&mut rng, kind);
        let duration = Duration::from_millis(rng.random_range(50..last_ms));
        let end = if matches!(fault, Fault::Offline(_)) {
            length
        } else if matches!(fault, Fault::RegionLoss(_)) {
            // Long enough for the other regions to elect leaders.
            (start + 3 * duration).min(length)
        } else {
            (start + duration).min(length)
        };
        events.push(FaultEvent { start, end, fault });
    }
    if scenario.faults.weights.is_none() {
        events.extend(link_faults(seed, warmup, length));
    }
    Ok(events)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: Duration = Duration::from_secs(5);
    const LENGTH: Duration = Duration::from_secs(600);

    fn plan(seed: u64) -> Vec<FaultEvent> {
        faults(seed, CALM, LENGTH, &Scenario::default()).unwrap()
    }

    #[test]
    fn plan_is_determined_by_seed() {
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
    }

    #[test]
    fn covers_all_kinds_within_run() {
        let mut kinds = BTreeSet::new();
        for seed in 0..100 {
            let events = plan(seed);
            assert!(!events.is_empty(), "seed {seed}");
            for FaultEvent { start, end, fault } in events {
                assert!(CALM < start && start < end && end <= LENGTH);
                kinds.insert(fault.name());
            }
        }
        assert_eq!(kinds, standard_kinds());
        assert!(["bandwidth", "nat", "region-link"].iter().all(|kind| kinds.contains(kind)));
    }

    #[test]
    fn kind_indexes_match_names() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for (index, name) in KINDS.iter().enumerate() {
            let generated = random_fault(&mut rng, index);
            assert_eq!((generated.kind(), generated.name()), (index, *name));
        }
    }
}
