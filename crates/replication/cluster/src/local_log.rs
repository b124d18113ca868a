//! The node-local log: records that this node writes without consensus.

mod deleted;
mod ledger;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use tidegate_model::{
    DirectoryState,
    node_local::{KEY_RANGE, LAST_USED_MILLIS_MAX, NodeLocalKey, NodeLocalState},
};
use tidegate_replica::{Clock, Dot, Frame, NodeId, Origin, Record, Stamp};
use tidegate_service::{Reason, ServiceError, awaits_import, is_spent_quarantine};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::{Mutex, MutexGuard};

use self::{
    deleted::{DeletedUses, Subject},
    ledger::Ledger,
};
use crate::{
    gossip::{Gossip, GossipInput},
    signing::{Attestation, proof},
    views::Views,
};
use tidegate_net::platform::Platform;

/// The store key of this node's incarnation.
const INCARNATION_KEY: &str = "incarnation";
/// The store key of the time by which the last sweep expired records.
const SWEEP_TIME_KEY: &str = "sweep-time";
/// The store key of the number of records whose subject existed at the last sweep.
const LIVE_RECORDS_KEY: &str = "sweep-live-records";

/// The write position of the current incarnation.
#[derive(Debug)]
pub(crate) struct WriterState {
    incarnation: u32,
    sequence: u64,
    /// The last sequence number passed to the gossip driver.
    announced: u64,
    /// Records that are applied but may not be durable, because the disk was full.
    pending: Vec<Record>,
}

/// This node's log of records. Each is made durable, then published, then gossiped to every peer.
#[derive(Debug)]
pub struct LocalLog {
    me: NodeId,
    store: NodeStore,
    views: Arc<Views>,
    gossip: Gossip,
    platform: Arc<dyn Platform>,
    writer: Mutex<WriterState>,
    ledger: parking_lot::Mutex<Ledger>,
    deleted: parking_lot::Mutex<DeletedUses>,
    /// Signs appended records.
    attestation: OnceLock<Arc<Attestation>>,
    is_read_only: bool,
}

/// Generates an incarnation above `latest`. The clock orders the incarnations of unrelated stores,
/// and a random step avoids collisions.
fn new_incarnation(platform: &dyn Platform, latest: u32) -> u32 {
    /// 2020-01-01, in seconds since the Unix epoch.
    const EPOCH: u64 = 1_577_836_800;
    let seconds = u32::try_from((platform.real_wall().0 / 1_000).saturating_sub(EPOCH));
    let floor = latest.max(seconds.unwrap_or_default());
    let mut bytes = [0; 4];
    platform.entropy(&mut bytes);
    // The step shrinks near the end of the range, to leave room for later incarnations.
    let max_step = ((u32::MAX - floor) / 64).clamp(1, 1 << 20);
    floor.saturating_add(1 + u32::from_le_bytes(bytes) % max_step)
}

async fn persist_incarnation(store: &NodeStore, incarnation: u32) -> Result<(), StoreError> {
    let batch = Batch::of(Tree::Store, INCARNATION_KEY, incarnation.to_be_bytes().to_vec());
    store.committer().commit(&batch).await
}

fn write_sweep_time(time: u64) -> Batch {
    Batch::of(Tree::Store, SWEEP_TIME_KEY, time.to_be_bytes().to_vec())
}

fn read_sweep_time(store: &NodeStore) -> Result<Option<u64>, StoreError> {
    Ok(store.get_array(Tree::Store, SWEEP_TIME_KEY.as_bytes())?.map(u64::from_be_bytes))
}

/// Returns the time by which the next sweep expires records, in Unix milliseconds.
///
/// It follows the wall clock, but at most a tenth faster than real time. During the longest
/// quarantine it gains less than the time for which expired records are kept, so a clock that jumps
/// ahead deletes nothing that is in effect. It does not follow a clock that jumps back, because
/// catching up would take too long.
fn next_sweep_time(last: Option<u64>, wall: u64, elapsed: Duration) -> u64 {
    let step = u64::try_from((elapsed + elapsed / 10).as_millis()).unwrap_or(u64::MAX);
    last.map_or(wall, |last| wall.clamp(last, last.saturating_add(step)))
}

/// Returns true if a node's records are no longer replicated at `now`, in Unix milliseconds.
pub(crate) fn are_records_obsolete(directory: &DirectoryState, node: NodeId, now: u64) -> bool {
    let left_at = directory.departed(node.0).map(|departed| departed.removed_at);
    directory.is_revoked(node.0)
        || left_at.is_some_and(|at| now > at.saturating_add(LAST_USED_MILLIS_MAX))
}

fn store_error(error: &StoreError) -> ServiceError {
    match error {
        StoreError::Full { .. } => ServiceError::new(Reason::DiskFull, error.to_string()),
        _ => ServiceError::new(
            Reason::UnknownOutcome,
            format!("the store failed and the write may still take effect: {error}"),
        ),
    }
}

impl LocalLog {
    /// Opens the log. A new store gets a random incarnation, so that a node that lost both its
    /// store and its clock does not reuse an old one.
    pub async fn open(
        me: NodeId,
        store: NodeStore,
        views: Arc<Views>,
        gossip: Gossip,
        platform: Arc<dyn Platform>,
        bytes_max: usize,
    ) -> Result<Self, StoreError> {
        let stored = store.get_array(Tree::Store, INCARNATION_KEY.as_bytes())?;
        let incarnation = if let Some(bytes) = stored {
            u32::from_be_bytes(bytes)
        } else {
            let generated = new_incarnation(platform.as_ref(), 0);
            store.engine().apply(&write_sweep_time(platform.wall().0))?;
            persist_incarnation(&store, generated).await?;
            generated
        };
        let sequence = store.position(Origin::Node { node: me, incarnation })?;
        let writer =
            WriterState { incarnation, sequence, announced: sequence, pending: Vec::new() };
        let (writer, attestation) = (Mutex::new(writer), OnceLock::new());
        let mut ledger = Ledger::new(bytes_max);
        let _empty_batch = store.sweep(KEY_RANGE.0, KEY_RANGE.1, |record| {
            ledger.count(record);
            false
        })?;
        let live = store.get_array(Tree::Store, LIVE_RECORDS_KEY.as_bytes())?;
        let live = live.map_or(0, u64::from_be_bytes);
        let deleted = DeletedUses::new(live, platform.monotonic(), store.clock()?);
        Ok(Self {
            me,
            store,
            views,
            gossip,
            platform,
            writer,
            ledger: ledger.into(),
            deleted: deleted.into(),
            attestation,
            is_read_only: false,
        })
    }

    /// Rejects all appends. Records of a temporary store would supersede those of the real one.
    pub(crate) fn set_read_only(&mut self) {
        self.is_read_only = true;
    }

    /// Signs all later appends with `attestation`.
    pub fn set_signer(&self, attestation: Arc<Attestation>) {
        let _already_set = self.attestation.set(attestation);
    }

    /// Returns the incarnation under which this node writes.
    pub async fn incarnation(&self) -> u32 {
        self.writer.lock().await.incarnation
    }

    /// Blocks appends while the guard lives. Returns `None` if an append is in progress.
    pub(crate) fn try_pause(&self) -> Option<MutexGuard<'_, WriterState>> {
        self.writer.try_lock().ok()
    }

    /// Starts a new incarnation, because peers have writes of the current one that this store has
    /// lost.
    pub(crate) async fn reincarnate(
        &self,
        writer: &mut WriterState,
        latest: u32,
    ) -> Result<u32, StoreError> {
        let incarnation = new_incarnation(self.platform.as_ref(), latest.max(writer.incarnation));
        persist_incarnation(&self.store, incarnation).await?;
        *writer = WriterState { incarnation, sequence: 0, announced: 0, pending: Vec::new() };
        Ok(incarnation)
    }

    /// Appends records and returns their dot. Runs in its own task, so it is cancellation safe.
    pub async fn append(
        self: &Arc<Self>,
        writes: Vec<(NodeLocalKey, Bytes)>,
    ) -> Result<Dot, ServiceError> {
        let log = Arc::clone(self);
        let appended = tokio::spawn(async move { log.append_inner(writes).await });
        appended.await.map_err(ServiceError::internal)?
    }

    async fn append_inner(&self, writes: Vec<(NodeLocalKey, Bytes)>) -> Result<Dot, ServiceError> {
        if self.is_read_only {
            return Err(ServiceError::new(Reason::NotReady, "this node has no store"));
        }
        if self.store.engine().is_nearly_full() {
            return Err(ServiceError::new(Reason::DiskFull, "the disk is nearly full"));
        }
        let started_at = self.platform.monotonic();
        let mut writer = self.writer.lock().await;
        let origin = Origin::Node { node: self.me, incarnation: writer.incarnation };
        let sequence = writer.sequence + 1;
        let dot = Dot { origin, sequence };
        let stamp = Stamp { epoch: 0, revision: sequence };
        let record = |(key, value): (NodeLocalKey, Bytes)| {
            let key = key.encode(origin)?;
            Some(Record { key, value: Some(value), stamp, dot })
        };
        let mut records: Vec<Record> = writes.into_iter().filter_map(record).collect();
        if let Some(attestation) = self.attestation.get() {
            attestation.sign_local_records(&mut records);
        }
        if self.enforce_quota(&mut records).map_err(|e| store_error(&e))?.is_some()
            && records.is_empty()
        {
            let message = "this node has reached `limits.local_log_bytes_max`; try another node";
            return Err(ServiceError::new(Reason::LimitExceeded, message));
        }
        let clock = Clock::from_iter([(origin, sequence)]);
        let (batch, _) = self.store.merge(&records, &clock, None).map_err(|e| store_error(&e))?;
        match self.store.engine().apply(&batch) {
            Ok(()) => {}
            // Usually the batch is in the store and only the flush to disk is delayed.
            Err(error @ StoreError::Full { .. }) => {
                let is_stored =
                    |r: &Record| self.store.record(&r.key).is_ok_and(|s| s.as_ref() == Some(r));
                if !records.iter().all(is_stored) {
                    return Err(store_error(&error));
                }
            }
            Err(error) => return Err(store_error(&error)),
        }
        writer.sequence = sequence;
        writer.pending.extend(records);
        // Records are published and sent only once durable. After a failure, the next append
        // retries them.
        self.store.committer().try_sync().await.map_err(|e| store_error(&e))?;
        let records = core::mem::take(&mut writer.pending);
        self.views.publish(|view| {
            for record in &records {
                if let Err(error) = view.region.apply_record(record) {
                    tracing::error!(%error, dot = %record.dot, "skipped invalid node-local record");
                }
            }
            view.positions.advance(origin, sequence);
        });
        let after = core::mem::replace(&mut writer.announced, sequence);
        let frame = Frame { origin, after, upto: sequence, records, trace: None, proof: None };
        // Send while locked, to keep frames in order.
        self.gossip.send_urgent(GossipInput::Appended { frame, started_at }).await;
        Ok(dot)
    }

    /// Drops records that exceed their writer's quota, and returns the dot of one dropped record.
    pub(crate) fn enforce_quota(
        &self,
        records: &mut Vec<Record>,
    ) -> Result<Option<Dot>, StoreError> {
        let mut dropped = None;
        if records.iter().all(|record| record.dot.origin.node().is_none()) {
            return Ok(None);
        }
        for record in core::mem::take(records) {
            let old = self.store.record(&record.key)?;
            if self.ledger.lock().try_reserve(self.me, &record, old.as_ref()) {
                records.push(record);
            } else {
                dropped = Some(record.dot);
            }
        }
        Ok(dropped)
    }

    /// Returns the origins in the store or the view for which `keep` returns false.
    pub(crate) fn obsolete_origins(&self, keep: impl Fn(Origin) -> bool) -> BTreeSet<Origin> {
        let (view, ledger) = (self.views.load(), self.ledger.lock());
        let all = view.positions.iter().map(|(origin, _)| origin).chain(ledger.origins());
        all.filter(|origin| !keep(*origin)).collect()
    }

    /// Returns an earlier incarnation's writes to keys that the current one has not written.
    pub(crate) fn inherited_writes(
        &self,
        writer: &WriterState,
        previous: Origin,
    ) -> Result<Vec<(NodeLocalKey, Bytes)>, StoreError> {
        let mut writes = Vec::new();
        for record in self.store.page(previous, 0, usize::MAX)?.records {
            if let Some(((key, _), value)) = NodeLocalKey::decode(&record.key).zip(record.value)
                // A checkpoint describes one incarnation's log.
                && key != NodeLocalKey::UsageCheckpoint
                && let Some(current_key) = key.encode(self.origin(writer))
                && self.store.record(&current_key)?.is_none()
            {
                writes.push((key, proof::split_proof(&value).0));
            }
        }
        Ok(writes)
    }

    /// Returns the origin under which this node writes.
    pub(crate) fn origin(&self, writer: &WriterState) -> Origin {
        Origin::Node { node: self.me, incarnation: writer.incarnation }
    }

    /// Returns the time by which records expire, in Unix milliseconds. Unlike the wall clock, it
    /// cannot jump ahead.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read.
    pub fn expiry_time(&self) -> Result<u64, StoreError> {
        Ok(read_sweep_time(&self.store)?.unwrap_or_default().min(self.platform.wall().0))
    }

    /// Returns true if so many records were added that a sweep should drop the uses of deleted
    /// credentials. See [`Self::sweep`] for `fresh_since`.
    pub(crate) fn has_excess(&self, fresh_since: Option<Duration>) -> bool {
        let records = self.ledger.lock().records;
        self.deleted.lock().has_excess(records, fresh_since)
    }

    /// Removes the `obsolete` origins and all expired records from the store and the view.
    /// `elapsed` is the real time since the last sweep, and `fresh_since` the monotonic time at
    /// which the view of every Raft group was last known to be current.
    ///
    /// A revoked node's quarantines and session revocations stay until they have been imported.
    pub(crate) fn sweep(
        &self,
        _paused: &WriterState,
        obsolete: &BTreeSet<Origin>,
        elapsed: Duration,
        fresh_since: Option<Duration>,
    ) -> Result<(), StoreError> {
        let apply = |batch: &Batch| self.store.apply_buffered(batch);
        let (wall, view) = (self.platform.wall(), self.views.load());
        let is_revoked = |origin: Origin| {
            origin.node().is_some_and(|node| node != self.me && view.directory.is_revoked(node.0))
        };
        for origin in obsolete {
            if is_revoked(*origin) {
                apply(&NodeStore::remove_position(*origin))?;
            } else {
                apply(&self.store.remove_origin(*origin)?)?;
            }
        }
        let sweep_time = next_sweep_time(read_sweep_time(&self.store)?, wall.0, elapsed);
        apply(&write_sweep_time(sweep_time))?;
        let now = sweep_time.min(wall.0);
        let has_excess = self.has_excess(fresh_since);
        // Rebuild the view from the remaining records, so that it never exceeds what the ledger
        // counts.
        let (mut region, mut ledger) = (NodeLocalState::default(), self.ledger.lock());
        let (mut deleted, mut live) = (self.deleted.lock(), 0_u64);
        ledger.clear();
        let batch = self.store.sweep(KEY_RANGE.0, KEY_RANGE.1, |record| {
            let is_from_revoked = is_revoked(record.dot.origin);
            let subject = deleted.subject(&view, record, fresh_since);
            let exists = matches!(subject, Subject::Live | Subject::UnknownAccount);
            if NodeLocalState::is_obsolete(record, now, |_, _| exists)
                || (has_excess && subject == Subject::Deleted)
                || is_spent_quarantine(&view, record, wall)
                || (is_from_revoked && !awaits_import(&view, record, wall))
            {
                return true;
            }
            // A revoked node writes no more, and its origin in the ledger would repeat the sweep.
            if !is_from_revoked {
                ledger.count(record);
                live += u64::from(subject == Subject::Live);
            }
            let _logged_on_arrival = region.apply_record(record);
            false
        })?;
        deleted.end_sweep(live, fresh_since, self.platform.monotonic(), &view.positions);
        apply(&Batch::of(Tree::Store, LIVE_RECORDS_KEY, live.to_be_bytes().to_vec()))?;
        if batch.is_empty() && obsolete.is_empty() {
            return Ok(());
        }
        tracing::info!(
            rows = batch.ops().len(),
            origins = obsolete.len(),
            "swept expired node-local records"
        );
        apply(&batch)?;
        self.views.publish(|view| {
            view.region = region;
            view.positions.retain(|origin| !obsolete.contains(&origin));
        });
        Ok(())
    }
}

/// How often expired records are swept.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_mins(10);

#[cfg(test)]
mod tests;
