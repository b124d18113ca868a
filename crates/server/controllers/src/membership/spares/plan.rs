//! Pure planning of a swap: which voter is dead, and which spare replaces it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_model::{
    DirectoryState,
    record::{Node, Placement, Spare},
};
use tidegate_proto::peer::v1::ReadVoterStatusResponse;
use tidegate_replica::GroupId;

/// The responses to the leader's requests in one pass, including its own, by node.
pub(super) type Statuses = BTreeMap<u64, ReadVoterStatusResponse>;

/// The leader's knowledge in one pass.
pub(super) struct Observation<'a> {
    pub(super) directory: &'a DirectoryState,
    pub(super) statuses: &'a Statuses,
    /// Returns true if a spare has proved that it has the sealing key.
    pub(super) has_keys: &'a (dyn Fn(u64) -> bool + Sync),
    /// The running time.
    pub(super) now: Duration,
}

/// The leader's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Start to replace the voter.
    Begin { spare: u64, voter: u64 },
    /// End a swap that no Raft group waits for.
    Finish { spare: u64, voter: u64 },
    /// Give up on a spare that has failed, so that another one can be used.
    Cancel { spare: u64, voter: u64 },
}

/// The timers of one leader. A new leader starts without any.
#[derive(Default)]
pub(super) struct Planner {
    /// The first of the consecutive passes in which each node was silent.
    silent_since: BTreeMap<u64, Duration>,
}

impl Planner {
    pub(super) fn next_step(&mut self, seen: &Observation<'_>) -> Option<Step> {
        let directory = seen.directory;
        if let Some((node, spare)) = directory.swap_in_progress() {
            self.update_timers(seen, [node.id]);
            return self.continue_swap(seen, node.id, spare);
        }
        if directory.check_swaps_allowed().is_err() || seen.voter_versions().len() != 1 {
            self.silent_since.clear();
            return None;
        }
        self.update_timers(seen, directory.trusted_voters().map(|voter| voter.id));
        // Every other Raft group depends on the directory, so its voters go first.
        let mut voters: Vec<&Node> = directory.trusted_voters().collect();
        voters.sort_by_key(|voter| !directory.is_trusted_voter(voter.id, GroupId::DIRECTORY));
        voters.into_iter().find_map(|voter| {
            let (spare, _) = directory.spares().find(|(node, spare)| {
                node.region == voter.region
                    && self.is_dead(seen, voter.id, *spare)
                    && seen.is_usable(node)
            })?;
            Some(Step::Begin { spare: spare.id, voter: voter.id })
        })
    }

    fn continue_swap(&self, seen: &Observation<'_>, node: u64, spare: Spare) -> Option<Step> {
        let (directory, voter) = (seen.directory, spare.replaces);
        let mut placements = directory.placements_of(node).chain(directory.placements_of(voter));
        if !placements.any(Placement::is_changing) {
            return Some(Step::Finish { spare: node, voter });
        }
        let has_failed = directory.is_revoked(node) || self.is_dead(seen, node, spare);
        has_failed.then_some(Step::Cancel { spare: node, voter })
    }

    /// Runs the timers of the silent nodes among `nodes`, and resets all others. No timer runs
    /// without a quorum, so a voter that is only the last to return from an outage is not replaced.
    fn update_timers(&mut self, seen: &Observation<'_>, nodes: impl IntoIterator<Item = u64>) {
        let directory = seen.directory.placement(GroupId::DIRECTORY);
        let has_quorum = directory.is_some_and(|placement| seen.has_majority(placement, |_| true));
        let is_silent = |node: &u64| has_quorum && seen.is_silent(*node, Duration::ZERO);
        let since = |node| (node, self.silent_since.get(&node).copied().unwrap_or(seen.now));
        self.silent_since = nodes.into_iter().filter(is_silent).map(since).collect();
    }

    /// Returns true if `node` has been silent for the spare's delay, and each of its Raft groups
    /// can commit a change without it.
    fn is_dead(&self, seen: &Observation<'_>, node: u64, spare: Spare) -> bool {
        let delay = Duration::from_millis(spare.replace_after);
        let has_quorum = |placement: &Placement| {
            seen.has_majority(placement, |status| {
                status.health.as_ref().is_some_and(|own| own.available.contains(&placement.group))
            })
        };
        self.silent_since.get(&node).is_some_and(|since| seen.now.saturating_sub(*since) >= delay)
            && seen.is_silent(node, delay)
            && seen.directory.placements_of(node).all(has_quorum)
    }
}

impl Observation<'_> {
    /// Returns the statuses of a Raft group's voters that have responded.
    fn responses(&self, placement: &Placement) -> impl Iterator<Item = &ReadVoterStatusResponse> {
        placement.settled_voters.iter().filter_map(|voter| self.statuses.get(voter))
    }

    /// Returns true if a majority of a Raft group's voters have a status that `counts`.
    fn has_majority(
        &self,
        placement: &Placement,
        counts: impl Fn(&ReadVoterStatusResponse) -> bool,
    ) -> bool {
        let count = self.responses(placement).filter(|status| counts(status)).count();
        2 * count > placement.settled_voters.len()
    }

    /// Returns true if `node` has not responded to the leader, and for at least `length` to none of
    /// the voters that have. Those must be a majority in each of its Raft groups.
    fn is_silent(&self, node: u64, length: Duration) -> bool {
        let confirms = |status: &ReadVoterStatusResponse| {
            let mut silences = status.silences.iter();
            silences.any(|s| s.node == node && Duration::from_millis(s.millis) >= length)
        };
        !self.statuses.contains_key(&node)
            && self.directory.placements_of(node).all(|placement| {
                self.has_majority(placement, confirms) && self.responses(placement).all(confirms)
            })
    }

    /// Returns the software versions of the voters that have responded. Several mean an upgrade,
    /// even one that does not change the apply version.
    fn voter_versions(&self) -> BTreeSet<&str> {
        let statuses = self.directory.trusted_voters().filter_map(|v| self.statuses.get(&v.id));
        statuses.map(|status| status.version.as_str()).collect()
    }

    fn is_usable(&self, spare: &Node) -> bool {
        let is_ready = |status: &ReadVoterStatusResponse| {
            status.ready_spare && self.voter_versions().contains(status.version.as_str())
        };
        self.directory.check_spare(spare).is_ok()
            && self.statuses.get(&spare.id).is_some_and(is_ready)
            && (self.has_keys)(spare.id)
    }
}

#[cfg(test)]
mod tests;
