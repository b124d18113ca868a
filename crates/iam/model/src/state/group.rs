//! The state of an account Raft group, which routes each record to its account and tracks the
//! account's migrations.

use core::cmp::Ordering;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tidegate_base::AccountId;
use tidegate_replica::{GroupId, Record};

use super::{decode, idempotency::IdempotencyStore};
use crate::{
    AccountState, BadRecord, Key,
    record::{ApplyVersion, Fence, MigrationSource},
};

/// The state machine of an account Raft group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupState {
    pub(crate) group: GroupId,
    pub(crate) accounts: OrdMap<u64, Arc<AccountState>>,
    pub(crate) requests: IdempotencyStore,
    /// Accounts that are fenced for migration.
    fenced: OrdSet<u64>,
    pub(crate) version: Option<u32>,
}

impl GroupState {
    /// Creates an empty state.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            accounts: OrdMap::new(),
            requests: IdempotencyStore::default(),
            fenced: OrdSet::new(),
            version: None,
        }
    }

    /// Returns the Raft group's apply version.
    pub fn version(&self) -> u32 {
        self.version.unwrap_or(1)
    }

    /// Returns an account, unless it is being erased or has not finished migrating here.
    pub fn account(&self, id: AccountId) -> Option<&Arc<AccountState>> {
        self.accounts
            .get(&id.as_u64())
            .filter(|a| a.account.is_some() && a.placement.is_installed())
    }

    /// Returns all accounts, ordered by ID.
    pub fn accounts(&self) -> impl Iterator<Item = &Arc<AccountState>> {
        self.accounts.values()
    }

    /// Applies a record to the state. All changes to accounts go through this method.
    ///
    /// # Errors
    ///
    /// Fails if the record cannot be decoded or belongs to the directory.
    pub fn apply_record(&mut self, record: &Record) -> Result<(), BadRecord> {
        let (epoch, key) =
            Key::decode_at(&record.key).ok_or_else(|| BadRecord("unknown key".to_owned()))?;
        if key == Key::ApplyVersion(self.group.0) {
            let version = record.value.as_ref().map(decode::<ApplyVersion>).transpose()?;
            self.version = version.map(|v| v.version);
            return Ok(());
        }
        let account_id = match &key {
            Key::Account(a)
            | Key::User(a, _)
            | Key::Group(a, _)
            | Key::Role(a, _)
            | Key::Policy(a, _)
            | Key::PolicyVersion(a, ..)
            | Key::Inline(a, ..)
            | Key::Attachment(a, ..)
            | Key::Member(a, ..)
            | Key::AccessKey(a, _)
            | Key::Resource(a, ..)
            | Key::ImportedQuarantine(a, _)
            | Key::Lift(a, _)
            | Key::SessionRevocation(a, _)
            | Key::MigrationSource(a, _)
            | Key::Fence(a, _)
            | Key::AwsPolicy(a, _)
            | Key::Touched(a, _)
            | Key::Outbound(a) => *a,
            _ => return Err(BadRecord("directory key found in an account Raft group".to_owned())),
        };
        let id = AccountId::from_u64(account_id).map_err(|e| BadRecord(e.to_string()))?;
        let (value, revision) = (record.value.as_ref(), record.stamp.revision);
        match self.placement(id).map(|placement| placement.epoch.cmp(&epoch)) {
            // Ignore leftover records from an earlier placement epoch.
            Some(Ordering::Greater) => return Ok(()),
            Some(Ordering::Equal) => {
                if let Some(account) = self.accounts.get_mut(&account_id) {
                    // This copies the account only if a view still shares it.
                    Arc::make_mut(account).apply_record(&key, value, revision)?;
                }
            }
            Some(Ordering::Less) | None => {
                let mut account = AccountState::new(id);
                account.placement = LocalPlacement { epoch, ..LocalPlacement::default() };
                account.apply_record(&key, value, revision)?;
                self.accounts.insert(account_id, Arc::new(account));
            }
        }
        if self.placement(id).is_some_and(|placement| placement.fence.is_some()) {
            self.fenced.insert(account_id);
            return Ok(());
        }
        self.fenced.remove(&account_id);
        if value.is_none() && self.accounts.get(&account_id).is_some_and(|a| a.is_empty()) {
            self.accounts.remove(&account_id);
        }
        Ok(())
    }

    /// Applies all of the records, or none if one is invalid.
    pub(crate) fn apply_records(&mut self, records: &[Record]) -> Result<(), BadRecord> {
        // A single record is atomic by itself, and a copy would prevent changing the maps in place.
        let before = (records.len() > 1).then(|| self.clone());
        let result = records.iter().try_for_each(|record| self.apply_record(record));
        if let (Err(_), Some(before)) = (&result, before) {
            *self = before;
        }
        result
    }

    /// Returns the Raft group's idempotency records.
    pub fn requests(&self) -> &IdempotencyStore {
        &self.requests
    }

    /// Returns the Raft group's idempotency records, to load or store them.
    pub fn requests_mut(&mut self) -> &mut IdempotencyStore {
        &mut self.requests
    }

    /// Returns a copy for the read view.
    ///
    /// It omits the idempotency records unless a migration needs them, because sharing them makes
    /// every write copy a path in each of their trees.
    #[must_use]
    pub fn for_view(&self) -> Self {
        let mut copy = self.clone();
        if self.fenced.is_empty() {
            copy.requests = IdempotencyStore::default();
        }
        copy
    }

    /// Returns an account's migration state, or `None` if this Raft group has no records of it.
    pub fn placement(&self, id: AccountId) -> Option<&LocalPlacement> {
        self.accounts.get(&id.as_u64()).map(|account| &account.placement)
    }

    /// Returns `true` if the whole account is present and arrived in this placement epoch.
    pub fn is_installed_in_epoch(&self, id: AccountId, epoch: u64) -> bool {
        self.placement(id)
            .is_some_and(|placement| placement.epoch == epoch && placement.is_installed())
    }
}

/// An account's migration state within one Raft group. An account that never migrated has the
/// default value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LocalPlacement {
    /// The placement epoch in which the account arrived.
    pub epoch: u64,
    /// The migration that brought the account here, or `None` if it was created here.
    pub source: Option<Arc<MigrationSource>>,
    /// Set if the account has been fenced for migration to another Raft group.
    pub fence: Option<Arc<Fence>>,
}

impl LocalPlacement {
    /// Returns `true` if the whole account is present in this Raft group.
    pub fn is_installed(&self) -> bool {
        self.epoch == 0 || self.source.as_ref().is_some_and(|source| source.installed)
    }

    /// Returns the offset added to log indexes to form revisions, which keeps revisions increasing
    /// across migrations.
    pub(crate) fn base(&self) -> u64 {
        self.source.as_ref().map_or(0, |source| source.base)
    }
}
