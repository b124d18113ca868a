//! Handles peer messages, and verifies the final state of a catch-up against its signature.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::{
    CaughtUp, Clock, GroupId, Message, NodeId, Origin, PullResponse, Record, SetHash,
};
use tidegate_store::{Batch, RecordChange, StoreError};

use super::GossipDriver;
use crate::{
    resync,
    signing::{AttestedStore, is_ended_generation, signed_state_hash},
};

impl GossipDriver {
    pub(super) fn handle_message(&mut self, now: Duration, from: NodeId, message: Message) {
        let records = matches!(message, Message::Push { .. } | Message::PullReply { .. });
        // Do not start what cannot be stored. The sender retries, and the staleness bound reflects
        // the lag. Node-local records are small and have reserved space.
        if records && !message.is_urgent() && self.store.engine().is_nearly_full() {
            tracing::debug!(%from, "dropped records: the disk is nearly full");
            return;
        }
        let records = AttestedStore { store: &self.store, attestation: &self.attestation };
        self.replica.receive(now, from, message, &records);
    }

    /// Queues the remaining pages of a response. It replaces any earlier response to the same peer
    /// and origin, which the peer would ignore.
    pub(super) fn enqueue_response(&mut self, response: PullResponse) {
        self.pull_responses.retain(|a| (a.to, a.origin) != (response.to, response.origin));
        self.pull_responses.push_back(response);
    }

    pub(super) fn send_next_page(&mut self) {
        if let Some(response) = self.pull_responses.pop_front() {
            let records = AttestedStore { store: &self.store, attestation: &self.attestation };
            self.replica.send_next_page(response, &records);
        }
    }

    /// Drops tombstones that delete no local record. State hashes do not cover tombstones, so they
    /// could be forged. They are treated as collected: a peer that needs one gets a full state.
    fn drop_unproven(
        &self,
        state: &mut CaughtUp,
        changes: &[RecordChange],
    ) -> Result<(), StoreError> {
        let is_live =
            |old: &Record| old.value.is_some() && old.dot.origin.group() == state.origin.group();
        let unproven = changes
            .iter()
            .filter(|c| c.new.value.is_none() && !c.old.as_ref().is_some_and(is_live));
        let unproven: BTreeMap<_, _> = unproven.map(|c| (&c.new.key, c.new.dot.sequence)).collect();
        let Some(last) = unproven.values().max() else { return Ok(()) };
        state.writes.retain(|record| !unproven.contains_key(&record.key));
        let mut batch = Batch::default();
        self.store.raise_floor(state.origin, *last, &mut batch)?;
        self.store.apply_buffered(&batch)
    }

    /// Returns true if a resync would replace the directory with an older one, which may predate a
    /// revocation. A peer that could supply any directory is exempt.
    pub(super) fn rolls_back_directory(
        &self,
        from: NodeId,
        origin: Origin,
        upto: u64,
    ) -> Result<bool, StoreError> {
        let group = GroupId::DIRECTORY;
        let directory = &self.views.load().directory;
        Ok(origin.group() == Some(group)
            && self.pending.incomplete.contains(&group)
            && !directory.is_trusted_voter(from.0, group)
            && !self.attestation.is_bootstrap_peer(from)
            && upto < resync::read(&self.store, group)?)
    }

    /// Returns true if `state` would end a resync with a copy from before a recovery. That needs
    /// another resync, so two outdated nodes could pass their copy back and forth forever. Only a
    /// recovery, which may have no other source, accepts such a copy.
    fn ends_resync_early(&self, state: &CaughtUp) -> bool {
        let view = self.views.load();
        state.origin.group().is_some_and(|group| {
            self.pending.incomplete.contains(&group)
                && state.origin < view.origin(group)
                && !is_ended_generation(&state.proof)
                && !self.attestation.is_recovering(&view, group)
        })
    }

    /// Returns the hash of one generation's records after `changes`.
    fn hash_of_generation(
        &self,
        origin: Origin,
        changes: &[RecordChange],
    ) -> Result<[u8; 32], StoreError> {
        let mut hash = SetHash::default();
        self.store.page(origin, 0, usize::MAX)?.records.iter().for_each(|record| hash.add(record));
        for RecordChange { old, new } in changes {
            old.iter().filter(|old| old.dot.origin == origin).for_each(|old| hash.remove(old));
            hash.add(new);
        }
        Ok(hash.to_bytes())
    }

    /// Verifies the result of a catch-up against its signed hash. All merges so far must be stored.
    pub(super) fn verify_catch_up(&mut self, mut state: CaughtUp) -> Result<(), StoreError> {
        let now = self.platform.monotonic();
        if self.rolls_back_directory(state.from, state.origin, state.upto)?
            || self.ends_resync_early(&state)
        {
            tracing::debug!(
                from = %state.from,
                origin = %state.origin,
                "ignored an outdated state"
            );
            self.replica.check_inconclusive(now, &state);
            return Ok(());
        }
        // The state machine ignores a state that pushes have overtaken.
        let mut is_genuine = state.upto <= self.replica.merged_clock().get(state.origin);
        // Only a Raft group has a signed state, so a proof for a node-local log is forged.
        if !is_genuine && let Some(group) = state.origin.group() {
            let clock = Clock::from_iter([(state.origin, state.upto)]);
            let (_batch, changes) =
                self.store.merge(&state.writes, &clock, state.replaced.as_ref())?;
            let is_ended = is_ended_generation(&state.proof);
            let resulting_hash = if is_ended {
                self.hash_of_generation(state.origin, &changes)?
            } else {
                self.digests.hash_after(group, &changes)
            };
            is_genuine =
                signed_state_hash(&state.proof).is_some_and(|signed| signed[..] == resulting_hash);
            // After a recovery, this node can have records that the sender has since overwritten in
            // a later generation, or deleted in one whose tombstones are gone.
            let is_empty = self.store.group_clock(group)?.is_empty();
            let is_refilling = is_empty || self.pending.incomplete.contains(&group);
            let is_voter = self.views.load().directory.is_trusted_voter(state.from.0, group)
                || group == GroupId::DIRECTORY && self.attestation.is_bootstrap_peer(state.from);
            let is_usable = if is_ended {
                is_genuine && is_refilling && is_voter
            } else if is_refilling && !is_empty {
                // This node has only what a recovery's seed had left of an ended generation.
                is_genuine
            } else {
                let is_recovered = matches!(state.origin, Origin::Group { generation: 1.., .. });
                is_genuine
                    || !is_recovered
                    || !(is_refilling || is_voter || state.replaced.is_some())
            };
            if !is_usable {
                self.pending.needs_resync.extend((is_voter && !is_empty).then_some(group));
                self.replica.check_inconclusive(now, &state);
                return Ok(());
            }
            if is_genuine && !self.replica.is_authoritative(state.from, state.origin) {
                self.drop_unproven(&mut state, &changes)?;
            } else if !is_genuine
                && !state.spilled
                && (self.self_check(group)
                    || !is_empty && self.lacks_signed_hash(group, state.origin))
            {
                // The local state is or may be corrupt. Then no records can produce the signed
                // hash, and the sender is not at fault. Accept a voter, which could sign any state
                // anyway, so that denials keep arriving. Reject any other sender.
                if !self.views.load().directory.is_trusted_voter(state.from.0, group) {
                    self.replica.check_inconclusive(now, &state);
                    return Ok(());
                }
                is_genuine = true;
            }
        }
        let records = AttestedStore { store: &self.store, attestation: &self.attestation };
        self.replica.checked(now, state, is_genuine, &records);
        Ok(())
    }
}
