//! Reports clocks that disagree with the voters', and Raft groups whose time is ahead of them.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::units;

use super::{Findings, Level, Sample, duration};

const SKEW_ADVICE: &str = "check time synchronization on these nodes; the node resumes by itself \
     once a majority of the voters agree with its clock";
const AHEAD_ADVICE: &str = "make sure that the voters' clocks are correct, then run `tidegate \
     cluster reset-time` with the Raft group's number, such as 1 for g1; see \
     docs/guides/operations.md";

/// Adds one finding for each node with a skewed clock and each Raft group whose time is ahead.
pub(super) fn check_clocks(samples: &[Sample], findings: &mut Findings) {
    let mut report_skew = |node: &str, others: BTreeSet<String>| {
        let message = format!(
            "the clock disagrees with {}, and no majority of voters confirms it: the node does \
             not lead or issue credentials",
            others.into_iter().collect::<Vec<_>>().join(", ")
        );
        findings.add(Level::Fail, "clock-offset", node, message, SKEW_ADVICE);
    };
    let mut outliers = BTreeMap::<String, BTreeSet<String>>::new();
    let mut groups_ahead = BTreeMap::new();
    for sample in samples {
        let clocks = &sample.info.node.clocks;
        let others = clocks.iter().filter(|c| c.skewed).flat_map(|c| &c.disagreeing);
        let others: BTreeSet<String> = others.map(|node| format!("n{node}")).collect();
        if !others.is_empty() {
            report_skew(&sample.name, others);
        }
        // Only a node with a confirmed clock can judge other nodes and the group's time.
        for clock in clocks.iter().filter(|c| c.confirmed) {
            for node in &clock.disagreeing {
                outliers.entry(format!("n{node}")).or_default().insert(sample.name.clone());
            }
            groups_ahead.extend(duration(clock.time_ahead.as_ref()).map(|d| (clock.group, d)));
        }
    }
    // A node whose clock is minutes off rejects our signature, so only its peers can report it.
    for (node, witnesses) in outliers {
        if !samples.iter().any(|sample| sample.info.node.node == node) {
            report_skew(&node, witnesses);
        }
    }
    for (group, ahead) in groups_ahead {
        let message = format!(
            "the Raft group's time is {} ahead of its voters' clocks: writes with sessions and \
             MFA codes may be rejected",
            units::duration(ahead)
        );
        findings.add(Level::Fail, "group-time", &format!("g{group}"), message, AHEAD_ADVICE);
    }
}
