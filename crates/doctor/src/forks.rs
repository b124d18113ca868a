//! Groups that have two histories, and which node holds which state.

use std::collections::BTreeMap;

use super::{Findings, Level, Sample};

const ADVICE: &str = "older copies of stores went on without writes that others have. Choose one \
    state, stop the nodes that hold another, and run `tidegate cluster recover`: docs/guides/recovery.md";

/// Adds one finding for each group that has forked.
pub(super) fn forks(samples: &[Sample], found: &mut Findings) {
    let forks = samples.iter().flat_map(|sample| &sample.own.node.forks);
    let forks: BTreeMap<u32, _> = forks.map(|fork| (fork.group, fork)).collect();
    for (group, fork) in forks {
        let signed =
            fork.branches.iter().map(|b| format!("{} signed one up to {}", b.node, b.position));
        let mut holders: BTreeMap<(u64, &[u8]), Vec<&str>> = BTreeMap::new();
        for sample in samples {
            if let Some(state) = sample.status.groups.iter().find(|g| g.group == group) {
                holders.entry((state.published, &state.digest)).or_default().push(&sample.name);
            }
        }
        let states = holders.iter().map(|((at, _), names)| format!("{} at {at}", names.join(" ")));
        let means = format!(
            "it has two histories from position {} on, and takes no writes: {}. States: {}",
            fork.position,
            signed.collect::<Vec<_>>().join(", "),
            states.collect::<Vec<_>>().join("; ")
        );
        found.add(Level::Bad, "history", &format!("g{group}"), means, ADVICE);
    }
}
