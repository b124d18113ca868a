//! Compares a read replica's state of each group with the hash that a voter signed.
//!
//! Two nodes can compare digests only at equal positions. This check needs no peer, so it also
//! works on a lagging replica and in a group that is never idle. See
//! `docs/adr/0024-detect-replica-corruption-with-state-hashes.md`.

use std::time::Duration;

use tidegate_replica::{GroupId, NodeId};

use super::Driver;
use crate::gossip::{Examined, Verdict};
use crate::signing::Vouched;

/// The pause between two checks of all groups.
const EXAMINE_EVERY: Duration = Duration::from_secs(1);
/// The pause until a difference that stays is looked into again. Each look makes the leader read the whole group.
const REMIND_EVERY: Duration = Duration::from_secs(60);

impl Driver {
    /// Checks every group before anything is merged: a difference is then the fault of the store.
    pub(super) fn examine_at_start(&self) {
        for placement in self.views.load().directory.placements() {
            self.examine_as(GroupId(placement.group), Verdict::Damaged);
        }
    }

    /// Checks every group, if that is due.
    pub(super) fn examine_all(&mut self, now: Duration) {
        if now < self.examined + EXAMINE_EVERY {
            return;
        }
        let minute = |at: Duration| at.as_secs() / REMIND_EVERY.as_secs();
        let reminds = minute(core::mem::replace(&mut self.examined, now)) != minute(now);
        for group in self.views.load().directory.placements().map(|p| GroupId(p.group)) {
            if self.examine(group) && reminds {
                self.have_compared(group);
            }
        }
    }

    /// Checks one group. `true`: it differs.
    pub(super) fn examine(&self, group: GroupId) -> bool {
        self.examine_as(group, Verdict::Differs)
    }

    /// The same. A difference that is new gets the verdict `new`, and raises an alarm.
    fn examine_as(&self, group: GroupId, new: Verdict) -> bool {
        let suspicions = &self.gossip.suspicions;
        let known = suspicions.examined(group).map(|e| e.verdict).filter(|v| *v != Verdict::Intact);
        let found = self.hold_against_signature(group).map(|(signer, is_intact)| {
            let verdict = if is_intact { Verdict::Intact } else { known.unwrap_or(new) };
            Examined { signer, verdict }
        });
        suspicions.note(group, found);
        let Some(found) = found.filter(|found| found.verdict != Verdict::Intact) else {
            return false;
        };
        if known.is_none() {
            self.metrics.alarms.inc();
            tracing::error!(%group, signer = %found.signer, "this node's state of the group is not the one that a voter has signed");
            self.have_compared(group);
        }
        true
    }

    /// Has the group's accounts compared with those of a voter. The comparison asks the leader, where it finds one.
    fn have_compared(&self, group: GroupId) {
        let view = self.views.load();
        let mut voters = view.directory.placement(group).into_iter().flat_map(|p| &p.voters);
        if let Some(with) = voters.find(|node| view.directory.votes(**node, group)) {
            self.gossip.suspicions.add(group, NodeId(*with));
        }
    }

    /// The signer, and if the state is the one that it signed. `None` while the group's log writes the state, or a catch-up has written a part of it.
    fn hold_against_signature(&self, group: GroupId) -> Option<(NodeId, bool)> {
        let waiting = &self.waiting;
        let is_partial = waiting.hollow.contains(&group)
            || waiting.anew.contains(&group)
            || waiting.spilled.iter().any(|origin| origin.group() == Some(group));
        if is_partial || self.replica.votes_in(group) {
            return None;
        }
        let source = Vouched { store: &self.store, attestation: &self.attestation };
        let (signer, signed) = source.signed_state(group)?;
        Some((signer, signed[..] == self.digests.after(group, &[])))
    }
}
