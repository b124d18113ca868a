//! Checks a history of register reads and writes against Tidegate's consistency guarantees.
//!
//! In the simulator, each register is an IAM user. A write puts an inline policy whose `Sid`
//! identifies the write, and a read authorizes a request for that user and sees the `Sid`. All
//! writes go to one account, so they are totally ordered by the revision that the server returns.
//! This makes the check linear.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use crate::servers;

/// Identifies a write by the `Sid` of its statement.
pub type WriteId = u64;

/// An operation performed by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// A write to a register.
    Write {
        /// Register number.
        register: u32,
        /// Unique ID of the write.
        id: WriteId,
        /// The write's revision, if it was acknowledged.
        revision: Option<u64>,
    },
    /// A read of a register.
    Read {
        /// Register number.
        register: u32,
        /// The node or follower that served the read.
        node: u64,
        /// The write observed, or `None` for the initial state.
        seen: Option<WriteId>,
        /// True for a linearizable read.
        strong: bool,
        /// Writes that the read's tokens cover, either directly or through earlier reads.
        floor: Vec<WriteId>,
        /// The staleness bound in the response.
        staleness: Option<Duration>,
    },
    /// A report that a write has propagated to all nodes.
    Propagated {
        /// ID of the write.
        id: WriteId,
    },
    /// The end of a wait that covers a write and a follower.
    ReachedFollower {
        /// ID of the write.
        id: WriteId,
        /// The follower's number.
        follower: u64,
    },
}

/// An operation and its timing, in simulated time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// Time when the request was sent.
    pub start: Duration,
    /// Time when the response arrived.
    pub end: Duration,
    /// The operation.
    pub kind: OpKind,
}

/// A node's state long after all faults have stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalState {
    /// Names of the users that exist.
    pub users: BTreeSet<String>,
    /// The last write to each register.
    pub registers: BTreeMap<u32, Option<WriteId>>,
    /// Position and digest of each Raft group.
    pub digests: Vec<(u32, u64, Vec<u8>)>,
}

/// The record of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Operations, ordered by completion time.
    pub ops: Vec<Op>,
    /// Users whose creation was acknowledged.
    pub created: BTreeSet<String>,
    /// The final state of each node.
    pub finals: BTreeMap<u64, FinalState>,
    /// Indexes in `ops` of reads whose `seen` is only the newest of several candidates. Such a read
    /// constrains later reads only as far as the rules required of it.
    pub ambiguous_reads: BTreeSet<usize>,
}

/// The result of checking a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// How often each rule constrained a read.
    pub exercised: BTreeMap<&'static str, u64>,
    /// The part of `exercised` that followers served.
    pub exercised_on_followers: BTreeMap<&'static str, u64>,
}

/// Names of the rules that a read can violate.
pub mod rule {
    /// A strong read sees every write acknowledged before it began.
    pub const STRONG: &str = "strong";
    /// A read with tokens sees every write that they cover.
    pub const TOKEN: &str = "at least as fresh";
    /// A read sees every write that was acknowledged longer ago than its staleness bound.
    pub const STALENESS: &str = "staleness bound";
    /// A node never serves older state than it served before.
    pub const MONOTONIC: &str = "monotonic reads";
    /// A write that is reported as propagated is visible wherever the report covers.
    pub const PROPAGATED: &str = "propagated write is visible";
    /// The final state contains every acknowledged write.
    pub const FINAL_STATE: &str = "final state";
    /// All rules.
    pub const ALL: [&str; 6] = [STRONG, TOKEN, STALENESS, MONOTONIC, PROPAGATED, FINAL_STATE];
    /// The rules that apply to followers.
    pub const FOLLOWERS: [&str; 4] = [TOKEN, STALENESS, MONOTONIC, PROPAGATED];
}

/// A running maximum: pairs sorted by key, each with the largest value up to that key.
#[derive(Debug, Default)]
struct PrefixMax<K>(Vec<(K, u64)>);

impl<K: Ord + Copy> PrefixMax<K> {
    fn new(mut pairs: Vec<(K, u64)>) -> Self {
        pairs.sort_unstable();
        let mut result = Self(Vec::with_capacity(pairs.len()));
        for (at, value) in pairs {
            result.push(at, value);
        }
        result
    }

    /// Appends a pair. Keys must not decrease.
    fn push(&mut self, at: K, value: u64) {
        let before = self.0.last().map_or(0, |(_, v)| *v);
        self.0.push((at, value.max(before)));
    }

    /// Returns the largest value whose key is less than `end`, or 0 if there is none.
    fn before(&self, end: K) -> u64 {
        let index = self.0.partition_point(|(at, _)| *at < end);
        index.checked_sub(1).and_then(|p| self.0.get(p)).map_or(0, |(_, v)| *v)
    }
}

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// Two writes have the same revision, or a later write has a lower one.
    Order {
        /// The write that was acknowledged before the other began.
        earlier: WriteId,
        /// The write that began later.
        later: WriteId,
    },
    /// A read observed a write that was never made.
    Phantom {
        /// The observed write ID.
        seen: WriteId,
    },
    /// A read missed a write that it was required to see.
    Missed {
        /// The violated rule.
        rule: &'static str,
        /// Start time of the read, or `Duration::MAX` for the final state.
        at: Duration,
        /// The node or follower that served the read.
        node: u64,
        /// Register number.
        register: u32,
        /// The observed revision, or 0 for the initial state.
        seen: u64,
        /// The minimum revision required.
        required: u64,
    },
    /// A user whose creation was acknowledged is missing from the final state.
    Lost {
        /// The node that lacks the user.
        node: u64,
        /// User name.
        user: String,
    },
    /// Two nodes have different final states.
    Diverged {
        /// The first node.
        node: u64,
        /// The second node.
        other: u64,
    },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order { earlier, later } => {
                write!(
                    f,
                    "write {later} is ordered before write {earlier}, which was acknowledged \
                     before it began"
                )
            }
            Self::Phantom { seen } => write!(f, "write {seen} was observed but never made"),
            Self::Missed { rule: rule::FINAL_STATE, node, register, seen, required, .. } => write!(
                f,
                "final state: {} has register {register} at revision {seen}, expected at least \
                 {required}",
                servers::name(*node)
            ),
            Self::Missed { rule, at, node, register, seen, required } => write!(
                f,
                "{rule}: at {at:?}, {} served register {register} at revision {seen}, expected \
                 at least {required}",
                servers::name(*node)
            ),
            Self::Lost { node, user } => {
                write!(f, "user {user} was acknowledged but is missing on node {node}")
            }
            Self::Diverged { node, other } => {
                write!(f, "nodes {node} and {other} have different final states")
            }
        }
    }
}

/// Indexes over the writes of a history.
struct Writes<'a> {
    history: &'a History,
    revisions: BTreeMap<WriteId, u64>,
    /// Highest revision by acknowledgment time, per register.
    acknowledged: BTreeMap<u32, PrefixMax<Duration>>,
    /// Sorted revisions, per register.
    ordered: BTreeMap<u32, PrefixMax<u64>>,
    /// Highest revision reported as fully propagated, by report time.
    propagated: PrefixMax<Duration>,
    /// The same for each follower.
    reached: BTreeMap<u64, PrefixMax<Duration>>,
    issued: BTreeSet<WriteId>,
    exercised: BTreeMap<&'static str, u64>,
    exercised_on_followers: BTreeMap<&'static str, u64>,
}

impl<'a> Writes<'a> {
    fn new(history: &'a History) -> Self {
        let (mut revisions, mut issued) = (BTreeMap::new(), BTreeSet::new());
        let mut acknowledged: BTreeMap<u32, Vec<(Duration, u64)>> = BTreeMap::new();
        for op in &history.ops {
            if let OpKind::Write { register, id, revision } = op.kind {
                issued.insert(id);
                if let Some(revision) = revision {
                    revisions.insert(id, revision);
                    acknowledged.entry(register).or_default().push((op.end, revision));
                }
            }
        }
        let propagated = history.ops.iter().filter_map(|op| match op.kind {
            OpKind::Propagated { id } => Some((op.end, revisions.get(&id).copied().unwrap_or(0))),
            _ => None,
        });
        let propagated = PrefixMax::new(propagated.collect());
        let mut reached: BTreeMap<u64, Vec<(Duration, u64)>> = BTreeMap::new();
        for op in &history.ops {
            if let OpKind::ReachedFollower { id, follower } = op.kind {
                let revision = revisions.get(&id).copied().unwrap_or(0);
                reached.entry(follower).or_default().push((op.end, revision));
            }
        }
        let by_revision = |all: &Vec<(Duration, u64)>| {
            PrefixMax::new(all.iter().map(|(_, r)| (*r, *r)).collect())
        };
        Self {
            history,
            ordered: acknowledged.iter().map(|(r, all)| (*r, by_revision(all))).collect(),
            acknowledged: acknowledged
                .into_iter()
                .map(|(r, all)| (r, PrefixMax::new(all)))
                .collect(),
            revisions,
            propagated,
            reached: reached.into_iter().map(|(f, all)| (f, PrefixMax::new(all))).collect(),
            issued,
            exercised: BTreeMap::new(),
            exercised_on_followers: BTreeMap::new(),
        }
    }

    fn revision(&self, id: WriteId) -> u64 {
        self.revisions.get(&id).copied().unwrap_or(0)
    }

    /// Returns the highest revision of `register` that was acknowledged before `time`.
    fn acknowledged_before(&self, register: u32, time: Duration) -> u64 {
        self.acknowledged.get(&register).map_or(0, |all| all.before(time))
    }

    /// Returns the highest revision of `register` that is at most `revision`.
    fn up_to(&self, register: u32, revision: u64) -> u64 {
        self.ordered.get(&register).map_or(0, |all| all.before(revision.saturating_add(1)))
    }

    /// Checks that revisions are unique and respect the real-time order of non-overlapping writes.
    fn check_order(&self, violations: &mut Vec<Violation>) {
        let mut all: Vec<(u64, &Op, WriteId)> = Vec::new();
        for op in &self.history.ops {
            if let OpKind::Write { id, revision: Some(revision), .. } = op.kind {
                all.push((revision, op, id));
            }
        }
        all.sort_by_key(|(revision, ..)| *revision);
        // The latest start among lower revisions. No higher revision may have ended before it.
        let mut latest_start: Option<(Duration, WriteId)> = None;
        let mut before = None;
        for (revision, op, id) in all {
            if let Some((started, later)) = latest_start
                && op.end < started
            {
                violations.push(Violation::Order { earlier: id, later });
            }
            if let Some((previous, other)) = before
                && previous == revision
            {
                violations.push(Violation::Order { earlier: other, later: id });
            }
            before = Some((revision, id));
            if latest_start.is_none_or(|(started, _)| op.start > started) {
                latest_start = Some((op.start, id));
            }
        }
    }

    /// Returns the minimum revision that each applicable rule requires of a read.
    fn requirements(&self, op: &Op, at_node: &PrefixMax<Duration>) -> Vec<(&'static str, u64)> {
        let OpKind::Read { register, node, strong, floor, staleness, .. } = &op.kind else {
            return Vec::new();
        };
        let mut requirements = Vec::new();
        if *strong {
            requirements.push((rule::STRONG, self.acknowledged_before(*register, op.start)));
        }
        let covered = floor.iter().map(|id| self.revision(*id)).max().unwrap_or(0);
        requirements.push((rule::TOKEN, self.up_to(*register, covered)));
        if let Some(staleness) = staleness {
            let since = op.start.saturating_sub(*staleness);
            requirements.push((rule::STALENESS, self.acknowledged_before(*register, since)));
        }
        requirements.push((rule::MONOTONIC, at_node.before(op.start)));
        let reports = if servers::is_follower(*node) {
            self.reached.get(node)
        } else {
            Some(&self.propagated)
        };
        let propagated = reports.map_or(0, |reports| reports.before(op.start));
        requirements.push((rule::PROPAGATED, self.up_to(*register, propagated)));
        requirements.retain(|(_, required)| *required > 0);
        requirements
    }

    fn check_reads(&mut self, violations: &mut Vec<Violation>) {
        // Observed revisions by read completion time, per node and register.
        let mut at_node: BTreeMap<(u64, u32), PrefixMax<Duration>> = BTreeMap::new();
        for (index, op) in self.history.ops.iter().enumerate() {
            let OpKind::Read { register, node, seen, .. } = &op.kind else { continue };
            if let Some(seen) = seen
                && !self.issued.contains(seen)
            {
                violations.push(Violation::Phantom { seen: *seen });
                continue;
            }
            // An unacknowledged write has no revision, so its position is unknown.
            let revision = match seen {
                Some(seen) => match self.revisions.get(seen) {
                    Some(revision) => *revision,
                    None => continue,
                },
                None => 0,
            };
            let seen_here = at_node.entry((*node, *register)).or_default();
            let requirements = self.requirements(op, seen_here);
            let mut min_required = 0;
            for (rule, required) in requirements {
                *self.exercised.entry(rule).or_default() += 1;
                if servers::is_follower(*node) {
                    *self.exercised_on_followers.entry(rule).or_default() += 1;
                }
                min_required = required.max(min_required);
                if revision < required {
                    violations.push(Violation::Missed {
                        rule,
                        at: op.start,
                        node: *node,
                        register: *register,
                        seen: revision,
                        required,
                    });
                }
            }
            let is_unique = !self.history.ambiguous_reads.contains(&index);
            seen_here.push(op.end, if is_unique { revision } else { revision.min(min_required) });
        }
    }

    fn check_final_state(&mut self, violations: &mut Vec<Violation>) {
        let Some((first, reference)) = self.history.finals.first_key_value() else { return };
        for (node, last) in &self.history.finals {
            if last != reference {
                violations.push(Violation::Diverged { node: *node, other: *first });
            }
            for user in self.history.created.difference(&last.users) {
                violations.push(Violation::Lost { node: *node, user: user.clone() });
            }
            for (register, seen) in &last.registers {
                let revision = seen.map_or(0, |id| self.revision(id));
                let required = self.acknowledged_before(*register, Duration::MAX);
                *self.exercised.entry(rule::FINAL_STATE).or_default() += 1;
                if revision < required {
                    violations.push(Violation::Missed {
                        rule: rule::FINAL_STATE,
                        at: Duration::MAX,
                        node: *node,
                        register: *register,
                        seen: revision,
                        required,
                    });
                }
            }
        }
    }
}

/// Checks a history and also counts how often each rule was exercised.
pub fn analyze(history: &History) -> Report {
    let mut writes = Writes::new(history);
    let mut violations = Vec::new();
    writes.check_order(&mut violations);
    writes.check_reads(&mut violations);
    writes.check_final_state(&mut violations);
    let Writes { exercised, exercised_on_followers, .. } = writes;
    Report { violations, exercised, exercised_on_followers }
}

/// Returns the violations in a history. Empty for a correct run.
pub fn check(history: &History) -> Vec<Violation> {
    analyze(history).violations
}

#[cfg(test)]
mod tests;
