//! Reports published positions to peers, and handles their acknowledgments and digests.

use core::time::Duration;
use std::collections::BTreeSet;

use super::{Alarm, Channel, MergeId, Output, Replica};
use crate::{Clock, Dot, GroupId, Message, NodeId, Origin, PropagationEvent};

impl Replica {
    /// Reports that a batch and all earlier ones are durable.
    pub fn persisted(&mut self, batch: MergeId) {
        while self.unsaved.front().is_some_and(|(id, _)| *id <= batch) {
            if let Some((_, clock)) = self.unsaved.pop_front() {
                self.durable.join(&clock);
            }
        }
    }

    /// Reports that the view has been published at `positions`, and sends acknowledgments.
    /// `digests` are those of the groups that advanced.
    ///
    /// Positions that are not durable yet are not acknowledged, and raise [`Alarm::NotDurable`].
    pub fn published(&mut self, positions: &Clock, digests: &[(GroupId, [u8; 32])]) {
        let ahead =
            positions.iter().filter(|(o, s)| self.published.get(*o) < *s && self.tracks(*o));
        let (advanced, not_durable): (Vec<_>, Vec<_>) =
            ahead.partition(|(o, s)| self.is_own(*o) || self.durable.get(*o) >= *s);
        for (origin, sequence) in not_durable {
            self.alarm(Alarm::NotDurable { dot: Dot { origin, sequence } });
        }
        let advanced: Clock = advanced.into_iter().collect();
        self.published.join(&advanced);
        // A digest is only valid for its own position.
        self.digests.retain(|group, _| advanced.latest_of_group(*group).is_none());
        let is_overtaken = |group| {
            positions.iter().any(|(o, s)| o.group() == Some(group) && s < self.published.get(o))
        };
        self.digests.extend(digests.iter().copied().filter(|(group, _)| !is_overtaken(*group)));
        if advanced.is_empty() {
            return;
        }
        // A local group's publication may be reported before its frame.
        self.merged.join(&advanced);
        if advanced.iter().any(|(origin, _)| origin.node().is_some()) {
            self.local_hash.take();
        }
        self.reports.invalidate();
        self.staleness.record_publish(&self.published);
        self.acknowledge(&advanced);
    }

    fn acknowledge(&mut self, advanced: &Clock) {
        let groups: Vec<GroupId> = advanced.iter().filter_map(|(o, _)| o.group()).collect();
        let digests: Vec<_> =
            groups.iter().filter_map(|g| self.digests.get(g).map(|d| (*g, *d))).collect();
        for to in self.ack_recipients(advanced) {
            let ack = Message::Ack { published: advanced.clone(), digests: digests.clone() };
            self.send(to, Channel::Urgent, ack);
        }
    }

    /// Returns the nodes that measure the propagation of these origins: a group's voters (any may
    /// be the leader) or the writing node. Falls back to all peers if those are unknown.
    /// The voters of the directory are included, because they report to the read replicas.
    fn ack_recipients(&self, advanced: &Clock) -> Vec<NodeId> {
        let mut recipients: BTreeSet<NodeId> = BTreeSet::new();
        recipients.extend(self.members.voters().get(&GroupId::DIRECTORY).into_iter().flatten());
        for (origin, _) in advanced.iter() {
            match origin {
                Origin::Group { group, .. } => match self.members.voters().get(&group) {
                    Some(voters) => recipients.extend(voters),
                    None => return self.linked_ids(),
                },
                Origin::Node { node, .. } if self.members.contains(node) => {
                    recipients.insert(node);
                }
                Origin::Node { .. } => return self.linked_ids(),
            }
        }
        recipients
            .into_iter()
            .filter(|node| self.is_hub() || self.members.is_hub(*node) || self.is_heard(*node))
            .collect()
    }

    /// Handles a peer's published positions.
    pub(super) fn handle_ack(
        &mut self,
        now: Duration,
        from: NodeId,
        published: &Clock,
        digests: &[(GroupId, [u8; 32])],
    ) {
        let Some(member) = self.members.get(from) else { return };
        let peer = self.peers.entry(from).or_default();
        if peer.record_published(published) {
            self.reports.invalidate();
        }
        let events = self.propagation.record_ack(now, from, &member.region, published);
        self.outputs.extend(events.into_iter().map(Output::Propagated));
        for (group, digest) in digests {
            self.compare_digest(from, *group, published.latest_of_group(*group), digest);
        }
    }

    /// Measures the commits that the other voters acknowledged before this node recorded them.
    pub(super) fn measure_early_acks(&mut self, origin: Origin) {
        let voters = origin.group().and_then(|group| self.members.voters().get(&group));
        for voter in voters.into_iter().flatten().filter_map(|node| self.members.get(*node)) {
            let Some(peer) = self.peers.get(&voter.node) else { continue };
            let Some(at) = peer.heard_at else { continue };
            let published = Clock::from_iter([(origin, peer.published.get(origin))]);
            let events = self.propagation.record_ack(at, voter.node, &voter.region, &published);
            self.outputs.extend(events.into_iter().map(Output::Propagated));
        }
    }

    /// Measures the arrivals that only the voters' reports show. A read replica receives no
    /// acknowledgments from the other replicas.
    pub(super) fn measure_reported_acks(&mut self, now: Duration) {
        let origins = self.propagation.origins();
        if origins.is_empty() {
            return;
        }
        for member in self.members.iter().filter(|member| member.node != self.config.me) {
            let position = |&origin| (origin, self.published_position(member.node, origin));
            let published: Clock = origins.iter().map(position).collect();
            for event in self.propagation.record_ack(now, member.node, &member.region, &published) {
                let event = PropagationEvent { is_reported: true, ..event };
                self.outputs.push_back(Output::Propagated(event));
            }
        }
    }

    /// Raises an alarm, once per position, if a peer's digest differs at the same position.
    fn compare_digest(
        &mut self,
        peer_id: NodeId,
        group: GroupId,
        theirs: Option<(Origin, u64)>,
        digest: &[u8; 32],
    ) {
        let Some(position) = theirs.filter(|t| self.published.latest_of_group(group) == Some(*t))
        else {
            return;
        };
        let Some(peer) = self.peers.get_mut(&peer_id) else { return };
        // The state of a recovered group spans all its generations.
        let is_past = |o: Origin| o.group() == Some(group) && o != position.0;
        let peer_clock = &peer.published;
        let differs = |(o, sequence): (Origin, u64)| is_past(o) && peer_clock.get(o) != sequence;
        if self.published.group_positions().iter().copied().any(differs) {
            return;
        }
        if self.digests.get(&group).is_none_or(|ours| ours == digest) {
            peer.last_mismatch.remove(&group);
        } else if peer.last_mismatch.insert(group, position) != Some(position) {
            self.alarm(Alarm::DigestMismatch { peer: peer_id, group });
        }
    }
}
