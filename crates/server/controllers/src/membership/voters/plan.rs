//! Pure planning of the next step of a membership change.

use std::collections::BTreeSet;

use tidegate_consensus::Members;
use tidegate_model::record::Placement;
use tidegate_replica::RaftId;

type Ids = BTreeSet<RaftId>;

/// The members that a placement asks for.
pub(super) struct Goal {
    pub(super) voters: Ids,
    /// The claimed IDs. An outgoing voter stays a learner until its ID is retired.
    pub(super) logs: Ids,
}

/// The leader's next action.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Commit this membership.
    Set(Members),
    /// Transfer leadership to one of these voters, which completes the change.
    HandOver(Ids),
    /// Wait for more members to catch up.
    Wait,
    /// The members match the placement.
    Done,
}

impl Goal {
    pub(super) fn of(placement: &Placement) -> Self {
        let voters = placement.voters.iter().filter_map(|node| placement.log_of(*node));
        let claimed = placement.logs.iter().filter(|log| log.claim != 0);
        Self {
            voters: voters.map(|log| RaftId(log.id)).collect(),
            logs: claimed.map(|log| RaftId(log.id)).collect(),
        }
    }

    pub(super) fn is_reached(&self, members: &Members) -> bool {
        members.voters.iter().eq([&self.voters]) && members.all == &self.voters | &self.logs
    }

    /// Returns the next step of the leader `me`, given the committed `members`.
    pub(super) fn next_step(&self, members: &Members, me: RaftId, caught_up: &Ids) -> Step {
        let set = |voters| Step::Set(Members { voters, all: members.all.clone() });
        let hand_over = |voters: &Ids| {
            let candidates = voters & caught_up;
            if candidates.is_empty() { Step::Wait } else { Step::HandOver(candidates) }
        };
        let voters = match &members.voters[..] {
            [] => return Step::Wait,
            // An outgoing voter can win an election until it knows that its removal is committed.
            [voters] if !voters.contains(&me) => return hand_over(voters),
            [voters] => voters,
            [old, .., new] => {
                let target = if *old == self.voters { old } else { new };
                if target.contains(&me) {
                    return set(vec![target.clone()]);
                }
                return hand_over(target);
            }
        };
        let all = voters | &self.logs;
        if all != members.all {
            return Step::Set(Members { voters: members.voters.clone(), all });
        }
        if *voters == self.voters {
            return Step::Done;
        }
        // A node's new log takes over its vote even if the change has to wait for another node.
        let replacement = |voter: &RaftId| {
            *self.logs.intersection(caught_up).find(|id| id.node() == voter.node()).unwrap_or(voter)
        };
        let is_ready = |target: &Ids| {
            target != voters
                && target.difference(voters).all(|id| caught_up.contains(id))
                && 2 * target.intersection(caught_up).count() > target.len()
        };
        let targets = [self.voters.clone(), voters.iter().map(replacement).collect()];
        targets.into_iter().find(is_ready).map_or(Step::Wait, |new| set(vec![voters.clone(), new]))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::NodeId;

    use super::*;

    /// Parses one ID from each digit. `c` is a later log of n3.
    fn ids(text: &str) -> Ids {
        let id = |c: char| c.to_digit(10).map_or(RaftId::new(NodeId(3), 1), |n| RaftId(n.into()));
        text.chars().map(id).collect()
    }

    fn members(voters: &str, all: &str) -> Members {
        Members { voters: voters.split('+').map(ids).collect(), all: ids(all) }
    }

    /// The controller asserts these properties, so a violation would stop the node.
    #[test]
    fn every_step_keeps_the_leader_and_one_set_of_voters() {
        let (me, all) = (RaftId(1), ids("123c"));
        let subset = |bits: usize| -> Ids {
            all.iter().enumerate().filter(|(n, _)| bits >> n & 1 == 1).map(|(_, id)| *id).collect()
        };
        for case in 0..1 << 16 {
            let [old, new, wanted, caught_up] = [0, 4, 8, 12].map(|shift| subset(case >> shift));
            let voters = [old, new].into_iter().filter(|set| !set.is_empty()).collect();
            let members = Members { voters, all: all.clone() };
            for logs in [all.clone(), wanted.clone()] {
                let goal = Goal { voters: wanted.clone(), logs };
                match goal.next_step(&members, me, &caught_up) {
                    Step::Set(next) => {
                        assert!(next.voters.iter().any(|set| set.contains(&me)), "{next:?}");
                        assert!(next.voters.iter().any(|set| members.voters.contains(set)));
                    }
                    Step::Done => assert!(wanted.contains(&me), "the leader's ID would be retired"),
                    Step::HandOver(_) | Step::Wait => {}
                }
            }
        }
    }

    #[test]
    fn plans_the_next_step_of_n1() {
        let set = |voters, all| Step::Set(members(voters, all));
        // The voters and all members; the wanted and the claimed IDs; the caught-up members.
        for ((voters, all), (wanted, claimed), caught_up, expected) in [
            (("123", "123"), ("145", "123"), "123", Step::Wait),
            (("123", "123"), ("145", "1234"), "123", set("123", "1234")),
            (("123", "12345"), ("145", "12345"), "1234", Step::Wait),
            (("123", "12345"), ("145", "12345"), "145", set("123+145", "12345")),
            (("123+145", "12345"), ("145", "12345"), "1", set("145", "12345")),
            (("145", "12345"), ("145", "12345"), "1", Step::Done),
            (("145", "12345"), ("145", "145"), "1", set("145", "145")),
            // The change is canceled.
            (("123+145", "12345"), ("123", "12345"), "1", set("123", "12345")),
            // The remaining voter is down, and then returns.
            (("123", "123"), ("3", "123"), "12", Step::Wait),
            (("123", "123"), ("3", "123"), "13", set("123+3", "123")),
            (("123+3", "123"), ("3", "123"), "13", Step::HandOver(ids("3"))),
            // The leader was elected after it had stopped voting.
            (("234", "1234"), ("234", "1234"), "13", Step::HandOver(ids("3"))),
            (("234", "1234"), ("4", "1234"), "1", Step::Wait),
            // A disk is replaced while the change waits for n5.
            (("123", "123c"), ("1c5", "12c"), "12c", set("123+12c", "123c")),
        ] {
            let goal = Goal { voters: ids(wanted), logs: ids(claimed) };
            let step = goal.next_step(&members(voters, all), RaftId(1), &ids(caught_up));
            assert_eq!(step, expected, "from {voters} to {wanted}");
        }
    }
}
