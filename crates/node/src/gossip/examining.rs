//! A reader holds its own state of each group against the hash that a voter signed for it.
//!
//! Digests of two nodes can be compared only at equal positions. This check needs no peer, so it also works
//! for a reader that is behind, and in a group that never rests. See `docs/adr/0145-a-reader-examines-itself.md`.

use std::time::Duration;

use tidegate_replica::{GroupId, NodeId};

use super::Driver;
use crate::{divergence::Examined, vouching::Vouched};

/// The pause between two checks of all groups.
const EXAMINE_EVERY: Duration = Duration::from_secs(1);

impl Driver {
    /// Checks every group, if that is due.
    pub(super) fn examine_all(&mut self, now: Duration) {
        if now < self.examined + EXAMINE_EVERY {
            return;
        }
        self.examined = now;
        for placement in self.views.load().directory.placements() {
            self.examine(GroupId(placement.group));
        }
    }

    /// Checks one group, and has its accounts compared if it differs. `true`: it differs.
    pub(super) fn examine(&self, group: GroupId) -> bool {
        let found = self.hold_against_signature(group);
        let before = self.gossip.suspicions.note(group, found);
        let Some(Examined { signer, is_intact: false }) = found else { return false };
        if before.is_none_or(|before| before.is_intact) {
            self.metrics.alarms.inc();
            tracing::error!(%group, %signer, "this node's state of the group is not the one that a voter has signed");
        }
        // The signer may vote no more. The comparison asks the leader anyway, where it finds one.
        let view = self.views.load();
        let voters = view.directory.placement(group).into_iter().flat_map(|p| &p.voters);
        let mut candidates = core::iter::once(&signer.0).chain(voters);
        if let Some(with) = candidates.find(|node| view.directory.votes(**node, group)) {
            self.gossip.suspicions.add(group, NodeId(*with));
        }
        true
    }

    /// `None` while the group's log writes the state, or a catch-up has written a part of it.
    fn hold_against_signature(&self, group: GroupId) -> Option<Examined> {
        let waiting = &self.waiting;
        let is_partial = waiting.hollow.contains(&group)
            || waiting.anew.contains(&group)
            || waiting.spilled.iter().any(|origin| origin.group() == Some(group));
        if is_partial || self.replica.votes_in(group) {
            return None;
        }
        let source = Vouched { store: &self.store, vouching: &self.vouching };
        let (signer, signed) = source.signed_state(group)?;
        Some(Examined { signer, is_intact: signed[..] == self.digests.after(group, &[]) })
    }
}
