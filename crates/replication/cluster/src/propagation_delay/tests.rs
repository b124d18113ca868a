//! Tests that held changes are published in order, on time and deterministically.

use super::*;

const ME: NodeId = NodeId(5);

fn origin(group: u32) -> Origin {
    Origin::Group { group: GroupId(group), generation: 0 }
}

fn update(group: u32, upto: u64) -> ViewUpdate {
    ViewUpdate { positions: Clock::from_iter([(origin(group), upto)]), ..ViewUpdate::default() }
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns the groups and positions that are due at `now`.
fn due(delay: &PropagationDelay, now: Duration) -> Vec<(u32, u64)> {
    let positions = |a: ViewUpdate| {
        let sequences = a.positions.iter().map(|(o, n)| (o.group().map_or(0, |g| g.0), n));
        sequences.collect::<Vec<_>>()
    };
    delay.take_due(now).into_iter().flat_map(positions).collect()
}

#[test]
fn default_model_has_no_delay() {
    let delay = PropagationDelay::new(ME);
    let both = ViewUpdate {
        positions: Clock::from_iter([(origin(1), 3), (origin(2), 4)]),
        ..ViewUpdate::default()
    };
    delay.enqueue(at(0), both.clone());
    assert_eq!(delay.take_due(at(0)), [both], "published atomically");
    assert_eq!(due(&delay, at(0)), []);
}

#[test]
fn models_parse_and_have_expected_delays() {
    for (model, name) in NAMED_MODELS {
        assert_eq!(name.parse(), Ok(model));
        assert_eq!(model.to_string(), name);
    }
    for name in ["aws", "fixed", "fixed:", "fixed:soon", "fixed:11m"] {
        assert_eq!(name.parse::<PropagationModel>(), Err(UnknownPropagationModel(name.to_owned())));
    }
    let fixed = PropagationModel::Fixed(Duration::from_millis(500));
    assert_eq!("fixed:500ms".parse(), Ok(fixed));
    assert_eq!(fixed.to_string(), "fixed:500ms");
    let times = |model: PropagationModel| {
        let mut times: Vec<_> = (0..400).map(|n| model.delay(7, ME, origin(1), n)).collect();
        times.sort();
        (times[0], times[200], times[399])
    };
    assert_eq!(times(PropagationModel::Instant), (at(0), at(0), at(0)));
    assert_eq!(times(PropagationModel::Settled), (at(0), at(0), at(0)));
    assert_eq!(times(PropagationModel::Fixed(at(2))), (at(2), at(2), at(2)));
    let (min, _, max) = times(PropagationModel::AwsLike);
    assert!(min >= at(3) && max <= at(4), "{min:?} {max:?}");
    let (min, median, max) = times(PropagationModel::GoogleLike);
    assert!(min > at(15) && (at(90)..at(150)).contains(&median), "{min:?} {median:?}");
    assert!(max > at(300) && max <= at(600), "{max:?}");
    let (min, _, max) = times(PropagationModel::WorstLegalOrder);
    assert_eq!((min, max), (at(0), at(10)));
}

#[test]
fn delays_are_deterministic_per_seed_and_node() {
    let times = |seed, node| {
        let delay = |n| PropagationModel::AwsLike.delay(seed, NodeId(node), origin(1), n);
        (0..20).map(delay).collect::<Vec<_>>()
    };
    assert_eq!(times(1, 4), times(1, 4));
    assert_ne!(times(1, 4), times(2, 4));
    assert_ne!(times(1, 4), times(1, 5), "delays differ between nodes");
}

#[test]
fn preserves_order_within_group_only() {
    let delay = PropagationDelay::new(ME);
    delay.set(PropagationModel::WorstLegalOrder, 3);
    for sequence in 1..=20 {
        delay.enqueue(at(0), update(1, sequence));
        delay.enqueue(at(0), update(2, sequence));
    }
    let early = due(&delay, at(0));
    let late = due(&delay, at(10));
    let all: Vec<_> = early.iter().chain(&late).copied().collect();
    for group in [1, 2] {
        let sequences: Vec<u64> =
            all.iter().filter(|(g, _)| *g == group).map(|(_, n)| *n).collect();
        assert_eq!(sequences, (1..=20).collect::<Vec<_>>());
    }
    assert!(!late.is_empty());
    delay.enqueue(at(20), update(3, 1));
    delay.set(PropagationModel::Instant, 0);
    assert_eq!(due(&delay, at(20)), [(3, 1)], "queued changes are due immediately");
}

#[test]
fn frozen_node_publishes_only_released_changes() {
    let delay = PropagationDelay::new(ME);
    delay.freeze(true);
    for sequence in 1..=3 {
        delay.enqueue(at(0), update(1, sequence));
    }
    assert_eq!(due(&delay, at(100)), []);
    delay.release(&Clock::from_iter([(origin(1), 2)]));
    assert_eq!(due(&delay, at(100)), [(1, 1), (1, 2)]);
    let (group, records) = (GroupId(1), Vec::new());
    assert_eq!(
        delay.delayed_changes(),
        [DelayedChange { group, sequence: 3, due: at(0), is_held: true, records }]
    );
    delay.freeze(false);
    assert_eq!(due(&delay, at(100)), [(1, 3)]);
    delay.enqueue(at(101), update(1, 4));
    assert_eq!(due(&delay, at(101)), [(1, 4)], "no delay after unfreezing");
}

#[test]
fn hold_blocks_later_changes() {
    let delay = PropagationDelay::new(ME);
    let second = Clock::from_iter([(origin(1), 2)]);
    delay.hold(&second, &Clock::from_iter([(origin(1), 1)])).unwrap();
    for sequence in 1..=3 {
        delay.enqueue(at(0), update(1, sequence));
    }
    delay.enqueue(at(0), update(2, 9));
    assert_eq!(due(&delay, at(100)), [(1, 1), (2, 9)]);
    delay.release(&second);
    assert_eq!(due(&delay, at(100)), [(1, 2), (1, 3)]);
    let late = delay.hold(&second, &Clock::from_iter([(origin(1), 3)]));
    assert_eq!(late, Err(AlreadyVisible { origin: origin(1), position: 2 }));
}
