//! Maintains node-local records: publication, new incarnations and expiry.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_model::node_local::NodeLocalKey;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;
use tidegate_store::StoreError;

use super::GossipDriver;
use crate::{
    local_log::{SWEEP_INTERVAL, WriterState, are_records_obsolete},
    recovery::generations,
    resync,
    state_machine::AnyGroupState,
};

/// Removes a Raft group's state from a view.
pub(super) fn remove_group(view: &mut View, group: GroupId) {
    match AnyGroupState::new(group) {
        AnyGroupState::Directory(empty) => view.directory = empty,
        AnyGroupState::Accounts(_) => drop(view.groups.remove(&group.0)),
    }
}

impl GossipDriver {
    /// Records a digest mismatch if `peer` is a voter.
    pub(super) fn suspect(&self, peer: NodeId, group: GroupId) {
        let votes = |node: NodeId| {
            let mut members = self.replica.members();
            members.any(|m| m.node == node && m.voter_of.contains(&group))
        };
        if votes(peer) {
            self.gossip.suspicions.add(group);
        }
    }

    /// Starts pending resyncs once no merge is pending. An earlier merge that is stored after the
    /// reset would be mistaken for the whole group.
    pub(super) fn start_pending_resyncs(&mut self) {
        while self.pending.merges.is_empty()
            && let Some(group) = self.pending.needs_resync.pop_first()
        {
            self.resync_group(group);
        }
    }

    /// Discards the stored state of a group in which this node does not vote, so that gossip
    /// fetches it again. The view keeps the old state until the new one is complete.
    fn resync_group(&mut self, group: GroupId) {
        // Discarded entries of the directory may have started generations of other groups. They are
        // kept, because they make this node replace its whole store.
        let (past, _) = generations(group, self.views.load().generation_ends(group));
        let has_discarded_entries =
            past.iter().any(|(origin, end)| self.replica.merged_clock().get(*origin) > *end);
        if self.replica.votes_in(group) || group == GroupId::DIRECTORY && has_discarded_entries {
            return;
        }
        let discard = || -> Result<(), StoreError> {
            let stored = self.store.group_clock(group)?;
            let position = stored.latest_of_group(group).map_or(0, |(_, position)| position);
            let mut batch = resync::discard(&self.store, group)?;
            if group == GroupId::DIRECTORY && !self.pending.incomplete.contains(&group) {
                // Without a directory, a restarted node would trust its configured peers.
                stored.iter().try_for_each(|(origin, _)| self.store.retain(origin, &mut batch))?;
            }
            // Until the resync completes, freshness from before a restart does not apply.
            resync::write(&mut batch, group, position.max(resync::read(&self.store, group)?));
            self.store.apply_buffered(&batch)
        };
        if let Err(error) = discard() {
            tracing::error!(%error, %group, "failed to resync Raft group");
            return;
        }
        tracing::info!(%group, "fetching the whole Raft group again");
        self.digests.reset(group);
        self.gossip.suspicions.set_self_check(group, None);
        let merged = self.replica.merged_clock().clone();
        for (origin, _) in merged.iter().filter(|(origin, _)| origin.group() == Some(group)) {
            self.replica.rewind(origin, 0);
        }
        self.pending.incomplete.insert(group);
    }

    /// Pauses local writes to start a new incarnation or to sweep obsolete records.
    pub(super) async fn maintain_local_log(&mut self, now: Duration) {
        if !self.has_lost_writes && now < self.last_maintenance + MAINTENANCE_INTERVAL {
            return;
        }
        let local_log = Arc::clone(&self.local_log);
        let Some(mut writer) = local_log.try_pause() else { return };
        self.last_maintenance = now;
        let result = if self.has_lost_writes {
            self.reincarnate(&mut writer).await
        } else {
            self.sweep(&writer, now)
        };
        if let Err(error) = result {
            tracing::error!(%error, "failed to maintain node-local records");
        }
    }

    fn sweep(&mut self, writer: &WriterState, now: Duration) -> Result<(), StoreError> {
        let (view, wall, me) = (self.views.load(), self.platform.wall().0, self.me);
        self.replica.retire(|node| node != me && are_records_obsolete(&view.directory, node, wall));
        let own = self.local_log.origin(writer);
        let obsolete =
            self.local_log.obsolete_origins(|origin| origin == own || self.replica.tracks(origin));
        // `None`, for a group that was never known to be current, is the minimum.
        let groups = self.replica.groups().chain([GroupId::DIRECTORY]);
        let fresh_since = groups.map(|group| self.replica.fresh_since(group)).min().flatten();
        let is_due =
            now >= self.last_sweep + SWEEP_INTERVAL || self.local_log.has_excess(fresh_since);
        if obsolete.is_empty() && !is_due {
            return Ok(());
        }
        let elapsed = now.saturating_sub(core::mem::replace(&mut self.last_sweep, now));
        // A new incarnation takes over all records of the one it supersedes.
        for origin in obsolete.iter().filter(|origin| origin.node() == Some(me)) {
            self.rewrite(self.local_log.inherited_writes(writer, *origin)?);
        }
        self.local_log.sweep(writer, &obsolete, elapsed, fresh_since)
    }

    /// Starts a new incarnation and rewrites its denials, because peers may have different records
    /// under the old dots.
    async fn reincarnate(&mut self, writer: &mut WriterState) -> Result<(), StoreError> {
        let old = self.local_log.origin(writer);
        let incarnation =
            self.local_log.reincarnate(writer, self.replica.latest_incarnation()).await?;
        tracing::error!(incarnation, "continuing under a new incarnation");
        self.replica.set_incarnation(incarnation);
        self.has_lost_writes = false;
        let mut writes = self.local_log.inherited_writes(writer, old)?;
        writes.retain(|(key, _)| !matches!(key, NodeLocalKey::LastUsed(..)));
        self.rewrite(writes);
        Ok(())
    }

    fn rewrite(&self, writes: Vec<(NodeLocalKey, Bytes)>) {
        let local_log = Arc::clone(&self.local_log);
        tokio::spawn(async move {
            for part in writes.chunks(REWRITE_BATCH_SIZE) {
                if let Err(error) = local_log.append(part.to_vec()).await {
                    tracing::error!(
                        %error,
                        "failed to rewrite records of the previous incarnation"
                    );
                }
            }
        });
    }
}

/// Records rewritten per frame.
const REWRITE_BATCH_SIZE: usize = 256;
/// How often to look for superseded incarnations.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
