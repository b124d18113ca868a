//! The accounts of one group, and the way of a record to its account.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tidegate_policy::AccountId;
use tidegate_replica::{GroupId, Record};

use super::{AccountState, BadRecord, LocalRow, Place, read};
use crate::{Key, record::ApplyVersion, requests::Requests};

/// All accounts of one group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupState {
    pub(crate) group: GroupId,
    pub(crate) accounts: OrdMap<u64, Arc<AccountState>>,
    pub(crate) requests: Requests,
    /// The accounts that have a fence.
    pub(super) fenced: OrdSet<u64>,
    pub(crate) version: Option<u32>,
}

impl GroupState {
    /// An empty group.
    pub fn new(group: GroupId) -> Self {
        Self {
            group,
            accounts: OrdMap::new(),
            requests: Requests::default(),
            fenced: OrdSet::new(),
            version: None,
        }
    }

    /// The version that the group is applied by.
    pub fn version(&self) -> u32 {
        self.version.unwrap_or(1)
    }

    /// An account of this group.
    pub fn account(&self, id: AccountId) -> Option<&Arc<AccountState>> {
        self.accounts.get(&id.as_u64()).filter(|a| a.account.is_some() && a.place.is_installed())
    }

    /// All accounts, ordered by number.
    pub fn accounts(&self) -> impl Iterator<Item = &Arc<AccountState>> {
        self.accounts.values()
    }

    /// Takes a record in: the only way in which this state changes.
    pub fn absorb(&mut self, record: &Record) -> Result<(), BadRecord> {
        let (epoch, key) =
            Key::decode_at(&record.key).ok_or_else(|| BadRecord("an unknown key".to_owned()))?;
        if key == Key::ApplyVersion(self.group.0) {
            let version = record.value.as_ref().map(read::<ApplyVersion>).transpose()?;
            self.version = version.map(|v| v.version);
            return Ok(());
        }
        let number = match &key {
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
            | Key::Imported(a, _)
            | Key::Lift(a, _)
            | Key::Void(a, _)
            | Key::Home(a, _)
            | Key::Fence(a, _)
            | Key::Outbound(a) => *a,
            _ => return Err(BadRecord("a key of the directory in a group of accounts".to_owned())),
        };
        let id = AccountId::from_u64(number).map_err(|e| BadRecord(e.to_string()))?;
        let mut account = match self.accounts.get(&number) {
            // What is left of an earlier stay.
            Some(account) if account.place.epoch > epoch => return Ok(()),
            Some(account) if account.place.epoch == epoch => AccountState::clone(account),
            _ => {
                AccountState { place: Place { epoch, ..Place::default() }, ..AccountState::new(id) }
            }
        };
        account.absorb(&key, record.value.as_ref(), record.stamp.revision)?;
        if account.place.fence.is_some() {
            self.fenced.insert(number);
        } else {
            self.fenced.remove(&number);
        }
        if record.value.is_none() && account.is_empty() && account.place.fence.is_none() {
            self.accounts.remove(&number);
        } else {
            self.accounts.insert(number, Arc::new(account));
        }
        Ok(())
    }

    /// Takes in a row that [`super::Applied::local`] gave before.
    pub fn absorb_local(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), BadRecord> {
        self.requests.absorb(key, value)
    }

    /// The rows that the group keeps for itself.
    pub fn local_rows(&self) -> impl Iterator<Item = LocalRow> + '_ {
        self.requests.rows()
    }
}
