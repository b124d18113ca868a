//! Maintains node-local records: publication, new incarnations and expiry.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_model::{BadRecord, region::RegionKey};
use tidegate_replica::{GroupId, NodeId, Record};
use tidegate_service::View;
use tidegate_store::StoreError;

use super::Driver;
use crate::{
    local_log::{SWEEP_EVERY, Writing, is_gone},
    state_machine::{AnyState, generations, joining},
};

/// Takes a record into a view.
pub(super) fn absorb(view: &mut View, record: &Record) -> Result<(), BadRecord> {
    let Some(group) = record.dot.origin.group() else { return view.region.absorb(record) };
    if group == GroupId::DIRECTORY {
        return view.directory.absorb(record);
    }
    let mut state = match view.groups.remove(&group.0) {
        Some(state) => AnyState::Accounts(state),
        None => AnyState::new(group),
    };
    let absorbed = state.absorb(record);
    if let AnyState::Accounts(state) = state {
        view.groups.insert(group.0, state);
    }
    absorbed
}

/// Takes all of a group out of a view.
pub(super) fn forget(view: &mut View, group: GroupId) {
    match AnyState::new(group) {
        AnyState::Directory(empty) => view.directory = empty,
        AnyState::Accounts(_) => drop(view.groups.remove(&group.0)),
    }
}

impl Driver {
    /// A state that differs from that of a voter is wrong, unless this node votes as well: then it is that of whoever does not lead.
    pub(super) fn suspect(&self, with: NodeId, group: GroupId) {
        let votes = |node: NodeId| {
            let mut members = self.replica.members();
            members.any(|m| m.node == node && m.voter_of.contains(&group))
        };
        if votes(with) {
            self.gossip.suspicions.add(group, with);
        }
    }

    /// Begins the fetches that wait. A merge from before a fetch must not be stored behind it: it would pass for the whole group.
    pub(super) fn fetch_wrong_groups(&mut self) {
        while self.waiting.merges.is_empty()
            && let Some(group) = self.waiting.wrong.pop_first()
        {
            self.fetch_anew(group);
        }
    }

    /// Drops what the store has of a group that this node does not vote in; gossip brings it anew, and the view keeps what it has until
    /// all of it is there.
    fn fetch_anew(&mut self, group: GroupId) {
        if self.replica.votes_in(group) {
            return;
        }
        let (_, origin) = generations(group, &[]);
        let forget = || -> Result<(), StoreError> {
            let known = self.store.position(origin)?;
            let mut batch = self.store.forget(origin)?;
            // Until it is here again no freshness from before a restart counts.
            joining::write(&mut batch, group, known);
            match self.store.engine().apply(&batch) {
                // It is in the store; only its way to the disk is longer.
                Err(StoreError::Full { .. }) => Ok(()),
                applied => applied,
            }
        };
        if let Err(error) = forget() {
            tracing::error!(%error, %group, "a group could not be fetched anew");
            return;
        }
        self.digests.reset(group);
        self.gossip.suspicions.note(group, None);
        self.replica.lost(origin, 0);
        self.waiting.hollow.insert(group);
    }

    /// Sees to this node's own writing, and forgets what counts no more, while the node does not write.
    pub(super) async fn tend_own(&mut self, now: Duration) {
        if !self.forgotten && now < self.tended + TEND_EVERY {
            return;
        }
        let lane = Arc::clone(&self.lane);
        let Some(mut writing) = lane.pause() else { return };
        self.tended = now;
        let done = if self.forgotten {
            self.reincarnate(&mut writing).await
        } else {
            self.sweep(&writing, now)
        };
        if let Err(error) = done {
            tracing::error!(%error, "the records of nodes could not be tended");
        }
    }

    fn sweep(&mut self, writing: &Writing, now: Duration) -> Result<(), StoreError> {
        let (view, wall, me) = (self.views.load(), self.platform.wall().0, self.me);
        self.replica.retire(|node| node != me && is_gone(&view.directory, node, wall));
        let own = self.lane.origin(writing);
        let strays = self.lane.strays(|origin| origin == own || self.replica.keeps(origin));
        if strays.is_empty() && now < self.swept + SWEEP_EVERY {
            return Ok(());
        }
        self.swept = now;
        // A successor takes the older one's place with all that it had written.
        for origin in strays.iter().filter(|origin| origin.node() == Some(me)) {
            self.write_again(self.lane.legacy(writing, *origin)?);
        }
        self.lane.sweep(writing, &strays)
    }

    /// Takes a fresh incarnation, and writes its denials again: peers may know something else under the old dots.
    async fn reincarnate(&mut self, writing: &mut Writing) -> Result<(), StoreError> {
        let old = self.lane.origin(writing);
        let incarnation = self.lane.reincarnate(writing, self.replica.latest_incarnation()).await?;
        tracing::error!(incarnation, "this node goes on under a fresh incarnation");
        self.replica.write_as(incarnation);
        self.forgotten = false;
        let mut writes = self.lane.legacy(writing, old)?;
        writes.retain(|(key, _)| !matches!(key, RegionKey::LastUsed(..)));
        self.write_again(writes);
        Ok(())
    }

    fn write_again(&self, writes: Vec<(RegionKey, Bytes)>) {
        let lane = Arc::clone(&self.lane);
        tokio::spawn(async move {
            for part in writes.chunks(AT_ONCE) {
                if let Err(error) = lane.append(part.to_vec()).await {
                    tracing::error!(%error, "what was written under the old incarnation was not written again");
                }
            }
        });
    }
}

/// Records that are written again in one frame.
const AT_ONCE: usize = 256;
/// Displaced incarnations are looked for this often.
const TEND_EVERY: Duration = Duration::from_secs(1);
