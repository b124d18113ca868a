//! Idempotency records, which let a retried request return its original outcome.

use std::{borrow::Borrow, cmp::Ordering, sync::Arc};

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use prost::Message;

use crate::{
    BadRecord, LocalRow, REQUEST_RETENTION_MILLIS, REQUESTS_MAX, REQUESTS_PER_GROUP_MAX,
    record::node_local::CLOCK_SKEW_MAX_MILLIS,
};

#[derive(Clone, PartialEq, Message)]
pub(crate) struct IdempotencyRecord {
    #[prost(uint64, tag = "1")]
    account: u64,
    #[prost(string, tag = "2")]
    request_id: String,
    #[prost(uint64, tag = "3")]
    time: u64,
    #[prost(bytes = "vec", tag = "4")]
    fingerprint: Vec<u8>,
    /// An encoded `Outcome`.
    #[prost(bytes = "vec", tag = "5")]
    outcome: Vec<u8>,
    #[prost(string, tag = "6")]
    access_key: String,
}

/// A record in memory. The outcome stays encoded, since few requests are ever retried. Records are
/// ordered by age.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) time: u64,
    pub(crate) request_id: Box<str>,
    /// The ID of the credentials that signed the request.
    pub(crate) access_key: Box<str>,
    pub(crate) fingerprint: [u8; 32],
    pub(crate) outcome: Box<[u8]>,
}

impl Entry {
    /// Decodes a row into its account and entry.
    pub(crate) fn decode(row: &[u8]) -> Result<(u64, Self), BadRecord> {
        let row = IdempotencyRecord::decode(row).map_err(|_| invalid_row())?;
        let entry = Self {
            time: row.time,
            request_id: row.request_id.into(),
            access_key: row.access_key.into(),
            fingerprint: row.fingerprint.try_into().map_err(|_| invalid_row())?,
            outcome: row.outcome.into(),
        };
        Ok((row.account, entry))
    }

    fn encode(&self, account: u64) -> Vec<u8> {
        let row = IdempotencyRecord {
            account,
            request_id: self.request_id.to_string(),
            time: self.time,
            fingerprint: self.fingerprint.to_vec(),
            outcome: self.outcome.to_vec(),
            access_key: self.access_key.to_string(),
        };
        row.encode_to_vec()
    }

    /// Returns the account, time and request ID. In this order, an account's rows are added at one
    /// end and evicted at the other, so random request IDs do not fragment the store's pages.
    fn row_key(&self, account: u64) -> Bytes {
        let request_id = self.request_id.as_bytes();
        [&account.to_be_bytes()[..], &self.time.to_be_bytes(), request_id].concat().into()
    }

    fn to_row(&self, account: u64) -> LocalRow {
        LocalRow { key: self.row_key(account), value: Some(self.encode(account).into()) }
    }

    fn to_deletion(&self, account: u64) -> LocalRow {
        LocalRow { key: self.row_key(account), value: None }
    }
}

/// An entry that is compared and looked up by its request ID.
#[derive(Clone, Debug)]
struct ById(Arc<Entry>);

impl Borrow<str> for ById {
    fn borrow(&self) -> &str {
        &self.0.request_id
    }
}

impl Ord for ById {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.request_id.cmp(&other.0.request_id)
    }
}

impl PartialOrd for ById {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ById {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ById {}

/// One account's entries. Each index costs one pointer per entry.
#[derive(Clone, Debug, Default, PartialEq)]
struct AccountEntries {
    by_id: OrdSet<ById>,
    by_age: OrdSet<Arc<Entry>>,
}

impl AccountEntries {
    fn remove(&mut self, request_id: &str) {
        if let Some(ById(entry)) = self.by_id.remove(request_id) {
            self.by_age.remove(&entry);
        }
    }
}

/// Idempotency records by account, with the accounts indexed for eviction.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IdempotencyStore {
    accounts: OrdMap<u64, AccountEntries>,
    /// Accounts ordered by the time of their oldest record.
    oldest: OrdSet<(u64, u64)>,
    /// Accounts ordered by their number of records.
    counts: OrdSet<(usize, u64)>,
    /// The number of records of all accounts.
    len: usize,
}

fn invalid_row() -> BadRecord {
    BadRecord("invalid idempotency record".to_owned())
}

impl IdempotencyStore {
    /// Returns the record of a request.
    pub(crate) fn get(&self, account: u64, request_id: &str) -> Option<&Entry> {
        let ById(entry) = self.accounts.get(&account)?.by_id.get(request_id)?;
        Some(entry)
    }

    /// Stores a record and evicts expired or excess records. Returns the rows to write.
    pub(crate) fn record(&mut self, account: u64, entry: Entry) -> Vec<LocalRow> {
        let time = entry.time;
        let mut rows = self.write(account, entry);
        while let Some((account, entry)) = self.next_eviction(account, time) {
            self.update_account(account, |entries| entries.remove(&entry.request_id));
            rows.push(entry.to_deletion(account));
        }
        rows
    }

    /// Returns a record to evict because it has expired, or because `account` or the Raft group is
    /// over its limit.
    fn next_eviction(&self, account: u64, time: u64) -> Option<(u64, Arc<Entry>)> {
        let &(oldest, owner) = self.oldest.get_min()?;
        if time.saturating_sub(oldest) > REQUEST_RETENTION_MILLIS {
            return Some((owner, Arc::clone(self.accounts.get(&owner)?.by_age.get_min()?)));
        }
        let owner = if self.accounts.get(&account).is_some_and(|e| e.by_id.len() > REQUESTS_MAX) {
            account
        } else if self.len > REQUESTS_PER_GROUP_MAX {
            self.counts.get_max()?.1
        } else {
            return None;
        };
        let entries = &self.accounts.get(&owner)?.by_age;
        // Records from before a time reset would otherwise displace every new one.
        let postdated =
            entries.get_max().filter(|e| e.time.saturating_sub(time) > CLOCK_SKEW_MAX_MILLIS);
        Some((owner, Arc::clone(postdated.or(entries.get_min())?)))
    }

    /// Modifies one account's entries and keeps the indexes of accounts in sync.
    fn update_account(&mut self, account: u64, change: impl FnOnce(&mut AccountEntries)) {
        let summary = |e: &AccountEntries| (e.by_age.get_min().map(|e| e.time), e.by_id.len());
        let entries = self.accounts.entry(account).or_default();
        let (old_time, old_len) = summary(entries);
        change(entries);
        let (time, len) = summary(entries);
        if time != old_time {
            if let Some(old_time) = old_time {
                self.oldest.remove(&(old_time, account));
            }
            self.oldest.extend(time.map(|time| (time, account)));
        }
        self.len = self.len - old_len + len;
        self.counts.remove(&(old_len, account));
        if len == 0 {
            self.accounts.remove(&account);
        } else {
            self.counts.insert((len, account));
        }
    }

    /// Adds an entry, and returns the one with the same request ID that it replaces.
    fn insert(&mut self, account: u64, entry: Entry) -> Option<Arc<Entry>> {
        let (entry, mut replaced) = (Arc::new(entry), None);
        self.update_account(account, |entries| {
            if let Some(ById(old)) = entries.by_id.insert(ById(Arc::clone(&entry))) {
                replaced = entries.by_age.remove(&old);
            }
            entries.by_age.insert(entry);
        });
        replaced
    }

    /// Adds an entry, and returns the rows to write.
    fn write(&mut self, account: u64, entry: Entry) -> Vec<LocalRow> {
        let row = entry.to_row(account);
        let deletion = self.insert(account, entry).map(|old| old.to_deletion(account));
        deletion.into_iter().chain([row]).collect()
    }

    /// Returns an account's records with IDs greater than `after`, encoded for
    /// [`IdempotencyStore::import`].
    pub(super) fn export_after(
        &self,
        account: u64,
        after: Option<&str>,
    ) -> impl Iterator<Item = (Arc<str>, Vec<u8>)> + use<'_> {
        let cursor = after.map(Box::<str>::from);
        // An account has few enough records to skip through.
        let entries = self.accounts.get(&account).into_iter().flat_map(|entries| &entries.by_id);
        entries
            .skip_while(move |ById(entry)| cursor.as_ref().is_some_and(|c| entry.request_id <= *c))
            .map(move |ById(entry)| (Arc::from(&*entry.request_id), entry.encode(account)))
    }

    /// Imports a record of a migrating account from its source Raft group.
    pub(crate) fn import(&mut self, account: u64, row: &[u8]) -> Result<Vec<LocalRow>, BadRecord> {
        let (owner, entry) = Entry::decode(row)?;
        if owner != account || entry.request_id.is_empty() {
            return Err(invalid_row());
        }
        Ok(self.write(account, entry))
    }

    pub(super) fn apply_row(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), BadRecord> {
        if let Some(value) = value {
            let (account, entry) = Entry::decode(value)?;
            self.insert(account, entry);
        } else {
            let (account, rest) = key.split_first_chunk().ok_or_else(invalid_row)?;
            let (_time, id) = rest.split_first_chunk::<8>().ok_or_else(invalid_row)?;
            let id = core::str::from_utf8(id).map_err(|_| invalid_row())?;
            self.update_account(u64::from_be_bytes(*account), |entries| entries.remove(id));
        }
        Ok(())
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = LocalRow> + '_ {
        self.accounts.iter().flat_map(|(account, entries)| {
            entries.by_id.iter().map(|ById(entry)| entry.to_row(*account))
        })
    }
}

#[cfg(test)]
mod tests;
