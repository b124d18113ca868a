//! Pure planning of a recovery, from the states that the reachable nodes report.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::RecoveryState;

/// The reported states of one group, by node.
pub(super) type Said = BTreeMap<u64, RecoveryState>;

/// Where the base of a group comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The log of a surviving voter.
    Log,
    /// State replicated by gossip.
    Gossip,
    /// An earlier attempt that got as far as closing the group.
    Before,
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
    pub(super) source: Source,
    /// Voters that are unreachable or have lost their store.
    pub(super) lost_voters: Vec<u64>,
    /// Reachable voters, which must be halted.
    pub(super) survivors: Vec<u64>,
    /// If the log extends past another node's state: that position and its digest, which the log
    /// must not contradict.
    pub(super) check: Option<(u64, Vec<u8>)>,
    /// The seed and the base if the log contradicts it: a new voter, and the furthest position of any node.
    pub(super) otherwise: (u64, u64),
}

/// Groups the nodes that have entries past a fork by position and digest. A recovery keeps one
/// history, so all participants must have the same state.
pub(super) fn branches(said: &Said) -> Vec<(u64, Vec<u64>)> {
    let Some(fork) = said.values().map(|state| state.fork).filter(|at| *at > 0).min() else {
        return Vec::new();
    };
    let mut branches: BTreeMap<(u64, &[u8]), Vec<u64>> = BTreeMap::new();
    for (node, state) in said.iter().filter(|(_, state)| state.published >= fork) {
        branches.entry((state.published, &state.digest)).or_default().push(*node);
    }
    branches.into_iter().map(|((position, _), nodes)| (position, nodes)).collect()
}

/// Returns the plan for a group, or `None` if a quorum of its voters is reachable.
pub(super) fn plan(placement: &Placement, said: &Said, voters: &[u64]) -> Option<GroupPlan> {
    let (group, generation) = (placement.group, placement.generation());
    let speakers: BTreeSet<u64> = placement.voters.iter().copied().collect();
    let votes = |voter: &u64| said.get(voter).is_some_and(|state| !state.forgot);
    let lost_voters: Vec<u64> = speakers.iter().copied().filter(|v| !votes(v)).collect();
    // A fork also freezes read replicas, and the halt unfreezes them.
    let is_forked = said.values().any(|state| state.fork > 0);
    let survivors = said.keys().copied().filter(|n| is_forked || speakers.contains(n)).collect();
    // The seed owns the group, so only old and new voters are trusted about logs and attempts.
    let believed = || {
        said.iter().filter(|(n, _)| voters.contains(n) || placement.speakers().any(|s| s == **n))
    };
    let before = believed().find(|(_, s)| s.ended.len() > placement.ended.len());
    if lost_voters.len() * 2 < speakers.len() && before.is_none() && !is_forked {
        return None;
    }
    let foremost = said.values().max_by_key(|state| state.merged)?;
    // It fetches from the others what it lacks, with the old voters' signatures.
    let seed = voters.iter().max_by_key(|node| said.get(node).map(|state| state.merged));
    let otherwise = (seed.copied().unwrap_or_default(), foremost.merged);
    let plan = GroupPlan {
        group,
        generation,
        base: otherwise.1,
        seed: otherwise.0,
        source: Source::Gossip,
        lost_voters,
        survivors,
        check: None,
        otherwise,
    };
    // A node that has already started the next generation wins.
    let open = believed().find(|(_, s)| s.open && s.ended.len() > placement.ended.len());
    if let Some((_, state)) = open.or(before) {
        let base = state.ended.last().copied().unwrap_or_default();
        return Some(GroupPlan { base, seed: state.seed, source: Source::Before, ..plan });
    }
    let best = believed().filter(|(_, s)| s.voter).max_by_key(|(_, s)| (s.term, s.last));
    let Some((voter, log)) = best.filter(|(_, log)| log.last >= otherwise.1) else {
        return Some(plan);
    };
    // Applied entries were committed, so they cannot contradict any node.
    let behind = otherwise.1 > log.applied;
    let check = behind.then(|| (otherwise.1, foremost.digest.to_vec()));
    Some(GroupPlan { base: log.last, seed: *voter, source: Source::Log, check, ..plan })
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

    fn said(all: &[(u64, RecoveryState)]) -> Said {
        all.iter().cloned().collect()
    }

    #[test]
    fn a_group_that_has_its_majority_is_left_alone() {
        let said = said(&[(1, log(1, 9, 9)), (2, log(1, 9, 9)), (4, gossiped(9))]);
        assert_eq!(plan(&placement(), &said, &[4]), None);
    }

    #[test]
    fn voters_that_have_forgotten_are_no_majority() {
        let forgot = RecoveryState { forgot: true, ..gossiped(0) };
        let one = [(1, log(1, 9, 9)), (2, log(1, 9, 9)), (3, forgot.clone())];
        assert_eq!(plan(&placement(), &said(&one), &[4]), None);
        let two = [(1, log(1, 9, 9)), (2, forgot.clone()), (3, forgot)];
        let plan = plan(&placement(), &said(&two), &[1]).unwrap();
        assert_eq!((plan.seed, plan.base, plan.source), (1, 9, Source::Log));
        assert_eq!((plan.survivors, plan.lost_voters), (vec![1, 2, 3], vec![2, 3]));
    }

    #[test]
    fn the_log_that_goes_farthest_counts_unless_others_have_more() {
        let plan_of = |all: &[(u64, RecoveryState)]| {
            let plan = plan(&placement(), &said(all), &[4]).unwrap();
            (plan.seed, plan.base, plan.source, plan.check.map(|c| c.0))
        };
        let log_of = |at| (3, 12, Source::Log, at);
        // Nobody has more than what the voter knows to be committed.
        assert_eq!(
            plan_of(&[(3, log(2, 12, 9)), (4, gossiped(9)), (5, gossiped(7))]),
            log_of(None)
        );
        // Somebody has heard of an entry that the voter does not know to be committed: it must be the same entry.
        assert_eq!(plan_of(&[(3, log(2, 12, 9)), (4, gossiped(10))]), log_of(Some(10)));
        // The voter lags: what gossip brought was committed by the others.
        assert_eq!(
            plan_of(&[(3, log(2, 12, 9)), (4, gossiped(13)), (5, gossiped(13))]),
            (4, 13, Source::Gossip, None)
        );
        // All voters are lost.
        assert_eq!(plan_of(&[(4, gossiped(8)), (5, gossiped(11))]), (4, 11, Source::Gossip, None));
        // A read replica claims a log, or an earlier try that made it the seed.
        let begun = RecoveryState { ended: vec![9], seed: 5, open: true, ..gossiped(9) };
        for lie in [log(u64::MAX, 9, 9), begun] {
            assert_eq!(plan_of(&[(4, gossiped(9)), (5, lie)]), (4, 9, Source::Gossip, None));
        }
    }

    #[test]
    fn of_two_logs_the_one_of_the_later_term_counts() {
        let placement = Placement { voters: vec![1, 2, 3, 4, 5], ..placement() };
        let said = said(&[(1, log(3, 10, 8)), (2, log(2, 14, 8)), (6, gossiped(8))]);
        let plan = plan(&placement, &said, &[6]).unwrap();
        assert_eq!((plan.seed, plan.base), (1, 10));
        assert_eq!((plan.survivors, plan.lost_voters), (vec![1, 2], vec![3, 4, 5]));
    }

    #[test]
    fn a_try_that_was_cut_short_is_gone_on_with() {
        let closed = RecoveryState { ended: vec![11], seed: 4, open: false, ..gossiped(11) };
        let open = RecoveryState { open: true, seed: 5, ended: vec![12], ..closed.clone() };
        let two = said(&[(4, closed.clone()), (5, gossiped(11))]);
        let found = plan(&placement(), &two, &[4]).unwrap();
        assert_eq!((found.seed, found.base, found.source), (4, 11, Source::Before));
        let found = plan(&placement(), &said(&[(4, closed), (5, open)]), &[5]).unwrap();
        assert_eq!((found.seed, found.base), (5, 12));
    }
}
