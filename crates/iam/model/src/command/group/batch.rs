//! Batches of commands that are applied atomically.

use tidegate_replica::Record;

use crate::{
    Command, Envelope, GroupState, Reply,
    command::{Batch, caller_kind},
    rejection::{Rejection, RejectionKind},
};

/// Rejects nested batches and batches that were not proposed by the cluster itself.
pub(crate) fn check_batch(envelope: &Envelope, batch: &Batch) -> Result<(), Rejection> {
    let is_system = envelope.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
    if !is_system {
        let message = "Only the cluster itself can perform this operation.";
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    if batch.commands.iter().any(|e| matches!(e.command, Some(Command::Batch(_)))) {
        return Err(Rejection::invalid("Batches cannot be nested."));
    }
    Ok(())
}

/// Appends `new` to the batch's records. A later record replaces an earlier one with the same key.
pub(crate) fn merge(merged: &mut Vec<Record>, new: Vec<Record>) {
    for record in new {
        match merged.iter_mut().find(|r| r.key == record.key) {
            Some(old) => *old = record,
            None => merged.push(record),
        }
    }
}

impl GroupState {
    pub(crate) fn run_batch(
        &self,
        index: u64,
        time: u64,
        envelope: &Envelope,
        batch: &Batch,
    ) -> Result<(Vec<Record>, Reply), Rejection> {
        check_batch(envelope, batch)?;
        let mut state = self.clone();
        let mut merged = Vec::new();
        for inner in &batch.commands {
            let (records, _reply) = state.execute(index, time, inner)?;
            for record in &records {
                state
                    .apply_record(record)
                    .map_err(|error| Rejection::invalid(error.to_string()))?;
            }
            merge(&mut merged, records);
        }
        Ok((merged, Reply::Done(true)))
    }
}
