//! What nobody may say for another: forgeries are told and asked for elsewhere, and who is believed that nothing is missing.
//!
//! The machine knows of no signatures. Its driver verifies what arrives before [`Replica::receive`] and tells what it
//! [refused](Replica::refused); a catch-up is held against what vouches for its end by [`Output::Check`](crate::Output::Check).

use core::time::Duration;

use super::{Alarm, CaughtUp, Replica, merging::Incoming};
use crate::{
    Clock, Dot, GroupId, NodeId, Origin, Records,
    catch_up::{PATIENCE, RETRIES},
};

/// A node that only passes things on has this long to bring what a writer or voter offers.
const SECOND_HAND_MAX: Duration = Duration::from_secs(5);

impl Replica {
    /// From now on only the writer itself and voters of the directory are believed that what a node wrote is complete. What others tell of it is merged, so
    /// that a denial works, and the clock stands until one of those says the same: nobody can make a node pass over what another wrote.
    ///
    /// What groups write is vouched for by what stands in its frames, whoever sends them.
    pub fn believe_writers_and_voters(&mut self) {
        self.strict = true;
    }

    /// Whether `from` is believed that nothing of what `origin` wrote is missing in what it sends.
    pub(super) fn believes(&self, from: NodeId, origin: Origin) -> bool {
        let Origin::Node { node: writer, .. } = origin else { return true };
        let votes =
            || self.members.get(from).is_some_and(|m| m.voter_of.contains(&GroupId::DIRECTORY));
        !self.strict || writer == from || self.members.is_empty() || votes()
    }

    /// True if `from` writes the origin, votes in it or votes in the directory, or if no voter is known.
    pub fn is_first_hand(&self, from: NodeId, origin: Origin) -> bool {
        let Some(group) = origin.group() else { return self.believes(from, origin) };
        let votes = |group| self.members.voters().get(&group).is_none_or(|all| all.contains(&from));
        !self.strict || votes(group) || votes(GroupId::DIRECTORY)
    }

    /// Asks a first-hand peer for what it offered a while ago, and nobody has brought since. An origin
    /// has one pull at a time, so a source that answers and never ends would else hold it for good.
    pub(super) fn take_over(&mut self, now: Duration, from: NodeId, ahead: &[(Origin, u64)]) {
        if !self.strict {
            return;
        }
        let offered: Clock =
            ahead.iter().copied().filter(|(o, _)| self.is_first_hand(from, *o)).collect();
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let overdue = peer.offered.take_if(|offered| now >= offered.0 + SECOND_HAND_MAX);
        if peer.offered.is_none() && !offered.is_empty() {
            peer.offered = Some(Box::new((now, offered.clone())));
        }
        for (origin, sequence) in overdue.iter().flat_map(|overdue| overdue.1.iter()) {
            let after = self.merged.get(origin);
            let is_served =
                self.pulls.source(origin).is_some_and(|source| self.is_first_hand(source, origin));
            if after < sequence.min(offered.get(origin))
                && !is_served
                && let Some(question) = self.pulls.take_over(now, origin, from, after)
            {
                self.counters.pulls_rerouted += 1;
                self.ask(question);
            }
        }
    }

    /// Whether somebody who is not believed is asked for it all the same: where nobody better has it, and once.
    pub(super) fn worth_hearing(&self, from: NodeId, origin: Origin, sequence: u64) -> bool {
        let have = self.merged.get(origin);
        let better = |(node, peer): (&NodeId, &super::PeerState)| {
            peer.merged(origin) > have
                && self.believes(*node, origin)
                && self.liveness.is_alive(*node)
        };
        self.hearsay.get(&(origin, from)).is_none_or(|heard| *heard < sequence)
            && !self.peers.iter().any(better)
    }

    /// The driver refused a message of a peer that claims to bring `dot`. `why`: it was forged; `None`: who vouches for it is not known here
    /// yet. What it should have brought is asked for elsewhere.
    pub fn refused(&mut self, now: Duration, from: NodeId, dot: Dot, why: Option<String>) {
        match why {
            Some(why) => {
                self.counters.forged += 1;
                self.alarm(Alarm::Forged { from, dot, why });
            }
            None => self.counters.unvouched += 1,
        }
        if self.pulls.source(dot.origin) == Some(from) {
            self.pulls.abandon(dot.origin);
            self.pull_elsewhere(now, dot.origin, from);
        }
    }

    /// The driver can't tell if a catch-up is genuine. Nobody is blamed, and another source is asked.
    pub fn unchecked(&mut self, now: Duration, state: &CaughtUp) {
        self.counters.unvouched += 1;
        self.pull_elsewhere(now, state.origin, state.from);
    }

    /// Asks a source that has not just failed as well. When all have, a peer's next digest begins the next pull.
    fn pull_elsewhere(&mut self, now: Duration, origin: Origin, not: NodeId) {
        self.failed.retain(|_, at| now < *at + PATIENCE);
        self.failed.insert((origin, not), now);
        if let Some(to) = self.another_source(now, origin, not) {
            self.counters.pulls_rerouted += 1;
            self.begin_pull(now, origin, to, RETRIES);
        }
    }

    /// Whether the state that a catch-up leads to is the one that is vouched for. One that is not is forgotten, and asked for elsewhere.
    pub fn checked(
        &mut self,
        now: Duration,
        state: CaughtUp,
        genuine: bool,
        records: &dyn Records,
    ) {
        let CaughtUp { from, origin, upto, writes, replaced, proof, spilled } = state;
        if !genuine {
            self.counters.forged += 1;
            let mut why = "these records do not make the state that is vouched for".to_owned();
            if spilled {
                why.push_str(
                    "; part of them is in the store: start this node anew to take it from another",
                );
                self.stuck.insert(origin);
            }
            self.alarm(Alarm::Forged { from, dot: Dot { origin, sequence: upto }, why });
            if !spilled {
                self.pull_elsewhere(now, origin, from);
            }
            return;
        }
        let moves = upto > self.merged.get(origin) && self.takes(origin, upto);
        if moves {
            let incoming = Incoming::new(from, origin, writes);
            let (upto, proof) = (Some(upto), Some(proof));
            let replaces = replaced.map(|r| r.kept);
            self.take_state(Incoming { upto, replaces, proof, ..incoming }, records);
        }
        self.go_on(now, from, origin, moves, records);
    }
}
