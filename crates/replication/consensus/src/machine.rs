//! The state machine interface and its openraft adapter.

use std::{io, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use tidegate_replica::GroupId;
use tidegate_store::{Batch, NodeStore, Tree};
use tokio::sync::watch;

use crate::{
    compaction::{Compaction, Mark},
    durability::Durability,
    history::{History, SharedHistory},
    row,
    stored::read_applied,
    types::{
        Entry, GroupSnapshot, LogId, Proposed, Reply, SnapshotMeta, StoredMembership, Types,
        position_count, size,
    },
    wire::{self, AppliedProto},
};

/// Number of commands at which a step (write batch) stops accepting entries. A proposer waits for
/// the whole step.
const STEP_COMMANDS: usize = 256;
/// Size in bytes at which a step stops accepting entries.
const STEP_BYTES: usize = 512 << 10;

/// The position of a command in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryPosition {
    /// Counts commands and internal entries, so it can be ahead of Raft's own log index.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// Milliseconds since the Unix epoch. Decreases along the log only at an entry that
    /// [resets the time](crate::Group::propose_entry).
    pub time: u64,
}

/// A committed command or internal entry.
#[derive(Clone, Debug)]
pub struct CommittedEntry {
    /// The entry's position in the log.
    pub position: EntryPosition,
    /// The proposed bytes, or `None` for an internal Raft entry, which only advances the position.
    pub payload: Option<Bytes>,
}

/// The result of applying entries.
#[derive(Clone, Debug, Default)]
pub struct ApplyResult {
    /// One response per entry, in log order.
    pub responses: Vec<Bytes>,
    /// The changed rows, written atomically with the applied position.
    pub batch: Batch,
}

/// An immutable copy of a state machine's state.
pub trait FrozenState: Send + Sync + 'static {
    /// Serializes the state into chunks of at most 48 KiB.
    fn chunks(&self) -> Vec<Bytes>;
}

/// The replicated state machine of one Raft group.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies entries in order.
    ///
    /// The result must depend only on the state and the entries. Voters batch entries differently,
    /// so it must not depend on the batching.
    fn apply(&self, entries: &[CommittedEntry]) -> io::Result<ApplyResult>;
    /// Called on the leader before it first announces `index` as committed. No other voter applies
    /// that index before this call.
    fn before_commit_broadcast(&self, _index: u64) {}
    /// Called once the log is durable up to this position, so the state may be published. After a
    /// power loss, [`unsynced_tails`](crate::unsynced_tails) reports if that state may be missing.
    fn on_persisted(&self, position: EntryPosition, is_leader: bool);
    /// Returns the position that the state had reached when it was opened, by the log or otherwise.
    /// An older snapshot is rejected.
    fn initial_position(&self) -> u64 {
        0
    }
    /// Returns false while the state must not be copied to another voter. The leader retries later.
    fn may_send_snapshot(&self) -> bool {
        true
    }
    /// Returns an immutable copy of the current state without blocking writers.
    ///
    /// # Errors
    ///
    /// Fails if the state cannot be read. Never return an empty state instead: it would wipe the
    /// node that installs it.
    fn freeze(&self) -> io::Result<Arc<dyn FrozenState>>;
    /// Replaces the state with another node's [`FrozenState::chunks`] and returns the changed rows.
    fn restore(&self, chunks: Vec<Bytes>, index: u64) -> io::Result<Batch>;
}

/// The source of a snapshot's chunks: local state that is not yet serialized, or a peer.
#[derive(Clone)]
enum SnapshotSource {
    Local(Arc<dyn FrozenState>),
    Received(Vec<Bytes>),
}

/// A state machine snapshot. `time` is the lower bound for the timestamps of later entries.
#[derive(Clone)]
pub(crate) struct SnapshotData {
    source: SnapshotSource,
    pub(crate) history: History,
    time: u64,
}

impl core::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("SnapshotData").field("time", &self.time).finish_non_exhaustive()
    }
}

impl SnapshotData {
    /// Wraps a snapshot received from a peer.
    pub(crate) fn received(chunks: Vec<Bytes>, time: u64, history: History) -> Self {
        Self { source: SnapshotSource::Received(chunks), history, time }
    }

    /// Returns the time of the last included entry.
    pub(crate) fn time(&self) -> u64 {
        self.time
    }

    pub(crate) fn chunks(&self) -> Vec<Bytes> {
        match &self.source {
            SnapshotSource::Local(frozen) => frozen.chunks(),
            SnapshotSource::Received(chunks) => chunks.clone(),
        }
    }
}

/// The Raft instance that drives a state machine.
pub(crate) trait RaftControl: Send + Sync {
    /// Returns `false` while the instance is loading its state.
    fn has_started(&self) -> bool;
    fn is_leader(&self) -> bool;
    /// Purges the log up to a log index, but not beyond the last snapshot, and takes the next one.
    fn compact(&self, upto: u64);
}

/// The connection of a [`StateMachineDriver`] to its running Raft group.
pub(crate) struct Running {
    pub(crate) raft: Arc<dyn RaftControl>,
    pub(crate) durability: Arc<Durability>,
    /// Number of positions between compactions. openraft's own policy counts entries, whose size
    /// depends on the load.
    pub(crate) compact_every: u64,
    /// Dropped together with the driver, after its last write.
    pub(crate) _alive: watch::Receiver<()>,
}

/// Applies log entries to a state machine and tracks the applied position.
pub(crate) struct StateMachineDriver {
    group: GroupId,
    store: NodeStore,
    machine: Arc<dyn StateMachine>,
    last: Option<LogId>,
    membership: StoredMembership,
    pub(crate) history: SharedHistory,
    time: u64,
    compaction: Compaction,
    /// `None` in a recovery, where this node acts as the leader and syncs every step.
    running: Option<Running>,
}

impl StateMachineDriver {
    pub(crate) fn open(
        group: GroupId,
        store: NodeStore,
        machine: Arc<dyn StateMachine>,
        running: Option<Running>,
    ) -> io::Result<Self> {
        let AppliedProto { last, membership, time, history } = read_applied(group, &store)?;
        let membership =
            wire::read_stored_membership(membership.as_ref()).map_err(io::Error::other)?;
        let last = last.map(wire::read_log_id);
        let mut history = history.unwrap_or_default();
        // A recovered Raft group starts with an empty history.
        history.index = history.position(last.map_or(0, |id| id.index));
        let compaction = Compaction::open(group, &store)?;
        let history = Arc::new(history.into());
        Ok(Self { group, store, machine, last, membership, history, time, compaction, running })
    }

    fn write_position(&self, batch: &mut Batch) {
        let applied = AppliedProto {
            last: self.last.as_ref().map(wire::log_id),
            membership: Some(wire::stored_membership(&self.membership)),
            time: self.time,
            history: Some(self.history.lock().clone()),
        };
        batch.put(Tree::Meta, NodeStore::group_key(self.group, b"applied"), row::encode(&applied));
    }

    /// Returns the log index of the last applied entry, or 0 if nothing was applied.
    pub(crate) fn log_index(&self) -> u64 {
        self.last.as_ref().map_or(0, |id| id.index)
    }

    /// Returns the last applied position.
    pub(crate) fn position(&self) -> EntryPosition {
        let term = self.last.as_ref().map_or(0, |id| id.leader_id.term);
        EntryPosition { index: self.history.lock().index, term, time: self.time }
    }

    /// Moves past an entry, and adds its commands to `commands`.
    pub(crate) fn advance(&mut self, entry: Entry, commands: &mut Vec<CommittedEntry>) {
        let (log_id, count) = (entry.log_id, position_count(&entry));
        let payloads = match entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(payload) => {
                let floor = if payload.resets_time { 0 } else { self.time };
                self.time = payload.time.max(floor);
                payload.commands
            }
            EntryPayload::Membership(m) => {
                self.membership = StoredMembership::new(Some(log_id), m);
                Vec::new()
            }
        };
        let (term, time) = (log_id.leader_id.term, self.time);
        let mut history = self.history.lock();
        let first = history.position(log_id.index);
        history.push(self.last.as_ref(), &log_id, count, (!payloads.is_empty()).then_some(time));
        self.last = Some(log_id);
        let mut payloads = payloads.into_iter();
        commands.extend((first..=history.index).map(|index| CommittedEntry {
            position: EntryPosition { index, term, time },
            payload: payloads.next(),
        }));
    }

    /// Applies entries as one write batch and publishes one view.
    pub(crate) async fn apply_step(&mut self, step: Vec<EntryResponder<Types>>) -> io::Result<()> {
        let (mut commands, mut responders) = (Vec::new(), Vec::new());
        for (entry, responder) in step {
            self.compaction.add_bytes(size(&entry));
            responders.push((responder, position_count(&entry)));
            self.advance(entry, &mut commands);
        }
        let ApplyResult { responses, mut batch } = self.machine.apply(&commands)?;
        self.write_position(&mut batch);
        let last = self.position();
        let mark = Mark { log_index: self.log_index(), position: last.index, time: last.time };
        let every = self.running.as_ref().map(|running| running.compact_every);
        let purge = every.and_then(|every| self.compaction.advance(mark, every, &mut batch));
        let committer = self.store.committer();
        committer.commit_lazily(&batch).map_err(io::Error::other)?;
        match &self.running {
            Some(running) => running.durability.wait_until_publishable(self.log_index()).await?,
            None => committer.sync().await.map_err(io::Error::other)?,
        }
        self.machine.on_persisted(last, self.running.as_ref().is_none_or(|r| r.raft.is_leader()));
        let mut responses = responses.into_iter();
        let mut outcomes = commands.iter().map(|command| Proposed {
            index: command.position.index,
            response: responses.next().unwrap_or_default(),
        });
        for (responder, count) in responders {
            let reply = Reply(outcomes.by_ref().take(count).collect());
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        if let Some(running) = &self.running
            && let Some(upto) = purge
        {
            running.raft.compact(upto);
        }
        Ok(())
    }

    fn snapshot(&self, source: SnapshotSource) -> GroupSnapshot {
        let meta =
            SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() };
        let history = self.history.lock().clone();
        GroupSnapshot { meta, snapshot: SnapshotData { source, history, time: self.time } }
    }
}

impl RaftStateMachine<Types> for StateMachineDriver {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(first) = entries.next().await {
            let first = first?;
            let (mut bytes, mut commands) = (size(&first.0), position_count(&first.0));
            let mut step = vec![first];
            // Batch the entries that are already available.
            while commands < STEP_COMMANDS
                && bytes < STEP_BYTES
                && let Some(Some(next)) = entries.next().now_or_never()
            {
                let next = next?;
                bytes += size(&next.0);
                commands += position_count(&next.0);
                step.push(next);
            }
            self.apply_step(step).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let snapshot = self.snapshot(SnapshotSource::Received(Vec::new()));
        SnapshotBuilder { snapshot, store: self.store.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let index = snapshot.history.position(meta.last_log_id.map_or(0, |id| id.index));
        let mut batch = self.machine.restore(snapshot.chunks(), index)?;
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        // The time is replicated state: a node restored from a snapshot must timestamp later
        // entries exactly like one that applied the whole log.
        self.time = snapshot.time;
        *self.history.lock() = History { index, ..snapshot.history };
        self.write_position(&mut batch);
        self.store.committer().commit(&batch).await.map_err(io::Error::other)?;
        self.machine.on_persisted(self.position(), false);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<GroupSnapshot>, io::Error> {
        // At startup, openraft needs only the position, which it gets from the builder instead.
        if self.last.is_none() || self.running.as_ref().is_some_and(|r| !r.raft.has_started()) {
            return Ok(None);
        }
        self.store.committer().sync().await.map_err(io::Error::other)?;
        Ok(Some(self.snapshot(SnapshotSource::Local(self.machine.freeze()?))))
    }
}

/// Makes the state durable, so that the log can be purged up to it.
///
/// The snapshot has no data. openraft keeps only its position, and calls `get_current_snapshot`
/// when it needs one to send.
pub(crate) struct SnapshotBuilder {
    snapshot: GroupSnapshot,
    store: NodeStore,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<GroupSnapshot, io::Error> {
        self.store.committer().sync().await.map_err(io::Error::other)?;
        Ok(self.snapshot.clone())
    }
}
