//! The Raft state machine of one group: applies commands to the model and the store.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tidegate_consensus::{ApplyResult, CommittedEntry, EntryPosition, FrozenState, StateMachine};
use tidegate_model::{Envelope, LocalRow, version::preserve_unknown_fields};
use tidegate_replica::{Clock, Dot, Frame, GroupId, Message, Origin, Record, Stamp};
use tidegate_store::{Batch, NodeStore, StoreError};

use crate::{
    audit_outbox::ChangeEvents,
    gossip::{Gossip, GossipInput},
    resync,
    signing::Attestation,
    views::Views,
};
use tidegate_net::{
    platform::Platform,
    telemetry::metrics::{GroupLabel, Metrics},
};

mod any_state;
mod digests;
pub(crate) mod local_rows;

pub use crate::recovery::generations;
pub use any_state::AnyGroupState;
pub use digests::StateHashes;
pub use local_rows::fetch_request;

/// The output of one apply step, kept until it is published.
#[derive(Debug)]
struct AppliedStep {
    /// The entries as consecutive frames.
    frames: Vec<Frame>,
    /// The state hash after the last frame.
    digest: Vec<(GroupId, [u8; 32])>,
    /// When the first commit was announced to another voter, or else when the step started. No view
    /// had the change before that.
    started_at: Duration,
}

#[derive(Debug)]
struct Inner {
    state: AnyGroupState,
    step: Option<AppliedStep>,
    /// The positions up to which tombstones were collected.
    collected: Clock,
}

/// The frame size above which the next entry starts a new frame.
const FRAME_BYTES: usize = 64 << 10;

// The largest change set fits in one page. `Record::size` adds 64 bytes to a key and its value.
const _: () = assert!(
    tidegate_model::CHANGE_SET_WRITTEN_BYTES_MAX + 64 * tidegate_model::CHANGE_SET_RECORDS_MAX
        <= tidegate_replica::WRITE_BYTES_MAX
);

/// The records of consecutive entries, grouped into frames.
#[derive(Default)]
struct FrameBuilder {
    frames: Vec<Frame>,
    /// The size of the last frame's records.
    bytes: usize,
}

impl FrameBuilder {
    /// Adds an entry's records to the last frame, or to a new one if that is full or has another
    /// trace.
    fn push(&mut self, origin: Origin, index: u64, records: &[Record], trace: Option<String>) {
        let after = index.saturating_sub(1);
        let frame =
            Frame { origin, after, upto: index, records: records.to_vec(), trace, proof: None };
        let bytes = frame.size();
        if let Some(last) = self.frames.last_mut()
            && last.trace == frame.trace
            && self.bytes < FRAME_BYTES
        {
            last.upto = index;
            last.records.extend(frame.records);
            self.bytes += bytes;
        } else {
            self.frames.push(frame);
            self.bytes = bytes;
        }
    }
}

/// The latest value of each key that the current step has written.
type StepWrites = BTreeMap<Bytes, Option<Bytes>>;

/// The dependencies of a [`GroupMachine`].
#[derive(Clone, Debug)]
pub struct MachineContext {
    /// The node's store.
    pub store: NodeStore,
    /// The published view.
    pub views: Arc<Views>,
    /// State hashes of the groups.
    pub digests: Arc<StateHashes>,
    /// Receives committed frames.
    pub gossip: Gossip,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// The node's clocks.
    pub platform: Arc<dyn Platform>,
    /// The last position of each ended generation.
    pub ended: Vec<u64>,
    /// The highest apply version that this node supports.
    pub apply_version_max: u32,
    /// Signs committed frames.
    pub attestation: Arc<Attestation>,
}

/// The state machine of one Raft group.
#[derive(Debug)]
pub struct GroupMachine {
    group: GroupId,
    /// The current generation.
    origin: Origin,
    /// The ended generations and their last positions.
    past: Vec<(Origin, u64)>,
    context: MachineContext,
    inner: Mutex<Inner>,
    announcements: Mutex<CommitAnnouncements>,
    /// See [`StateMachine::initial_position`].
    initial_position: u64,
}

/// Tombstones that a step collects at most, beyond twice as many as it adds.
const COLLECT_BATCH_SIZE: usize = 256;

/// Maximum announcements kept until their entries are applied, which takes milliseconds.
const ANNOUNCEMENTS_MAX: usize = 1_024;

/// The index and monotonic time of each commit that this leader announced, in ascending order.
#[derive(Debug, Default)]
struct CommitAnnouncements(VecDeque<(u64, Duration)>);

impl CommitAnnouncements {
    fn record(&mut self, index: u64, now: Duration) {
        if self.0.len() == ANNOUNCEMENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((index, now));
    }

    /// Returns when entry `index` was first announced, and drops earlier announcements.
    fn first_announcement(&mut self, index: u64) -> Option<Duration> {
        while self.0.front().is_some_and(|(announced, _)| *announced < index) {
            self.0.pop_front();
        }
        self.0.front().map(|(_, at)| *at)
    }
}

fn io_error(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::other(error)
}

/// Returns the position up to which the store has a group.
fn stored_position(
    store: &NodeStore,
    group: GroupId,
    applied: u64,
    past: &[(Origin, u64)],
    origin: Origin,
) -> io::Result<u64> {
    let mut position = 0;
    for origin in past.iter().map(|(origin, _)| *origin).chain([origin]) {
        position = position.max(store.position(origin).map_err(io_error)?);
    }
    if applied > 0 && applied < position {
        // Continuing would apply entries to a state that already includes them.
        let message = format!(
            "{group} is stored up to {position}, but its log is only applied up to {applied}"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(position)
}

impl GroupMachine {
    /// Opens the state machine from the loaded view and the group's local rows.
    ///
    /// `applied` is the last applied log index. A new log has applied nothing. The state that
    /// gossip delivered then stays in the store and the view until the leader's snapshot replaces
    /// it.
    pub fn open(group: GroupId, applied: u64, context: MachineContext) -> io::Result<Self> {
        let MachineContext { store, views, digests, attestation, .. } = &context;
        let (past, origin) = generations(group, &context.ended);
        let view = views.load();
        let position = stored_position(store, group, applied, &past, origin)?;
        // During a resync, the view is ahead of the store.
        let initial_position =
            view.positions.get(origin).max(store.position(origin).map_err(io_error)?);
        let mut state = if group == GroupId::DIRECTORY {
            AnyGroupState::Directory(views.replicated_directory())
        } else {
            let state = view.groups.get(&group.0).cloned();
            state.map_or_else(|| AnyGroupState::new(group), AnyGroupState::Accounts)
        };
        *state.requests_mut() = local_rows::load(store, group)?;
        let inner = Mutex::new(Inner { state, step: None, collected: Clock::default() });
        attestation.clear_state_hashes(group);
        if applied == position {
            let current = digests.current([group]).into_iter();
            attestation.record_state_hashes(group, current.map(|(_, digest)| (applied, digest)));
        }
        let announcements = Mutex::default();
        Ok(Self { group, origin, past, context, inner, announcements, initial_position })
    }

    /// Adds the deletion of collectable tombstones to a write batch.
    fn collect_tombstones(
        &self,
        inner: &mut Inner,
        records: &[Record],
        batch: &mut Batch,
    ) -> io::Result<()> {
        let collectable = self.context.gossip.collectable.load();
        let limit = COLLECT_BATCH_SIZE + 2 * records.iter().filter(|r| r.value.is_none()).count();
        for origin in self.past.iter().map(|(origin, _)| *origin).chain([self.origin]) {
            let upto = collectable.get(origin);
            if upto > inner.collected.get(origin) {
                let written = records.iter().map(|r| r.key.clone()).collect();
                let found = self.context.store.collect(origin, upto, limit, &written, batch);
                if found.map_err(io_error)? < limit {
                    inner.collected.advance(origin, upto);
                }
            }
        }
        Ok(())
    }

    /// Returns the state hash that `entries` would produce, without applying them.
    pub fn digest_after(&self, entries: &[CommittedEntry]) -> io::Result<[u8; 32]> {
        let mut state = self.inner.lock().state.clone();
        let (mut records, mut written) = (Vec::new(), StepWrites::new());
        for CommittedEntry { position: at, payload } in entries {
            let envelope = payload.as_ref().map(Envelope::from_bytes).transpose();
            if let Ok(Some(envelope)) = envelope {
                let applied = self.apply_command(&mut state, *at, &envelope, &mut written)?;
                records.extend(applied.records);
            }
        }
        let merged = self.context.store.merge(&records, &Clock::default(), None);
        Ok(self.context.digests.hash_after(self.group, &merged.map_err(io_error)?.1))
    }

    /// Applies one command in the current generation, preserving fields of overwritten records that
    /// this build does not know.
    fn apply_command(
        &self,
        state: &mut AnyGroupState,
        at: EntryPosition,
        envelope: &Envelope,
        written: &mut StepWrites,
    ) -> io::Result<tidegate_model::ApplyOutput> {
        let version = state.version();
        if version > self.context.apply_version_max {
            // The result could differ from that of the other voters.
            let message = format!(
                "{} uses apply version {version}, which this node does not support",
                self.group
            );
            return Err(io::Error::other(message));
        }
        let (store, requests) = (&self.context.store, state.requests_mut());
        fetch_request(store, self.group, requests, envelope.account, &envelope.request_id)
            .map_err(io_error)?;
        let mut applied = state.apply(at, envelope);
        for record in &mut applied.records {
            record.dot.origin = self.origin;
            if let Some(new) = record.value.take() {
                let old = match written.get(&record.key) {
                    Some(old) => old.clone(),
                    None => store.record(&record.key).map_err(io_error)?.and_then(|r| r.value),
                };
                record.value = Some(match old {
                    Some(old) => preserve_unknown_fields(&record.key, &old, new),
                    None => new,
                });
            }
            written.insert(record.key.clone(), record.value.clone());
        }
        Ok(applied)
    }

    /// Returns the group's positions with its current generation at `index`.
    fn positions(&self, index: u64) -> Clock {
        self.past.iter().copied().chain([(self.origin, index)]).collect()
    }
}

impl StateMachine for GroupMachine {
    fn apply(&self, entries: &[CommittedEntry]) -> io::Result<ApplyResult> {
        // Only used to measure propagation. Another voter may have applied the entry as soon as it
        // was announced.
        let now = self.context.platform.monotonic();
        let announced_at = entries
            .first()
            .and_then(|e| self.announcements.lock().first_announcement(e.position.index));
        let started_at = announced_at.map_or(now, |announced_at| announced_at.min(now));
        let mut inner = self.inner.lock();
        let origin = self.origin;
        let mut responses = Vec::with_capacity(entries.len());
        let (mut frames, mut written) = (FrameBuilder::default(), StepWrites::new());
        let mut records = Vec::new();
        let mut events = ChangeEvents::default();
        for CommittedEntry { position: at, payload } in entries {
            let envelope = payload.as_ref().map(Envelope::from_bytes).transpose();
            // A malformed envelope changes nothing, and every voter rejects it identically.
            let Ok(Some(envelope)) = envelope else {
                responses.push(Bytes::new());
                frames.push(origin, at.index, &[], None);
                continue;
            };
            let applied = self.apply_command(&mut inner.state, *at, &envelope, &mut written)?;
            events.add(self.group, at.index, &envelope, &applied.outcome);
            responses.push(applied.outcome.encode_to_vec().into());
            let trace = (!envelope.trace.is_empty()).then_some(envelope.trace);
            frames.push(origin, at.index, &applied.records, trace);
            records.extend(applied.records);
        }
        let frames = frames.frames;
        let clock: Clock = entries.last().map(|e| (origin, e.position.index)).into_iter().collect();
        let (mut batch, changes) =
            self.context.store.merge(&records, &clock, None).map_err(io_error)?;
        let states = self.context.digests.apply_step(self.group, &frames, &changes);
        self.context.attestation.record_state_hashes(self.group, states);
        self.collect_tombstones(&mut inner, &records, &mut batch)?;
        local_rows::write(self.group, inner.state.requests_mut(), &mut batch);
        events.write(&mut batch, self.context.platform.real_wall().0);
        self.context.metrics.committed_records.inc_by(records.len() as u64);
        let digest = self.context.digests.current([self.group]);
        inner.step = Some(AppliedStep { frames, digest, started_at });
        Ok(ApplyResult { responses, batch })
    }

    fn before_commit_broadcast(&self, index: u64) {
        self.announcements.lock().record(index, self.context.platform.monotonic());
    }

    fn on_persisted(&self, at: EntryPosition, is_leader: bool) {
        let (state, step) = {
            let mut inner = self.inner.lock();
            (inner.state.for_view(), inner.step.take())
        };
        assert!(at.index >= self.initial_position, "{}: the view went back", self.group);
        self.context.views.publish(|view| {
            match state {
                AnyGroupState::Directory(state) => view.directory = state,
                AnyGroupState::Accounts(state) => drop(view.groups.insert(self.group.0, state)),
            }
            view.positions.join(&self.positions(at.index));
        });
        let index = i64::try_from(at.index).unwrap_or(i64::MAX);
        self.context.metrics.applied.get_or_create(&GroupLabel { group: self.group.0 }).set(index);
        let AppliedStep { mut frames, digest, started_at } = step.unwrap_or_else(|| {
            // A snapshot was installed, which includes all generations.
            let full_frame = |(origin, upto)| Frame {
                origin,
                after: 0,
                upto,
                records: Vec::new(),
                trace: None,
                proof: None,
            };
            AppliedStep {
                frames: self.positions(at.index).iter().map(full_frame).collect(),
                digest: self.context.digests.current([self.group]),
                started_at: self.context.platform.monotonic(),
            }
        });
        self.context.digests.publish(&self.positions(at.index), &digest);
        if is_leader {
            self.context.attestation.sign_frames(self.group, &mut frames);
        }
        let input = GossipInput::Committed { frames, started_at, push: is_leader, digest };
        if !self.context.gossip.try_send_committed(input) {
            tracing::debug!(
                group = %self.group,
                "gossip queue is full; peers will pull the commit"
            );
        }
    }

    fn initial_position(&self) -> u64 {
        self.initial_position
    }

    fn may_send_snapshot(&self) -> bool {
        self.context.attestation.may_supply(&self.context.views.load(), self.group)
    }

    fn freeze(&self) -> io::Result<Arc<dyn FrozenState>> {
        let origins = self.past.iter().map(|(origin, _)| *origin).chain([self.origin]);
        let page = |origin| Ok((origin, self.context.store.page(origin, 0, usize::MAX)?.records));
        let records = origins.map(page).collect::<Result<_, StoreError>>().map_err(io_error)?;
        let local = local_rows::read(&self.context.store, self.group).map_err(io_error)?;
        Ok(Arc::new(GroupSnapshot { origin: self.origin, records, local }))
    }

    fn restore(&self, chunks: Vec<Bytes>, index: u64) -> io::Result<Batch> {
        let mut state = AnyGroupState::new(self.group);
        let (records, local) = read_chunks(chunks)?;
        for record in &records {
            state.apply_record(record).map_err(io_error)?;
        }
        let mut local_batch = Batch::default();
        *state.requests_mut() =
            local_rows::replace(&self.context.store, self.group, local, &mut local_batch)?;
        let positions = self.positions(index);
        if !records.iter().all(|record| positions.covers(record.dot)) {
            return Err(io::Error::other("the snapshot has a record from outside its log"));
        }
        let mut batch = self.context.store.replace(&records, &positions).map_err(io_error)?;
        self.context.digests.reset(self.group);
        for record in &records {
            self.context.digests.add(record);
        }
        resync::set_partial(&mut batch, self.group, false);
        resync::finish(&mut batch, self.group);
        if self.group == GroupId::DIRECTORY {
            self.context.store.delete_retained(&mut batch).map_err(io_error)?;
        }
        let current = self.context.digests.current([self.group]);
        let states = current.into_iter().map(|(_, digest)| (index, digest));
        self.context.attestation.clear_state_hashes(self.group);
        self.context.attestation.record_state_hashes(self.group, states);
        batch.append(local_batch);
        self.inner.lock().state = state;
        Ok(batch)
    }
}

struct GroupSnapshot {
    origin: Origin,
    /// The latest records of each generation.
    records: Vec<(Origin, Vec<Record>)>,
    local: Vec<LocalRow>,
}

/// The target size of a chunk, which stays below the limit even with large records.
const CHUNK_BYTES: usize = 40 << 10;

/// Decodes a snapshot's chunks into records and the group's local rows.
pub fn read_chunks(chunks: Vec<Bytes>) -> io::Result<(Vec<Record>, Vec<LocalRow>)> {
    let (mut records, mut local) = (Vec::new(), Vec::new());
    for chunk in chunks {
        let malformed = || io::Error::other("malformed snapshot chunk");
        let kind = chunk.first().copied().ok_or_else(malformed)?;
        let Message::Push { frame, .. } = Message::decode(chunk.slice(1..)).map_err(io_error)?
        else {
            return Err(malformed());
        };
        match kind {
            0 => records.extend(frame.records),
            _ => local
                .extend(frame.records.into_iter().map(|r| LocalRow { key: r.key, value: r.value })),
        }
    }
    Ok((records, local))
}

fn chunks(kind: u8, origin: Origin, records: Vec<Record>) -> Vec<Bytes> {
    let mut chunks = Vec::new();
    let mut part: Vec<Record> = Vec::new();
    let mut bytes = 0;
    let mut flush = |part: Vec<Record>| {
        let upto = part.iter().map(|r| r.dot.sequence).max().unwrap_or(0);
        let frame = Frame { origin, after: 0, upto, records: part, trace: None, proof: None };
        let body = Message::Push { frame, hops: 0 }.encode();
        chunks.push(Bytes::from([&[kind][..], &body].concat()));
    };
    for record in records {
        bytes += record.key.len() + record.value.as_ref().map_or(0, Bytes::len) + 64;
        part.push(record);
        if bytes > CHUNK_BYTES {
            flush(core::mem::take(&mut part));
            bytes = 0;
        }
    }
    if !part.is_empty() {
        flush(part);
    }
    chunks
}

impl FrozenState for GroupSnapshot {
    fn chunks(&self) -> Vec<Bytes> {
        let origin = self.origin;
        let row = |r: &LocalRow| Record {
            key: r.key.clone(),
            value: r.value.clone(),
            stamp: Stamp::default(),
            // Must lie within the frame, which starts after 0.
            dot: Dot { origin, sequence: 1 },
        };
        let mut all: Vec<Bytes> = self
            .records
            .iter()
            .flat_map(|(origin, origin_records)| chunks(0, *origin, origin_records.clone()))
            .collect();
        all.extend(chunks(1, origin, self.local.iter().map(row).collect()));
        all
    }
}

#[cfg(test)]
mod tests;
