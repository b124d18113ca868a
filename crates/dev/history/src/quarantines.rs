//! Checks client histories of issuing, propagating, enforcing and lifting quarantines.
//!
//! Quarantines are not ordered relative to each other. One must be enforced on the issuing node
//! once it is acknowledged, and on all nodes once it is reported as propagated. A follower must
//! enforce it once a wait has covered the follower, or once it has enforced it before.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use crate::servers;

/// A server-assigned quarantine ID.
pub type Id = String;

/// An operation performed by a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpKind {
    /// A node acknowledged that a quarantine is durable and active.
    Issued {
        /// Quarantine ID.
        id: Id,
        /// The quarantined principal.
        target: u32,
        /// The issuing node.
        node: u64,
    },
    /// The quarantine was reported as propagated to all nodes.
    Propagated {
        /// Quarantine ID.
        id: Id,
    },
    /// The end of a wait that covers the quarantine and a follower.
    ReachedFollower {
        /// Quarantine ID.
        id: Id,
        /// The follower's number.
        follower: u64,
    },
    /// A client requested that the quarantine be lifted.
    Lifted {
        /// Quarantine ID.
        id: Id,
        /// True if the request was acknowledged.
        acknowledged: bool,
    },
    /// An authorization request that the target's policies allow.
    Authorize {
        /// The principal.
        target: u32,
        /// The node or follower that evaluated it.
        node: u64,
        /// The quarantine that denied the request, or `None` if it was allowed.
        denied_by: Option<Id>,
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

/// The record of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Operations, ordered by completion time.
    pub ops: Vec<Op>,
    /// The active quarantines on each node, long after all faults have stopped.
    pub finals: BTreeMap<u64, BTreeSet<Id>>,
    /// Nodes whose disks were destroyed, along with any records that they had not replicated.
    pub destroyed: BTreeSet<u64>,
}

/// Names of the rules.
pub mod rule {
    /// The issuing node enforces a quarantine from then on, even across crashes.
    pub const DURABLE: &str = "quarantine is durable";
    /// A quarantine that is reported as propagated is enforced on every node.
    pub const PROPAGATED: &str = "propagated quarantine is enforced";
    /// A follower enforces a quarantine after a wait that covers it.
    pub const REACHED_FOLLOWER: &str = "propagated quarantine is enforced on followers";
    /// A follower that has enforced a quarantine keeps doing so, whichever node it moves to.
    pub const FOLLOWER_MONOTONIC: &str = "followers keep enforcing a quarantine";
    /// A denial cites a quarantine of the denied principal.
    pub const ATTRIBUTED: &str = "denial cites the right quarantine";
    /// In the end, all nodes have exactly the quarantines that were issued and not lifted.
    pub const FINAL_STATE: &str = "quarantines converge";
    /// All rules.
    pub const ALL: [&str; 6] =
        [DURABLE, PROPAGATED, REACHED_FOLLOWER, FOLLOWER_MONOTONIC, ATTRIBUTED, FINAL_STATE];
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated rule.
    pub rule: &'static str,
    /// Time of the violation.
    pub at: Duration,
    /// The node on which it occurred.
    pub node: u64,
    /// The quarantine involved.
    pub id: Id,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, at, node, id } = self;
        let time =
            if *rule == rule::FINAL_STATE { "the end".to_owned() } else { format!("{at:?}") };
        write!(f, "{rule}: at {time} on {}, quarantine {id}", servers::name(*node))
    }
}

/// The result of checking a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The violations found.
    pub violations: Vec<Violation>,
    /// How often each rule was exercised.
    pub exercised: BTreeMap<&'static str, u64>,
}

/// The key times in the life of one quarantine.
#[derive(Debug, Default)]
struct Timeline {
    target: u32,
    /// Time of the acknowledgment on each issuing node.
    issued: BTreeMap<u64, Duration>,
    propagated: Option<Duration>,
    /// End of the first wait that covered each follower.
    reached: BTreeMap<u64, Duration>,
    /// Time of the first denial on each node or follower.
    enforced: BTreeMap<u64, Duration>,
    /// Start of the first lift request, and whether any was acknowledged.
    lifted: Option<(Duration, bool)>,
}

impl Timeline {
    /// Returns false if the quarantine may have been lost with the only disk that had it.
    fn must_persist(&self, history: &History) -> bool {
        self.propagated.is_some()
            || self.issued.keys().any(|node| !history.destroyed.contains(node))
    }
}

fn keep_earliest(times: &mut BTreeMap<u64, Duration>, server: u64, time: Duration) {
    let earliest = times.entry(server).or_insert(time);
    *earliest = time.min(*earliest);
}

fn timelines(history: &History) -> BTreeMap<&str, Timeline> {
    let mut all: BTreeMap<&str, Timeline> = BTreeMap::new();
    for op in &history.ops {
        match &op.kind {
            OpKind::Issued { id, target, node } => {
                let timeline = all.entry(id).or_default();
                timeline.target = *target;
                keep_earliest(&mut timeline.issued, *node, op.end);
            }
            OpKind::Propagated { id } => {
                let timeline = all.entry(id).or_default();
                timeline.propagated = Some(timeline.propagated.map_or(op.end, |at| at.min(op.end)));
            }
            OpKind::Lifted { id, acknowledged } => {
                let timeline = all.entry(id).or_default();
                let (at, before) = timeline.lifted.unwrap_or((op.start, false));
                timeline.lifted = Some((at.min(op.start), before || *acknowledged));
            }
            OpKind::ReachedFollower { id, follower } => {
                keep_earliest(&mut all.entry(id).or_default().reached, *follower, op.end);
            }
            OpKind::Authorize { node, denied_by: Some(id), .. } => {
                keep_earliest(&mut all.entry(id).or_default().enforced, *node, op.end);
            }
            OpKind::Authorize { .. } => {}
        }
    }
    all
}

/// Checks a history against all rules.
pub fn check(history: &History) -> Report {
    let all = timelines(history);
    let mut report = Report::default();
    for op in &history.ops {
        if let OpKind::Authorize { target, node, denied_by } = &op.kind {
            check_decision(history, &all, op, (*target, *node), denied_by.as_deref(), &mut report);
        }
    }
    check_final_state(history, &all, &mut report);
    report
}

fn check_decision(
    history: &History,
    all: &BTreeMap<&str, Timeline>,
    op: &Op,
    (target, node): (u32, u64),
    denied_by: Option<&str>,
    report: &mut Report,
) {
    let mut require = |rule: &'static str, ok: bool, id: &str| {
        *report.exercised.entry(rule).or_default() += 1;
        if !ok {
            report.violations.push(Violation { rule, at: op.start, node, id: id.to_owned() });
        }
    };
    if let Some(id) = denied_by {
        // An unknown ID is fine: unacknowledged quarantines are not recorded in the history.
        let other =
            all.get(id).filter(|k| !k.issued.is_empty()).is_some_and(|k| k.target != target);
        require(rule::ATTRIBUTED, !other, id);
    }
    for (id, timeline) in all.iter().filter(|(_, k)| k.target == target && !k.issued.is_empty()) {
        if timeline.lifted.is_some_and(|(started, _)| started < op.end) {
            continue;
        }
        let obligations = if servers::is_follower(node) {
            let enforced = timeline.enforced.get(&node).filter(|_| timeline.must_persist(history));
            [
                (rule::REACHED_FOLLOWER, timeline.reached.get(&node)),
                (rule::FOLLOWER_MONOTONIC, enforced),
            ]
        } else {
            [
                (rule::DURABLE, timeline.issued.get(&node)),
                (rule::PROPAGATED, timeline.propagated.as_ref()),
            ]
        };
        for (rule, since) in obligations {
            if since.is_some_and(|since| *since < op.start) {
                require(rule, denied_by.is_some(), id);
            }
        }
    }
}

fn check_final_state(history: &History, all: &BTreeMap<&str, Timeline>, report: &mut Report) {
    let Some(first) = history.finals.values().next() else { return };
    let mut report_violation = |node: u64, id: &str| {
        let id = id.to_owned();
        report.violations.push(Violation { rule: rule::FINAL_STATE, at: Duration::MAX, node, id });
    };
    let mut checked = 0;
    for (node, active) in &history.finals {
        if let Some(differing) = first.symmetric_difference(active).next() {
            report_violation(*node, differing);
        }
        for (id, timeline) in all {
            let is_active = active.contains(*id);
            let is_violation = match timeline.lifted {
                Some((_, true)) => is_active,
                Some((_, false)) => false,
                None => timeline.must_persist(history) && !is_active,
            };
            checked += 1;
            if is_violation {
                report_violation(*node, id);
            }
        }
    }
    *report.exercised.entry(rule::FINAL_STATE).or_default() += checked;
}

#[cfg(test)]
mod tests;
