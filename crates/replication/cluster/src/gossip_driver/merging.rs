//! Writes merges to the store, in batches small enough not to starve other tasks.

use tidegate_model::node_local::check_writer;
use tidegate_replica::{Clock, GroupId, MergeBatch};
use tidegate_store::{RecordChange, StoreError};

use super::GossipDriver;
use crate::{
    resync,
    signing::{is_ended_generation, put_state_proof},
};
use tidegate_net::telemetry::trace;

/// Records stored per step, which takes a few milliseconds.
const RECORDS_PER_STEP: usize = 128;

/// Groups consecutive merges into steps, each stored as one batch.
fn split_into_steps(merges: Vec<MergeBatch>) -> Vec<Vec<MergeBatch>> {
    // The end of a full state is compared with the store, and a partial catch-up is not published.
    let needs_own_step = |merge: &MergeBatch| !merge.publish || merge.replaced.is_some();
    let mut steps: Vec<Vec<MergeBatch>> = Vec::new();
    let mut records = 0;
    for mut merge in merges {
        // An ended generation is published together with the current one.
        merge.publish &= !merge.proof.as_ref().is_some_and(is_ended_generation);
        records += merge.writes.len();
        match steps.last_mut() {
            Some(step)
                if records <= RECORDS_PER_STEP
                    && !needs_own_step(&merge)
                    && !step.iter().any(needs_own_step) =>
            {
                step.push(merge);
            }
            _ => {
                records = merge.writes.len();
                steps.push(vec![merge]);
            }
        }
    }
    steps
}

impl GossipDriver {
    /// Stores merges. They are published once they are durable.
    pub(super) fn merge(&mut self, merges: Vec<MergeBatch>) -> Result<(), StoreError> {
        split_into_steps(merges).into_iter().try_for_each(|step| self.store_step(step))
    }

    /// Like `merge`, but yields between steps.
    pub(super) async fn merge_in_steps(
        &mut self,
        merges: Vec<MergeBatch>,
    ) -> Result<(), StoreError> {
        for step in split_into_steps(merges) {
            self.store_step(step)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Stores merges in one batch. The last write to a key wins.
    fn store_step(&mut self, step: Vec<MergeBatch>) -> Result<(), StoreError> {
        let span = |merge: &MergeBatch| {
            let span = tracing::info_span!("merge", node = %self.me, records = merge.writes.len());
            trace::set_remote_parent(&span, merge.trace.as_deref());
            span
        };
        // Each span continues the trace of its change, and ends when the whole step is stored.
        let _spans: Vec<_> = step.iter().map(span).collect();
        let (mut writes, mut clock, mut heads, mut ids) =
            (vec![], Clock::default(), vec![], vec![]);
        let (mut publish, mut replaced) = (true, None);
        for merge in step {
            heads.extend(merge.proof.zip(merge.clock.iter().next()));
            // A record from the wrong writer would overwrite the owner's.
            writes.extend(merge.writes.into_iter().filter(|r| check_writer(r).is_ok()));
            clock.join(&merge.clock);
            ids.push(merge.id);
            publish &= merge.publish;
            replaced = replaced.or(merge.replaced);
        }
        if let Some(dot) = self.local_log.enforce_quota(&mut writes)? {
            self.metrics.alarms.inc();
            tracing::error!(
                %dot,
                "a node exceeded `limits.local_log_bytes_max`; dropping its remaining records"
            );
        }
        let (mut batch, changes) = self.store.merge(&writes, &clock, replaced.as_ref())?;
        for (proof, (origin, upto)) in &heads {
            match origin.group().filter(|_| is_ended_generation(proof)) {
                Some(group) => {
                    self.pending.incomplete.insert(group);
                    resync::set_partial(&mut batch, group, true);
                }
                None => put_state_proof(&mut batch, *origin, *upto, proof),
            }
        }
        let is_filled = |group: &GroupId| publish && clock.latest_of_group(*group).is_some();
        let filled: Vec<GroupId> = self.pending.incomplete.extract_if(.., is_filled).collect();
        for group in &filled {
            resync::set_partial(&mut batch, *group, false);
            if *group == GroupId::DIRECTORY {
                self.store.delete_retained(&mut batch)?;
            }
        }
        self.store.apply_buffered(&batch)?;
        self.digests.apply_changes(&changes);
        self.metrics.merged_records.inc_by(changes.len() as u64);
        self.pending.merges.extend(ids);
        if !publish {
            self.pending.spilled.extend(writes.iter().map(|r| r.dot.origin));
            return Ok(());
        }
        self.add_to_publication(clock, changes, &filled)
    }

    /// Adds stored changes to the next publication. `filled` has the groups whose resync they end.
    fn add_to_publication(
        &mut self,
        mut clock: Clock,
        mut changes: Vec<RecordChange>,
        filled: &[GroupId],
    ) -> Result<(), StoreError> {
        let pending = &mut self.pending;
        // An abandoned catch-up can have spilled records beyond the position of the one that has
        // ended. They lack the keys that were overwritten later, so a write may be incomplete. The
        // origin is published once its position has passed them.
        for origin in pending.spilled.iter().filter(|origin| origin.group().is_some()) {
            let upto = clock.get(*origin);
            if upto > 0 && !self.store.page(*origin, upto, 1)?.records.is_empty() {
                clock = clock.iter().filter(|(other, _)| other != origin).collect();
                changes.retain(|change| change.new.dot.origin != *origin);
            }
        }
        for group in filled {
            clock.join(&self.store.group_clock(*group)?);
        }
        pending.replaced_groups.extend(filled);
        for (origin, _) in clock.iter() {
            let is_filled = origin.group().is_some_and(|group| filled.contains(&group));
            if pending.spilled.remove(&origin) || is_filled {
                // Publish the whole state atomically, as of the sender's cut.
                pending.records.extend(self.store.page(origin, 0, usize::MAX)?.records);
            }
        }
        pending.records.extend(changes.into_iter().map(|c| c.new));
        pending.positions.join(&clock);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_replica::{Dot, GroupId, Origin, Record, Replacement, Stamp};

    use super::*;

    const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };

    fn merge(id: u64, records: u64) -> MergeBatch {
        let record = |n| Record {
            key: vec![7].into(),
            value: Some(vec![7].into()),
            stamp: Stamp { epoch: 0, revision: n },
            dot: Dot { origin: ORIGIN, sequence: n },
        };
        MergeBatch {
            id,
            writes: (0..records).map(record).collect(),
            rejected: Vec::new(),
            clock: Clock::from_iter([(ORIGIN, id)]),
            replaced: None,
            publish: true,
            trace: None,
            proof: None,
        }
    }

    fn step_ids(merges: Vec<MergeBatch>) -> Vec<Vec<u64>> {
        split_into_steps(merges).iter().map(|step| step.iter().map(|m| m.id).collect()).collect()
    }

    #[test]
    fn batches_small_merges_in_order() {
        assert_eq!(step_ids(vec![]), Vec::<Vec<u64>>::new());
        let small = (0..130).map(|id| merge(id, 1)).collect();
        assert_eq!(step_ids(small), [(0..128).collect::<Vec<_>>(), vec![128, 129]]);
        let large = vec![merge(0, 1), merge(1, 500), merge(2, 0), merge(3, 1), merge(4, 127)];
        assert_eq!(step_ids(large), [vec![0], vec![1], vec![2, 3, 4]]);
    }

    #[test]
    fn catch_up_merges_get_their_own_step() {
        let part = MergeBatch { publish: false, ..merge(1, 1) };
        let replaced = Some(Replacement { origin: ORIGIN, kept: [].into() });
        let end = MergeBatch { replaced, ..merge(4, 1) };
        let all = vec![merge(0, 1), part, merge(2, 1), merge(3, 1), end, merge(5, 1)];
        assert_eq!(step_ids(all), [vec![0], vec![1], vec![2, 3], vec![4], vec![5]]);
    }
}
