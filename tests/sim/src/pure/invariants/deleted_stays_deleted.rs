//! A record that a node has seen deleted never reappears there, unless it is written again later.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidegate_replica::{GroupId, NodeId, Stamp};

use super::{GroupLogs, Invariant, Observation, Verdict};

/// The latest tombstone of each key that each node has published.
#[derive(Debug, Default)]
pub(super) struct DeletedStaysDeleted(BTreeMap<(NodeId, GroupId, Bytes), Stamp>);

impl Invariant for DeletedStaysDeleted {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Published { node, view, changed, .. } = observation else {
            return Verdict::NotApplicable;
        };
        for (group, rows) in view.groups.iter().filter(|(g, _)| changed.contains(g)) {
            for (key, record) in &rows.records {
                let slot = (*node, *group, key.clone());
                let Some(deleted) = self.0.get_mut(&slot) else {
                    if record.value.is_none() {
                        self.0.insert(slot, record.stamp);
                    }
                    continue;
                };
                if record.value.is_none() {
                    *deleted = record.stamp.max(*deleted);
                } else if record.stamp < *deleted {
                    return Verdict::Violated(format!(
                        "{} reappeared at {node}, which saw it deleted at revision {}",
                        record.dot, deleted.revision
                    ));
                }
            }
        }
        Verdict::Satisfied
    }
}
