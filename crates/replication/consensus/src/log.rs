//! Raft log storage on top of the node's store.

use core::{
    fmt::Debug,
    ops::{Bound, RangeBounds},
};
use std::{io, sync::Arc};

use bytes::Bytes;
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::{
    durability::Durability,
    entry_rows,
    history::SharedHistory,
    row,
    stored::last_log_id,
    tail::TailCache,
    types::{Entry, LogId, Types, Vote, position_count},
    wire::{self, LogIdProto, VoteProto},
};

/// Maximum entries per read. openraft requests the rest separately.
const READ_MAX: u64 = 4_096;
/// Maximum entry bytes per append request. Must be below the transport's message limit.
const APPEND_BYTES: usize = 2 << 20;

/// The log, vote and metadata of one Raft group.
#[derive(Clone, Debug)]
pub(crate) struct GroupLog {
    group: GroupId,
    store: NodeStore,
    tail: Arc<Mutex<TailCache>>,
    pub(crate) durability: Arc<Durability>,
}

impl GroupLog {
    pub(crate) fn open(group: GroupId, store: NodeStore) -> io::Result<Self> {
        let durability = Arc::new(Durability::open(group, store.clone())?);
        Ok(Self { group, store, tail: Arc::default(), durability })
    }

    /// Returns the last position of the entry at log index `index`, or the applied position if that
    /// is later. Returns `None` if the entries up to it are no longer in the log.
    pub(crate) fn position(&self, applied: &SharedHistory, index: u64) -> Option<u64> {
        let (position, applied) = {
            let history = applied.lock();
            (history.index, history.log_index())
        };
        if index <= applied {
            return Some(position);
        }
        let entries = self.read(applied + 1, index.saturating_add(1), usize::MAX).ok()?;
        let count = entries.iter().map(position_count).sum::<usize>() as u64;
        (entries.len() as u64 == index - applied).then_some(position.saturating_add(count))
    }

    fn meta_key(&self, name: &str) -> Bytes {
        NodeStore::group_key(self.group, name.as_bytes())
    }

    fn read(&self, from: u64, to: u64, bytes: usize) -> io::Result<Vec<Entry>> {
        if let Some(entries) = self.tail.lock().range(from, to, bytes) {
            return Ok(entries);
        }
        entry_rows::read(self.group, &self.store, from..to, bytes)
    }

    fn apply(&self, batch: &Batch) -> io::Result<()> {
        self.store.engine().apply(batch).map_err(io::Error::other)
    }
}

fn half_open_bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(n) => *n,
        Bound::Excluded(n) => n.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(n) => n.saturating_add(1),
        Bound::Excluded(n) => *n,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<Types> for GroupLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (from, to) = half_open_bounds(&range);
        self.read(from, to, usize::MAX)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end.min(start.saturating_add(READ_MAX)), APPEND_BYTES)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let vote: Option<VoteProto> = row::read(&self.store, self.group, b"vote")?;
        vote.map(|v| wire::read_vote(Some(v)).map_err(io::Error::other)).transpose()
    }
}

impl RaftLogStorage<Types> for GroupLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let purged: Option<LogIdProto> = row::read(&self.store, self.group, b"purged")?;
        let purged = purged.map(wire::read_log_id);
        let last = last_log_id(self.group, &self.store)?.or(purged);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let stored = self.read_vote().await?;
        assert!(stored <= Some(*vote), "{}: the vote went from {stored:?} to {vote}", self.group);
        let mut batch = Batch::default();
        batch.put(Tree::Meta, self.meta_key("vote"), row::encode(&wire::vote(vote)));
        self.store.committer().commit(&batch).await.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let mut batch = Batch::default();
        match committed {
            Some(id) => {
                batch.put(Tree::Meta, self.meta_key("committed"), row::encode(&wire::log_id(&id)));
            }
            None => batch.delete(Tree::Meta, self.meta_key("committed")),
        }
        self.apply(&batch)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let committed: Option<LogIdProto> = row::read(&self.store, self.group, b"committed")?;
        Ok(committed.map(wire::read_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let range = entries.first().zip(entries.last());
        let range = range.map(|(first, last)| (first.log_id.index, last.log_id.index));
        let mut batch = Batch::default();
        for entry in &entries {
            entry_rows::write(self.group, entry, &mut batch);
        }
        self.apply(&batch)?;
        {
            let mut tail = self.tail.lock();
            for entry in entries {
                tail.push(entry);
            }
        }
        let durability = Arc::clone(&self.durability);
        if let Some((first, last)) = range {
            durability.on_append(first, last);
        }
        let on_synced = move |result: Result<(), StoreError>| {
            if let (Ok(()), Some((_, last))) = (&result, range) {
                durability.on_flush(last);
            }
            callback.io_completed(result.map_err(io::Error::other));
        };
        self.store.committer().sync_then(on_synced).await;
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index + 1);
        let mut batch = Batch::default();
        entry_rows::delete(self.group, &self.store, from..u64::MAX, &mut batch)?;
        self.tail.lock().truncate(from);
        self.store.committer().commit(&batch).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let mut batch = Batch::default();
        batch.put(Tree::Meta, self.meta_key("purged"), row::encode(&wire::log_id(&log_id)));
        entry_rows::delete(self.group, &self.store, 0..log_id.index.saturating_add(1), &mut batch)?;
        self.tail.lock().purge(log_id.index);
        self.apply(&batch)
    }
}

#[cfg(test)]
mod tests {
    use openraft::{EntryPayload, storage::RaftLogStorageExt as _};
    use tidegate_store::{Committer, Engine, MemoryEngine};

    use super::*;
    use crate::types::{LeaderId, Payload};

    fn id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1, node_id: 1 }, index)
    }

    #[tokio::test]
    async fn purge_removes_corrupt_entries_and_accepts_an_index_beyond_the_log() {
        for (upto, remaining) in [(7, 2), (20, 0), (1 << 40, 0)] {
            let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
            let store = NodeStore::open(engine.clone(), Committer::inline(engine.clone())).unwrap();
            let mut log = GroupLog::open(GroupId(1), store).unwrap();
            let entry = |index| Entry {
                log_id: id(index),
                payload: EntryPayload::Normal(Payload {
                    time: 0,
                    resets_time: false,
                    commands: vec!["x".into()],
                }),
            };
            log.blocking_append((1..10).map(entry)).await.unwrap();
            let mut batch = Batch::default();
            for index in [1, 7] {
                batch.put(Tree::Log, entry_rows::key(GroupId(1), index), "corrupt");
            }
            engine.apply(&batch).unwrap();

            log.purge(id(upto)).await.unwrap();
            let rows = engine.scan(Tree::Log, Bound::Unbounded, Bound::Unbounded, usize::MAX);
            assert_eq!(rows.unwrap().len(), remaining);
            assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(id(upto.max(9))));
        }
    }
}
