//! Compares a read replica's state of each group with the hash that a voter signed.
//!
//! Two nodes can compare digests only at equal positions. This check needs no peer, so it also
//! works on a lagging replica and in a group that is never idle. See
//! `docs/adr/0024-detect-replica-corruption-with-state-hashes.md`.

use std::time::Duration;

use tidegate_replica::{GroupId, NodeId, Origin};

use super::GossipDriver;
use crate::gossip::{SelfCheck, SelfCheckVerdict};
use crate::signing::AttestedStore;

const SELF_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a persistent mismatch is investigated again. Each time, every voter reads the whole
/// group.
const RECOMPARE_INTERVAL: Duration = Duration::from_secs(60);

impl GossipDriver {
    /// Checks every group before anything is merged, when a mismatch can only come from the store.
    pub(super) fn self_check_at_startup(&self) {
        for placement in self.views.load().directory.placements() {
            self.self_check_as(GroupId(placement.group), SelfCheckVerdict::Corrupt);
        }
    }

    /// Checks every group, if that is due.
    pub(super) fn self_check_all(&mut self, now: Duration) {
        if now < self.last_self_check + SELF_CHECK_INTERVAL {
            return;
        }
        let minute = |at: Duration| at.as_secs() / RECOMPARE_INTERVAL.as_secs();
        let should_recompare =
            minute(core::mem::replace(&mut self.last_self_check, now)) != minute(now);
        for group in self.views.load().directory.placements().map(|p| GroupId(p.group)) {
            if self.self_check(group) && should_recompare {
                self.gossip.suspicions.add(group);
            }
        }
    }

    /// Checks one group and returns true if it differs.
    pub(super) fn self_check(&self, group: GroupId) -> bool {
        self.self_check_as(group, SelfCheckVerdict::Differs)
    }

    /// Checks one group. A new mismatch gets `new_verdict` and raises an alarm.
    fn self_check_as(&self, group: GroupId, new_verdict: SelfCheckVerdict) -> bool {
        let suspicions = &self.gossip.suspicions;
        let known = suspicions
            .self_check(group)
            .map(|e| e.verdict)
            .filter(|v| *v != SelfCheckVerdict::Intact);
        let result = self.compare_with_signed_hash(group).map(|(signer, is_intact)| {
            let verdict =
                if is_intact { SelfCheckVerdict::Intact } else { known.unwrap_or(new_verdict) };
            SelfCheck { signer, verdict }
        });
        suspicions.set_self_check(group, result);
        let Some(result) = result.filter(|result| result.verdict != SelfCheckVerdict::Intact)
        else {
            return false;
        };
        if known.is_none() {
            self.metrics.alarms.inc();
            tracing::error!(
                %group,
                signer = %result.signer,
                "local state of the Raft group does not match the hash signed by a voter"
            );
            suspicions.add(group);
        }
        true
    }

    /// Returns true if the state of `origin` cannot be checked only because this node has no signed
    /// hash of it. A former voter has none until its first merge.
    pub(super) fn lacks_signed_hash(&self, group: GroupId, origin: Origin) -> bool {
        let view = self.views.load();
        origin == view.origin(group)
            && self.has_whole_replica(group)
            && !self.attestation.is_recovering(&view, group)
            && self.compare_with_signed_hash(group).is_none()
    }

    /// Returns false if this node votes in the group or has only part of a catch-up.
    fn has_whole_replica(&self, group: GroupId) -> bool {
        let pending = &self.pending;
        let is_partial = pending.incomplete.contains(&group)
            || pending.replaced_groups.contains(&group)
            || pending.spilled.iter().any(|origin| origin.group() == Some(group));
        !is_partial && !self.replica.votes_in(group)
    }

    /// Returns the signer and whether the state matches its hash, if there is one to compare with.
    fn compare_with_signed_hash(&self, group: GroupId) -> Option<(NodeId, bool)> {
        if !self.has_whole_replica(group) {
            return None;
        }
        let source = AttestedStore { store: &self.store, attestation: &self.attestation };
        let (signer, signed) = source.signed_state(group)?;
        Some((signer, signed[..] == self.digests.hash_after(group, &[])))
    }
}
