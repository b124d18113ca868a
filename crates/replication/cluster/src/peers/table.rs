//! The peer table: everything that this node knows about reaching each other node.
//!
//! A peer is *alive* if it has an open link, and its heartbeats show that it hears this node. For a
//! peer that this node keeps no link to, the same test by a voter of the directory counts.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tidegate_proto::peer::v1::{Announcement, LinkChannel, Reach};
use tidegate_replica::{NodeId, RegionName};
use tonic::Status;

use super::link::{
    Link,
    heartbeat::{Heard, SILENCE_MAX},
};

/// The number of peers for each step of [`Table::timeout_factor`], and its limit.
const PEERS_PER_FACTOR: usize = 50;
const TIMEOUT_FACTOR_MAX: u32 = 4;
/// The number of round trips of which the shortest is reported.
const ROUND_TRIPS: usize = 6;
/// The limit on gossip messages that wait for a link to open.
const QUEUED_MAX: usize = 256;
/// The limit on one node's open links, each of which has buffers of its own.
const LINKS_MAX: usize = 8;

/// A peer's region and network address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node's region.
    pub region: RegionName,
    /// The node's peer address, `host:port`.
    pub address: String,
}

/// Whether a peer is alive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Liveness {
    /// It answers.
    Alive,
    /// It should have answered for [`SILENCE_MAX`], and has not.
    Silent,
    /// It has had less time than that, or nobody whom this node hears is asking it.
    #[default]
    Unknown,
}

/// A copy of one row of the peer table.
#[derive(Clone, Debug, Default)]
pub struct Contact {
    /// Whether the peer is alive.
    pub liveness: Liveness,
    /// True if this node keeps a link to the peer open.
    pub is_linked: bool,
    /// True if the peer is alive on a link of this node, and not only according to a voter.
    pub is_answering: bool,
    /// The time since the peer was last known to be alive, or since this node learned of it.
    pub silence: Duration,
    /// The running time since this node noticed that the peer does not answer it. Unlike `silence`,
    /// it ignores reports, and any earlier pause of this node (ADR 57).
    pub failing_for: Option<Duration>,
    /// The shortest recent round trip.
    pub round_trip: Option<Duration>,
    /// Identifies the link that is in use. No ID is used twice.
    pub link: Option<u64>,
    /// The peer's latest announcement, which is outdated unless `is_answering` is true.
    pub announcement: Arc<Announcement>,
}

impl Contact {
    /// Returns true if the peer is known to be alive.
    pub fn is_alive(&self) -> bool {
        self.liveness == Liveness::Alive
    }

    /// Returns true if the peer is known not to be alive.
    pub fn is_silent(&self) -> bool {
        self.liveness == Liveness::Silent
    }

    /// Returns true if the peer answers this node, and says that `node` answers it.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.is_answering && lists(&self.announcement, node)
    }
}

fn lists(announcement: &Announcement, node: NodeId) -> bool {
    announcement.reach.as_ref().is_some_and(|reach| reach.nodes.binary_search(&node.0).is_ok())
}

/// Both of a node's clocks at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) monotonic: Duration,
    pub(super) running: Duration,
}

/// An open link to a peer.
#[derive(Debug)]
pub(super) struct OpenLink {
    pub(super) id: u64,
    /// The run of the process at the other end.
    pub(super) run: u64,
    /// True if the node with the lower ID has opened it.
    pub(super) is_preferred: bool,
    pub(super) link: Arc<Link>,
}

/// One row.
#[derive(Debug, Default)]
pub(super) struct Peer {
    /// `None` for a node that has opened a link, and is not a known peer.
    pub(super) address: Option<PeerAddress>,
    pub(super) is_linked: bool,
    /// The open links, oldest first.
    links: Vec<OpenLink>,
    /// The run of the process that has the peer's ID, for as long as it has a link open.
    run: u64,
    /// True while a task opens a link, runs it or waits to open the next.
    pub(super) is_dialing: bool,
    /// Why the last attempt failed, until the next one begins.
    pub(super) failure: Option<Status>,
    /// The gossip that waits for a link. Digests have the control channel.
    queued: Vec<(LinkChannel, Bytes)>,
    is_answering: bool,
    /// The monotonic time at which the row was added, or the peer was last known to be alive.
    alive_at: Duration,
    /// The monotonic time since which this node has been sending heartbeats to the peer.
    asked_since: Duration,
    /// The running time at which this node noticed that the peer does not answer.
    failing_since: Option<Duration>,
    /// The monotonic time at which a part of an unfinished gossip message last arrived.
    pub(super) transferred_at: Option<Duration>,
    /// When the first and the latest part of the last such message on the bulk channel arrived.
    pub(super) bulk_transfer: Option<core::ops::Range<Duration>>,
    round_trips: VecDeque<Duration>,
    announcement: Arc<Announcement>,
}

impl Peer {
    /// Returns the link to send on. Both nodes choose the same one, so that any other falls silent.
    /// A second process with the peer's ID never displaces the first.
    pub(super) fn current(&self) -> Option<&OpenLink> {
        self.links.iter().filter(|open| open.run == self.run).max_by_key(|open| open.is_preferred)
    }

    /// Returns true if the peer may open no further link.
    pub(super) fn has_too_many_links(&self) -> bool {
        self.links.len() >= LINKS_MAX
    }

    /// Keeps a message until a link opens, unless the last attempt has failed.
    pub(super) fn queue(&mut self, channel: LinkChannel, message: Bytes) {
        if self.failure.is_none() && self.queued.len() < QUEUED_MAX {
            self.queued.push((channel, message));
        }
    }

    /// Adds a link, and returns the messages that have waited for one.
    pub(super) fn add_link(&mut self, link: OpenLink) -> Vec<(LinkChannel, Bytes)> {
        if self.links.is_empty() {
            self.run = link.run;
        }
        self.links.push(link);
        core::mem::take(&mut self.queued)
    }

    pub(super) fn remove_link(&mut self, id: u64, now: Now) {
        self.links.retain(|open| open.id != id);
        if self.current().is_none() {
            self.run = self.links.first().map_or(0, |open| open.run);
            self.record_no_answer(now);
        }
    }

    /// Records that no link could be opened. The queued messages are stale by the next attempt.
    pub(super) fn record_failure(&mut self, failure: Status, now: Now) {
        self.failure = Some(failure);
        self.queued = Vec::new();
        if self.links.is_empty() {
            self.record_no_answer(now);
        }
    }

    /// Notices a silence. Returns true if the peer has answered until now.
    pub(super) fn check_silence(&mut self, now: Now) -> bool {
        let was_answering = self.is_answering;
        if !self.answers(now) {
            self.record_no_answer(now);
        }
        was_answering && !self.is_answering
    }

    fn record_no_answer(&mut self, now: Now) {
        self.is_answering = false;
        if self.is_linked {
            self.failing_since.get_or_insert(now.running);
        }
    }

    /// Records a heartbeat. Returns true if the peer's liveness or announcement has changed.
    pub(super) fn record_heartbeat(&mut self, heard: Heard, now: Now) -> bool {
        let was_answering = self.is_answering;
        let is_news = !Arc::ptr_eq(&self.announcement, &heard.announcement);
        self.announcement = heard.announcement;
        if let Some(reading) = heard.reading {
            self.record_answer(reading.received.saturating_sub(reading.sent), now);
        } else if heard.is_deaf {
            self.record_no_answer(now);
        }
        is_news || was_answering != self.is_answering
    }

    fn record_answer(&mut self, round_trip: Duration, now: Now) {
        self.is_answering = true;
        self.alive_at = now.monotonic;
        self.failing_since = None;
        if self.round_trips.len() == ROUND_TRIPS {
            self.round_trips.pop_front();
        }
        self.round_trips.push_back(round_trip);
    }

    pub(super) fn answers(&self, now: Now) -> bool {
        self.is_answering && now.monotonic < self.alive_at + SILENCE_MAX.get()
    }
}

/// The rows of all known peers, and of any other node that has a link open.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) rows: BTreeMap<NodeId, Peer>,
    /// The voters of the directory, whose announcements report on the other members.
    reporters: BTreeSet<NodeId>,
    /// The hubs, if this node is one too.
    pub(super) fellow_hubs: BTreeSet<NodeId>,
}

impl Table {
    /// Returns the factor for the timeouts and delays that lead to a new link to `node`. A hub that
    /// is slow must not also get a handshake from every read replica every few seconds.
    pub(super) fn timeout_factor(&self, node: NodeId) -> u32 {
        let factor = u32::try_from(self.rows.len().div_ceil(PEERS_PER_FACTOR));
        if self.fellow_hubs.contains(&node) {
            return 1;
        }
        factor.unwrap_or(TIMEOUT_FACTOR_MAX).clamp(1, TIMEOUT_FACTOR_MAX)
    }

    /// Returns a node's row, and adds it if necessary.
    pub(super) fn row(&mut self, node: NodeId, now: Now) -> &mut Peer {
        self.rows.entry(node).or_insert_with(|| Peer { alive_at: now.monotonic, ..Peer::default() })
    }

    /// Replaces the known peers. A link survives a change of address.
    pub(super) fn set(
        &mut self,
        addresses: &BTreeMap<NodeId, PeerAddress>,
        is_linked: impl Fn(NodeId) -> bool,
        now: Now,
    ) {
        for node in addresses.keys() {
            self.row(*node, now);
        }
        for (node, peer) in &mut self.rows {
            peer.address = addresses.get(node).cloned();
            let was_linked = peer.is_linked;
            peer.is_linked = peer.address.is_some() && is_linked(*node);
            if peer.is_linked && !was_linked {
                peer.asked_since = now.monotonic;
            } else if !peer.is_linked {
                peer.failing_since = None;
            }
        }
        self.remove_unused();
    }

    /// Resets all silences. No peer could answer before this node sent heartbeats.
    pub(super) fn start_asking(&mut self, now: Now) {
        for peer in self.rows.values_mut() {
            peer.asked_since = now.monotonic;
        }
    }

    pub(super) fn remove_unused(&mut self) {
        self.rows
            .retain(|_, peer| peer.address.is_some() || peer.is_dialing || !peer.links.is_empty());
    }

    /// Records whether `node`, which has just sent a heartbeat, votes in the directory. If so,
    /// counts the unlinked peers that answer it as alive now.
    pub(super) fn record_report(&mut self, node: NodeId, is_voter: bool, now: Now) {
        let reporter = self.rows.get(&node).filter(|peer| is_voter && peer.is_answering);
        let Some(announcement) = reporter.map(|peer| Arc::clone(&peer.announcement)) else {
            self.reporters.remove(&node);
            return;
        };
        self.reporters.insert(node);
        for (node, peer) in &mut self.rows {
            if !peer.is_linked && !peer.is_answering && lists(&announcement, *node) {
                peer.alive_at = now.monotonic;
            }
        }
    }

    /// Returns the known peers that answer this node.
    pub(super) fn reach(&self) -> Reach {
        let rows = self.rows.iter().filter(|(_, peer)| peer.address.is_some() && peer.is_answering);
        Reach { nodes: rows.map(|(node, _)| node.0).collect() }
    }

    /// Returns a copy of a row, with its liveness at `now`.
    pub(super) fn contact(&self, node: NodeId, now: Now) -> Option<Contact> {
        let peer = self.rows.get(&node)?;
        let reporters = self.reporters.iter().filter_map(|voter| self.rows.get(voter));
        let mut reporters = reporters.filter(|voter| voter.answers(now)).peekable();
        let is_asked = peer.is_linked || reporters.peek().is_some();
        let is_reported = !peer.is_linked && reporters.any(|v| lists(&v.announcement, node));
        let silence = now.monotonic.saturating_sub(peer.alive_at);
        let liveness = if peer.answers(now) || is_reported {
            Liveness::Alive
        } else if is_asked
            && now.monotonic >= peer.alive_at.max(peer.asked_since) + SILENCE_MAX.get()
        {
            Liveness::Silent
        } else {
            Liveness::Unknown
        };
        Some(Contact {
            liveness,
            is_linked: peer.is_linked,
            is_answering: peer.answers(now),
            silence,
            failing_for: peer.failing_since.map(|since| now.running.saturating_sub(since)),
            round_trip: peer.round_trips.iter().min().copied(),
            link: peer.current().map(|open| open.id),
            announcement: Arc::clone(&peer.announcement),
        })
    }
}

#[cfg(test)]
mod tests;
