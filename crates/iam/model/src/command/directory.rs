//! Applies commands to the directory. The submodules have the commands.

pub(crate) mod access_keys;
pub(crate) mod accounts;
pub(crate) mod cluster;
mod homes;
pub(crate) mod membership;
pub(crate) mod organizations;
pub(crate) mod recovery;
pub(crate) mod registry;
pub(crate) mod spares;
pub(crate) mod voters;

use std::collections::BTreeSet;

use tidegate_replica::GroupId;

use super::{
    VersionedReply,
    account::ApplyResult,
    declaration::Declare,
    group::{Changes, GroupResult, LogEntry, check_request_id, check_sizes, origin, records},
    retry::{store_outcome, stored_outcome},
};
use crate::{
    ApplyOutput, DirectoryState, Envelope, LocalPlacement, Outcome, Rejection,
    record::version::SAFE_DEFAULTS_VERSION,
};

/// Allowed numbers of voters. An even number tolerates no more failures than the odd number below
/// it.
const VALID_VOTER_COUNTS: [usize; 4] = [1, 3, 5, 7];

/// A command that changes the directory. It has no permissions of its own, because the directory
/// has no policies: the proposer authorizes it.
pub(crate) trait ApplyToDirectory: Declare {
    /// See [`Apply::apply`](super::account::Apply::apply).
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult;

    /// See [`Apply::clear_generated`](super::account::Apply::clear_generated).
    fn clear_generated(&mut self);
}

/// The context for applying one command: the directory at the command's log index, and the entry's
/// time.
pub(crate) struct DirectoryContext<'a> {
    pub(crate) directory: &'a DirectoryState,
    pub(crate) time: u64,
    pub(crate) envelope: &'a Envelope,
    pub(crate) changes: Changes,
}

pub(super) fn not_for_directory() -> Rejection {
    Rejection::invalid("This command cannot be applied to the directory.")
}

impl DirectoryState {
    /// Returns the records that a command writes.
    pub(super) fn execute(&self, entry: LogEntry<'_>) -> GroupResult {
        let command = entry.envelope.supported_command(self.version())?;
        command.apply_to_directory(self, entry)
    }

    /// Runs a rule and converts its changes to records.
    pub(super) fn run(
        &self,
        LogEntry { index, time, envelope }: LogEntry<'_>,
        rule: &dyn Fn(&mut DirectoryContext<'_>) -> ApplyResult,
    ) -> GroupResult {
        let changes = Changes::default();
        let mut cx = DirectoryContext { directory: self, time, envelope, changes };
        let reply = rule(&mut cx)?;
        if self.version() >= SAFE_DEFAULTS_VERSION {
            cx.changes.add_unregistered(self);
        }
        let placement = LocalPlacement::default();
        Ok((records(origin(GroupId::DIRECTORY), index, &placement, cx.changes.writes), reply))
    }

    /// Applies the command in the log entry with the given index and timestamp.
    ///
    /// The proposer must already have authorized it with a fresh read of the caller's Raft group.
    pub fn apply(&mut self, index: u64, time: u64, envelope: &Envelope) -> ApplyOutput {
        if let Some(outcome) = stored_outcome(&self.requests, envelope, time) {
            return ApplyOutput { records: Vec::new(), outcome };
        }
        let before = self.clone();
        let result = check_request_id(envelope)
            .and_then(|()| self.execute(LogEntry { index, time, envelope }))
            .and_then(|(records, reply)| {
                let outcome =
                    Outcome::new(Ok(VersionedReply { reply: Some(reply), revision: index }));
                check_sizes(&records, &outcome)?;
                for record in &records {
                    self.apply_record(record)
                        .map_err(|error| Rejection::invalid(error.to_string()))?;
                }
                Ok((records, outcome))
            });
        let (records, outcome) = result.unwrap_or_else(|rejection| {
            *self = before;
            (Vec::new(), Outcome::new(Err(rejection)))
        });
        let version = self.version();
        store_outcome(&mut self.requests, envelope, time, version, &outcome);
        ApplyOutput { records, outcome }
    }
}

/// Checks the number of voters, and that they are distinct.
fn check_voters(voters: &[u64]) -> Result<BTreeSet<u64>, Rejection> {
    let distinct: BTreeSet<u64> = voters.iter().copied().collect();
    if distinct.len() != voters.len() || !VALID_VOTER_COUNTS.contains(&distinct.len()) {
        return Err(Rejection::invalid("A Raft group must have 1, 3, 5 or 7 distinct voters."));
    }
    Ok(distinct)
}

#[cfg(test)]
mod tests;
