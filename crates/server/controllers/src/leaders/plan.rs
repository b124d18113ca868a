//! Pure planning of where the leaders of Raft groups go.
//!
//! Each leader plans for its own groups. One that cannot lead hands over at once. Otherwise it
//! prefers a voter that reaches more voters, then an operator's choice, the home region, and
//! balance. Such an improvement must last for [`SETTLE_TIME`], and a node does not move the same
//! group again soon. Leadership that goes in a circle returns to a node that has moved it, so that
//! limit holds although the planners share no state.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_cluster::clock::GRACE_PERIOD;
use tidegate_replica::{GroupId, NodeId};

/// How long an improvement must last. It exceeds the time in which announcements arrive.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// This many groups are not spread, because every node exchanges heartbeats with each leader.
const FEW_GROUPS: usize = 8;
/// A voter may lead this many more groups than another.
const IMBALANCE_MAX: usize = 2;

/// The reason for a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    StalledDisk,
    FullDisk,
    Stopping,
    WrongClock,
    Drained,
    Reach,
    HomeRegion,
    Balance,
}

impl Cause {
    /// Returns true if the leader cannot or must not lead.
    pub(super) fn is_urgent(self) -> bool {
        !matches!(self, Self::Reach | Self::HomeRegion | Self::Balance)
    }

    /// Returns the time that must have passed since this node last moved the group. Each transfer
    /// pauses writes, so a voter that keeps failing must not get the leadership back every time.
    fn cooldown(self) -> Duration {
        Duration::from_secs(match self {
            Self::Reach => 10,
            Self::HomeRegion | Self::Balance => 30,
            _ => 2,
        })
    }
}

/// Whether a voter can write, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Writes {
    /// It does not answer, is stopping or revoked, or its disk is full or has stalled.
    Never,
    Slowly,
    Promptly,
}

/// A voter's standing in the directory, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// It is drained or leaving the cluster.
    Drained,
    /// It is about to lose its vote in the group.
    Outgoing,
    Active,
}

/// One voter of one Raft group.
#[derive(Clone, Debug)]
pub(super) struct Voter {
    pub(super) node: NodeId,
    pub(super) writes: Writes,
    pub(super) role: Role,
    pub(super) is_caught_up: bool,
    pub(super) is_clock_confirmed: bool,
    pub(super) is_home: bool,
    /// The group's voters that answer this one, and itself.
    pub(super) reaches: BTreeSet<NodeId>,
}

/// A Raft group of which this node has a log.
#[derive(Clone, Debug)]
pub(super) struct GroupState {
    pub(super) id: GroupId,
    /// One set, or two during a joint change.
    pub(super) voter_sets: Vec<BTreeSet<NodeId>>,
    pub(super) own: Voter,
    pub(super) others: Vec<Voter>,
    pub(super) is_leading: bool,
    /// True if an operator has made this node the leader.
    pub(super) is_chosen: bool,
    /// True while the voters are changing.
    pub(super) is_changing: bool,
}

/// The number of Raft groups that each node leads.
pub(super) type Loads = BTreeMap<NodeId, usize>;

/// This node's knowledge in one pass.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) groups: Vec<GroupState>,
    pub(super) loads: Loads,
    pub(super) is_stalled: bool,
    pub(super) is_full: bool,
    pub(super) is_stopping: bool,
    /// The running time.
    pub(super) now: Duration,
}

/// A transfer of leadership from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) group: GroupId,
    pub(super) to: NodeId,
    pub(super) cause: Cause,
}

/// The actions of one pass.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) moves: Vec<Move>,
    /// The groups that can continue without this node, whose disk has stalled.
    pub(super) yielded: Vec<GroupId>,
}

/// The timers of one node.
#[derive(Debug, Default)]
pub(super) struct Planner {
    /// Since when each improvement has been possible in every pass.
    wanted_since: BTreeMap<(GroupId, NodeId), Duration>,
    /// Since when this node's clock has been unconfirmed in each group.
    unconfirmed_since: BTreeMap<GroupId, Duration>,
    /// The time and successor of this node's last attempt to give up each group.
    escapes: BTreeMap<GroupId, (Duration, NodeId)>,
    /// When this node last moved each group for an improvement.
    improvements: BTreeMap<GroupId, Duration>,
}

impl Planner {
    /// Returns what to do now, and assumes that it is done.
    pub(super) fn plan(&mut self, seen: &Observation) -> Plan {
        let unconfirmed = seen.groups.iter().filter(|group| !group.own.is_clock_confirmed);
        let since = |id| (id, self.unconfirmed_since.get(&id).copied().unwrap_or(seen.now));
        self.unconfirmed_since = unconfirmed.map(|group| since(group.id)).collect();
        self.escapes.retain(|_, (at, _)| seen.now < *at + Cause::Reach.cooldown());

        let wanted_before = core::mem::take(&mut self.wanted_since);
        let mut loads = seen.loads.clone();
        let mut plan = Plan::default();
        // The directory comes last, so that balance moves it last.
        for group in seen.groups.iter().rev() {
            let cause = self.urgent_cause(seen, group);
            let next = match cause {
                _ if !group.is_leading => None,
                Some(cause) => self.escape(group, cause, &loads, seen.now),
                None => self.improve(group, &loads, seen.now),
            };
            if cause == Some(Cause::StalledDisk) && (!group.is_leading || next.is_some()) {
                plan.yielded.push(group.id);
            }
            let Some(next) = next else { continue };
            *loads.entry(next.to).or_default() += 1;
            loads.entry(group.own.node).and_modify(|load| *load = load.saturating_sub(1));
            let key = (group.id, next.to);
            let since = wanted_before.get(&key).copied().unwrap_or(seen.now);
            if next.cause.is_urgent() {
                self.escapes.insert(group.id, (seen.now, next.to));
                plan.moves.push(next);
            } else if seen.now >= since + SETTLE_TIME {
                self.improvements.insert(group.id, seen.now);
                plan.moves.push(next);
            } else {
                self.wanted_since.insert(key, since);
            }
        }
        plan.yielded.reverse();
        plan
    }

    /// Returns the reason why this node cannot or must not lead `group`.
    fn urgent_cause(&self, seen: &Observation, group: &GroupState) -> Option<Cause> {
        let is_fast = |node: &NodeId| {
            group.others.iter().any(|voter| voter.node == *node && voter.writes == Writes::Promptly)
        };
        let unconfirmed_since = self.unconfirmed_since.get(&group.id);
        // Disks that are all slow cause no election.
        if seen.is_stalled && group.has_quorum(is_fast) {
            Some(Cause::StalledDisk)
        } else if seen.is_full {
            Some(Cause::FullDisk)
        } else if seen.is_stopping {
            Some(Cause::Stopping)
        } else if unconfirmed_since.is_some_and(|since| seen.now >= *since + GRACE_PERIOD) {
            Some(Cause::WrongClock)
        } else {
            (group.own.role == Role::Drained).then_some(Cause::Drained)
        }
    }

    /// Picks any voter that is better than none. It need not count as caught up, because no voter
    /// does once the leader has stopped confirming its position.
    fn escape(
        &self,
        group: &GroupState,
        cause: Cause,
        loads: &Loads,
        now: Duration,
    ) -> Option<Move> {
        let last = self.escapes.get(&group.id);
        if last.is_some_and(|(at, _)| now < *at + cause.cooldown()) {
            return None;
        }
        let successor = group
            .others
            .iter()
            .filter(|voter| group.can_lead(voter))
            .filter(|voter| cause != Cause::Drained || voter.role != Role::Drained)
            .max_by_key(|voter| {
                let has_failed = last.is_some_and(|(_, to)| *to == voter.node);
                (voter.role, !has_failed, rank(voter, loads))
            })?;
        Some(Move { group: group.id, to: successor.node, cause })
    }

    /// Picks a healthy voter that is a better leader than this node.
    fn improve(&self, group: &GroupState, loads: &Loads, now: Duration) -> Option<Move> {
        if group.is_changing {
            return None;
        }
        let is_healthy = |voter: &&Voter| {
            group.can_lead(voter)
                && voter.role == Role::Active
                && voter.writes == Writes::Promptly
                && voter.is_caught_up
        };
        let healthy = || group.others.iter().filter(is_healthy);
        let best = healthy().max_by_key(|voter| rank(voter, loads))?;
        let own = &group.own;
        let cause = if best.reaches.len() > own.reaches.len() {
            Cause::Reach
        } else if group.is_chosen || position(best) < position(own) {
            return None;
        } else if position(best) > position(own) {
            Cause::HomeRegion
        } else {
            let equals = healthy().filter(|voter| position(voter) == position(own));
            let others: Vec<usize> = equals.map(|voter| load(voter, loads)).collect();
            is_overloaded(load(own, loads), &others).then_some(Cause::Balance)?
        };
        let last = self.improvements.get(&group.id);
        let is_due = last.is_none_or(|at| now >= *at + cause.cooldown());
        is_due.then_some(Move { group: group.id, to: best.node, cause })
    }
}

impl GroupState {
    fn has_quorum(&self, counts: impl Fn(&NodeId) -> bool) -> bool {
        let is_majority =
            |set: &BTreeSet<NodeId>| 2 * set.iter().filter(|node| counts(node)).count() > set.len();
        !self.voter_sets.is_empty() && self.voter_sets.iter().all(is_majority)
    }

    fn can_lead(&self, voter: &Voter) -> bool {
        voter.writes != Writes::Never
            && voter.is_clock_confirmed
            && self.has_quorum(|node| voter.reaches.contains(node))
    }

    /// Returns the best of `candidates`, even if none can lead, for a leader that loses its vote.
    pub(super) fn best_of(&self, candidates: &BTreeSet<NodeId>, loads: &Loads) -> Option<NodeId> {
        let candidates = self.others.iter().filter(|voter| candidates.contains(&voter.node));
        let best = candidates.max_by_key(|v| (self.can_lead(v), v.role, rank(v, loads)))?;
        Some(best.node)
    }
}

/// Returns the number of groups that a voter leads, or 0 if there are too few to spread.
fn load(voter: &Voter, loads: &Loads) -> usize {
    let total = loads.values().fold(0_usize, |total, load| total.saturating_add(*load));
    if total <= FEW_GROUPS {
        return 0;
    }
    loads.get(&voter.node).copied().unwrap_or_default()
}

/// Orders voters by their place in the network, best last.
fn position(voter: &Voter) -> (usize, bool) {
    (voter.reaches.len(), voter.is_home)
}

/// Orders possible successors, best last.
fn rank(voter: &Voter, loads: &Loads) -> impl Ord + use<> {
    (voter.writes, voter.is_caught_up, position(voter), Reverse((load(voter, loads), voter.node)))
}

/// Returns true if this node should give a group to the least loaded of the `others`. It keeps its
/// own share, so that several leaders together do not overload one idle voter.
fn is_overloaded(own: usize, others: &[usize]) -> bool {
    let total = others.iter().fold(own, |total, load| total.saturating_add(*load));
    own > total.div_ceil(others.len() + 1)
        && others.iter().any(|load| own.saturating_sub(*load) > IMBALANCE_MAX)
}

#[cfg(test)]
mod tests;
