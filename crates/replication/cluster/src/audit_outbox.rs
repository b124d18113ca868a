//! The audit outbox: events that are durable in the node's store but not yet in the audit log.
//!
//! A change's event is part of its Raft log entry. Every voter that applies the entry writes the
//! event to its outbox, in the same atomic batch as the outcome ([`ChangeEvents`]). Other events
//! that must not be lost, such as those of issued credentials, go to the outbox of the node that
//! serves the request.
//!
//! Normally the serving node signs the complete event, including the response, and every node
//! pulls it. The drainer in `tidegate-audit-log` then only deletes the row. If the event has not
//! arrived after a grace period, the drainer signs the outbox's copy first.
//!
//! See `docs/adr/0022-audit-outbox.md`.

use core::ops::Bound;

use bytes::Bytes;
use tidegate_audit::{Event, OutboxEvent, OutboxRowBuilder};
use tidegate_aws_protocol::AwsError;
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::{Command, Envelope, Outcome, RejectionKind, Reply, command::OutcomeResult};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, NodeStore, Rows, StoreError, Tree};

/// Key prefix of the outbox in [`Tree::Local`]. No Raft group has this id, so the rows survive
/// snapshot installs, leaving a group and recovery.
const OUTBOX: GroupId = GroupId(u32::MAX);
/// Rows per store read.
pub const SCAN_ROWS: usize = 64;

/// Returns the prefix of all keys of the outbox.
pub(crate) fn key_prefix() -> Bytes {
    NodeStore::group_key(OUTBOX, &[])
}

/// Adds `rows` to `batch` and returns their keys. Keys sort by `time`, in milliseconds since the
/// Unix epoch; `name` distinguishes writes within the same millisecond.
pub fn put(batch: &mut Batch, time: u64, name: &[u8], rows: OutboxRowBuilder) -> Vec<Bytes> {
    let mut keys = Vec::new();
    for (number, row) in (0_u32..).zip(rows.finish()) {
        let suffix = [&time.to_be_bytes(), name, &number.to_be_bytes()].concat();
        let key = NodeStore::group_key(OUTBOX, &suffix);
        batch.put(Tree::Local, key.clone(), row);
        keys.push(key);
    }
    keys
}

/// Returns the time that [`put`] encoded in `key`.
pub fn written_at(key: &[u8]) -> u64 {
    let time = key.get(size_of::<GroupId>()..).and_then(<[u8]>::first_chunk);
    time.copied().map_or(0, u64::from_be_bytes)
}

/// Returns the oldest rows with keys greater than `after`.
pub fn scan(store: &NodeStore, after: Option<&Bytes>) -> Result<Rows, StoreError> {
    let start = after.cloned().unwrap_or_else(key_prefix);
    store.engine().scan(Tree::Local, Bound::Excluded(&start), Bound::Unbounded, SCAN_ROWS)
}

/// The audit events of Raft log entries that are applied in one store batch.
#[derive(Debug, Default)]
pub struct ChangeEvents {
    rows: OutboxRowBuilder,
    /// Group and log index of the last event, which make the rows' keys unique.
    last_position: String,
}

impl ChangeEvents {
    /// Adds the events in the `audit` fields of an entry and its steps, with the entry's outcome.
    pub fn add(&mut self, group: GroupId, index: u64, entry: &Envelope, outcome: &Outcome) {
        let error = failure(entry, outcome);
        // The serving node tries again, at the account's new group or with a newer view, and the
        // outcome of that attempt is recorded.
        let is_retried = |error: &ServiceError| {
            error.reason == Reason::NotReady
                || error.kind == Some(RejectionKind::GuardrailsOutdated)
        };
        if error.as_ref().is_some_and(is_retried) {
            return;
        }
        let error = error.map(AwsError::from);
        let error = error.as_ref().map(|e| (e.code.exception_name(), e.message.as_str()));
        let mut push = |audit: &[u8], error: Option<(&str, &str)>| {
            let Some(mut pending) = OutboxEvent::from_entry(audit, ENTRY_MAX) else { return };
            if let Some((code, message)) = error {
                code.clone_into(&mut pending.error_code);
                pending.error_message = tidegate_audit::truncate_text(message);
            }
            pending.is_replay = outcome.is_replay;
            pending.log_position = format!("{group}:{index}");
            self.last_position.clone_from(&pending.log_position);
            self.rows.push(pending);
        };
        push(&entry.audit, error);
        let Some(Command::ChangeSet(set)) = &entry.command else { return };
        let rejected_step = match &outcome.result {
            Some(OutcomeResult::Rejection(rejection)) => rejection.step,
            _ => None,
        };
        for (number, step) in (0..).zip(&set.steps) {
            let is_rejected = rejected_step == Some(number);
            push(&step.audit, error.map(|own| if is_rejected { own } else { Event::NOT_APPLIED }));
        }
    }

    /// Adds the events to the batch that stores their outcomes. `now` is this node's wall clock in
    /// milliseconds; it is not part of the replicated state.
    pub fn write(self, batch: &mut Batch, now: u64) {
        put(batch, now, self.last_position.as_bytes(), self.rows);
    }
}

/// Returns the error to record for an entry that did not have the requested effect.
fn failure(entry: &Envelope, outcome: &Outcome) -> Option<ServiceError> {
    match outcome.result.as_ref()? {
        OutcomeResult::Rejection(rejection) => Some(rejection.clone().into()),
        // A failed sign-in attempt is applied rather than rejected: it counts towards a lockout.
        OutcomeResult::Reply(reply) => {
            let is_sign_in = matches!(entry.command, Some(Command::SignIn(_)));
            (is_sign_in && reply.reply == Some(Reply::Done(false)))
                .then(|| ServiceError::new(Reason::AccessDenied, "The sign-in was rejected."))
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_audit::OutboxRow;
    use tidegate_model::{
        Rejection,
        command::{ChangeSet, VersionedReply},
    };

    use super::*;

    #[test]
    fn skips_entries_without_event_and_migrating_accounts() {
        let (mut changes, mut batch) = (ChangeEvents::default(), Batch::default());
        changes.add(GroupId(1), 1, &Envelope::default(), &Outcome::default());
        let event = Event { id: vec![7; 16].into(), name: "a".to_owned(), ..Event::default() };
        let audit = OutboxEvent::to_entry(&event, 2, ENTRY_MAX).unwrap();
        let rejection = Rejection::new(RejectionKind::AccountMigrated, "migrating");
        let migrating = Outcome::new(Err(rejection));
        changes.add(GroupId(1), 2, &Envelope { audit, ..Envelope::default() }, &migrating);
        changes.write(&mut batch, 1);
        assert!(batch.is_empty());
    }

    #[test]
    fn records_every_step_of_a_change_set_with_its_own_outcome() {
        let error_codes = |result| {
            let event = Event { id: vec![7; 16].into(), ..Event::default() };
            let audit = OutboxEvent::to_entry(&event, 2, ENTRY_MAX).unwrap();
            let step = Envelope { audit, ..Envelope::default() };
            let set = ChangeSet { steps: vec![step.clone(); 2], ..ChangeSet::default() };
            let entry = Envelope { command: Some(Command::ChangeSet(set)), ..step };
            let mut changes = ChangeEvents::default();
            changes.add(GroupId(1), 1, &entry, &Outcome::new(result));
            let events = OutboxRow::unpack(&changes.rows.finish()[0]).unwrap();
            events.into_iter().map(|event| event.error_code).collect::<Vec<_>>()
        };
        assert_eq!(error_codes(Ok(VersionedReply::default())), ["", "", ""]);
        let denied = Rejection { step: Some(1), ..Rejection::new(RejectionKind::AccessDenied, "") };
        assert_eq!(error_codes(Err(denied)), ["AccessDenied", "ChangeSetRejected", "AccessDenied"]);
    }

    #[test]
    fn records_failed_sign_in_as_error() {
        let fails = |command, is_done| {
            let reply = VersionedReply { reply: Some(Reply::Done(is_done)), revision: 1 };
            let outcome = Outcome::new(Ok(reply));
            failure(&Envelope { command, ..Envelope::default() }, &outcome).is_some()
        };
        let sign_in = || Some(Command::SignIn(Box::default()));
        assert!(fails(sign_in(), false));
        assert!(!fails(sign_in(), true) && !fails(None, false));
    }
}
