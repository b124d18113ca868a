//! Applies the steps of an account migration in the source and destination Raft groups.
//!
//! The source accepts no writes after the fence, so every voter, and every replica that has applied
//! the fence, exports the same rows. The destination accepts chunks strictly in order. A duplicate
//! chunk, such as one resent by a new source leader, has no effect.
//!
//! `MigrateAccount` only records a request in the directory. The request can be canceled until the
//! first step, because no Raft group acts on it, and the directory's log orders the two. A fence is
//! never lifted, so a migration that has started can only finish.
//!
//! A migration has five idempotent steps, driven by the leader of the source Raft group:
//!
//! 1. `StartMigration`: the directory records the destination under a new placement epoch and
//!    keeps the source as the previous group.
//! 2. [`FenceAccount`]: the source stops accepting writes for the account.
//! 3. [`AdoptAccount`]: the destination receives all rows and idempotency records in chunks. The
//!    account becomes active there with the last chunk.
//! 4. `AccountMoved`: the directory records that the destination has the whole account.
//! 5. [`ReleaseAccount`]: once every node serves the account from the destination's state, the
//!    source deletes its rows in chunks. `AccountReleased` then completes the migration.

mod plan;

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_replica::{Dot, Record, Stamp};

pub use self::plan::MigrationAction;
use super::{ApplyToGroup, GroupResult, LogEntry, account_not_found, check_sizes, origin, records};
use crate::{
    ApplyOutput, Command, DirectoryState, Envelope, GroupState, Key, LocalPlacement, Outcome,
    Rejection, RejectionKind, Reply,
    command::{VersionedReply, directory::not_for_directory},
    record::{Fence, MigrationSource},
};

type StepResult = Result<Vec<Record>, Rejection>;

fn account_elsewhere(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionKind::AccountMigrated, message)
}

/// Decodes the key of a migrated row and checks that it is a data row of `account`.
fn decode_account_key(bytes: &[u8], account: u64) -> Result<Key, Rejection> {
    let key = Key::decode(bytes).filter(|key| {
        let is_migration_key = matches!(key, Key::MigrationSource(..) | Key::Fence(..));
        !is_migration_key && Key::account(bytes) == Some(account)
    });
    key.ok_or_else(|| Rejection::invalid("A migrated row does not belong to the account."))
}

impl ApplyToGroup for Migrate {
    /// [`GroupState::apply`] runs a step itself, because it bypasses the idempotency records.
    fn apply(&self, _: &GroupState, _: LogEntry<'_>) -> GroupResult {
        Err(Rejection::invalid("A migration step cannot be part of a batch."))
    }

    fn apply_to_directory(&self, _: &DirectoryState, _: LogEntry<'_>) -> GroupResult {
        Err(not_for_directory())
    }

    fn clear_generated(&mut self) {}
}

impl GroupState {
    /// Returns a rejection if the account has migrated away from this Raft group or is still
    /// migrating to it.
    pub(super) fn migration_rejection(&self, account: u64) -> Option<Rejection> {
        let placement = self.placement(AccountId::from_u64(account).ok()?)?;
        if let Some(fence) = &placement.fence {
            let to = fence.to;
            return Some(account_elsewhere(format!(
                "The account {account:012} was moved to Raft group g{to}."
            )));
        }
        let in_transit = || {
            account_elsewhere(format!(
                "The account {account:012} is still migrating to this Raft group."
            ))
        };
        (!placement.is_installed()).then(in_transit)
    }

    /// Applies one migration step, leaving the state unchanged on failure.
    pub(super) fn apply_migration(
        &mut self,
        index: u64,
        envelope: &Envelope,
        c: &Migrate,
    ) -> ApplyOutput {
        let before = self.clone();
        let result = self.run_migration_step(index, envelope, c).and_then(|records| {
            let reply = Some(Reply::Done(!records.is_empty()));
            let outcome = Outcome::new(Ok(VersionedReply { reply, revision: index }));
            check_sizes(&records, &outcome)?;
            for record in &records {
                self.apply_record(record).map_err(|error| Rejection::invalid(error.to_string()))?;
            }
            Ok(ApplyOutput { records, outcome })
        });
        result.unwrap_or_else(|rejection| {
            *self = before;
            let outcome = Outcome::new(Err(rejection));
            ApplyOutput { records: Vec::new(), outcome }
        })
    }

    fn run_migration_step(&mut self, index: u64, envelope: &Envelope, c: &Migrate) -> StepResult {
        if !envelope.is_from_cluster() {
            return Err(Rejection::denied("Only the cluster itself can perform this operation."));
        }
        let account = envelope.account;
        let id = AccountId::from_u64(account).map_err(|e| Rejection::invalid(e.to_string()))?;
        match &c.step {
            Some(MigrationStep::Fence(c)) => self.fence(index, id, c),
            Some(MigrationStep::Adopt(c)) => self.adopt(index, id, c),
            Some(MigrationStep::Release(c)) => self.release(index, id, c),
            None => Err(Rejection::invalid("The request contains no command.")),
        }
    }

    fn fence(&self, index: u64, id: AccountId, c: &FenceAccount) -> StepResult {
        let placement = self.account(id).map(|account| account.placement().clone());
        let placement = placement.ok_or_else(|| account_not_found(id.as_u64()))?;
        if placement.epoch >= c.epoch {
            return Err(Rejection::invalid(
                "The account has a different placement epoch in this Raft group.",
            ));
        }
        match &placement.fence {
            // A retry of the same step.
            Some(fence) if fence.to == c.to => return Ok(Vec::new()),
            Some(fence) => {
                return Err(account_elsewhere(format!(
                    "The account was moved to Raft group g{}.",
                    fence.to
                )));
            }
            None => {}
        }
        let fence = Fence { to: c.to, index, base: placement.base() + index, epoch: c.epoch };
        let key = Key::Fence(id.as_u64(), placement.epoch);
        let value = Some(fence.encode_to_vec().into());
        Ok(records(origin(self.group), index, &placement, vec![(key, value)]))
    }

    fn adopt(&mut self, index: u64, id: AccountId, c: &AdoptAccount) -> StepResult {
        let placement = self.placement(id).filter(|placement| placement.epoch >= c.epoch).cloned();
        let placement =
            placement.unwrap_or(LocalPlacement { epoch: c.epoch, ..LocalPlacement::default() });
        let upto = placement.source.as_ref().map_or_default(|home| home.up_to.as_slice());
        if c.epoch == 0 || placement.epoch > c.epoch {
            return Err(Rejection::invalid("This migration was superseded by a later one."));
        }
        if placement.is_installed() || upto != c.after {
            // This chunk is a duplicate, or the previous chunk is missing.
            return Ok(Vec::new());
        }
        if c.up_to <= c.after && !c.is_last {
            return Err(Rejection::invalid("The migration chunk has an invalid key range."));
        }
        // Later revisions are offset from the base and must be greater than those of all migrated
        // rows.
        let is_base_valid = c.base < u64::MAX / 4
            && placement.source.as_ref().is_none_or(|home| home.base <= c.base);
        if !is_base_valid {
            return Err(Rejection::invalid("The migration has an invalid base revision."));
        }
        let dot = Dot { origin: origin(self.group), sequence: index };
        let mut adopted = Vec::with_capacity(c.rows.len() + 1);
        for row in &c.rows {
            if row.revision > c.base {
                return Err(Rejection::invalid("A migrated row is newer than the fence."));
            }
            let key = decode_account_key(&row.key, id.as_u64())?.encode_at(c.epoch);
            let stamp = Stamp { epoch: c.epoch, revision: row.revision };
            let value = Some(Bytes::copy_from_slice(&row.value));
            adopted.push(Record { key, value, stamp, dot });
        }
        let home = MigrationSource {
            from: c.from,
            fence: c.fence,
            base: c.base,
            up_to: c.up_to.clone(),
            installed: c.is_last,
        };
        let stamp = Stamp { epoch: c.epoch, revision: c.base + index };
        let key = Key::MigrationSource(id.as_u64(), c.epoch).encode();
        adopted.push(Record { key, value: Some(home.encode_to_vec().into()), stamp, dot });
        for row in &c.requests {
            let owner = self.requests.import(Bytes::copy_from_slice(row));
            if owner.map_err(|error| Rejection::invalid(error.to_string()))? != id.as_u64() {
                return Err(Rejection::invalid("A migrated row does not belong to the account."));
            }
        }
        Ok(adopted)
    }

    fn release(&self, index: u64, id: AccountId, c: &ReleaseAccount) -> StepResult {
        let placement = self.placement(id).cloned().unwrap_or_default();
        let ended =
            placement.epoch > c.epoch || (placement.epoch == c.epoch && placement.fence.is_some());
        if !ended {
            return Err(Rejection::invalid("The account is still active in this Raft group."));
        }
        let tombstone = |key: &Vec<u8>| Ok((decode_account_key(key, id.as_u64())?, None));
        let writes = c.keys.iter().map(tombstone).collect::<Result<Vec<_>, Rejection>>()?;
        // Write tombstones in the ended epoch, even if the account has since migrated back.
        let old_placement = LocalPlacement { epoch: c.epoch, ..placement };
        Ok(records(origin(self.group), index, &old_placement, writes))
    }
}

messages! {
    /// Stops all writes to an account in the source Raft group.
    FenceAccount {
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "1");
        /// The destination Raft group.
        to: u32 = (uint32, tag = "2");
    }

    /// One row of a migrating account.
    MigratedRow {
        /// The key, encoded without an epoch.
        key: Vec<u8> = (bytes = "vec", tag = "1");
        /// The stored bytes, including any fields that this build does not know.
        value: Vec<u8> = (bytes = "vec", tag = "2");
        revision: u64 = (uint64, tag = "3");
    }

    /// Writes one chunk of a migrating account to the destination Raft group.
    AdoptAccount {
        /// The new placement epoch.
        epoch: u64 = (uint64, tag = "1");
        /// The source Raft group.
        from: u32 = (uint32, tag = "2");
        /// Log index of the fence in the source.
        fence: u64 = (uint64, tag = "3");
        /// Upper bound on the account's existing revisions.
        base: u64 = (uint64, tag = "4");
        /// Last key of the previous chunk, or empty for the first chunk.
        after: Vec<u8> = (bytes = "vec", tag = "5");
        /// Last key of this chunk.
        up_to: Vec<u8> = (bytes = "vec", tag = "6");
        /// `true` for the final chunk.
        is_last: bool = (bool, tag = "7");
        /// Rows, ordered by key.
        rows: Vec<MigratedRow> = (message, repeated, tag = "8");
        /// Idempotency records in the source's encoding. They are sent after all rows.
        requests: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "9");
    }

    /// Deletes rows of a migrated account from the source Raft group.
    ReleaseAccount {
        /// The placement epoch that ended.
        epoch: u64 = (uint64, tag = "1");
        /// Keys of the rows, encoded without an epoch.
        keys: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "2");
    }

    /// A migration command for the source or destination Raft group.
    Migrate {
        step: Option<MigrationStep> = (oneof = "MigrationStep", tags = "1, 2, 3");
    }
}

/// One step of an account migration.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MigrationStep {
    #[prost(message, tag = "1")]
    Fence(FenceAccount),
    #[prost(message, tag = "2")]
    Adopt(AdoptAccount),
    #[prost(message, tag = "3")]
    Release(ReleaseAccount),
}

impl From<MigrationStep> for Command {
    fn from(step: MigrationStep) -> Self {
        Self::Migrate(Migrate { step: Some(step) })
    }
}

#[cfg(test)]
mod tests;
