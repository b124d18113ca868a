//! Failure detection with foca's SWIM implementation, over the urgent channel. Membership itself
//! comes only from the directory.

use core::{num::NonZeroUsize, ops::Bound, time::Duration};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes};
use foca::{
    Codec, Config, Foca, Header, Identity, Member, Notification, PeriodicParams, PostcardCodec,
    Runtime, Timer,
};
use rand::{SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};

use crate::{Members, NodeId};

/// A node's SWIM identity. The round increases when a node that was declared dead rejoins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct SwimIdentity {
    node: u64,
    round: u32,
}

impl Identity for SwimIdentity {
    type Addr = u64;

    fn renew(&self) -> Option<Self> {
        Some(Self { round: self.round.wrapping_add(1), ..*self })
    }

    fn addr(&self) -> u64 {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.round > adversary.round
    }
}

/// The side effects that foca requests.
#[derive(Default)]
struct Effects {
    packets: Vec<(NodeId, Bytes)>,
    timers: Vec<(Duration, Timer<SwimIdentity>)>,
    /// Liveness changes, in order.
    changes: Vec<(NodeId, bool)>,
}

impl Runtime<SwimIdentity> for &mut Effects {
    fn notify(&mut self, notification: Notification<'_, SwimIdentity>) {
        match notification {
            Notification::MemberUp(id) => self.changes.push((NodeId(id.node), true)),
            Notification::MemberDown(id) => self.changes.push((NodeId(id.node), false)),
            _ => {}
        }
    }

    fn send_to(&mut self, to: SwimIdentity, data: &[u8]) {
        self.packets.push((NodeId(to.node), Bytes::copy_from_slice(data)));
    }

    fn submit_after(&mut self, event: Timer<SwimIdentity>, after: Duration) {
        self.timers.push((after, event));
    }
}

/// The failure detector's view of all members.
pub(crate) struct Liveness {
    foca: Foca<SwimIdentity, PostcardCodec, StdRng, foca::NoCustomBroadcast>,
    timers: BTreeMap<(Duration, u64), Timer<SwimIdentity>>,
    submitted: u64,
    alive: BTreeSet<NodeId>,
    /// When each member last responded to a ping. A recent response overrides third-party reports.
    last_pong: BTreeMap<NodeId, Duration>,
    announced: BTreeMap<NodeId, Duration>,
    me: NodeId,
    members: Arc<Members>,
    /// Members that are considered dead.
    missing: BTreeSet<NodeId>,
    /// The start of the rate limit window, the announcements in it, and the last target.
    announce_window: (Duration, usize, NodeId),
}

impl core::fmt::Debug for Liveness {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Liveness").field("alive", &self.alive).finish_non_exhaustive()
    }
}

/// How often this node announces itself to a dead member.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum announcements per interval. Each response lists other members, so a few suffice. Without
/// a limit, thousands of nodes starting together would send millions.
const ANNOUNCES_MAX: usize = 32;

/// How long a ping response keeps a member alive.
const PONG_TTL: Duration = Duration::from_millis(1_500);

fn config() -> Config {
    let mut config = Config::simple();
    // Round trips on Earth stay below 400 ms. The period covers a direct and an indirect probe.
    config.probe_period = Duration::from_secs(1);
    config.probe_rtt = Duration::from_millis(450);
    config.suspect_to_down_after = Duration::from_secs(3);
    config.remove_down_after = Some(Duration::from_secs(10));
    // A node that was wrongly declared dead learns of it from any peer and rejoins with a new
    // round.
    config.notify_down_members = true;
    config.periodic_announce_to_down_members =
        Some(PeriodicParams { frequency: Duration::from_secs(1), num_members: NonZeroUsize::MIN });
    config.periodic_gossip = Some(PeriodicParams {
        frequency: Duration::from_millis(250),
        num_members: NonZeroUsize::MIN,
    });
    config
}

impl Liveness {
    pub(crate) fn new(me: NodeId, seed: u64) -> Self {
        let identity = SwimIdentity { node: me.0, round: 0 };
        Self {
            foca: Foca::new(identity, config(), StdRng::seed_from_u64(seed), PostcardCodec),
            timers: BTreeMap::new(),
            submitted: 0,
            alive: BTreeSet::new(),
            last_pong: BTreeMap::new(),
            announced: BTreeMap::new(),
            me,
            members: Arc::default(),
            missing: BTreeSet::new(),
            announce_window: (Duration::ZERO, 0, me),
        }
    }

    /// Returns true if a node has been seen and is not considered dead.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.alive.contains(&node) || self.last_pong.contains_key(&node)
    }

    /// Records a ping response from a member.
    pub(crate) fn record_pong(&mut self, now: Duration, node: NodeId) {
        self.last_pong.insert(node, now);
    }

    /// Strips updates about non-members, which foca would otherwise track and probe. Returns `None`
    /// if the packet is malformed or names another sender.
    fn sanitize(&self, from: NodeId, packet: &[u8]) -> Option<Vec<u8>> {
        let mut rest = packet;
        let header: Header<SwimIdentity> = PostcardCodec.decode_header(&mut rest).ok()?;
        let mut clean = packet.get(..packet.len() - rest.len())?.to_vec();
        if let Ok(count) = rest.try_get_u16() {
            let updates = (0..count).map(|_| PostcardCodec.decode_member(&mut rest).ok());
            let mut updates: Vec<Member<SwimIdentity>> = updates.collect::<Option<_>>()?;
            updates.retain(|member| self.members.contains(NodeId(member.id().node)));
            clean.put_u16(u16::try_from(updates.len()).ok()?);
            for member in &updates {
                PostcardCodec.encode_member(member, &mut clean).ok()?;
            }
        }
        (header.src.node == from.0).then_some(clean)
    }

    fn apply_effects(&mut self, now: Duration, effects: Effects) -> Vec<(NodeId, Bytes)> {
        for (after, timer) in effects.timers {
            self.submitted += 1;
            self.timers.insert((now + after, self.submitted), timer);
        }
        for (node, alive) in effects.changes {
            if alive {
                self.alive.insert(node);
                self.missing.remove(&node);
            } else {
                self.alive.remove(&node);
                if self.members.contains(node) {
                    self.missing.insert(node);
                }
            }
        }
        effects.packets
    }

    /// Handles a packet and returns the packets to send. Malformed packets are dropped.
    pub(crate) fn receive(
        &mut self,
        now: Duration,
        from: NodeId,
        packet: &[u8],
    ) -> Vec<(NodeId, Bytes)> {
        let Some(packet) = self.sanitize(from, packet) else { return Vec::new() };
        let mut effects = Effects::default();
        let _malformed = self.foca.handle_data(&packet, &mut effects).is_err();
        self.apply_effects(now, effects)
    }

    /// Returns true if a member is considered dead.
    pub(crate) fn has_missing_members(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Returns the deadline of the next timer, ignoring those that would send nothing.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        let has_work = |timer: &Timer<SwimIdentity>| match timer {
            Timer::PeriodicGossip(_) => self.foca.updates_backlog() > 0,
            Timer::PeriodicAnnounceDown(_) => self.has_missing_members(),
            _ => true,
        };
        self.timers.iter().find(|(_, timer)| has_work(timer)).map(|((due, _), _)| *due)
    }

    /// Runs due timers and returns the packets to send.
    pub(crate) fn tick(&mut self, now: Duration) -> Vec<(NodeId, Bytes)> {
        self.last_pong.retain(|_, at| now < *at + PONG_TTL);
        let mut packets = Vec::new();
        while let Some(entry) = self.timers.first_entry() {
            if entry.key().0 > now {
                break;
            }
            let timer = entry.remove();
            let mut effects = Effects::default();
            let _stale = self.foca.handle_timer(timer, &mut effects).is_err();
            packets.extend(self.apply_effects(now, effects));
        }
        for node in self.announce_targets(now) {
            self.announced.insert(node, now);
            let mut effects = Effects::default();
            let id = SwimIdentity { node: node.0, round: 0 };
            let _late = self.foca.announce(id, &mut effects).is_err();
            packets.extend(self.apply_effects(now, effects));
        }
        packets
    }

    /// Picks the dead members to announce to, round-robin and each at most once per interval.
    fn announce_targets(&mut self, now: Duration) -> Vec<NodeId> {
        let (since, count, last) = self.announce_window;
        let (since, count) =
            if now >= since + ANNOUNCE_INTERVAL { (now, 0) } else { (since, count) };
        let due = |node: &&NodeId| {
            self.announced.get(node).is_none_or(|last| now >= *last + ANNOUNCE_INTERVAL)
        };
        let after_last = self.missing.range((Bound::Excluded(last), Bound::Unbounded));
        let rotation = after_last.chain(self.missing.range(..=last));
        let targets: Vec<NodeId> =
            rotation.filter(due).take(ANNOUNCES_MAX - count).copied().collect();
        let last = targets.last().copied().unwrap_or(last);
        self.announce_window = (since, count + targets.len(), last);
        targets
    }

    /// Sets the cluster's members.
    pub(crate) fn set_members(&mut self, members: Arc<Members>) {
        let missing = members.nodes().iter().filter(|n| **n != self.me && !self.alive.contains(n));
        self.missing = missing.copied().collect();
        self.announced.retain(|node, _| members.contains(*node));
        self.members = members;
    }
}

#[cfg(test)]
mod tests;
