//! Change sets: a caller's commands to its own account, applied all or nothing.
//!
//! Each step is authorized and applied like a single command, on the state that the earlier steps
//! have left. See `docs/adr/0061-stage-change-sets-with-the-usual-handlers.md`.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use tidegate_policy::WorkLimit;
use tidegate_replica::Record;

use super::{ApplyToGroup, GroupResult, LogEntry, check_sizes};
use crate::{
    AccountState, CHANGE_SET_RECORDS_MAX, CHANGE_SET_STEPS_MAX, CHANGE_SET_WRITTEN_BYTES_MAX,
    Command, DirectoryState, Envelope, GroupState, Outcome, Rejection, RejectionKind, Reply,
    command::{StepReplies, VersionedReply, directory::not_for_directory},
    permissions::APPLY_STEPS,
};

messages! {
    /// Commands that one caller applies to its own account, all or nothing.
    ChangeSet {
        /// The commands in order, each with its own audit event and guardrail digest. The caller
        /// and the account are those of the set, and so is the request context if a step has none.
        steps: Vec<Envelope> = (message, repeated, tag = "1");
        preconditions: Vec<Precondition> = (message, repeated, tag = "2");
        /// A hash of the client's request. It alone identifies a retry, because the steps cannot
        /// always be built again once they have taken effect.
        request_hash: Bytes = (bytes = "bytes", tag = "3");
    }

    /// Requires that an entity has not changed since a revision.
    Precondition {
        arn: String = (string, tag = "1");
        /// 0 requires that no entity of the type has the name, with any path and in any case.
        revision: u64 = (uint64, tag = "2");
    }
}

impl Precondition {
    /// Checks the condition for a set that gets the revision `next`.
    ///
    /// # Errors
    ///
    /// `ConcurrentModification`, also for a revision that no read can have returned yet.
    pub fn check(&self, account: &AccountState, next: u64) -> Result<(), Rejection> {
        let Self { arn, revision } = self;
        let problem = match account.entity_revision(arn) {
            None if *revision != 0 => "does not exist".to_owned(),
            None if account.resolve_entity(arn).is_none() => return Ok(()),
            None => "exists with another path or case".to_owned(),
            Some(_) if *revision == 0 => "exists".to_owned(),
            Some(current) if (current..next).contains(revision) => return Ok(()),
            Some(current) => format!("has the revision {current}, the request has {revision}"),
        };
        let message = format!("A precondition failed: {arn} {problem}.");
        Err(Rejection::new(RejectionKind::ConcurrentModification, message))
    }
}

impl ApplyToGroup for ChangeSet {
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult {
        let LogEntry { index, time, envelope } = entry;
        if !(1..=CHANGE_SET_STEPS_MAX).contains(&self.steps.len()) {
            let message = format!("A change set must have 1 to {CHANGE_SET_STEPS_MAX} steps.");
            return Err(Rejection::invalid(message));
        }
        let account = group.require_account(envelope.account)?;
        let revision = account.placement().base() + index;
        for (number, precondition) in (0..).zip(&self.preconditions) {
            precondition
                .check(account, revision)
                .map_err(|rejection| Rejection { precondition: Some(number), ..rejection })?;
        }
        let mut scratch = ScratchState::new(group.clone(), index, time, envelope);
        let mut replies = Vec::with_capacity(self.steps.len());
        for (number, step) in (0..).zip(&self.steps) {
            let applied = scratch.apply(step);
            let reply =
                applied.map_err(|rejection| Rejection { step: Some(number), ..rejection })?;
            replies.push(reply);
        }
        Ok((scratch.records.into_values().collect(), Reply::ChangeSet(StepReplies { replies })))
    }

    fn apply_to_directory(&self, _: &DirectoryState, _: LogEntry<'_>) -> GroupResult {
        Err(not_for_directory())
    }

    fn clear_generated(&mut self) {
        self.steps.clear();
        self.preconditions.clear();
    }
}

/// Returns false for a command that the leader must check before it proposes it, and for one that
/// records the use of a secret, which a rejection of the set would undo.
fn can_be_step(command: &Command) -> bool {
    command.operator_action().is_none()
        && !matches!(
            command,
            Command::LiftQuarantine(_)
                | Command::SignIn(_)
                | Command::UseMfaCode(_)
                | Command::EnableMfaDevice(_)
                | Command::ResyncMfaDevice(_)
                | Command::ChangePassword(_)
        )
}

/// A copy of a Raft group's state to which the steps of one change set are applied. The serving
/// node builds the steps on one, and each voter repeats them on another.
#[derive(Debug)]
pub struct ScratchState {
    state: GroupState,
    index: u64,
    time: u64,
    /// The set's account and caller, with the request context and digest of the current step.
    envelope: Envelope,
    /// The set's request context.
    request_context: Bytes,
    /// The last record of each key. All have the same stamp, so they could not replace each other.
    records: BTreeMap<Bytes, Record>,
    /// The number of all records so far, including replaced ones.
    record_count: usize,
    /// The size of those records and of the replies.
    written_bytes: usize,
    evaluation_steps: u64,
}

impl ScratchState {
    /// Begins the set in `envelope`, at a log index and a time. Its command is ignored.
    pub fn new(state: GroupState, index: u64, time: u64, envelope: &Envelope) -> Self {
        let (account, caller) = (envelope.account, envelope.caller.clone());
        Self {
            state,
            index,
            time,
            envelope: Envelope { account, caller, ..Envelope::default() },
            request_context: envelope.request_context.clone(),
            records: BTreeMap::new(),
            record_count: 0,
            written_bytes: 0,
            evaluation_steps: 0,
        }
    }

    /// Returns the state after the steps so far.
    pub fn state(&self) -> &GroupState {
        &self.state
    }

    /// Returns the work that authorizing the steps has taken. Together, they have the limit of one
    /// command.
    pub fn evaluation_steps(&self) -> u64 {
        self.evaluation_steps
    }

    /// Authorizes and applies the next step. The reply has no revision.
    ///
    /// # Errors
    ///
    /// The step's own rejection, or `LimitExceeded` if the set does too much. The whole set must
    /// then be discarded.
    pub fn apply(&mut self, step: &Envelope) -> Result<VersionedReply, Rejection> {
        let command = step.supported_command(self.state.version())?;
        if !can_be_step(command) {
            return Err(Rejection::invalid("The command cannot be a step of a change set."));
        }
        let has_context = !step.request_context.is_empty();
        let context = if has_context { &step.request_context } else { &self.request_context };
        self.envelope.request_context.clone_from(context);
        self.envelope.guardrail_digest.clone_from(&step.guardrail_digest);

        let steps_left = APPLY_STEPS.saturating_sub(self.evaluation_steps);
        let limit = WorkLimit::new(steps_left);
        let entry = LogEntry { index: self.index, time: self.time, envelope: &self.envelope };
        let executed = self.state.execute_in_account(entry, command, limit.budget());
        self.evaluation_steps += limit.spent().min(steps_left);
        let (records, reply) = executed?;

        let outcome = Outcome::new(Ok(VersionedReply { reply: Some(reply), revision: 0 }));
        check_sizes(&records, &outcome)?;
        self.count(&records, &outcome)?;
        for record in records {
            self.state.apply_record(&record).map_err(|e| Rejection::invalid(e.to_string()))?;
            self.records.insert(record.key.clone(), record);
        }
        outcome.into_result()
    }

    /// Bounds the time for which a set occupies its Raft group, and the size of its frame.
    fn count(&mut self, records: &[Record], outcome: &Outcome) -> Result<(), Rejection> {
        let size = |record: &Record| record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
        self.record_count += records.len();
        self.written_bytes += records.iter().map(size).sum::<usize>() + outcome.encoded_len();
        if self.record_count > CHANGE_SET_RECORDS_MAX {
            return Err(Rejection::limit("RecordsPerChangeSet", CHANGE_SET_RECORDS_MAX));
        }
        if self.written_bytes > CHANGE_SET_WRITTEN_BYTES_MAX {
            return Err(Rejection::limit("BytesPerChangeSet", CHANGE_SET_WRITTEN_BYTES_MAX));
        }
        Ok(())
    }
}
