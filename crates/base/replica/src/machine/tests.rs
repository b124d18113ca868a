//! Simulation and unit tests of the state machine.

mod compromised;
mod hostile;
mod hubs;
mod memory;
mod rules;
mod timers;
mod verification;
mod world;

use core::time::Duration;

use world::{Bug, World};

use crate::{NodeId, ReplicaCounters};

const SECOND: Duration = Duration::from_secs(1);

/// Checks safety under faults, then disables faults and checks liveness.
fn run_scenario(seed: u64, bug: Bug) -> World {
    let mut world = World::new(seed, bug);
    world.run(SECOND, 0.2);
    for _ in 0..3 {
        let isolated = world.random_non_leader();
        world.partition.insert(isolated);
    }
    world.run(2 * SECOND, 0.2);
    world.collect_tombstones();
    let victim = world.random_non_leader();
    world.crash(victim);
    world.run(SECOND, 0.2);
    world.collect_tombstones();
    world.partition.clear();
    world.run(SECOND, 0.2);
    world.crash(victim);
    world.run(SECOND / 2, 0.2);
    // Wipe a read replica, which recovers from its peers. A voter would recover from its log.
    let wiped = NodeId([3, 4, 5, 6, 8][usize::try_from(seed % 5).unwrap()]);
    world.wipe(wiped);
    world.run(SECOND / 2, 0.2);
    world.faults = false;
    // States converge within two seconds. Staleness bounds need another probe round or two.
    world.run(2 * SECOND, 0.0);
    world.check_states();
    world.run(3 * SECOND, 0.0);
    world.check_peer_state();
    assert!(!world.violations.is_empty() || !world.propagation_events.is_empty());
    world
}

/// Seeds that once found a bug. 77: unbounded pull backoff kept a node behind after the faults
/// ended.
const REGRESSIONS: [u64; 1] = [77];

/// Returns the seed in `REPLICA_SEED`, or else `REPLICA_SEEDS` (or `default_count`) seeds plus the
/// regressions.
#[expect(clippy::disallowed_methods, reason = "seeds are chosen through the environment")]
fn seeds(default_count: u64) -> Vec<u64> {
    let from_env = |name| std::env::var(name).ok().and_then(|number| number.parse::<u64>().ok());
    match from_env("REPLICA_SEED") {
        Some(seed) => vec![seed],
        None => {
            (0..from_env("REPLICA_SEEDS").unwrap_or(default_count)).chain(REGRESSIONS).collect()
        }
    }
}

#[test]
fn replicas_converge_after_any_faults() {
    let seeds = seeds(20);
    let mut totals = ReplicaCounters::default();
    for seed in &seeds {
        let World { violations, nodes, .. } = run_scenario(*seed, Bug::None);
        assert!(
            violations.is_empty(),
            "REPLICA_SEED={seed} cargo test -p tidegate-replica replicas_converge\n{violations:#?}"
        );
        for node in nodes.values() {
            let counters = node.replica.counters();
            totals.full_states += counters.full_states;
            totals.pulls_rerouted += counters.pulls_rerouted;
        }
    }
    // Check that the rare paths were exercised.
    assert!(
        seeds.len() < 10 || (totals.full_states > 0 && totals.pulls_rerouted > 0),
        "{totals:?}"
    );
}

/// Checks that the simulation can fail: each injected bug is found within a few seeds.
#[test]
fn detects_injected_bugs() {
    for (bug, max_seeds) in [
        (Bug::NoGapCheck, 1),
        (Bug::HalfCatchUp, 2),
        (Bug::OldStateKept, 5),
        (Bug::PublishBeforeDurable, 1),
        (Bug::EchoByLease, 1),
        (Bug::AcknowledgeMerged, 1),
        (Bug::AppendBeforeDurable, 1),
        (Bug::SameIncarnation, 4),
    ] {
        let found = (0..max_seeds).find(|seed| !run_scenario(*seed, bug).violations.is_empty());
        assert!(found.is_some(), "{bug:?} was not found in {max_seeds} seeds");
    }
}

#[test]
fn healthy_network_delivers_in_about_one_way_latency() {
    let mut world = World::new(5, Bug::None);
    world.faults = false;
    world.run(3 * SECOND, 0.0);
    for _ in 0..50 {
        world.write(crate::GroupId(1));
        world.run(SECOND / 50, 0.0);
    }
    world.run(SECOND, 0.0);
    world.check_states();
    world.check_peer_state();
    assert_eq!(world.violations, Vec::<String>::new());
    // One way takes 40 ms. The rest is two hops within a region, a 7 ms commit and the simulation
    // step.
    let slowest = world.delays().into_iter().max().unwrap();
    assert!(slowest <= Duration::from_millis(65), "{slowest:?}");
    let far: Vec<_> =
        world.propagation_events.iter().filter(|e| e.region.as_str() == "c").collect();
    assert!(far.len() >= 80);
    for event in far {
        assert!(
            event.upper >= Duration::from_millis(80) && event.upper <= Duration::from_millis(115),
            "{event:?}"
        );
        assert!(
            event.estimate >= Duration::from_millis(40)
                && event.estimate <= Duration::from_millis(75),
            "{event:?}"
        );
    }
}

#[test]
fn simulation_is_deterministic() {
    let run = |seed| {
        let mut world = World::new(seed, Bug::None);
        world.run(2 * SECOND, 0.3);
        world.trace()
    };
    assert_eq!(run(3), run(3));
}
