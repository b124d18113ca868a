//! Checks client histories of issuing, propagating, enforcing and lifting quarantines.
//!
//! Quarantines are not ordered relative to each other. One must be enforced on the issuing node
//! once it is acknowledged, and on all nodes once it is reported as propagated. Each decision is
//! checked against only those two points in time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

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
        /// The node that evaluated it.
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
    /// A denial cites a quarantine of the denied principal.
    pub const ATTRIBUTED: &str = "denial cites the right quarantine";
    /// In the end, all nodes have exactly the quarantines that were issued and not lifted.
    pub const FINAL_STATE: &str = "quarantines converge";
    /// All rules.
    pub const ALL: [&str; 4] = [DURABLE, PROPAGATED, ATTRIBUTED, FINAL_STATE];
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
        write!(f, "{}: at {:?} node {}, quarantine {}", self.rule, self.at, self.node, self.id)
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
    /// Start of the first lift request, and whether any was acknowledged.
    lifted: Option<(Duration, bool)>,
}

fn timelines(history: &History) -> BTreeMap<&str, Timeline> {
    let mut all: BTreeMap<&str, Timeline> = BTreeMap::new();
    for op in &history.ops {
        match &op.kind {
            OpKind::Issued { id, target, node } => {
                let timeline = all.entry(id).or_default();
                timeline.target = *target;
                let since = timeline.issued.entry(*node).or_insert(op.end);
                *since = op.end.min(*since);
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
            check_decision(&all, op, (*target, *node), denied_by.as_deref(), &mut report);
        }
    }
    check_final_state(history, &all, &mut report);
    report
}

fn check_decision(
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
        if timeline.issued.get(&node).is_some_and(|since| *since < op.start) {
            require(rule::DURABLE, denied_by.is_some(), id);
        }
        if timeline.propagated.is_some_and(|since| since < op.start) {
            require(rule::PROPAGATED, denied_by.is_some(), id);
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
            let must_persist = timeline.propagated.is_some()
                || timeline.issued.keys().any(|node| !history.destroyed.contains(node));
            let is_active = active.contains(*id);
            let is_violation = match timeline.lifted {
                Some((_, true)) => is_active,
                Some((_, false)) => false,
                None => must_persist && !is_active,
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
