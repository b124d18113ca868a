//! Handles peer messages, and verifies the final state of a catch-up against its signature.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::{CaughtUp, Clock, GroupId, Message, NodeId, Origin, PullResponse, Record};
use tidegate_store::{Batch, RecordChange, StoreError};

use super::GossipDriver;
use crate::{
    signing::{AttestedStore, signed_state_hash},
    state_machine::joining,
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
            // A recovered Raft group is never resynced.
            && directory.placement(group).is_some_and(|placement| placement.generation() == 0)
            && !directory.is_trusted_voter(from.0, group)
            && !self.attestation.is_bootstrap_peer(from)
            && upto < joining::read(&self.store, group)?)
    }

    /// Verifies the result of a catch-up against its signed hash. All merges so far must be stored.
    pub(super) fn verify_catch_up(&mut self, mut state: CaughtUp) -> Result<(), StoreError> {
        let now = self.platform.monotonic();
        if self.rolls_back_directory(state.from, state.origin, state.upto)? {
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
            let resulting_hash = self.digests.hash_after(group, &changes);
            is_genuine =
                signed_state_hash(&state.proof).is_some_and(|signed| signed[..] == resulting_hash);
            if is_genuine && !self.replica.is_authoritative(state.from, state.origin) {
                self.drop_unproven(&mut state, &changes)?;
            } else if !is_genuine && !state.spilled && self.self_check(group) {
                // The local state is corrupt, so no records can produce the signed hash and the
                // sender is not at fault. Accept a voter, which could sign any state anyway, so
                // that denials keep arriving. Reject any other sender.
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
