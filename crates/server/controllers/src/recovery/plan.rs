//! Pure planning of a recovery, from the states that the reachable nodes report.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::record::Placement;
use tidegate_proto::peer::v1::{RecoverGroup, RecoveryState, VoterSet};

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
    /// The ends of the generations before the one that ends now.
    pub(super) ended: Vec<u64>,
    /// True if an earlier attempt has begun, so the recovery must be finished.
    pub(super) resumes: bool,
    /// The index of the last entry that is kept. For a log this is its end, even after halting.
    pub(super) base: u64,
    /// The node that starts the next generation.
    pub(super) seed: u64,
    pub(super) source: BaseSource,
    /// Voters that are unreachable or have lost their store.
    pub(super) lost_voters: Vec<u64>,
    /// If the log extends past another node's state: that position and its digest, which the log
    /// must not contradict.
    pub(super) check: Option<(u64, Vec<u8>)>,
    /// The seed and the base if the log contradicts it: an old or new voter, and the furthest
    /// position of any node.
    pub(super) fallback: (u64, u64),
}

impl GroupPlan {
    /// Returns the generation that ends.
    pub(super) fn generation(&self) -> u32 {
        u32::try_from(self.ended.len()).unwrap_or(u32::MAX)
    }

    /// Moves the base to the furthest position of any node. It never goes below a position that the
    /// plan relied on, or a node could claim one to have a log discarded, and then withdraw it.
    pub(super) fn update_base(&mut self, states: &StatesByNode) {
        self.base = states.values().map(|state| state.merged).fold(self.fallback.1, u64::max);
    }

    /// Returns the parameters of the plan's steps.
    pub(super) fn target(&self) -> RecoverGroup {
        let Self { group, ended, seed, base, resumes, check, .. } = self.clone();
        let (position, digest) = check.unwrap_or_default();
        RecoverGroup { group, ended, seed, base, resumes, position, digest: digest.into() }
    }
}

/// Returns the states of the old and new voters. The seed owns the group, so no other node is
/// trusted about logs and attempts.
pub(super) fn trusted<'a>(
    placement: &'a Placement,
    states: &'a StatesByNode,
    voters: &'a [u64],
) -> impl Iterator<Item = (&'a u64, &'a RecoveryState)> {
    states.iter().filter(|(n, _)| voters.contains(n) || placement.members().any(|s| s == **n))
}

/// Returns the ends of the generations before the one to end, and the seed and base of an earlier
/// attempt if it can be resumed. If it cannot, its seed may have started the next generation, so
/// that one is ended too.
pub(super) fn starting_point(
    placement: &Placement,
    states: &StatesByNode,
    voters: &[u64],
) -> (Vec<u64>, Option<(u64, u64)>) {
    let can_resume = |attempt: &RecoveryState| {
        states.get(&attempt.seed).is_some_and(|seed| {
            seed.can_resume && (seed.seed, &seed.ended) == (attempt.seed, &attempt.ended)
        })
    };
    let attempts = trusted(placement, states, voters).map(|(_, state)| state);
    let attempts = attempts.filter(|state| state.ended.len() > placement.generation_ends.len());
    let Some(latest) = attempts.max_by_key(|state| (state.ended.len(), can_resume(state))) else {
        return (placement.generation_ends.clone(), None);
    };
    // A later attempt may already have given up on that seed, and halted its generation.
    let is_given_up = states.values().any(|state| state.ended == latest.ended && state.is_halted);
    match latest.ended.split_last() {
        Some((base, earlier)) if can_resume(latest) && !is_given_up => {
            (earlier.to_vec(), Some((latest.seed, *base)))
        }
        _ => (latest.ended.clone(), None),
    }
}

/// Returns true if one of these running logs can win an election among them.
fn has_quorum(logs: &[&RecoveryState]) -> bool {
    logs.iter().any(|candidate| {
        let supports = |id: &&u64| {
            let mut logs = logs.iter().filter(|log| log.raft_id == **id);
            logs.any(|log| (log.term, log.last) <= (candidate.term, candidate.last))
        };
        let has_majority =
            |set: &VoterSet| 2 * set.ids.iter().filter(supports).count() > set.ids.len();
        candidate.voter_sets.iter().any(|set| set.ids.contains(&candidate.raft_id))
            && candidate.voter_sets.iter().all(has_majority)
    })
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

/// Returns the plan for a group, or `None` if it needs no recovery. The states must describe the
/// generation that [`starting_point`] returns.
pub(super) fn plan(
    placement: &Placement,
    states: &StatesByNode,
    voters: &[u64],
) -> Option<GroupPlan> {
    let (ended, resumable) = starting_point(placement, states, voters);
    let trusted = || trusted(placement, states, voters);
    let resumes = trusted().any(|(_, state)| state.has_begun);
    let is_forked = states.values().any(|state| state.fork > 0);
    let logs: Vec<_> = trusted().map(|(_, s)| s).filter(|state| state.ended == ended).collect();
    if has_quorum(&logs) && !resumes && !is_forked {
        return None;
    }
    let has_log = |node: &u64| states.get(node).is_some_and(|s| s.raft_id != 0 || s.has_begun);
    let lost_voters: BTreeSet<u64> = placement.members().filter(|node| !has_log(node)).collect();
    // The last maximum wins, so a read replica's digest counts only if no voter is as far.
    let (_, furthest) = states.iter().chain(trusted()).max_by_key(|(_, state)| state.merged)?;
    // The seed fetches what it lacks from the others, with the old voters' signatures.
    let seed =
        trusted().max_by_key(|(n, s)| (s.has_earlier_generations, s.merged, voters.contains(n)));
    let fallback = (*seed.map(|(node, _)| node).or(voters.first())?, furthest.merged);
    let plan = GroupPlan {
        group: placement.group,
        ended,
        resumes,
        base: fallback.1,
        seed: fallback.0,
        source: BaseSource::Gossip,
        lost_voters: lost_voters.into_iter().collect(),
        check: None,
        fallback,
    };
    if let Some((seed, base)) = resumable {
        return Some(GroupPlan { base, seed, source: BaseSource::EarlierAttempt, ..plan });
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
        with_voters(&[&[1, 2, 3]], all)
    }

    /// Lets each node that has a log run it, with these sets of voters.
    fn with_voters(sets: &[&[u64]], all: &[(u64, RecoveryState)]) -> StatesByNode {
        let mut states: StatesByNode = all.iter().cloned().collect();
        for (node, state) in states.iter_mut().filter(|(_, state)| state.voter) {
            state.raft_id = *node;
            state.voter_sets = sets.iter().map(|ids| VoterSet { ids: ids.to_vec() }).collect();
        }
        states
    }

    #[test]
    fn skips_group_with_quorum() {
        let states = states(&[(1, log(1, 9, 9)), (2, log(1, 9, 9)), (4, gossiped(9))]);
        assert_eq!(plan(&placement(), &states, &[4]), None);
    }

    #[test]
    fn wiped_voters_do_not_count_toward_quorum() {
        let wiped = gossiped(0);
        let one = [(1, log(1, 9, 9)), (2, log(1, 9, 9)), (3, wiped.clone())];
        assert_eq!(plan(&placement(), &states(&one), &[4]), None);
        let two = [(1, log(1, 9, 9)), (2, wiped.clone()), (3, wiped)];
        let plan = plan(&placement(), &states(&two), &[1]).unwrap();
        assert_eq!((plan.seed, plan.base, plan.source), (1, 9, BaseSource::Log));
        assert_eq!(plan.lost_voters, [2, 3]);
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
        let opened = RecoveryState {
            ended: vec![9],
            seed: 5,
            can_resume: true,
            has_begun: true,
            ..gossiped(9)
        };
        for forged in [log(u64::MAX, 9, 9), opened] {
            assert_eq!(plan_of(&[(4, gossiped(9)), (5, forged)]), (4, 9, BaseSource::Gossip, None));
        }
    }

    #[test]
    fn replica_cannot_withdraw_the_position_that_displaced_a_log() {
        let claiming = |position| states(&[(3, log(2, 12, 9)), (5, gossiped(position))]);
        let mut plan = plan(&placement(), &claiming(99), &[3]).unwrap();
        plan.update_base(&claiming(9));
        assert_eq!(plan.base, 99);
    }

    #[test]
    fn log_is_checked_against_a_voter_if_one_is_as_far_as_a_replica() {
        let at_ten = |digest: &'static str| RecoveryState { digest: digest.into(), ..gossiped(10) };
        let states = states(&[(3, log(2, 12, 9)), (4, at_ten("true")), (5, at_ten("false"))]);
        assert_eq!(plan(&placement(), &states, &[4]).unwrap().check, Some((10, b"true".into())));
    }

    #[test]
    fn prefers_log_with_higher_term() {
        let placement = Placement { voters: vec![1, 2, 3, 4, 5], ..placement() };
        let states = with_voters(
            &[&placement.voters],
            &[(1, log(3, 10, 8)), (2, log(2, 14, 8)), (6, gossiped(8))],
        );
        let plan = plan(&placement, &states, &[6]).unwrap();
        assert_eq!((plan.seed, plan.base), (1, 10));
        assert_eq!(plan.lost_voters, [3, 4, 5]);
    }

    #[test]
    fn quorum_is_that_of_the_logs_and_not_of_the_placement() {
        let placement = placement().changing_to(vec![1, 4, 5]);
        let logs = [(1, log(1, 9, 9)), (2, log(1, 9, 9))];
        assert_eq!(plan(&placement, &states(&logs), &[1]), None);
        assert!(plan(&placement, &with_voters(&[&[1, 2, 3], &[1, 4, 5]], &logs), &[1]).is_some());
    }

    #[test]
    fn resumes_interrupted_attempt_unless_its_seed_is_lost() {
        let closed = RecoveryState {
            ended: vec![11],
            seed: 4,
            can_resume: true,
            has_begun: true,
            ..gossiped(0)
        };
        let plan_of = |all: &[(u64, RecoveryState)]| {
            let plan = plan(&placement(), &states(all), &[5]).unwrap();
            (plan.seed, plan.ended, plan.base)
        };
        assert_eq!(plan_of(&[(4, closed.clone()), (5, closed.clone())]), (4, vec![], 11));
        assert_eq!(plan_of(&[(4, gossiped(0)), (5, closed.clone())]), (5, vec![11], 0));
        assert_eq!(plan_of(&[(5, closed)]), (5, vec![11], 0));
    }
}
