//! Applies commands to an account Raft group: converts them to records, and merges the records. The
//! submodules have the commands that change a Raft group as a whole.

pub(crate) mod batch;
pub(crate) mod change_set;
pub(crate) mod init;
pub(crate) mod migration;
pub(crate) mod time_reset;
pub(crate) mod version;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_policy::{Budget, WorkLimit};
use tidegate_replica::{Dot, GroupId, Origin, Record, Stamp};

use super::{
    Effect, OutcomeResult, VersionedReply,
    account::ApplyContext,
    authorize::check_caller,
    declaration::Declare,
    retry::{store_outcome, stored_outcome},
    undeclared::check_writes,
};
use crate::{
    AccountState, ApplyOutput, Command, DirectoryState, ENTITY_BYTES_MAX, Envelope, GroupState,
    Key, LocalPlacement, Outcome, REQUEST_ID_BYTES_MAX, Rejection, RejectionKind, Reply,
    permissions::APPLY_STEPS,
    record::version::{SAFE_DEFAULTS_VERSION, TEST_VERSION, TEST_VERSION_PREFIX},
    state::node_local::status::QuarantineSubject,
};

/// The key writes and deletions that a command produces.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) writes: Vec<(Key, Option<Bytes>)>,
}

impl Changes {
    pub(super) fn put(&mut self, key: Key, value: &impl Message) {
        self.writes.push((key, Some(value.encode_to_vec().into())));
    }

    pub(super) fn delete(&mut self, key: Key) {
        self.writes.push((key, None));
    }

    /// Removes the pending write to `key` and returns its value, so that it can be amended.
    pub(super) fn take<M: Message + Default>(&mut self, key: &Key) -> Option<M> {
        let index = self.writes.iter().rposition(|(k, value)| k == key && value.is_some())?;
        M::decode(self.writes.remove(index).1?).ok()
    }
}

/// A command that changes a Raft group as a whole.
pub(crate) trait ApplyToGroup: Declare {
    /// Returns the records that the command writes in an account Raft group.
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult;

    /// Returns the records that the command writes in the directory.
    fn apply_to_directory(&self, directory: &DirectoryState, entry: LogEntry<'_>) -> GroupResult;

    /// See [`Apply::clear_generated`](super::account::Apply::clear_generated).
    fn clear_generated(&mut self);
}

/// A command with the index and timestamp of its log entry.
#[derive(Clone, Copy)]
pub(crate) struct LogEntry<'a> {
    pub(crate) index: u64,
    pub(crate) time: u64,
    pub(crate) envelope: &'a Envelope,
}

pub(crate) type GroupResult = Result<(Vec<Record>, Reply), Rejection>;

/// Converts an entry's writes to records. `placement` is that of the account they belong to.
pub(super) fn records(
    origin: Origin,
    index: u64,
    placement: &LocalPlacement,
    writes: Vec<(Key, Option<Bytes>)>,
) -> Vec<Record> {
    let stamp = Stamp { epoch: placement.epoch, revision: placement.base() + index };
    let dot = Dot { origin, sequence: index };
    let record =
        |(key, value): (Key, _)| Record { key: key.encode_at(placement.epoch), value, stamp, dot };
    writes.into_iter().map(record).collect()
}

/// Rejects records that are too large for the store. This runs before anything is merged, because
/// a committed entry that cannot be stored would permanently halt the Raft group on every voter.
pub(super) fn check_sizes(records: &[Record], outcome: &Outcome) -> Result<(), Rejection> {
    let largest = records.iter().filter_map(|r| r.value.as_ref()).map(Bytes::len).max();
    let outcome_bytes = match &outcome.result {
        // Each step was checked by itself, and the outcome can take several rows.
        Some(OutcomeResult::Reply(VersionedReply { reply: Some(Reply::ChangeSet(_)), .. })) => 0,
        _ => outcome.encoded_len(),
    };
    if largest.unwrap_or(0).max(outcome_bytes) > ENTITY_BYTES_MAX {
        return Err(Rejection::limit("EntityBytes", ENTITY_BYTES_MAX));
    }
    Ok(())
}

/// Rejects a request id that is too long for an idempotency record.
pub(super) fn check_request_id(envelope: &Envelope) -> Result<(), Rejection> {
    if envelope.request_id.len() > REQUEST_ID_BYTES_MAX {
        return Err(Rejection::invalid(format!(
            "The request id is longer than {REQUEST_ID_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}

pub(super) fn origin(group: GroupId) -> Origin {
    Origin::Group { group, generation: 0 }
}

fn account_not_found(account_number: u64) -> Rejection {
    Rejection::new(
        RejectionKind::AccountNotFound,
        format!("The account {account_number:012} is not in this Raft group."),
    )
}

impl GroupState {
    /// Applies a command at a log index, using the entry's time. A rejected command changes
    /// nothing.
    pub fn apply(&mut self, index: u64, time: u64, envelope: &Envelope) -> ApplyOutput {
        if let Ok(Command::Migrate(relocate)) = envelope.supported_command(self.version()) {
            return self.apply_migration(index, envelope, relocate);
        }
        // Check this before the idempotency records, because the account's current Raft group has
        // them too.
        if let Some(rejection) = self.migration_rejection(envelope.account) {
            let outcome = Outcome::new(Err(rejection));
            return ApplyOutput { records: Vec::new(), outcome };
        }
        if let Some(outcome) = stored_outcome(&self.requests, envelope, time) {
            return ApplyOutput { records: Vec::new(), outcome };
        }
        let result =
            self.execute(LogEntry { index, time, envelope }).and_then(|(records, reply)| {
                let revision = match records.first() {
                    Some(record) => record.stamp.revision,
                    None => self.revision_without_change(envelope.account, index),
                };
                let outcome = Outcome::new(Ok(VersionedReply { reply: Some(reply), revision }));
                check_sizes(&records, &outcome)?;
                self.apply_records(&records)
                    .map_err(|error| Rejection::invalid(error.to_string()))?;
                Ok((records, outcome))
            });
        let (records, outcome) =
            result.unwrap_or_else(|rejection| (Vec::new(), Outcome::new(Err(rejection))));
        let version = self.version();
        store_outcome(&mut self.requests, envelope, time, version, &outcome);
        ApplyOutput { records, outcome }
    }

    /// Returns the revision of a write that changes nothing, which follows all earlier ones.
    fn revision_without_change(&self, account: u64, index: u64) -> u64 {
        // The outcome is stored, so an entry of an earlier version must keep its result.
        if self.version() < SAFE_DEFAULTS_VERSION {
            return index;
        }
        let placement = AccountId::from_u64(account).ok().and_then(|id| self.placement(id));
        placement.map_or(0, LocalPlacement::base) + index
    }

    pub(super) fn execute(&self, entry: LogEntry<'_>) -> GroupResult {
        check_request_id(entry.envelope)?;
        let command = entry.envelope.supported_command(self.version())?;
        if let Some(result) = command.apply_to_group(self, entry) {
            return result;
        }
        self.execute_in_account(entry, command, WorkLimit::new(APPLY_STEPS).budget())
    }

    fn require_account(&self, number: u64) -> Result<&AccountState, Rejection> {
        let id = AccountId::from_u64(number).map_err(|e| Rejection::invalid(e.to_string()))?;
        self.account(id).map(Arc::as_ref).ok_or_else(|| account_not_found(number))
    }

    /// Authorizes `command` within `budget` for the entry's caller, and returns what it writes in
    /// the entry's account.
    fn execute_in_account(
        &self,
        entry: LogEntry<'_>,
        command: &Command,
        budget: Budget<'_>,
    ) -> GroupResult {
        let LogEntry { index, time, envelope } = entry;
        let account_number = envelope.account;
        let account: &AccountState = match (command, self.accounts.get(&account_number)) {
            // An account that is being erased no longer counts as existing but still has records.
            (Command::EraseAccount(_), Some(account)) => account,
            _ => self.require_account(account_number)?,
        };
        let caller = envelope.caller.as_ref();
        if caller.is_some_and(|c| c.account == account_number && account.is_from_deleted_account(c))
        {
            let message = "The session is older than the account.";
            return Err(Rejection::new(RejectionKind::InvalidClientTokenId, message));
        }
        check_caller(account, envelope, command, time, budget)?;
        let effects = command.effects();
        let mut context = ApplyContext {
            account,
            account_id: account_number,
            time,
            version: self.version(),
            caller,
            access_key: caller.map_or("", |c| &c.access_key),
            author: self.author(envelope),
            creators: Self::creators(account, envelope, &effects, time),
            is_seeding: envelope.is_from_cluster(),
            changes: Changes::default(),
        };
        context.check_service_password(&effects)?;
        context.prepare_sign_in(&effects);
        let reply = command.apply_to_account(&mut context)?;
        context.apply_sign_in_effects(&effects);
        context.keep_sign_ins_ended(&effects);
        check_writes(account, &effects, &context.changes.writes)?;
        if self.version() >= SAFE_DEFAULTS_VERSION && !matches!(command, Command::EraseAccount(_)) {
            context.changes.add_touched(account);
        }
        let placement = context.account.placement();
        Ok((records(origin(self.group), index, placement, context.changes.writes), reply))
    }

    /// Returns the creator to record for a new user.
    pub(super) fn author(&self, envelope: &Envelope) -> String {
        let author = match &envelope.caller {
            None => String::new(),
            Some(caller) if caller.id.is_empty() => format!("{:012}", caller.account),
            Some(caller) if caller.session.is_empty() => caller.id.clone(),
            Some(caller) => format!("{}:{}", caller.id, caller.session),
        };
        if self.version() >= TEST_VERSION {
            format!("{TEST_VERSION_PREFIX}{author}")
        } else {
            author
        }
    }

    /// Returns the principals and access keys to record as the provenance of new credentials.
    fn creators(
        account: &AccountState,
        envelope: &Envelope,
        effects: &[Effect<'_>],
        time: u64,
    ) -> Vec<String> {
        let caller = envelope.caller.as_ref();
        let resolved = caller.and_then(|c| Some((c, account.resolve(c, time).ok()?)));
        let mut creators = resolved.map_or_else(Vec::new, |(c, resolved)| {
            QuarantineSubject::from_caller(c, &resolved).child_lineage()
        });
        creators.extend(caller.into_iter().flat_map(|caller| account.workload_creators(caller)));
        if effects.iter().any(|e| matches!(e, Effect::Credential(..) | Effect::ChangesSink { .. }))
        {
            creators.extend(account.inherited_creators(&creators));
        }
        creators
    }
}
