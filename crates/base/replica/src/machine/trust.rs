//! Decides which peers are trusted to declare an origin complete, and handles failed verification.
//!
//! The state machine knows nothing about signatures. The driver verifies each message before
//! [`Replica::receive`] and reports failures through [`Replica::rejected`]. The final state of a
//! catch-up is verified through [`Output::Check`](crate::Output::Check).

use core::time::Duration;

use super::{Alarm, CaughtUp, Replica, merging::Incoming};
use crate::{
    Clock, Dot, GroupId, NodeId, Origin, Records,
    catch_up::{PULL_TIMEOUT, RETRIES},
};

/// How long a relaying node has to deliver what a writer or voter offers.
const RELAY_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit on the time that a relay gets after failed takeovers.
const RELAY_TIMEOUT_MAX: Duration = Duration::from_mins(10);

/// The last takeover of an origin's pull.
#[derive(Debug)]
pub(super) struct Takeover {
    /// The position of the origin at that time.
    after: u64,
    at: Duration,
    /// The time until the next takeover at the same position.
    backoff: Duration,
}

impl Replica {
    /// Enables strict mode: only the writer and directory voters may declare a node-local log
    /// complete.
    ///
    /// Records relayed by other nodes are merged, so that denials take effect, but the clock does
    /// not advance. No relay can therefore make a node skip another's writes. A Raft group's frames
    /// contain their own proofs and are accepted from any sender.
    pub fn trust_only_writers_and_voters(&mut self) {
        self.strict = true;
    }

    /// Returns true if `from` is trusted not to omit any writes of `origin`.
    pub(super) fn trusts(&self, from: NodeId, origin: Origin) -> bool {
        let Origin::Node { node: writer, .. } = origin else { return true };
        let votes =
            || self.members.get(from).is_some_and(|m| m.voter_of.contains(&GroupId::DIRECTORY));
        !self.strict || writer == from || self.members.is_empty() || votes()
    }

    /// Returns true if `from` writes the origin, votes in it or votes in the directory, or if no
    /// voter is known.
    pub fn is_authoritative(&self, from: NodeId, origin: Origin) -> bool {
        let Some(group) = origin.group() else { return self.trusts(from, origin) };
        let votes = |group| self.members.voters().get(&group).is_none_or(|all| all.contains(&from));
        !self.strict || votes(group) || votes(GroupId::DIRECTORY)
    }

    /// Pulls from an authoritative peer what it offered earlier and no other source has delivered.
    /// Each origin has only one pull, so a source that never finishes could otherwise block it
    /// forever. If a takeover delivers nothing either, a relay gets twice as long before the next,
    /// so that a slow one finishes.
    pub(super) fn take_over_stalled_pulls(
        &mut self,
        now: Duration,
        from: NodeId,
        ahead: &[(Origin, u64)],
    ) {
        if !self.strict {
            return;
        }
        let offered: Clock =
            ahead.iter().copied().filter(|(o, _)| self.is_authoritative(from, *o)).collect();
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let overdue = peer.offered.take_if(|offered| now >= offered.0 + RELAY_TIMEOUT);
        if peer.offered.is_none() && !offered.is_empty() {
            peer.offered = Some(Box::new((now, offered.clone())));
        }
        for (origin, sequence) in overdue.iter().flat_map(|overdue| overdue.1.iter()) {
            let after = self.merged.get(origin);
            let is_served = self
                .pulls
                .source(origin)
                .is_some_and(|source| self.is_authoritative(source, origin));
            let failed = self.takeovers.get(&origin).filter(|last| last.after == after);
            let backoff =
                failed.map_or(RELAY_TIMEOUT, |last| RELAY_TIMEOUT_MAX.min(2 * last.backoff));
            if after < sequence.min(offered.get(origin))
                && !is_served
                && failed.is_none_or(|last| now >= last.at + last.backoff)
                && let Some(request) = self.pulls.take_over(now, origin, from, after)
            {
                self.takeovers.insert(origin, Takeover { after, at: now, backoff });
                self.counters.pulls_rerouted += 1;
                self.send_pull_request(request);
            }
        }
    }

    /// Returns true if an untrusted peer has something new and no trusted peer that is heard is
    /// ahead.
    pub(super) fn should_pull_from_untrusted(
        &self,
        from: NodeId,
        origin: Origin,
        sequence: u64,
    ) -> bool {
        let position = self.merged.get(origin);
        let is_better_source = |(node, peer): (&NodeId, &super::PeerState)| {
            peer.merged(origin) > position && self.trusts(*node, origin) && self.is_heard(*node)
        };
        self.relayed.get(&(origin, from)).is_none_or(|relayed| *relayed < sequence)
            && !self.peers.iter().any(is_better_source)
    }

    /// Reports that the driver rejected a peer's message for `dot`, and pulls from another source.
    /// `reason` describes the forgery, or is `None` if the signer is not known yet.
    pub fn rejected(&mut self, now: Duration, from: NodeId, dot: Dot, reason: Option<String>) {
        match reason {
            Some(reason) => {
                self.counters.forged += 1;
                self.alarm(Alarm::Forged { from, dot, reason });
            }
            None => self.counters.unverified += 1,
        }
        if self.pulls.source(dot.origin) == Some(from) {
            self.pulls.end(dot.origin);
            self.pull_elsewhere(now, dot.origin, from);
        }
    }

    /// Reports that the driver could not verify a catch-up. Pulls from another source without
    /// raising an alarm.
    pub fn check_inconclusive(&mut self, now: Duration, state: &CaughtUp) {
        self.counters.unverified += 1;
        self.pull_elsewhere(now, state.origin, state.from);
    }

    /// Pulls from a source that has not failed recently. If all have, the next digest starts a new
    /// pull.
    fn pull_elsewhere(&mut self, now: Duration, origin: Origin, failed_source: NodeId) {
        self.failed_sources.retain(|_, at| now < *at + PULL_TIMEOUT);
        self.failed_sources.insert((origin, failed_source), now);
        if let Some(to) = self.another_source(now, origin, failed_source) {
            self.counters.pulls_rerouted += 1;
            self.pull(now, origin, to, RETRIES);
        }
    }

    /// Reports whether a catch-up produces the signed state. If not, it is discarded and pulled
    /// from another source.
    pub fn checked(
        &mut self,
        now: Duration,
        state: CaughtUp,
        is_genuine: bool,
        records: &dyn Records,
    ) {
        if !is_genuine && !state.spilled && self.has_writes_outside(state.origin) {
            // No sender's records could produce the signed state here.
            return self.check_inconclusive(now, &state);
        }
        let CaughtUp { from, origin, upto, writes, replaced, proof, spilled } = state;
        if !is_genuine {
            self.counters.forged += 1;
            let mut reason = "the records do not produce the signed state".to_owned();
            if spilled {
                reason.push_str(
                    "; some are already stored, so restart this node to fetch the state from \
                     another peer",
                );
                self.stuck.insert(origin);
            }
            self.alarm(Alarm::Forged { from, dot: Dot { origin, sequence: upto }, reason });
            if !spilled {
                self.pull_elsewhere(now, origin, from);
            }
            return;
        }
        let advances = upto > self.merged.get(origin) && self.accepts(origin, upto);
        if advances {
            let incoming = Incoming::new(from, origin, writes);
            let (upto, proof) = (Some(upto), Some(proof));
            let replaces = replaced.map(|r| r.kept);
            self.merge_catch_up(Incoming { upto, replaces, proof, ..incoming }, records);
        }
        self.continue_after_catch_up(now, from, origin, advances, records);
    }
}
