//! The machine in a simulated world, and its rules one by one.

mod hostile;
mod memory;
mod rules;
mod taken;
mod vouching;
mod world;

use core::time::Duration;

use world::{Bug, World};

use crate::{Counters, NodeId};

const SECOND: Duration = Duration::from_secs(1);

/// Safety under faults, then faults off and liveness.
fn live(seed: u64, bug: Bug) -> World {
    let mut world = World::new(seed, bug);
    world.run(SECOND, 0.2);
    for _ in 0..3 {
        let islander = world.anyone();
        world.island.insert(islander);
    }
    world.run(2 * SECOND, 0.2);
    world.collect();
    let victim = world.anyone();
    world.crash(victim);
    world.run(SECOND, 0.2);
    world.collect();
    world.island.clear();
    world.run(SECOND, 0.2);
    world.crash(victim);
    world.run(SECOND / 2, 0.2);
    // Who votes in a group has a log to begin anew from; a reader has its peers.
    let wiped = NodeId([3, 4, 5, 6, 8][usize::try_from(seed % 5).unwrap()]);
    world.wipe(wiped);
    world.run(SECOND / 2, 0.2);
    world.faults = false;
    // States are repaired within two seconds; who is alive takes a round or two of probing more.
    world.run(2 * SECOND, 0.0);
    world.check_states();
    world.run(3 * SECOND, 0.0);
    world.check_knowledge();
    assert!(!world.violations.is_empty() || !world.arrivals.is_empty());
    world
}

/// Seeds that found a bug once: waiting ever longer for a source kept a node behind after the faults had ended.
const REGRESSIONS: [u64; 1] = [77];

/// The seeds to run: the one in `REPLICA_SEED`, else as many as `REPLICA_SEEDS` says, else so many and the regressions.
#[expect(clippy::disallowed_methods, reason = "the person who runs the tests picks the seeds")]
fn seeds(many: u64) -> Vec<u64> {
    let asked = |name| std::env::var(name).ok().and_then(|number| number.parse::<u64>().ok());
    match asked("REPLICA_SEED") {
        Some(seed) => vec![seed],
        None => (0..asked("REPLICA_SEEDS").unwrap_or(many)).chain(REGRESSIONS).collect(),
    }
}

#[test]
fn replicas_converge_after_any_faults() {
    let seeds = seeds(20);
    let mut seen = Counters::default();
    for seed in &seeds {
        let World { violations, nodes, .. } = live(*seed, Bug::None);
        assert!(
            violations.is_empty(),
            "REPLICA_SEED={seed} cargo test -p tidegate-replica replicas_converge\n{violations:#?}"
        );
        for node in nodes.values() {
            let counters = node.replica.counters();
            seen.whole_states += counters.whole_states;
            seen.pulls_rerouted += counters.pulls_rerouted;
        }
    }
    // What never happened was not tested.
    assert!(seeds.len() < 10 || (seen.whole_states > 0 && seen.pulls_rerouted > 0), "{seen:?}");
}

/// A test that can't fail is worse than none: each deliberate bug is found within this many seeds.
#[test]
fn deliberate_bugs_are_found() {
    for (bug, within) in [
        (Bug::NoGapCheck, 1),
        (Bug::HalfCatchUp, 2),
        (Bug::OldStateKept, 5),
        (Bug::PublishBeforeDurable, 1),
        (Bug::EchoByLease, 1),
        (Bug::AcknowledgeMerged, 1),
        (Bug::AppendBeforeDurable, 1),
        (Bug::SameIncarnation, 4),
    ] {
        let found = (0..within).find(|seed| !live(*seed, bug).violations.is_empty());
        assert!(found.is_some(), "{bug:?} was not found in {within} seeds");
    }
}

#[test]
fn a_healthy_network_delivers_within_one_way_and_a_little() {
    let mut world = World::new(5, Bug::None);
    world.faults = false;
    world.run(3 * SECOND, 0.0);
    for _ in 0..50 {
        world.write(crate::GroupId(1));
        world.run(SECOND / 50, 0.0);
    }
    world.run(SECOND, 0.0);
    world.check_states();
    world.check_knowledge();
    assert_eq!(world.violations, Vec::<String>::new());
    // One way is 40 ms; two hops in a region, a commit of 7 ms and the steps of this world are the little.
    let slowest = world.delays().into_iter().max().unwrap();
    assert!(slowest <= Duration::from_millis(65), "{slowest:?}");
    let far: Vec<_> = world.arrivals.iter().filter(|e| e.region.as_str() == "c").collect();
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
fn the_same_seed_gives_the_same_world() {
    let run = |seed| {
        let mut world = World::new(seed, Bug::None);
        world.run(2 * SECOND, 0.3);
        world.trace()
    };
    assert!(run(3) == run(3));
}
