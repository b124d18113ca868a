//! Invariants of the `pure` world, one per file.
//!
//! The world reports each event to the `InvariantChecker`, which passes it to every enabled
//! invariant. A mask can disable invariants, which lets tests prove that a specific invariant
//! catches a specific bug.

mod acknowledged_after_published;
mod clocks_never_go_back;
mod deleted_stays_deleted;
mod equal_clocks_equal_digests;
mod full_propagation;
mod migration_preserves_writes;
mod no_false_alarms;
mod no_gap_under_the_clock;
mod nodes_converge;
mod own_groups_follow_the_log;
mod peer_state_converges;
mod poison_is_not_served;
mod published_was_durable;
mod quarantines_are_durable;
mod quarantines_converge;
mod response_matches_token;
mod staleness_bound;
mod token_floor;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use tidegate_replica::{Alarm, Clock, Dot, GroupId, NodeId, Origin, PropagationEvent, Record};

use super::{
    account::{CommittedWrite, RegisterValues},
    group_log::GroupLog,
    state::ModelStore,
};

/// The authoritative log of each Raft group.
pub(crate) type GroupLogs = BTreeMap<GroupId, GroupLog>;

/// The authoritative history of quarantines.
#[derive(Debug, Default)]
pub(crate) struct QuarantineHistory {
    /// Quarantines acknowledged to a client, with their keys.
    pub(crate) accepted: BTreeMap<Dot, Bytes>,
    pub(crate) lifted: BTreeSet<Dot>,
}

/// A node's response to a client read.
#[derive(Debug)]
pub(crate) struct ClientResponse<'a> {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) key: &'a Bytes,
    /// The record that the response is based on.
    pub(crate) record: Option<&'a Record>,
    /// The position in the response's consistency token.
    pub(crate) token: u64,
    /// The minimum position that the client required.
    pub(crate) floor: u64,
}

/// A node's view of its peers at the end of a run.
#[derive(Debug)]
pub(crate) struct PeerKnowledge {
    pub(crate) node: NodeId,
    /// The node's staleness bound.
    pub(crate) bound: Option<Duration>,
    /// For each Raft group that the node leads, the peers that have not acknowledged the whole log.
    pub(crate) unacked: Vec<(GroupId, Vec<NodeId>)>,
}

/// A node's state at the end of a run.
#[derive(Debug)]
pub(crate) struct FinalState<'a> {
    pub(crate) node: NodeId,
    pub(crate) view: &'a ModelStore,
    pub(crate) published: Clock,
}

/// An event that invariants can check.
#[derive(Debug)]
pub(crate) enum Observation<'a> {
    /// A node published a view, after a step or at startup. `changed` lists the Raft groups that
    /// may have changed.
    Published {
        node: NodeId,
        view: &'a ModelStore,
        positions: &'a Clock,
        changed: &'a [GroupId],
        durable: &'a Clock,
    },
    /// A state machine requested a merge. `votes` is set if the node is a voter of the origin's
    /// Raft group.
    Merging { node: NodeId, origin: Origin, votes: bool },
    /// A node responded to a client.
    Responded(ClientResponse<'a>),
    /// A node's staleness bound, widened for clock drift, and the view's actual age.
    Bound { node: NodeId, group: GroupId, bound: Duration, actual: Duration },
    /// A home node reported that a change reached a node. `took` is the actual time from commit to
    /// publication, or `None` if it is unpublished there.
    Propagated { home: NodeId, event: &'a PropagationEvent, took: Option<Duration> },
    /// A node reported a change as fully propagated. `lacking` lists the members that have not
    /// published it.
    FullyPropagated { node: NodeId, lacking: Vec<NodeId> },
    /// A state machine raised an alarm.
    Alarmed { node: NodeId, alarm: &'a Alarm, poison: &'a BTreeSet<Dot> },
    /// A node's set of quarantines changed, or the node started.
    QuarantinesChanged { node: NodeId, view: &'a ModelStore, quarantines: &'a QuarantineHistory },
    /// Faults have ended and the time allowed for repair has passed.
    Healed { nodes: &'a [FinalState<'a>], quarantines: &'a QuarantineHistory },
    /// The additional time allowed for peer state to converge has passed.
    Settled(&'a [PeerKnowledge]),
    /// A write to the migrating account was acknowledged. `committed` lists all writes in commit
    /// order.
    AccountWritten { write: u64, revision: u64, committed: &'a [CommittedWrite] },
    /// A node read the account (`None` if missing). The request's tokens cover the first `floor`
    /// writes.
    AccountRead {
        node: NodeId,
        values: Option<RegisterValues>,
        floor: usize,
        committed: &'a [CommittedWrite],
    },
    /// The time allowed for account migrations to finish has passed.
    AccountSettled { migrating: bool },
}

/// The result of checking one observation.
#[derive(Debug)]
pub(crate) enum Verdict {
    NotApplicable,
    Satisfied,
    Violated(String),
}

impl Verdict {
    /// Returns `Satisfied`, or `Violated` with the message from `detail`.
    fn check(satisfied: bool, detail: impl FnOnce() -> String) -> Self {
        if satisfied { Self::Satisfied } else { Self::Violated(detail()) }
    }
}

/// A property that must be true in every run.
pub(crate) trait Invariant {
    /// Checks one observation.
    fn check(&mut self, observation: &Observation<'_>, logs: &GroupLogs) -> Verdict;
}

/// The names of all invariants, which match their file names.
pub const NAMES: [&str; 18] = [
    "clocks-never-go-back",
    "no-gap-under-the-clock",
    "equal-clocks-equal-digests",
    "deleted-stays-deleted",
    "token-floor",
    "response-matches-token",
    "staleness-bound",
    "acknowledged-after-published",
    "published-was-durable",
    "own-groups-follow-the-log",
    "poison-is-not-served",
    "no-false-alarms",
    "full-propagation",
    "nodes-converge",
    "peer-state-converges",
    "quarantines-are-durable",
    "quarantines-converge",
    "migration-preserves-writes",
];

fn all() -> [Box<dyn Invariant>; NAMES.len()] {
    [
        Box::new(clocks_never_go_back::ClocksNeverGoBack::default()),
        Box::new(no_gap_under_the_clock::NoGapUnderTheClock),
        Box::new(equal_clocks_equal_digests::EqualClocksEqualDigests),
        Box::new(deleted_stays_deleted::DeletedStaysDeleted::default()),
        Box::new(token_floor::TokenFloor),
        Box::new(response_matches_token::ResponseMatchesToken),
        Box::new(staleness_bound::StalenessBound),
        Box::new(acknowledged_after_published::AcknowledgedAfterPublished),
        Box::new(published_was_durable::PublishedWasDurable),
        Box::new(own_groups_follow_the_log::OwnGroupsFollowTheLog),
        Box::new(poison_is_not_served::PoisonIsNotServed),
        Box::new(no_false_alarms::NoFalseAlarms),
        Box::new(full_propagation::FullPropagation),
        Box::new(nodes_converge::NodesConverge),
        Box::new(peer_state_converges::PeerStateConverges),
        Box::new(quarantines_are_durable::QuarantinesAreDurable),
        Box::new(quarantines_converge::QuarantinesConverge),
        Box::new(migration_preserves_writes::MigrationPreservesWrites::default()),
    ]
}

/// The set of enabled invariants, indexed like [`NAMES`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvariantMask([bool; NAMES.len()]);

impl Default for InvariantMask {
    fn default() -> Self {
        Self([true; NAMES.len()])
    }
}

/// Error for an unknown invariant name.
#[derive(Debug, thiserror::Error)]
#[error("unknown invariant `{0}`; expected one of: {names}", names = NAMES.join(", "))]
pub struct UnknownInvariant(String);

impl InvariantMask {
    /// Enables all invariants except `names`, or exactly `names` if `only` is set.
    pub fn new(names: &[String], only: bool) -> Result<Self, UnknownInvariant> {
        let mut mask = [!only; NAMES.len()];
        for name in names {
            let index = NAMES.iter().position(|n| n == name);
            let index = index.ok_or_else(|| UnknownInvariant(name.clone()))?;
            if let Some(enabled) = mask.get_mut(index) {
                *enabled = only;
            }
        }
        Ok(Self(mask))
    }

    /// Returns the names of the enabled invariants.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        NAMES.iter().zip(self.0).filter(|(_, enabled)| *enabled).map(|(name, _)| *name)
    }
}

/// An invariant violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Simulated time of the violation.
    pub at: Duration,
    /// One of [`NAMES`].
    pub invariant: &'static str,
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {}: {}", self.at, self.invariant, self.detail)
    }
}

/// Runs all enabled invariants on each observation.
pub(crate) struct InvariantChecker {
    invariants: Vec<(&'static str, Option<Box<dyn Invariant>>)>,
    /// Number of applicable observations per invariant.
    pub(crate) checks: [u64; NAMES.len()],
    pub(crate) violations: Vec<Violation>,
}

impl std::fmt::Debug for InvariantChecker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InvariantChecker").field("checks", &self.checks).finish_non_exhaustive()
    }
}

impl InvariantChecker {
    pub(crate) fn new(mask: &InvariantMask) -> Self {
        let masked = all().into_iter().zip(mask.0).map(|(i, enabled)| enabled.then_some(i));
        Self {
            invariants: NAMES.into_iter().zip(masked).collect(),
            checks: [0; NAMES.len()],
            violations: Vec::new(),
        }
    }

    pub(crate) fn check(&mut self, at: Duration, observation: &Observation<'_>, logs: &GroupLogs) {
        for ((name, invariant), checks) in self.invariants.iter_mut().zip(&mut self.checks) {
            let Some(invariant) = invariant else { continue };
            match invariant.check(observation, logs) {
                Verdict::NotApplicable => {}
                Verdict::Satisfied => *checks += 1,
                Verdict::Violated(detail) => {
                    *checks += 1;
                    self.violations.push(Violation { at, invariant: name, detail });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mask_includes_or_excludes_names() {
        let names = ["token-floor".to_owned()];
        assert_eq!(
            InvariantMask::new(&names, true).unwrap().names().collect::<Vec<_>>(),
            ["token-floor"]
        );
        assert_eq!(InvariantMask::new(&names, false).unwrap().names().count(), NAMES.len() - 1);
        assert!(InvariantMask::new(&["no".to_owned()], true).is_err());
    }
}
