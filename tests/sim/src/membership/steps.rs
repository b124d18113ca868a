//! Generates the steps of a membership run from a seed.

use std::time::Duration;

use rand::{
    RngExt, SeedableRng,
    seq::{IndexedRandom, SliceRandom},
};
use rand_chacha::ChaCha8Rng;

use crate::{
    operator::GROUPS,
    scenario::{Plan, Step},
};

/// The highest node number that a step may name.
pub(super) const NODES_MAX: u64 = 6;
/// The relative frequency of each kind of action in [`random_action`].
const WEIGHTS: [u32; 14] = [10, 3, 3, 5, 2, 4, 1, 2, 2, 2, 2, 2, 2, 2];

impl Plan {
    /// Generates steps whose waits add up to about `length`. Each seed omits some kinds of action.
    pub(super) fn random(seed: u64, length: Duration) -> Self {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let voters = if random.random_bool(0.3) { 1 } else { 3 };
        let nodes = random.random_range(4..=NODES_MAX);
        let mut steps: Vec<Step> = (voters + 1..nodes).map(Step::Add).collect();
        steps.push(if random.random_bool(0.3) { Step::Register(nodes) } else { Step::Add(nodes) });
        steps.push(Step::Settle);
        steps.extend((1..=nodes).map(Step::CopyDisk));
        let kinds = WEIGHTS.into_iter().enumerate();
        let kinds: Vec<_> =
            kinds.filter(|(kind, _)| matches!(kind, 0 | 3) || random.random_bool(0.55)).collect();
        let wait =
            |step: &Step| Duration::from_millis(if let Step::Wait(ms) = step { *ms } else { 0 });
        while steps.iter().map(wait).sum::<Duration>() < length {
            let kind = kinds.choose_weighted(random, |(_, weight)| *weight).map_or(0, |k| k.0);
            steps.extend(random_action(random, kind, nodes));
            steps.push(random_wait(random));
            steps.extend(random.random_bool(0.35).then_some(Step::Heal));
        }
        steps.insert(random.random_range(steps.len() / 2..steps.len()), Step::DeleteKey);
        Self { voters, steps }
    }
}

fn random_wait(random: &mut ChaCha8Rng) -> Step {
    let max = if random.random_bool(0.4) { 400 } else { 4_000 };
    Step::Wait(random.random_range(10..max))
}

fn random_action(random: &mut ChaCha8Rng, kind: usize, nodes: u64) -> Vec<Step> {
    let node = random.random_range(1..=nodes);
    let mut set: Vec<u64> = (1..=nodes).collect();
    set.shuffle(random);
    let size = [1, 3, 3, 5].choose(random).copied().unwrap_or(3);
    let mut others = set.split_off(if size > set.len() { 3 } else { size });
    // The number of voters must be odd.
    others.truncate(if others.len() < 3 { 1 } else { 3 });
    match kind {
        0 if random.random_bool(0.2) => vec![Step::Voters(set), Step::CrashNewLearner],
        0 => vec![Step::Voters(set)],
        1 => vec![Step::GroupVoters(random.random_range(0..=GROUPS), set)],
        2 if random.random_bool(0.5) => vec![Step::Voters(set), Step::CrashInJointState],
        2 => vec![Step::Voters(set), random_wait(random), Step::Cancel],
        3 => vec![Step::NewDisk(node)],
        4 if random.random_bool(0.5) => vec![Step::OldDisk(node)],
        4 => vec![Step::CopyDisk(node), random_wait(random), Step::OldDisk(node)],
        5 => vec![Step::Crash(node)],
        6 => vec![Step::PowerLoss(set)],
        7 => vec![Step::Pause(node)],
        8 => vec![Step::Partition(set)],
        9 => vec![Step::Move(random.random_range(1..=GROUPS))],
        10 => vec![Step::Lead(node)],
        11 => match random.random_range(0..4) {
            0 => vec![Step::Destroy(node)],
            1 => vec![Step::Add(nodes)],
            _ => vec![Step::Remove(node)],
        },
        12 if !others.is_empty() => {
            let mut steps = vec![Step::PowerLoss(set), Step::Recover(others.clone())];
            if random.random_bool(0.4) {
                steps.extend([Step::Jitter(20_000), Step::PowerLoss(others.clone())]);
                steps.extend(others.iter().copied().map(Step::Start));
                steps.extend([Step::Wait(3_000), Step::Recover(others)]);
            }
            steps.extend(random.random_bool(0.7).then_some(Step::Await));
            steps
        }
        // A node misses two changes with disjoint voters.
        13 if !others.is_empty() && !others.contains(&node) => {
            let wait = Step::Wait(3_000);
            vec![Step::Voters(set), wait.clone(), Step::Crash(node), Step::Voters(others), wait]
        }
        _ => vec![Step::Recover(vec![node])],
    }
}
