//! Reports Raft groups whose log has forked, and the state of each node.

use std::collections::BTreeMap;

use super::{Findings, Level, Sample};

const ADVICE: &str = "voters with rolled-back stores continued without writes that other nodes \
     have. Choose one state, stop the nodes that have a different one, and run `tidegate cluster \
     recover`; see docs/guides/recovery.md";

/// Adds one finding for each forked Raft group.
pub(super) fn check_forks(samples: &[Sample], findings: &mut Findings) {
    let by_group = samples.iter().flat_map(|sample| &sample.info.node.forks);
    let by_group: BTreeMap<u32, _> = by_group.map(|fork| (fork.group, fork)).collect();
    for (group, fork) in by_group {
        let signed = fork
            .branches
            .iter()
            .map(|b| format!("{} signed a history up to {}", b.node, b.position));
        let mut nodes_by_state: BTreeMap<(u64, &[u8]), Vec<&str>> = BTreeMap::new();
        for sample in samples {
            if let Some(state) = sample.status.groups.iter().find(|g| g.group == group) {
                nodes_by_state
                    .entry((state.published, &state.digest))
                    .or_default()
                    .push(&sample.name);
            }
        }
        let states = nodes_by_state
            .iter()
            .map(|((position, _), names)| format!("{} at {position}", names.join(" ")));
        let message = format!(
            "the log forked at position {} and accepts no writes: {}. States: {}",
            fork.position,
            signed.collect::<Vec<_>>().join(", "),
            states.collect::<Vec<_>>().join("; ")
        );
        findings.add(Level::Fail, "history", &format!("g{group}"), message, ADVICE);
    }
}
