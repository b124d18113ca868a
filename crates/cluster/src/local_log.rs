//! The node-local log: records that this node writes without consensus.

mod ledger;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use tidegate_model::{
    DirectoryState,
    region::{KEYS, LAST_USED_MILLIS_MAX, RegionKey, RegionState},
};
use tidegate_replica::{Clock, Dot, Frame, NodeId, Origin, Record, Stamp};
use tidegate_service::{Reason, ServiceError};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};
use tokio::sync::{Mutex, MutexGuard};

use self::ledger::Ledger;
use crate::{
    gossip::{Gossip, Input},
    signing::{Attestation, proof},
    views::Views,
};
use tidegate_net::platform::Platform;

/// Under which incarnation this store's node writes.
const INCARNATION: &str = "incarnation";

/// How far the present incarnation is.
#[derive(Debug)]
pub(crate) struct Writing {
    incarnation: u32,
    sequence: u64,
    /// Up to where it is told.
    told: u64,
    /// Applied, and not known to be durable: the disk was full.
    pending: Vec<Record>,
}

/// Writes records of this node: durable, then in its view, then on their way to every peer.
#[derive(Debug)]
pub struct LocalLog {
    me: NodeId,
    store: NodeStore,
    views: Arc<Views>,
    gossip: Gossip,
    platform: Arc<dyn Platform>,
    writing: Mutex<Writing>,
    ledger: parking_lot::Mutex<Ledger>,
    /// Signs what is written.
    attestation: OnceLock<Arc<Attestation>>,
}

/// Draws an incarnation above `latest`. The clock orders those of stores that know nothing of each
/// other, and chance keeps them apart.
fn draw(platform: &dyn Platform, latest: u32) -> u32 {
    /// 2020-01-01, in seconds since the Unix epoch.
    const EPOCH: u64 = 1_577_836_800;
    let seconds = u32::try_from((platform.real_wall().0 / 1_000).saturating_sub(EPOCH));
    let floor = latest.max(seconds.unwrap_or_default());
    let mut bytes = [0; 4];
    platform.entropy(&mut bytes);
    // The step shrinks near the end of the range, to leave room for later incarnations.
    let room = ((u32::MAX - floor) / 64).clamp(1, 1 << 20);
    floor.saturating_add(1 + u32::from_le_bytes(bytes) % room)
}

/// Makes an incarnation the store's, durably.
async fn begin(store: &NodeStore, incarnation: u32) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    batch.put(Tree::Store, INCARNATION, incarnation.to_be_bytes().to_vec());
    store.committer().commit(&batch).await
}

/// Returns whether all of a node's records have ceased to count at `now`, in Unix milliseconds.
pub(crate) fn is_gone(directory: &DirectoryState, node: NodeId, now: u64) -> bool {
    let left = directory.departed(node.0).map(|gone| gone.at);
    directory.is_distrusted(node.0)
        || left.is_some_and(|at| now > at.saturating_add(LAST_USED_MILLIS_MAX))
}

fn failed(error: &StoreError) -> ServiceError {
    match error {
        StoreError::Full { .. } => ServiceError::new(Reason::DiskFull, error.to_string()),
        _ => ServiceError::new(
            Reason::UnknownOutcome,
            format!("the store failed, and it may yet take effect: {error}"),
        ),
    }
}

impl LocalLog {
    /// The lane of a store. One that is new gets an incarnation that no store had before: it is drawn, so that a node whose store and clock
    /// were lost does not come back under its old one.
    pub async fn open(
        me: NodeId,
        store: NodeStore,
        views: Arc<Views>,
        gossip: Gossip,
        platform: Arc<dyn Platform>,
        bytes_max: usize,
    ) -> Result<Self, StoreError> {
        let known = store.fact(INCARNATION)?.and_then(|row| <[u8; 4]>::try_from(&*row).ok());
        let incarnation = if let Some(bytes) = known {
            u32::from_be_bytes(bytes)
        } else {
            let drawn = draw(platform.as_ref(), 0);
            begin(&store, drawn).await?;
            drawn
        };
        let sequence = store.position(Origin::Node { node: me, incarnation })?;
        let writing = Writing { incarnation, sequence, told: sequence, pending: Vec::new() };
        let (writing, attestation) = (Mutex::new(writing), OnceLock::new());
        let mut ledger = Ledger::new(bytes_max);
        let _nothing = store.sweep(KEYS.0, KEYS.1, |record| {
            ledger.count(record);
            false
        })?;
        Ok(Self { me, store, views, gossip, platform, writing, ledger: ledger.into(), attestation })
    }

    /// From now on what is written is signed.
    pub fn sign_with(&self, attestation: Arc<Attestation>) {
        let _the_first = self.attestation.set(attestation);
    }

    /// Under which incarnation this node writes.
    pub async fn incarnation(&self) -> u32 {
        self.writing.lock().await.incarnation
    }

    /// Keeps this node from writing for as long as the guard lives; `None`: it is writing now.
    pub(crate) fn pause(&self) -> Option<MutexGuard<'_, Writing>> {
        self.writing.try_lock().ok()
    }

    /// Goes on under a fresh incarnation: peers have writes of the present one that this store has lost.
    pub(crate) async fn reincarnate(
        &self,
        writing: &mut Writing,
        latest: u32,
    ) -> Result<u32, StoreError> {
        let incarnation = draw(self.platform.as_ref(), latest.max(writing.incarnation));
        begin(&self.store, incarnation).await?;
        *writing = Writing { incarnation, sequence: 0, told: 0, pending: Vec::new() };
        Ok(incarnation)
    }

    /// Appends in a task of its own: whoever gives up waiting leaves nothing half done.
    pub async fn append(
        self: &Arc<Self>,
        writes: Vec<(RegionKey, Bytes)>,
    ) -> Result<Dot, ServiceError> {
        let lane = Arc::clone(self);
        let appended = tokio::spawn(async move { lane.append_here(writes).await });
        let ended = |e: tokio::task::JoinError| ServiceError::new(Reason::Internal, e.to_string());
        appended.await.map_err(ended)?
    }

    async fn append_here(&self, writes: Vec<(RegionKey, Bytes)>) -> Result<Dot, ServiceError> {
        if self.store.engine().is_nearly_full() {
            return Err(ServiceError::new(Reason::DiskFull, "the disk is nearly full"));
        }
        let began = self.platform.monotonic();
        let mut writing = self.writing.lock().await;
        let origin = Origin::Node { node: self.me, incarnation: writing.incarnation };
        let sequence = writing.sequence + 1;
        let dot = Dot { origin, sequence };
        let stamp = Stamp { epoch: 0, revision: sequence };
        let record = |(key, value): (RegionKey, Bytes)| {
            let key = key.encode(origin)?;
            Some(Record { key, value: Some(value), stamp, dot })
        };
        let mut records: Vec<Record> = writes.into_iter().filter_map(record).collect();
        if let Some(attestation) = self.attestation.get() {
            attestation.sign_own(&mut records);
        }
        if self.fit(&mut records).map_err(|e| failed(&e))?.is_some() && records.is_empty() {
            let message = "this node has written all that `limits.written_bytes_max` allows: ask another node";
            return Err(ServiceError::new(Reason::LimitExceeded, message));
        }
        let clock = Clock::from_iter([(origin, sequence)]);
        let (batch, _) = self.store.merge(&records, &clock, None).map_err(|e| failed(&e))?;
        match self.store.engine().apply(&batch) {
            Ok(()) => {}
            // Mostly it is in the store, and only its way to the disk is longer.
            Err(error @ StoreError::Full { .. }) => {
                let stands =
                    |r: &Record| self.store.record(&r.key).is_ok_and(|s| s.as_ref() == Some(r));
                if !records.iter().all(stands) {
                    return Err(failed(&error));
                }
            }
            Err(error) => return Err(failed(&error)),
        }
        writing.sequence = sequence;
        writing.pending.extend(records);
        // What is not durable is neither in the view nor sent. With the next append it will be.
        self.store.committer().try_sync().await.map_err(|e| failed(&e))?;
        let records = core::mem::take(&mut writing.pending);
        self.views.publish(|view| {
            for record in &records {
                if let Err(error) = view.region.absorb(record) {
                    tracing::error!(%error, dot = %record.dot, "a record of this node was set aside");
                }
            }
            view.positions.advance(origin, sequence);
        });
        let after = core::mem::replace(&mut writing.told, sequence);
        let frame = Frame { origin, after, upto: sequence, records, trace: None, proof: None };
        // Under the lock: frames leave in their order.
        self.gossip.tell_urgent(Input::Appended { frame, at: began }).await;
        Ok(dot)
    }

    /// Drops the records for which their writers have no room, and names one of those.
    pub(crate) fn fit(&self, records: &mut Vec<Record>) -> Result<Option<Dot>, StoreError> {
        let mut dropped = None;
        if records.iter().all(|record| record.dot.origin.node().is_none()) {
            return Ok(None);
        }
        for record in core::mem::take(records) {
            let old = self.store.record(&record.key)?;
            if self.ledger.lock().take(self.me, &record, old.as_ref()) {
                records.push(record);
            } else {
                dropped = Some(record.dot);
            }
        }
        Ok(dropped)
    }

    /// The origins of nodes that the store or the view has anything of, but for those that are `kept`.
    pub(crate) fn strays(&self, kept: impl Fn(Origin) -> bool) -> BTreeSet<Origin> {
        let (view, ledger) = (self.views.load(), self.ledger.lock());
        let all = view.positions.iter().map(|(origin, _)| origin).chain(ledger.origins());
        all.filter(|origin| !kept(*origin)).collect()
    }

    /// The writes of an earlier incarnation under keys that the present one has not written.
    pub(crate) fn legacy(
        &self,
        writing: &Writing,
        of: Origin,
    ) -> Result<Vec<(RegionKey, Bytes)>, StoreError> {
        let mut writes = Vec::new();
        for record in self.store.page(of, 0, usize::MAX)?.records {
            if let Some(((key, _), value)) = RegionKey::decode(&record.key).zip(record.value)
                && let Some(own) = key.encode(self.origin(writing))
                && self.store.record(&own)?.is_none()
            {
                writes.push((key, proof::part(&value).0));
            }
        }
        Ok(writes)
    }

    /// The origin under which this node writes.
    pub(crate) fn origin(&self, writing: &Writing) -> Origin {
        Origin::Node { node: self.me, incarnation: writing.incarnation }
    }

    /// Forgets the `strays` and all that is over, in the store and in the view.
    pub(crate) fn sweep(
        &self,
        _paused: &Writing,
        strays: &BTreeSet<Origin>,
    ) -> Result<(), StoreError> {
        let apply = |batch: &Batch| match self.store.engine().apply(batch) {
            Err(StoreError::Full { .. }) => Ok(()),
            applied => applied,
        };
        for origin in strays {
            apply(&self.store.forget(*origin)?)?;
        }
        let (now, view) = (self.platform.wall().0, self.views.load());
        let there = |account: u64, cell: &str| {
            let account = tidegate_policy::AccountId::from_u64(account).ok();
            // An account that has not come yet may have anything.
            account.and_then(|a| view.account(a).ok()).is_none_or(|a| a.has_credential(cell))
        };
        // The view is made anew from the rest, so that it never holds more than the ledger counts.
        let (mut region, mut ledger) = (RegionState::default(), self.ledger.lock());
        ledger.clear();
        let batch = self.store.sweep(KEYS.0, KEYS.1, |record| {
            let is_over = RegionState::is_over(record, now, there);
            if !is_over {
                ledger.count(record);
                let _told_when_it_came = region.absorb(record);
            }
            is_over
        })?;
        if batch.is_empty() && strays.is_empty() {
            return Ok(());
        }
        tracing::info!(
            rows = batch.ops().len(),
            origins = strays.len(),
            "what nodes wrote and is over was forgotten"
        );
        apply(&batch)?;
        self.views.publish(|view| {
            view.region = region;
            view.positions.retain(|origin| !strays.contains(&origin));
        });
        Ok(())
    }
}

/// How often what is over is looked for.
pub(crate) const SWEEP_EVERY: Duration = Duration::from_mins(10);

#[cfg(test)]
mod tests;
