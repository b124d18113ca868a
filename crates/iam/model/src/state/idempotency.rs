//! Idempotency records, which let a retried request return its original outcome.
//!
//! Few requests are ever retried, so only an index stays in memory: each record's request ID, time
//! and weight. It alone decides whether a request is a retry, and which records are evicted. A
//! voter moves the records to its store ([`IdempotencyStore::take_changes`]), and reads one back
//! before it applies a retry ([`IdempotencyStore::fetch`]). Other callers leave them in memory.
//!
//! The outcome of a change set can exceed a row. It then continues in further records, whose IDs
//! extend the request's. They sort after the first one, and so are evicted after it.

mod slots;

use core::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use prost::Message;

use self::slots::{Slot, Slots};
use crate::{
    BadRecord, ENTITY_BYTES_MAX, LocalRow, REQUEST_RETENTION_MILLIS, REQUEST_WEIGHT_BYTES,
    REQUESTS_MAX, REQUESTS_PER_GROUP_MAX,
    record::{node_local::CLOCK_SKEW_MAX_MILLIS, version::SAFE_DEFAULTS_VERSION},
};

/// The limit per Raft group before [`SAFE_DEFAULTS_VERSION`].
const EARLIER_REQUESTS_PER_GROUP_MAX: usize = 200_000;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct IdempotencyRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) account: u64,
    #[prost(string, tag = "2")]
    pub(crate) request_id: String,
    #[prost(uint64, tag = "3")]
    pub(crate) time: u64,
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) fingerprint: Vec<u8>,
    /// An encoded `Outcome`.
    #[prost(bytes = "vec", tag = "5")]
    pub(crate) outcome: Vec<u8>,
    /// The ID of the credentials that signed the request.
    #[prost(string, tag = "6")]
    pub(crate) access_key: String,
    /// The number of further records that this one counts as, because of its size.
    #[prost(uint32, tag = "7")]
    pub(crate) extra_weight: u32,
}

impl IdempotencyRecord {
    fn from_row(row: &[u8]) -> Result<Self, BadRecord> {
        let is_valid = |r: &Self| r.fingerprint.len() == 32 && !r.request_id.is_empty();
        Self::decode(row).ok().filter(is_valid).ok_or_else(invalid_row)
    }
}

/// The index entry of a record.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Entry {
    time: u64,
    /// The number of records that this one counts as.
    weight: usize,
    /// `None` only while the record is being added.
    slot: Option<Slot>,
}

/// One account's entries.
#[derive(Clone, Debug, Default, PartialEq)]
struct AccountEntries {
    by_id: OrdMap<Arc<str>, Entry>,
    by_age: OrdSet<(u64, Arc<str>)>,
    /// The sum of the entries' weights.
    weight: usize,
}

impl AccountEntries {
    fn remove(&mut self, request_id: &str) -> Option<Entry> {
        let (request_id, entry) = self.by_id.remove_with_key(request_id)?;
        self.by_age.remove(&(entry.time, request_id));
        self.weight -= entry.weight;
        Some(entry)
    }

    /// Adds an entry for a request ID that has none.
    fn insert(&mut self, request_id: Arc<str>, entry: Entry) {
        self.by_age.insert((entry.time, Arc::clone(&request_id)));
        self.by_id.insert(request_id, entry);
        self.weight += entry.weight;
    }
}

/// A Raft group's idempotency records, indexed by account and request ID.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IdempotencyStore {
    accounts: OrdMap<u64, AccountEntries>,
    /// Accounts ordered by the time of their oldest record.
    oldest: OrdSet<(u64, u64)>,
    /// Accounts ordered by the weight of their records.
    weights: OrdSet<(usize, u64)>,
    /// The weight of all accounts' records.
    weight: usize,
    slots: Slots,
}

fn invalid_row() -> BadRecord {
    BadRecord("invalid idempotency record".to_owned())
}

/// Returns the ID of a record that continues an outcome. `time` tells it from those that an evicted
/// request with the same ID has left.
fn continuation_id(request_id: &str, time: u64, number: u32) -> String {
    format!("{request_id}/{time}/{number}")
}

impl IdempotencyStore {
    fn slot(&self, account: u64, request_id: &str) -> Option<Slot> {
        self.accounts.get(&account)?.by_id.get(request_id)?.slot
    }

    /// Returns the record of a request, or an error if it has one that was not fetched.
    pub(crate) fn get(
        &self,
        account: u64,
        request_id: &str,
    ) -> Option<Result<IdempotencyRecord, BadRecord>> {
        self.slot(account, request_id)?;
        let read = |id: &str| -> Result<IdempotencyRecord, BadRecord> {
            IdempotencyRecord::from_row(self.row(account, id).ok_or_else(invalid_row)?)
        };
        Some(read(request_id).and_then(|mut record| {
            for id in self.continuations(account, request_id) {
                record.outcome.extend(read(&id)?.outcome);
            }
            Ok(record)
        }))
    }

    /// Returns the IDs of the records that continue a request's outcome, in order.
    fn continuations(&self, account: u64, request_id: &str) -> Vec<String> {
        let first = self.accounts.get(&account).and_then(|entries| entries.by_id.get(request_id));
        let Some(first) = first else { return Vec::new() };
        let ids = (1..u32::MAX).map(|number| continuation_id(request_id, first.time, number));
        ids.take_while(|id| self.slot(account, id).is_some()).collect()
    }

    /// Returns the encoded record of a request, if it is in memory or was just fetched.
    pub fn row(&self, account: u64, request_id: &str) -> Option<&Bytes> {
        self.slots.get(self.slot(account, request_id)?)
    }

    /// Makes a request's record available, if it has one. `read` returns the stored row with a key,
    /// and is called only for a retry. Returns `false` if that row is not the request's record.
    ///
    /// # Errors
    ///
    /// Returns the error of `read`.
    pub fn fetch<E>(
        &mut self,
        account: u64,
        request_id: &str,
        mut read: impl FnMut(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<bool, E> {
        for id in self.continuations(account, request_id) {
            if !self.fetch_row(account, &id, &mut read)? {
                return Ok(false);
            }
        }
        self.fetch_row(account, request_id, read)
    }

    fn fetch_row<E>(
        &mut self,
        account: u64,
        request_id: &str,
        read: impl FnOnce(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<bool, E> {
        let slot = self.slot(account, request_id);
        let Some(slot) = slot.filter(|slot| self.slots.get(*slot).is_none()) else {
            return Ok(true);
        };
        let is_expected = |row: &Bytes| {
            IdempotencyRecord::from_row(row)
                .is_ok_and(|record| record.account == account && record.request_id == request_id)
        };
        let Some(row) = read(&slot.to_be_bytes())?.filter(is_expected) else { return Ok(false) };
        self.slots.set_fetched(slot, row);
        Ok(true)
    }

    /// Adds a record, and evicts expired or excess ones by the rules of an apply version.
    pub(crate) fn record(&mut self, mut record: IdempotencyRecord, version: u32) {
        let rest = record.outcome.split_off(record.outcome.len().min(ENTITY_BYTES_MAX));
        for (number, part) in (1..).zip(rest.chunks(ENTITY_BYTES_MAX)) {
            let continuation = IdempotencyRecord {
                request_id: continuation_id(&record.request_id, record.time, number),
                outcome: part.to_vec(),
                ..record.clone()
            };
            self.record_row(continuation, version);
        }
        self.record_row(record, version);
    }

    fn record_row(&mut self, mut record: IdempotencyRecord, version: u32) {
        let group_max = if version >= SAFE_DEFAULTS_VERSION {
            let extra_weight = record.encoded_len() / REQUEST_WEIGHT_BYTES;
            record.extra_weight = u32::try_from(extra_weight).unwrap_or(u32::MAX);
            REQUESTS_PER_GROUP_MAX
        } else {
            EARLIER_REQUESTS_PER_GROUP_MAX
        };
        self.index(&record, None);
        while let Some((owner, id)) = self.next_eviction(record.account, record.time, group_max) {
            self.remove(owner, &id);
        }
        // The slot is chosen last, so that the record overwrites one that it has evicted.
        let entries = self.accounts.get_mut(&record.account);
        if let Some(entry) = entries.and_then(|e| e.by_id.get_mut(record.request_id.as_str())) {
            entry.slot = Some(self.slots.add(record.encode_to_vec().into()));
        }
    }

    /// Returns a record to evict because it has expired, or because `account` or the Raft group is
    /// over its limit.
    fn next_eviction(&self, account: u64, time: u64, group_max: usize) -> Option<(u64, Arc<str>)> {
        let &(oldest, owner) = self.oldest.get_min()?;
        if time.saturating_sub(oldest) > REQUEST_RETENTION_MILLIS {
            return Some((owner, Arc::clone(&self.accounts.get(&owner)?.by_age.get_min()?.1)));
        }
        let owner = if self.accounts.get(&account).is_some_and(|e| e.weight > REQUESTS_MAX) {
            account
        } else if self.weight > group_max {
            self.weights.get_max()?.1
        } else {
            return None;
        };
        let entries = &self.accounts.get(&owner)?.by_age;
        // Records from before a time reset would otherwise displace every new one.
        let postdated =
            entries.get_max().filter(|(at, _)| at.saturating_sub(time) > CLOCK_SKEW_MAX_MILLIS);
        Some((owner, Arc::clone(&postdated.or(entries.get_min())?.1)))
    }

    /// Modifies one account's entries and keeps the indexes of accounts in sync. `change` returns
    /// the entry that it has removed.
    fn update_account(
        &mut self,
        account: u64,
        change: impl FnOnce(&mut AccountEntries) -> Option<Entry>,
    ) {
        let summary = |e: &AccountEntries| (e.by_age.get_min().map(|(time, _)| *time), e.weight);
        let entries = self.accounts.entry(account).or_default();
        let (old_time, old_weight) = summary(entries);
        if let Some(slot) = change(entries).and_then(|removed| removed.slot) {
            self.slots.release(slot);
        }
        let (time, weight) = summary(entries);
        if time != old_time {
            if let Some(old_time) = old_time {
                self.oldest.remove(&(old_time, account));
            }
            self.oldest.extend(time.map(|time| (time, account)));
        }
        self.weight = self.weight - old_weight + weight;
        self.weights.remove(&(old_weight, account));
        if weight == 0 {
            self.accounts.remove(&account);
        } else {
            self.weights.insert((weight, account));
        }
    }

    fn remove(&mut self, account: u64, request_id: &str) {
        self.update_account(account, |entries| entries.remove(request_id));
    }

    /// Adds a record to the index, in place of any with the same request ID.
    fn index(&mut self, record: &IdempotencyRecord, slot: Option<Slot>) {
        let weight = (record.extra_weight as usize).saturating_add(1);
        self.update_account(record.account, |entries| {
            let replaced = entries.remove(&record.request_id);
            let entry = Entry { time: record.time, weight, slot };
            entries.insert(record.request_id.as_str().into(), entry);
            replaced
        });
    }

    /// Returns the request IDs of an account's records that are greater than `after`, in order.
    pub fn ids_after<'a>(
        &'a self,
        account: u64,
        after: &str,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let range = (Bound::Excluded(Arc::<str>::from(after)), Bound::Unbounded);
        let entries = self.accounts.get(&account).map(|entries| entries.by_id.range(range));
        entries.into_iter().flatten().map(|(request_id, _)| &**request_id)
    }

    /// Adds an encoded record that is not in the store yet, without evicting any other. Returns its
    /// account.
    ///
    /// # Errors
    ///
    /// Fails if the record is invalid.
    pub fn import(&mut self, row: Bytes) -> Result<u64, BadRecord> {
        let record = IdempotencyRecord::from_row(&row)?;
        let slot = self.slots.add(row);
        self.index(&record, Some(slot));
        Ok(record.account)
    }

    /// Returns `true` if a key has the form of those that [`Self::take_changes`] returns.
    pub fn is_row_key(key: &[u8]) -> bool {
        key.len() == size_of::<Slot>()
    }

    /// Indexes a stored row. Rows are loaded in key order, before any record is added.
    ///
    /// # Errors
    ///
    /// Fails if the row is invalid or out of order.
    pub fn load(&mut self, key: &[u8], row: &[u8]) -> Result<(), BadRecord> {
        let record = IdempotencyRecord::from_row(row)?;
        let slot = key.try_into().map(Slot::from_be_bytes).map_err(|_| invalid_row())?;
        if !self.slots.occupy(slot) {
            return Err(invalid_row());
        }
        self.index(&record, Some(slot));
        Ok(())
    }

    /// Drops all records from memory, and returns the rows that have changed since the last call.
    /// The caller must store them, and [fetch](Self::fetch) them when needed.
    pub fn take_changes(&mut self) -> impl Iterator<Item = LocalRow> + use<> {
        let to_key = |slot: Slot| Bytes::copy_from_slice(&slot.to_be_bytes());
        let changes = self.slots.take_changes().into_iter();
        changes.map(move |(slot, value)| LocalRow { key: to_key(slot), value })
    }
}

#[cfg(test)]
mod tests;
