//! Checks that every injected bug is detected and that every invariant detects at least one bug.

use std::path::Path;

use tidegate_sim::{
    pure::{
        bug::Bug,
        invariants::{InvariantMask, NAMES},
        run::{PureSettings, run},
    },
    scenario::Scenario,
};

/// Each bug, the scenario that exposes it (empty for the default) and the maximum number of seeds
/// needed.
const BUGS: [(Bug, &str, u64); 34] = [
    (Bug::SkipSync, "", 2),
    (Bug::NoGapCheck, "", 3),
    (Bug::HalfCatchUp, "", 3),
    (Bug::CutAtDurable, "lost-pages", 60),
    (Bug::OldStateKept, "offline-nodes", 15),
    (Bug::PublishBeforeDurable, "", 2),
    (Bug::EchoByLease, "", 30),
    (Bug::AcknowledgeMerged, "", 5),
    (Bug::RelayAlters, "", 5),
    (Bug::OwnGossip, "", 10),
    (Bug::NoDigests, "", 5),
    (Bug::NoPullRetry, "", 5),
    (Bug::NonceReused, "restarts", 3),
    (Bug::TokenOfMerged, "", 5),
    (Bug::FloorIgnored, "", 2),
    (Bug::PoisonStops, "", 10),
    (Bug::PoisonServed, "", 20),
    (Bug::ForgetTombstone, "", 5),
    (Bug::CollectWithoutFloor, "offline-nodes", 15),
    (Bug::FloorForgotten, "offline-nodes", 40),
    (Bug::ClockFirst, "", 5),
    (Bug::DigestNotUpdated, "", 2),
    (Bug::StalenessFromReply, "", 2),
    (Bug::WaitAtMajority, "", 5),
    (Bug::DropEcho, "", 2),
    (Bug::TornApplied, "torn-disks", 20),
    (Bug::CorruptionServed, "torn-disks", 20),
    (Bug::FullDiskIgnored, "torn-disks", 20),
    (Bug::EarlyQuarantineAck, "torn-disks", 20),
    (Bug::NoLocalLogRepair, "", 20),
    (Bug::MigrateWithoutFence, "migration", 5),
    (Bug::PartialMigration, "migration", 5),
    (Bug::IdempotencyNotMigrated, "migration", 20),
    // About one seed in 40 exposes this bug.
    (Bug::ReleasedTooEarly, "migration", 200),
];

/// Each invariant, a bug that it detects with all others disabled, and the maximum number of seeds
/// needed.
const INVARIANT_BUGS: [(&str, Bug, u64); NAMES.len()] = [
    ("clocks-never-go-back", Bug::SkipSync, 5),
    ("no-gap-under-the-clock", Bug::NoGapCheck, 3),
    ("equal-clocks-equal-digests", Bug::DigestNotUpdated, 2),
    ("deleted-stays-deleted", Bug::PublishBeforeDurable, 80),
    ("token-floor", Bug::FloorIgnored, 2),
    ("response-matches-token", Bug::TokenOfMerged, 5),
    ("staleness-bound", Bug::EchoByLease, 30),
    ("acknowledged-after-published", Bug::AcknowledgeMerged, 5),
    ("published-was-durable", Bug::PublishBeforeDurable, 2),
    ("own-groups-follow-the-log", Bug::OwnGossip, 10),
    ("poison-is-not-served", Bug::PoisonServed, 20),
    ("no-false-alarms", Bug::RelayAlters, 5),
    ("full-propagation", Bug::WaitAtMajority, 5),
    ("nodes-converge", Bug::NoDigests, 5),
    ("peer-state-converges", Bug::DropEcho, 2),
    ("quarantines-are-durable", Bug::EarlyQuarantineAck, 100),
    ("quarantines-converge", Bug::NoLocalLogRepair, 40),
    ("migration-preserves-writes", Bug::PartialMigration, 20),
];

fn scenario(name: &str) -> Scenario {
    if name.is_empty() {
        return Scenario::default();
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("scenarios/{name}.toml"));
    Scenario::read(&file).unwrap()
}

/// Returns the first seed in `0..seeds` that detects `bug`, with the violated invariants.
fn first_failure(
    bug: Bug,
    scenario: &Scenario,
    seeds: u64,
    mask: &InvariantMask,
) -> Option<(u64, Vec<&'static str>)> {
    (0..seeds).find_map(|seed| {
        let (scenario, mask) = (scenario.clone(), mask.clone());
        let settings = PureSettings { seed, scenario, bug, mask, ..PureSettings::default() };
        let violations = run(&settings).unwrap().violations;
        let invariants: Vec<_> = violations.iter().map(|v| v.invariant).collect();
        (!invariants.is_empty()).then_some((seed, invariants))
    })
}

#[test]
#[ignore = "integration tier"]
fn detects_every_injected_bug() {
    assert!(Bug::all().all(|bug| BUGS.iter().any(|(listed, ..)| *listed == bug)));
    std::thread::scope(|scope| {
        for half in BUGS.chunks(BUGS.len().div_ceil(2)) {
            scope.spawn(move || {
                let undetected = half.iter().filter(|(bug, name, seeds)| {
                    first_failure(*bug, &scenario(name), *seeds, &InvariantMask::default())
                        .is_none()
                });
                let undetected: Vec<_> =
                    undetected.map(|(bug, _, seeds)| (bug.name(), seeds)).collect();
                assert!(
                    undetected.is_empty(),
                    "undetected bugs and their seed limits: {undetected:?}"
                );
            });
        }
    });
}

#[test]
#[ignore = "integration tier"]
fn each_invariant_detects_a_bug() {
    std::thread::scope(|scope| {
        for half in INVARIANT_BUGS.chunks(INVARIANT_BUGS.len().div_ceil(2)) {
            scope.spawn(move || {
                for (name, bug, seeds) in half {
                    let default_scenario = Scenario::default();
                    let mask = |only| InvariantMask::new(&[(*name).to_owned()], only).unwrap();
                    let failure = first_failure(*bug, &default_scenario, *seeds, &mask(true));
                    let Some((seed, _)) = failure else {
                        panic!("{name} did not detect {} in {seeds} seeds", bug.name())
                    };
                    // With the invariant disabled, the same seed must not report it.
                    let without = PureSettings {
                        seed,
                        bug: *bug,
                        mask: InvariantMask::new(&[], true).unwrap(),
                        ..PureSettings::default()
                    };
                    assert!(run(&without).unwrap().violations.is_empty(), "{name}, seed {seed}");
                    let others = PureSettings { mask: mask(false), ..without };
                    let remaining = run(&others).unwrap().violations;
                    assert!(
                        remaining.iter().all(|v| v.invariant != *name),
                        "{name}: {remaining:?}"
                    );
                }
            });
        }
    });
}
