//! Coverage counters for the `nodes` world. A run proves nothing about events that never occurred
//! in it.

use std::{collections::BTreeMap, fmt, ops::AddAssign};

use tidegate_history::{guarantee::Guarantee, quarantines, registers};

use crate::plan::standard_kinds;

/// Prefix of counter lines in a run's output, which the parent process sums.
const LINE_PREFIX: &str = "counted";

/// Named counters for one or more runs. Expected counters start at zero so that gaps in coverage
/// show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts(BTreeMap<String, u64>);

/// Names of the counters other than faults and rules.
pub const EVENT_NAMES: [&str; 22] = [
    "simulated seconds",
    "writes acknowledged",
    "large writes acknowledged",
    "change sets acknowledged",
    "large change sets acknowledged",
    "reads served",
    "users created",
    "writes fully propagated",
    "quarantines accepted",
    "quarantines accepted while partitioned",
    "quarantines lifted",
    "quarantines lifted during a partition",
    "follower connections",
    "reads past a follower's staleness limit",
    "membership changes",
    "account migrations",
    "cross-region account migrations",
    "nodes that saw all migrations complete",
    "node self-terminations",
    "damaged stores healed",
    "batches lost to power failure",
    "runs that recovered",
];

/// Returns the counter name for a fault kind.
pub fn fault(kind: &str) -> String {
    format!("fault {kind}")
}

/// Returns the counter name for a checker rule.
pub fn rule(name: &str) -> String {
    format!("rule {name}")
}

/// Returns the counter name for a checker rule's applications to followers.
pub fn follower_rule(name: &str) -> String {
    format!("rule {name}, on followers")
}

fn rules() -> impl Iterator<Item = String> {
    let atomic = Guarantee::ChangeSetsAreAtomic.name();
    let all = registers::rule::ALL.into_iter().chain(quarantines::rule::ALL);
    let all = all.chain([atomic, Guarantee::WatchMissesNothing.name()]);
    let on_followers = registers::rule::FOLLOWERS.into_iter().chain([atomic]);
    all.map(rule).chain(on_followers.map(follower_rule))
}

impl Default for Counts {
    fn default() -> Self {
        let events = EVENT_NAMES.iter().map(|name| (*name).to_owned());
        let faults = standard_kinds().into_iter().map(fault);
        Self(events.chain(faults).chain(rules()).map(|name| (name, 0)).collect())
    }
}

impl Counts {
    /// Creates counters that expect only `names`.
    pub fn expecting(names: &[&str]) -> Self {
        Self(names.iter().map(|name| ((*name).to_owned(), 0)).collect())
    }

    /// Adds to a counter.
    pub fn add(&mut self, name: impl Into<String>, count: u64) {
        *self.0.entry(name.into()).or_default() += count;
    }

    /// Decrements a counter, saturating at zero.
    pub fn decrement(&mut self, name: &str) {
        if let Some(count) = self.0.get_mut(name) {
            *count = count.saturating_sub(1);
        }
    }

    /// Iterates over all counters in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(name, count)| (name.as_str(), *count))
    }

    /// Returns the names of the counters that are zero.
    pub fn missed(&self) -> Vec<&str> {
        self.iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect()
    }

    /// Adds the counter in a line of run output. Returns `false` if the line is not a counter.
    pub fn parse_line(&mut self, line: &str) -> bool {
        let mut fields = line.split('\t');
        let (Some(LINE_PREFIX), Some(name), Some(count)) =
            (fields.next(), fields.next(), fields.next())
        else {
            return false;
        };
        self.add(name, count.parse().unwrap_or(0));
        true
    }

    /// Formats the counters as lines for [`Counts::parse_line`].
    pub fn to_lines(&self) -> String {
        let line =
            |name: &str, count: u64| [LINE_PREFIX, name, &count.to_string()].join("\t") + "\n";
        self.iter().map(|(name, count)| line(name, count)).collect()
    }
}

impl AddAssign<&Self> for Counts {
    fn add_assign(&mut self, other: &Self) {
        for (name, count) in other.iter() {
            self.add(name, count);
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.iter().try_for_each(|(name, count)| writeln!(f, "  {name}: {count}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_reports_missed_counters() {
        let mut counts = Counts::default();
        counts.add(fault("crash"), 3);
        counts.add(rule(quarantines::rule::DURABLE), 2);
        let mut parsed = Counts::default();
        assert!(counts.to_lines().lines().all(|line| parsed.parse_line(line)));
        assert!(!parsed.parse_line("seed 4: 200 writes"));
        assert_eq!(parsed, counts);
        let all = EVENT_NAMES.len() + standard_kinds().len() + rules().count();
        assert_eq!(counts.iter().count(), all);
        assert_eq!(counts.missed().len(), all - 2);
    }
}
