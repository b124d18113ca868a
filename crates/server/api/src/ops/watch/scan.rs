//! Reads the keys that were written between a token and a view, and passes them to an [`Update`].

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    Key,
    node_local::NodeLocalKey,
    record::{Fence, MigrationSource},
};
use tidegate_replica::{Dot, GroupId, Origin, Record};
use tidegate_service::{
    ServiceError, View,
    watch::{Obstacle, Scope, Update, WatchToken, Window},
};
use tidegate_store::{NodeStore, StoreError};

use crate::ops::feed::{ChangedKeys, IndexGap, ROWS_PER_JOB};

/// The bytes of a migration's key that precede its placement epoch: the kind and the account.
const MIGRATION_PREFIX_BYTES: usize = 9;

fn unreadable(error: StoreError) -> Obstacle {
    ServiceError::internal(error).into()
}

/// The search for the changes between a token and a view.
pub(super) struct Scan {
    store: NodeStore,
    view: Arc<View>,
    scope: Scope,
    /// The position after which each log is read.
    starts: BTreeMap<Origin, u64>,
    /// The logs that have not been read to their end. The last one is next.
    logs: Vec<(Origin, ChangedKeys)>,
    windows: BTreeMap<AccountId, Option<Window>>,
    pub(super) update: Update,
}

impl Scan {
    /// Prepares the scan from `previous` to `next`, the token of `view`. If `is_unchanged`, the
    /// watched account has had no write, and its Raft group is not read.
    pub(super) fn new(
        store: NodeStore,
        view: Arc<View>,
        (previous, next): (&WatchToken, &WatchToken),
        is_unchanged: bool,
    ) -> Result<Self, Obstacle> {
        let mut scan = Self {
            starts: previous.starts(next, &view)?,
            update: Update::new(&view, previous, next),
            store,
            view,
            scope: next.scope,
            logs: Vec::new(),
            windows: BTreeMap::new(),
        };
        if let Scope::Account(id) = next.scope
            && next.epoch > previous.epoch
        {
            scan.add_destinations(id, previous, next)?;
        }
        for (&origin, &sequence) in scan.starts.iter().rev() {
            let upto = scan.view.positions.get(origin);
            let has_accounts = origin.group().is_some_and(|group| group != GroupId::DIRECTORY);
            if sequence < upto && !(is_unchanged && has_accounts) {
                let keys = ChangedKeys::new(scan.store.clone(), Dot { origin, sequence }, upto);
                scan.logs.push((origin, keys));
            }
        }
        Ok(scan)
    }

    /// Adds the Raft groups that the account has migrated to, from its arrival on. The sources have
    /// a row for every key that changed earlier.
    fn add_destinations(
        &mut self,
        id: AccountId,
        previous: &WatchToken,
        next: &WatchToken,
    ) -> Result<(), Obstacle> {
        for record in self.migrations(&Key::MigrationSource(id.as_u64(), 0))? {
            let Dot { origin, sequence } = record.dot;
            if !(previous.epoch + 1..=next.epoch).contains(&record.stamp.epoch) {
                continue;
            }
            if origin.group().is_some_and(|group| origin < self.view.origin(group)) {
                return Err(Obstacle::Reset(format!("{origin} has been recovered")));
            }
            let start = sequence.saturating_sub(1).min(self.view.positions.get(origin));
            self.starts.entry(origin).or_insert(start);
        }
        if next.positions.keys().all(|origin| self.starts.contains_key(origin)) {
            Ok(())
        } else {
            Err(Obstacle::Lagging("stored the account's migration".to_owned()))
        }
    }

    /// Returns an account's records of the same kind as `key` for all placement epochs, in order.
    fn migrations(&self, key: &Key) -> Result<Vec<Record>, Obstacle> {
        let mut prefix = key.encode();
        prefix.truncate(MIGRATION_PREFIX_BYTES);
        self.store.records_with_prefix(&prefix, &[], usize::MAX).map_err(unreadable)
    }

    /// Returns true once every log has been read.
    pub(super) fn is_complete(&self) -> bool {
        self.logs.is_empty()
    }

    /// Examines a limited number of rows. It reads the disk.
    pub(super) fn advance(&mut self) -> Result<(), Obstacle> {
        for _ in 0..ROWS_PER_JOB {
            let Some((origin, keys)) = self.logs.last_mut() else { break };
            let origin = *origin;
            match keys.next_key() {
                Ok(Some((dot, key))) => self.examine(dot, &key)?,
                Ok(None) => self.logs.truncate(self.logs.len() - 1),
                Err(IndexGap::Collected) => {
                    return Err(Obstacle::Collected(origin.group().unwrap_or(GroupId::DIRECTORY)));
                }
                Err(IndexGap::Replaced) => {
                    return Err(Obstacle::Lagging(format!("refilled its copy of {origin}")));
                }
                Err(IndexGap::Unreadable(error)) => return Err(unreadable(error)),
            }
        }
        Ok(())
    }

    fn examine(&mut self, dot: Dot, key: &Bytes) -> Result<(), Obstacle> {
        match dot.origin.group() {
            None => match NodeLocalKey::decode(key) {
                Some((key, _)) => self.update.add_local_record(&self.view, &key),
                None => Ok(()),
            },
            Some(GroupId::DIRECTORY) => {
                let Some(decoded) = Key::decode(key) else { return Ok(()) };
                let needs_value = matches!(decoded, Key::AccountPlacement(_));
                let record = if needs_value { self.record(key)? } else { None };
                let value = record.and_then(|record| record.value);
                self.update.add_directory_record(&self.view, &decoded, value);
                Ok(())
            }
            Some(_) => match Key::account(key).and_then(|number| self.scope.select(number)) {
                Some(id) => self.examine_account(id, dot, key),
                None => Ok(()),
            },
        }
    }

    fn examine_account(&mut self, id: AccountId, dot: Dot, row: &Bytes) -> Result<(), Obstacle> {
        let Some((epoch, key)) = Key::decode_at(row) else { return Ok(()) };
        if matches!(key, Key::MigrationSource(..)) {
            let record = self.record(row)?.filter(|record| self.view.positions.covers(record.dot));
            let source = record.and_then(|record| MigrationSource::decode(record.value?).ok());
            return source
                .map_or(Ok(()), |source| Window::check_arrival(&self.view, id, epoch, &source));
        }
        let Some(window) = self.window(id)? else { return Ok(()) };
        let served_epoch = window.state.placement().epoch;
        let revision = if epoch > served_epoch {
            // It is a copy in a destination that does not serve the account yet.
            None
        } else if served_epoch == 0 {
            Some(dot.sequence)
        } else if epoch == served_epoch {
            // A migrated record keeps its revision. One that was just rewritten has a later row.
            self.record(row)?.filter(|record| record.dot == dot).map(|record| record.stamp.revision)
        } else {
            // The source deletes the records that have migrated, which hides their revisions there.
            let migrated = self.record(&key.encode_at(served_epoch))?;
            migrated.or(self.record(row)?).map(|record| record.stamp.revision)
        };
        if let Some(revision) = revision {
            self.update.add_account_record(&self.view, &window, &key, revision);
        }
        Ok(())
    }

    fn record(&self, key: &[u8]) -> Result<Option<Record>, Obstacle> {
        self.store.record(key).map_err(unreadable)
    }

    fn window(&mut self, id: AccountId) -> Result<Option<Window>, Obstacle> {
        if let Some(window) = self.windows.get(&id) {
            return Ok(window.clone());
        }
        let fences = self.migrations(&Key::Fence(id.as_u64(), 0))?;
        let departed = fences.into_iter().find_map(|record| {
            let fence = Fence::decode(record.value?).ok()?;
            let is_later = record.dot.sequence > *self.starts.get(&record.dot.origin)?;
            is_later.then_some((record.dot.origin, fence.base.saturating_sub(fence.index)))
        });
        let window = Window::new(&self.view, id, &self.starts, departed)?;
        self.windows.insert(id, window.clone());
        Ok(window)
    }
}

#[cfg(test)]
mod tests;
