//! Batches of commands that are applied atomically.

use tidegate_replica::Record;

use super::{ApplyToGroup, GroupResult, LogEntry};
use crate::{BadRecord, Command, DirectoryState, Envelope, GroupState, Rejection, Reply};

/// Rejects nested batches and batches that were not proposed by the cluster itself.
fn check_batch(envelope: &Envelope, batch: &Batch) -> Result<(), Rejection> {
    if !envelope.is_from_cluster() {
        return Err(Rejection::denied("Only the cluster itself can perform this operation."));
    }
    if batch.commands.iter().any(|e| matches!(e.command, Some(Command::Batch(_)))) {
        return Err(Rejection::invalid("Batches cannot be nested."));
    }
    Ok(())
}

/// Appends `new` to the batch's records. A later record replaces an earlier one with the same key.
fn merge(merged: &mut Vec<Record>, new: Vec<Record>) {
    for record in new {
        match merged.iter_mut().find(|r| r.key == record.key) {
            Some(old) => *old = record,
            None => merged.push(record),
        }
    }
}

impl ApplyToGroup for Batch {
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult {
        self.run(group.clone(), entry, GroupState::execute, GroupState::apply_record)
    }

    fn apply_to_directory(&self, directory: &DirectoryState, entry: LogEntry<'_>) -> GroupResult {
        self.run(directory.clone(), entry, DirectoryState::execute, DirectoryState::apply_record)
    }

    fn clear_generated(&mut self) {}
}

impl Batch {
    /// Runs the commands on a copy of the state, so that each sees the effects of the earlier ones.
    fn run<S>(
        &self,
        mut state: S,
        entry: LogEntry<'_>,
        execute: fn(&S, LogEntry<'_>) -> GroupResult,
        apply_record: fn(&mut S, &Record) -> Result<(), BadRecord>,
    ) -> GroupResult {
        check_batch(entry.envelope, self)?;
        let mut merged = Vec::new();
        for envelope in &self.commands {
            let (records, _reply) = execute(&state, LogEntry { envelope, ..entry })?;
            for record in &records {
                apply_record(&mut state, record).map_err(|e| Rejection::invalid(e.to_string()))?;
            }
            merge(&mut merged, records);
        }
        Ok((merged, Reply::Done(true)))
    }
}

messages! {
    /// Commands that are applied atomically. Only the cluster itself can propose a batch.
    Batch {
        /// The commands, in order. Batches cannot be nested.
        commands: Vec<Envelope> = (message, repeated, tag = "1");
    }
}
