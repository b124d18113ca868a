//! Publishes merges: makes them durable, updates the view atomically, then acknowledges.

use std::{collections::BTreeSet, time::Duration};

use tidegate_model::Key;
use tidegate_replica::{Origin, Record};
use tidegate_store::StoreError;

use super::{FULL_DISK_RETRY_INTERVAL, GossipDriver, local_records};
use crate::{propagation_delay::ViewUpdate, resync};
use tidegate_net::{platform::InjectedBug, telemetry::metrics::GroupLabel};

/// Implements [`InjectedBug::SplitChangeSets`]: if one write has several inline policies, they are
/// published one update after its other records.
fn split_change_sets(records: &mut Vec<Record>, withheld: &mut Vec<Record>) {
    let is_inline =
        |record: &Record| matches!(Key::decode_at(&record.key), Some((_, Key::Inline(..))));
    let dots: Vec<_> = records.iter().filter(|r| is_inline(r)).map(|r| r.dot).collect();
    let is_late = |record: &mut Record| {
        is_inline(record) && dots.iter().filter(|dot| **dot == record.dot).count() > 1
    };
    let late: Vec<Record> = records.extract_if(.., is_late).collect();
    let mut due = core::mem::replace(withheld, late);
    due.append(records);
    *records = due;
}

impl GossipDriver {
    /// Syncs the pending merges, publishes them atomically, and then releases the acknowledgments.
    /// If the disk is full, they stay pending and unpublished until a later call.
    pub(super) async fn sync_and_publish(&mut self) -> Result<(), StoreError> {
        match self.store.committer().try_sync().await {
            Ok(()) => {}
            Err(error @ StoreError::Full { .. }) => {
                tracing::error!(%error, "disk is full; delaying merged changes");
                self.pending.retry_at = self.platform.monotonic() + FULL_DISK_RETRY_INTERVAL;
                return Ok(());
            }
            Err(error) => return Err(error),
        }
        self.pending.retry_at = Duration::ZERO;
        let merges = core::mem::take(&mut self.pending.merges);
        let records = core::mem::take(&mut self.pending.records);
        let positions = core::mem::take(&mut self.pending.positions);
        let replaced_groups = core::mem::take(&mut self.pending.replaced_groups);
        let now = self.platform.monotonic();
        for id in merges {
            self.replica.persisted(id);
        }
        let digests = self.digests.current(positions.iter().filter_map(|(o, _)| o.group()));
        self.propagation_delay
            .enqueue(now, ViewUpdate { records, positions, digests, replaced_groups });
        self.publish_due(now);
        Ok(())
    }

    /// Completes [`Gossip::set_own_groups`](crate::gossip::Gossip::set_own_groups), unless a merge
    /// for such a group is still pending.
    pub(super) fn notify_ownership_waiters(&mut self) {
        let is_own =
            |(origin, _): &(Origin, u64)| origin.group().is_some_and(|g| self.replica.votes_in(g));
        if self.pending.ownership_waiters.is_empty()
            || self.pending.positions.iter().any(|position| is_own(&position))
        {
            return;
        }
        // A delayed change would later overwrite newer ones from the log.
        self.propagation_delay.release(
            &self.propagation_delay.last_queued_positions().iter().filter(is_own).collect(),
        );
        self.publish_due(self.platform.monotonic());
        for waiter in self.pending.ownership_waiters.drain(..) {
            let _receiver_dropped = waiter.send(());
        }
    }

    /// Publishes durable changes whose propagation delay has elapsed.
    pub(super) fn publish_due(&mut self, now: Duration) {
        for mut update in self.propagation_delay.take_due(now) {
            if self.platform.has_bug(InjectedBug::SplitChangeSets) {
                split_change_sets(&mut update.records, &mut self.pending.withheld);
            }
            self.publish(&update);
            self.digests.publish(&update.positions, &update.digests);
            self.replica.published(&update.positions, &update.digests);
        }
    }

    fn publish(&mut self, update: &ViewUpdate) {
        let ViewUpdate { records, positions, replaced_groups, .. } = update;
        self.views.publish(|view| {
            let mut supported: BTreeSet<_> =
                positions.iter().filter_map(|(o, _)| o.group()).collect();
            supported.retain(|group| !view.is_unsupported(*group));
            for group in replaced_groups {
                local_records::remove_group(view, *group);
            }
            let skipped: Vec<_> =
                records.iter().filter_map(|r| Some((r, view.apply_record(r).err()?))).collect();
            // The version can follow the records that depend on it within one update.
            for (record, error) in skipped.iter().filter(|(record, _)| !view.may_be_newer(record)) {
                tracing::error!(%error, dot = %record.dot, "skipped invalid record");
                self.metrics.alarms.inc();
            }
            for group in supported.iter().filter(|group| view.is_unsupported(**group)) {
                let version = view.apply_version(*group);
                tracing::error!(%group, version, "unsupported apply version; upgrade this node");
                self.metrics.alarms.inc();
            }
            view.positions.join(positions);
        });
        let mut finished = replaced_groups.clone();
        self.pending.interrupted.retain(|group, target| {
            let is_reached = positions.latest_of_group(*group).is_some_and(|(_, at)| at >= *target);
            finished.extend(is_reached.then_some(*group));
            !is_reached
        });
        for group in &finished {
            if let Err(error) = resync::delete(&self.store, *group) {
                tracing::warn!(%error, %group, "failed to record that the resync is complete");
            }
        }
        for (origin, sequence) in positions.iter() {
            if let Some(group) = origin.group() {
                let index = i64::try_from(sequence).unwrap_or(i64::MAX);
                self.metrics.applied.get_or_create(&GroupLabel { group: group.0 }).set(index);
            }
        }
    }
}
