//! Pure planning of a recovery, from the states that the reachable nodes report.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::RecoveryState;

/// The reported states of one group, by node.
pub(super) type StatesByNode = BTreeMap<u64, RecoveryState>;

/// Where the base of a group comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BaseSource {
    /// The log of a surviving voter.
    Log,
    /// State replicated by gossip.
    Gossip,
    /// An earlier attempt that got as far as closing the group.
    EarlierAttempt,
}

/// The plan for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupPlan {
    pub(super) group: u32,
    /// The generation that ends.
    pub(super) generation: u32,
    /// The index of the last entry that is kept. For a log this is its end, even after halting.
    pub(super) base: u64,
    /// The node that starts the next generation.
    pub(super) seed: u64,
    pub(super) source: BaseSource,
    /// Voters that are unreachable or have lost their store.
    pub(super) lost_voters: Vec<u64>,
    /// Reachable voters, which must be halted.
    pub(super) survivors: Vec<u64>,
    /// If the log extends past another node's state: that position and its digest, which the log
    /// must not contradict.
    pub(super) check: Option<(u64, Vec<u8>)>,
    /// The seed and the base if the log contradicts it: a new voter, and the furthest position of
    /// any node.
    pub(super) fallback: (u64, u64),
}

/// Groups the nodes that have entries past a fork by position and digest. A recovery keeps one
/// history, so all participants must have the same state.
pub(super) fn branches(states: &StatesByNode) -> Vec<(u64, Vec<u64>)> {
    let Some(fork) = states.values().map(|state| state.fork).filter(|at| *at > 0).min() else {
        return Vec::new();
    };
    let mut branches: BTreeMap<(u64, &[u8]), Vec<u64>> = BTreeMap::new();
    for (node, state) in states.iter().filter(|(_, state)| state.published >= fork) {
        branches.entry((state.published, &state.digest)).or_default().push(*node);
    }
    branches.into_iter().map(|((position, _), nodes)| (position, nodes)).collect()
}

/// Returns the plan for a group, or `None` if a quorum of its voters is reachable.
pub(super) fn plan(
    placement: &Placement,
    states: &StatesByNode,
    voters: &[u64],
) -> Option<GroupPlan> {
    let (group, generation) = (placement.group, placement.generation());
    let old_voters: BTreeSet<u64> = placement.voters.iter().copied().collect();
    let votes = |voter: &u64| states.get(voter).is_some_and(|state| !state.lost_state);
    let lost_voters: Vec<u64> = old_voters.iter().copied().filter(|v| !votes(v)).collect();
    // A fork also freezes read replicas, and the halt unfreezes them.
    let is_forked = states.values().any(|state| state.fork > 0);
    let survivors =
        states.keys().copied().filter(|n| is_forked || old_voters.contains(n)).collect();
    // The seed owns the group, so only old and new voters are trusted about logs and attempts.
    let trusted = || {
        states.iter().filter(|(n, _)| voters.contains(n) || placement.members().any(|s| s == **n))
    };
    let earlier_attempt = trusted().find(|(_, s)| s.ended.len() > placement.generation_ends.len());
    if lost_voters.len() * 2 < old_voters.len() && earlier_attempt.is_none() && !is_forked {
        return None;
    }
    let furthest = states.values().max_by_key(|state| state.merged)?;
    // The seed fetches what it lacks from the others, with the old voters' signatures.
    let seed = voters.iter().max_by_key(|node| states.get(node).map(|state| state.merged));
    let fallback = (seed.copied().unwrap_or_default(), furthest.merged);
    let plan = GroupPlan {
        group,
        generation,
        base: fallback.1,
        seed: fallback.0,
        source: BaseSource::Gossip,
        lost_voters,
        survivors,
        check: None,
        fallback,
    };
    // A node that has already started the next generation wins.
    let open = trusted().find(|(_, s)| s.open && s.ended.len() > placement.generation_ends.len());
    if let Some((_, state)) = open.or(earlier_attempt) {
        let base = state.ended.last().copied().unwrap_or_default();
        return Some(GroupPlan {
            base,
            seed: state.seed,
            source: BaseSource::EarlierAttempt,
            ..plan
        });
    }
    let best = trusted().filter(|(_, s)| s.voter).max_by_key(|(_, s)| (s.term, s.last));
    let Some((voter, log)) = best.filter(|(_, log)| log.last >= fallback.1) else {
        return Some(plan);
    };
    // Applied entries were committed, so they cannot contradict any node.
    let needs_check = fallback.1 > log.applied;
    let check = needs_check.then(|| (fallback.1, furthest.digest.to_vec()));
    Some(GroupPlan { base: log.last, seed: *voter, source: BaseSource::Log, check, ..plan })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement() -> Placement {
        Placement { group: 3, voters: vec![1, 2, 3], ..Placement::default() }
    }

    fn gossiped(merged: u64) -> RecoveryState {
        RecoveryState { group: 3, merged, published: merged, ..RecoveryState::default() }
    }

    fn log(term: u64, last: u64, applied: u64) -> RecoveryState {
        RecoveryState { voter: true, term, last, applied, ..gossiped(applied) }
    }

    fn states(all: &[(u64, RecoveryState)]) -> StatesByNode {
        all.iter().cloned().collect()
    }

    #[test]
    fn skips_group_with_quorum() {
        let states = states(&[(1, log(1, 9, 9)), (2, log(1, 9, 9)), (4, gossiped(9))]);
        assert_eq!(plan(&placement(), &states, &[4]), None);
    }

    #[test]
    fn wiped_voters_do_not_count_toward_quorum() {
        let wiped = RecoveryState { lost_state: true, ..gossiped(0) };
        let one = [(1, log(1, 9, 9)), (2, log(1, 9, 9)), (3, wiped.clone())];
        assert_eq!(plan(&placement(), &states(&one), &[4]), None);
        let two = [(1, log(1, 9, 9)), (2, wiped.clone()), (3, wiped)];
        let plan = plan(&placement(), &states(&two), &[1]).unwrap();
        assert_eq!((plan.seed, plan.base, plan.source), (1, 9, BaseSource::Log));
        assert_eq!((plan.survivors, plan.lost_voters), (vec![1, 2, 3], vec![2, 3]));
    }

    #[test]
    fn prefers_longest_log_unless_gossip_is_ahead() {
        let plan_of = |all: &[(u64, RecoveryState)]| {
            let plan = plan(&placement(), &states(all), &[4]).unwrap();
            (plan.seed, plan.base, plan.source, plan.check.map(|c| c.0))
        };
        let log_of = |at| (3, 12, BaseSource::Log, at);
        // No node is past the voter's commit index.
        assert_eq!(
            plan_of(&[(3, log(2, 12, 9)), (4, gossiped(9)), (5, gossiped(7))]),
            log_of(None)
        );
        // A node has an entry past the voter's commit index, so the two must match.
        assert_eq!(plan_of(&[(3, log(2, 12, 9)), (4, gossiped(10))]), log_of(Some(10)));
        // The voter lags, and the gossiped entries were committed by the others.
        assert_eq!(
            plan_of(&[(3, log(2, 12, 9)), (4, gossiped(13)), (5, gossiped(13))]),
            (4, 13, BaseSource::Gossip, None)
        );
        // All voters are lost.
        assert_eq!(
            plan_of(&[(4, gossiped(8)), (5, gossiped(11))]),
            (4, 11, BaseSource::Gossip, None)
        );
        // A read replica claims a log, or an earlier attempt that made it the seed.
        let opened = RecoveryState { ended: vec![9], seed: 5, open: true, ..gossiped(9) };
        for forged in [log(u64::MAX, 9, 9), opened] {
            assert_eq!(plan_of(&[(4, gossiped(9)), (5, forged)]), (4, 9, BaseSource::Gossip, None));
        }
    }

    #[test]
    fn prefers_log_with_higher_term() {
        let placement = Placement { voters: vec![1, 2, 3, 4, 5], ..placement() };
        let states = states(&[(1, log(3, 10, 8)), (2, log(2, 14, 8)), (6, gossiped(8))]);
        let plan = plan(&placement, &states, &[6]).unwrap();
        assert_eq!((plan.seed, plan.base), (1, 10));
        assert_eq!((plan.survivors, plan.lost_voters), (vec![1, 2], vec![3, 4, 5]));
    }

    #[test]
    fn resumes_interrupted_attempt() {
        let closed = RecoveryState { ended: vec![11], seed: 4, open: false, ..gossiped(11) };
        let open = RecoveryState { open: true, seed: 5, ended: vec![12], ..closed.clone() };
        let two = states(&[(4, closed.clone()), (5, gossiped(11))]);
        let found = plan(&placement(), &two, &[4]).unwrap();
        assert_eq!((found.seed, found.base, found.source), (4, 11, BaseSource::EarlierAttempt));
        let found = plan(&placement(), &states(&[(4, closed), (5, open)]), &[5]).unwrap();
        assert_eq!((found.seed, found.base), (5, 12));
    }
}
