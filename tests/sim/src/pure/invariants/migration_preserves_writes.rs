//! Account migration never loses, reorders or duplicates a write.
//!
//! An account's writes form one sequence, whichever Raft group committed them. Each node shows a
//! prefix of it that only grows and that covers the request's tokens.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_replica::NodeId;

use super::{
    super::account::{CommittedWrite, RegisterValues},
    GroupLogs, Invariant, Observation, Verdict,
};

/// The longest prefix that each node has shown.
#[derive(Debug, Default)]
pub(super) struct MigrationPreservesWrites(BTreeMap<NodeId, usize>);

/// Returns the register values after applying `committed`.
fn values_after(committed: &[CommittedWrite]) -> RegisterValues {
    committed.iter().map(|committed| (committed.register, committed.write)).collect()
}

/// Returns the length of the prefix that ends with the latest write in `values`.
fn prefix_len(values: &RegisterValues, committed: &[CommittedWrite]) -> usize {
    let newest = committed.iter().rposition(|t| values.get(&t.register) == Some(&t.write));
    newest.map_or(0, |index| index + 1)
}

impl MigrationPreservesWrites {
    fn check_read(
        &mut self,
        node: NodeId,
        values: &RegisterValues,
        floor: usize,
        committed: &[CommittedWrite],
    ) -> Verdict {
        let visible = prefix_len(values, committed);
        if *values != values_after(committed.get(..visible).unwrap_or_default()) {
            return Verdict::Violated(format!(
                "{node} shows {values:?}, which is not a prefix of the committed writes"
            ));
        }
        let previous = self.0.entry(node).or_default();
        if visible < (*previous).max(floor) {
            return Verdict::Violated(format!(
                "{node} shows {visible} of {} writes, but showed {previous} earlier and must \
                 cover {floor}",
                committed.len()
            ));
        }
        *previous = visible;
        Verdict::Satisfied
    }
}

impl Invariant for MigrationPreservesWrites {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        match observation {
            Observation::AccountWritten { write, revision, committed } => {
                let distinct: BTreeSet<u64> = committed.iter().map(|t| t.write).collect();
                let mut pairs = committed.iter().zip(committed.iter().skip(1));
                let is_ordered = pairs.all(|(a, b)| a.revision < b.revision);
                let is_committed =
                    committed.iter().any(|t| (t.write, t.revision) == (*write, *revision));
                Verdict::check(
                    distinct.len() == committed.len() && is_ordered && is_committed,
                    || {
                        let last = committed.iter().rev().take(3).collect::<Vec<_>>();
                        format!(
                            "write {write}, acknowledged at revision {revision}, is duplicated, \
                             missing or out of order: {last:?}"
                        )
                    },
                )
            }
            // A node that just joined can know the account's placement before it has the data.
            Observation::AccountRead { node, values: None, floor, .. } => {
                Verdict::check(*floor == 0, || {
                    format!(
                        "{node} does not have the account, but must cover {floor} of its writes"
                    )
                })
            }
            Observation::AccountRead { node, values: Some(values), floor, committed } => {
                self.check_read(*node, values, *floor, committed)
            }
            Observation::AccountSettled { migrating } => {
                Verdict::check(!migrating, || "an account migration never finished".to_owned())
            }
            _ => Verdict::NotApplicable,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed_writes(writes: &[(u64, u32)]) -> Vec<CommittedWrite> {
        let to_write = |(index, (write, register)): (usize, &(u64, u32))| CommittedWrite {
            write: *write,
            register: *register,
            revision: index as u64 + 10,
        };
        writes.iter().enumerate().map(to_write).collect()
    }

    fn is_violated(
        invariant: &mut MigrationPreservesWrites,
        observation: &Observation<'_>,
    ) -> bool {
        matches!(invariant.check(observation, &GroupLogs::new()), Verdict::Violated(_))
    }

    #[test]
    fn detects_lost_reordered_and_duplicate_writes() {
        let all = committed_writes(&[(1, 0), (2, 1), (3, 0)]);
        let node = NodeId(4);
        let read = |values: &[(u32, u64)], floor| Observation::AccountRead {
            node,
            values: Some(values.iter().copied().collect()),
            floor,
            committed: &all,
        };
        let mut invariant = MigrationPreservesWrites::default();
        assert!(!is_violated(&mut invariant, &read(&[(0, 1), (1, 2)], 2)));
        assert!(
            is_violated(&mut invariant, &read(&[(0, 1), (1, 2)], 3)),
            "the token covers more writes"
        );
        assert!(is_violated(&mut invariant, &read(&[(0, 3)], 0)), "a write is missing");
        assert!(!is_violated(&mut invariant, &read(&[(0, 3), (1, 2)], 0)));
        assert!(is_violated(&mut invariant, &read(&[(0, 1), (1, 2)], 0)), "the prefix shrank");
        let missing = Observation::AccountRead { node, values: None, floor: 1, committed: &all };
        assert!(is_violated(&mut invariant, &missing));
        let twice = committed_writes(&[(1, 0), (1, 0)]);
        let duplicate = Observation::AccountWritten { write: 1, revision: 11, committed: &twice };
        assert!(is_violated(&mut invariant, &duplicate));
        assert!(is_violated(&mut invariant, &Observation::AccountSettled { migrating: true }));
    }
}
