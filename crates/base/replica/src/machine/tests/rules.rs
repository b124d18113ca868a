//! Unit tests of the state machine's rules.

mod exchanges;
mod local_log;

use core::time::Duration;

use super::memory::MemoryStore;
use crate::{
    Alarm, Channel, Clock, Continuation, Dot, Echo, Exchange, Frame, GroupId, Member, MergeBatch,
    Message, NodeId, Origin, Output, Probe, RangePage, Record, Records, RegionName, Replica,
    ReplicaConfig, Stamp,
};

/// A group that this node follows by gossip.
pub(super) const FOREIGN: Origin = Origin::Group { group: GroupId(1), generation: 0 };
/// A group in which this node votes.
const OWN: Origin = Origin::Group { group: GroupId(2), generation: 0 };
pub(super) const HOME: NodeId = NodeId(1);
pub(super) const NEIGHBOR: NodeId = NodeId(3);
const NON_MEMBER: NodeId = NodeId(99);
const NOW: Duration = Duration::from_secs(1_000);

/// Node 2, which votes in group 2 and shares region `b` with node 3. Node 1, in region `a`, votes
/// in group 1.
pub(super) struct Fixture {
    pub(super) replica: Replica,
    pub(super) store: MemoryStore,
    pub(super) now: Duration,
}

fn region(name: &str) -> RegionName {
    RegionName::new(name).unwrap()
}

pub(super) fn record(origin: Origin, sequence: u64) -> Record {
    Record {
        key: vec![u8::try_from(sequence).unwrap()].into(),
        value: Some("v".into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin, sequence },
    }
}

pub(super) fn frame(origin: Origin, after: u64, upto: u64) -> Frame {
    let records = (after + 1..=upto).map(|s| record(origin, s)).collect();
    Frame { origin, after, upto, records, trace: None, proof: None }
}

pub(super) fn push(origin: Origin, after: u64, upto: u64) -> Message {
    Message::Push { frame: frame(origin, after, upto), hops: 1 }
}

/// Returns a digest that probes the group in which this node votes.
pub(super) fn probe(nonce: u64) -> Message {
    let probe = Some(Probe { nonce, groups: vec![GroupId(2)] });
    let exchange = Box::new(Exchange { wants_reply: true, probe, ..Exchange::default() });
    Message::Digest {
        merged: Clock::default(),
        published: Clock::default(),
        digests: vec![],
        exchange,
    }
}

/// Returns the nonce of the only pull in `outputs`.
pub(super) fn nonce(outputs: &[Output]) -> u64 {
    let pulls = sent(outputs).into_iter().filter_map(|(_, message)| match message {
        Message::Pull { nonce, .. } => Some(*nonce),
        _ => None,
    });
    let [nonce] = pulls.collect::<Vec<_>>()[..] else {
        panic!("expected exactly one pull: {outputs:?}")
    };
    nonce
}

pub(super) fn reply(nonce: u64, after: u64, upto: u64) -> Message {
    let frame = frame(FOREIGN, after, upto);
    let next = Continuation::Done;
    Message::PullReply { nonce, response_id: 1, frame, cut: upto, next, replaces: false }
}

impl Fixture {
    pub(super) fn new() -> Self {
        let config = ReplicaConfig::new(NodeId(2), region("b"));
        let mut replica = Replica::new(config, Clock::default(), 7);
        replica.set_members([(1, "a", vec![1]), (2, "b", vec![2]), (3, "b", vec![])].map(
            |(node, name, groups)| Member {
                node: NodeId(node),
                region: region(name),
                voter_of: groups.into_iter().map(GroupId).collect(),
            },
        ));
        replica.set_own_groups([GroupId(2)]);
        Self { replica, store: MemoryStore::default(), now: NOW }
    }

    /// Creates a fixture in strict mode, as in production. Node 1 also votes in the directory, and
    /// node 3 in group 3.
    pub(super) fn strict() -> Self {
        let mut fixture = Self::new();
        let mut members: Vec<Member> = fixture.replica.members().cloned().collect();
        members[0].voter_of.push(GroupId::DIRECTORY);
        members[2].voter_of.push(GroupId(3));
        fixture.replica.set_members(members);
        fixture.replica.trust_only_writers_and_voters();
        fixture
    }

    /// Drains the outputs, sending any remaining pages along the way.
    pub(super) fn outputs(&mut self) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(output) = self.replica.poll() {
            match output {
                Output::ContinueResponse(response) => {
                    self.replica.send_next_page(response, &self.store);
                }
                output => outputs.push(output),
            }
        }
        outputs
    }

    pub(super) fn receive(&mut self, from: NodeId, message: Message) -> Vec<Output> {
        self.replica.receive(self.now, from, message, &self.store);
        self.outputs()
    }

    pub(super) fn tick(&mut self, after: Duration) -> Vec<Output> {
        self.now += after;
        self.replica.tick(self.now);
        self.outputs()
    }
}

pub(super) fn merges(outputs: &[Output]) -> Vec<&MergeBatch> {
    let merge = |o: &'_ Output| matches!(o, Output::Merge(_));
    let merges = outputs.iter().filter(|o| merge(o));
    merges.filter_map(|o| if let Output::Merge(batch) = o { Some(batch) } else { None }).collect()
}

pub(super) fn sent(outputs: &[Output]) -> Vec<(NodeId, &Message)> {
    let send =
        |o| if let &Output::Send { to, ref message, .. } = o { Some((to, message)) } else { None };
    outputs.iter().filter_map(send).collect()
}

pub(super) fn alarms(outputs: &[Output]) -> Vec<&Alarm> {
    outputs.iter().filter_map(|o| if let Output::Alarm(a) = o { Some(a) } else { None }).collect()
}

#[test]
fn ignores_gossip_for_own_group() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.receive(HOME, push(OWN, 0, 1)), []);
    let ahead = Clock::from_iter([(OWN, 9)]);
    let digest = Message::Digest {
        merged: ahead.clone(),
        published: ahead,
        digests: vec![],
        exchange: Box::default(),
    };
    assert_eq!(fixture.receive(HOME, digest), [], "no pull is started");
    assert_eq!(fixture.replica.merged_clock().get(OWN), 0);
}

#[test]
fn drops_messages_from_non_members() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.receive(NON_MEMBER, probe(1)), []);
    assert_eq!(fixture.receive(NON_MEMBER, push(FOREIGN, 0, 1)), []);
    assert_eq!(fixture.replica.counters().from_non_members, 2);
    fixture.replica.set_members([]);
    assert_eq!(
        merges(&fixture.receive(NON_MEMBER, push(FOREIGN, 0, 1))).len(),
        1,
        "a new node accepts any sender"
    );
}

#[test]
fn gap_triggers_pull_and_buffers_later_frames() {
    let mut fixture = Fixture::new();
    let outputs = fixture.receive(HOME, push(FOREIGN, 2, 3));
    let nonce = nonce(&outputs);
    let pull = Message::Pull { origin: FOREIGN, after: 0, base: 0, nonce, page_bytes: 256 << 10 };
    assert_eq!(outputs, [Output::Send { to: HOME, channel: Channel::Urgent, message: pull }]);
    assert_eq!(fixture.receive(NEIGHBOR, push(FOREIGN, 3, 4)), [], "one pull per origin");
    let outputs = fixture.receive(HOME, reply(nonce, 0, 2));
    let clocks: Vec<u64> = merges(&outputs).iter().map(|m| m.clock.get(FOREIGN)).collect();
    assert_eq!(clocks, [2, 3, 4]);
}

#[test]
fn switches_source_after_timeout() {
    let mut fixture = Fixture::new();
    let first = nonce(&fixture.receive(HOME, push(FOREIGN, 2, 3)));
    let ahead = Clock::from_iter([(FOREIGN, 3)]);
    let digest = Message::Digest {
        merged: ahead.clone(),
        published: ahead,
        digests: vec![],
        exchange: Box::default(),
    };
    assert_eq!(sent(&fixture.receive(NEIGHBOR, digest)), [], "the first pull is still in progress");
    fixture.tick(Duration::from_millis(900));
    let outputs = fixture.tick(Duration::from_millis(100));
    let pulls = sent(&outputs).into_iter().filter(|(_, m)| matches!(m, Message::Pull { .. }));
    assert_eq!(pulls.map(|(to, _)| to).collect::<Vec<_>>(), [NEIGHBOR]);
    assert_eq!(merges(&fixture.receive(HOME, reply(first, 0, 3))).len(), 0, "too late");
    assert_eq!(merges(&fixture.receive(NEIGHBOR, reply(nonce(&outputs), 0, 3))).len(), 1);
    assert_eq!(fixture.replica.counters().pulls_rerouted, 1);
}

#[test]
fn prefers_recently_seen_source() {
    let mut fixture = Fixture::new();
    let nodes = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].map(|n| Member {
        node: NodeId(n),
        region: region("b"),
        voter_of: if n == 1 { [GroupId(1)].into() } else { [].into() },
    });
    fixture.replica.set_members(nodes);
    let digest_at = |upto| {
        let ahead = Clock::from_iter([(FOREIGN, upto)]);
        Message::Digest {
            merged: ahead.clone(),
            published: ahead,
            digests: vec![],
            exchange: Box::default(),
        }
    };
    for node in 4..=10 {
        let _pulled = fixture.receive(NodeId(node), digest_at(3));
    }
    // The first source never responds, and only one other peer keeps sending.
    let mut pulled_from = Vec::new();
    for n in 0..40 {
        if n % 4 == 0 {
            let _pulled = fixture.receive(NEIGHBOR, digest_at(3));
        }
        let outputs = fixture.tick(Duration::from_millis(100));
        let pulls = sent(&outputs).into_iter();
        pulled_from
            .extend(pulls.filter(|(_, m)| matches!(m, Message::Pull { .. })).map(|(to, _)| to));
    }
    assert!(pulled_from.first() == Some(&NEIGHBOR), "{pulled_from:?}");
}

#[test]
fn does_not_relay_a_groups_frames() {
    let mut fixture = Fixture::new();
    let push = Message::Push { frame: frame(FOREIGN, 0, 1), hops: 0 };
    assert_eq!(sent(&fixture.receive(HOME, push)), []);
}

#[test]
fn announces_oversized_frame() {
    let mut fixture = Fixture::new();
    let mut large = frame(OWN, 0, 1);
    large.records[0].value = Some(vec![0; 2 << 20].into());
    fixture.replica.committed(NOW, large, true);
    let outputs = fixture.outputs();
    let announced =
        |m: &Message| matches!(m, Message::Digest { merged, .. } if merged.get(OWN) == 1);
    assert!(sent(&outputs).iter().all(|(_, message)| announced(message)), "{outputs:?}");
    assert_eq!(sent(&outputs).len(), 2);
}

#[test]
fn pulls_again_if_gap_remains() {
    let mut fixture = Fixture::new();
    let first = nonce(&fixture.receive(HOME, push(FOREIGN, 4, 5)));
    let outputs = fixture.receive(HOME, reply(first, 0, 2));
    assert_ne!(nonce(&outputs), first);
    let outputs = fixture.receive(HOME, reply(nonce(&outputs), 2, 4));
    assert_eq!(sent(&outputs), []);
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 5);
}

#[test]
fn invalid_record_is_set_aside() {
    let mut fixture = Fixture::new();
    let validator = |r: &Record| if r.dot.sequence == 2 { Err("odd".to_owned()) } else { Ok(()) };
    fixture.replica.set_validator(validator);
    let outputs = fixture.receive(HOME, push(FOREIGN, 0, 3));
    let poison = Dot { origin: FOREIGN, sequence: 2 };
    let reason = "odd".to_owned();
    assert_eq!(alarms(&outputs), [&Alarm::Poison { from: HOME, dot: poison, reason }]);
    let merged = merges(&outputs);
    assert_eq!((merged[0].writes.len(), merged[0].rejected.as_slice()), (3, [poison].as_slice()));
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 3);
    assert_eq!(fixture.replica.counters().poisoned, 1);
}

#[test]
fn stamp_conflict_raises_alarm() {
    let mut fixture = Fixture::new();
    let other = Origin::Group { group: GroupId(5), generation: 0 };
    fixture.store.write(&record(other, 1));
    let outputs = fixture.receive(HOME, push(FOREIGN, 0, 1));
    let (incoming, stored) = (record(FOREIGN, 1).dot, record(other, 1).dot);
    assert_eq!(alarms(&outputs), [&Alarm::StampConflict { incoming, stored }]);
}

#[test]
fn acknowledges_only_durable_positions() {
    let mut fixture = Fixture::new();
    let outputs = fixture.receive(HOME, push(FOREIGN, 0, 1));
    let (id, clock) = (merges(&outputs)[0].id, merges(&outputs)[0].clock.clone());
    fixture.replica.published(&clock, &[]);
    let dot = Dot { origin: FOREIGN, sequence: 1 };
    assert_eq!(fixture.outputs(), [Output::Alarm(Alarm::NotDurable { dot })]);
    assert!(fixture.replica.published_clock().is_empty());
    fixture.replica.persisted(id);
    fixture.replica.published(&clock, &[(GroupId(1), [4; 32])]);
    let message = Message::Ack { published: clock.clone(), digests: vec![(GroupId(1), [4; 32])] };
    assert_eq!(fixture.outputs(), [Output::Send { to: HOME, channel: Channel::Urgent, message }]);
    fixture.replica.published(&clock, &[]);
    assert_eq!(fixture.outputs(), [], "once");
}

#[test]
fn acknowledges_to_all_if_voters_are_unknown() {
    let mut fixture = Fixture::new();
    let unknown = Origin::Group { group: GroupId(9), generation: 0 };
    let outputs = fixture.receive(HOME, push(unknown, 0, 1));
    let batch = merges(&outputs)[0].clone();
    fixture.replica.persisted(batch.id);
    fixture.replica.published(&batch.clock, &[]);
    let recipients: Vec<NodeId> = sent(&fixture.outputs()).into_iter().map(|(to, _)| to).collect();
    assert_eq!(recipients, [HOME, NEIGHBOR]);
}

#[test]
fn compares_digests_only_at_their_position() {
    let mut fixture = Fixture::new();
    let at = |n| Clock::from_iter([(OWN, n)]);
    let ack = |n, byte| Message::Ack { published: at(n), digests: vec![(GroupId(2), [byte; 32])] };
    fixture.replica.committed(NOW, frame(OWN, 0, 3), true);
    fixture.replica.published(&at(2), &[(GroupId(2), [2; 32])]);
    fixture.replica.published(&at(1), &[(GroupId(2), [1; 32])]);
    assert!(
        alarms(&fixture.receive(HOME, ack(2, 2))).is_empty(),
        "an older step was reported late"
    );
    fixture.replica.published(&at(3), &[]);
    assert!(
        alarms(&fixture.receive(HOME, ack(3, 3))).is_empty(),
        "a step was reported without a digest"
    );
}

#[test]
fn reports_mismatch_once_per_position() {
    let mut fixture = Fixture::new();
    fixture.replica.committed(NOW, frame(OWN, 0, 1), true);
    let at = |n| Clock::from_iter([(OWN, n)]);
    fixture.replica.published(&at(1), &[(GroupId(2), [1; 32])]);
    fixture.outputs();
    let ack = |n, byte| Message::Ack { published: at(n), digests: vec![(GroupId(2), [byte; 32])] };
    let alarm = Alarm::DigestMismatch { peer: HOME, group: GroupId(2) };
    assert_eq!(
        alarms(&fixture.receive(HOME, ack(2, 9))),
        [] as [&Alarm; 0],
        "another position may differ"
    );
    assert_eq!(alarms(&fixture.receive(HOME, ack(1, 9))), [&alarm]);
    assert_eq!(alarms(&fixture.receive(HOME, ack(1, 9))), [] as [&Alarm; 0]);
    assert_eq!(alarms(&fixture.receive(NEIGHBOR, ack(1, 1))), [] as [&Alarm; 0]);
}

#[test]
fn ignores_outdated_full_state() {
    let mut fixture = Fixture::new();
    let nonce = nonce(&fixture.receive(HOME, push(FOREIGN, 2, 3)));
    fixture.receive(NEIGHBOR, push(FOREIGN, 0, 2));
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 3, "pushes filled the gap");
    let frame = frame(FOREIGN, 0, 2);
    let (next, replaces) = (Continuation::Done, true);
    let full_state = Message::PullReply { nonce, response_id: 1, frame, cut: 2, next, replaces };
    assert_eq!(fixture.receive(HOME, full_state), []);
}

/// A failing store that returns an empty final page.
struct Broken;

impl Records for Broken {
    fn header(&self, _key: &[u8]) -> Option<crate::Header> {
        None
    }
    fn range(&self, _origin: Origin, after: u64, _limit_bytes: usize) -> RangePage {
        RangePage { upto: after, ..RangePage::default() }
    }
    fn floor(&self, _origin: Origin) -> u64 {
        0
    }
}

#[test]
fn unreadable_store_sends_no_page() {
    let mut fixture = Fixture::new();
    fixture.replica.committed(NOW, frame(OWN, 0, 3), false);
    fixture.replica.published(&Clock::from_iter([(OWN, 3)]), &[]);
    fixture.outputs();
    let pull = Message::Pull { origin: OWN, after: 0, base: 0, nonce: 1, page_bytes: 256 << 10 };
    fixture.replica.receive(NOW, HOME, pull.clone(), &Broken);
    assert_eq!(fixture.outputs(), []);
    (1..=3).for_each(|s| fixture.store.write(&record(OWN, s)));
    fixture.store.clock.advance(OWN, 3);
    assert_eq!(sent(&fixture.receive(HOME, pull)).len(), 1);
}

/// The peer is ahead of this node's published position, and an unreadable store cannot determine
/// whether more records follow.
#[test]
fn unreadable_store_sends_no_page_to_peer_ahead() {
    struct Unreadable;
    impl Records for Unreadable {
        fn header(&self, _key: &[u8]) -> Option<crate::Header> {
            None
        }
        fn range(&self, _origin: Origin, after: u64, _limit_bytes: usize) -> RangePage {
            RangePage { upto: after, more: true, ..RangePage::default() }
        }
        fn floor(&self, _origin: Origin) -> u64 {
            0
        }
    }
    let mut fixture = Fixture::new();
    fixture.replica.committed(NOW, frame(OWN, 0, 3), false);
    fixture.replica.published(&Clock::from_iter([(OWN, 3)]), &[]);
    fixture.outputs();
    for after in [3, 5] {
        let pull =
            Message::Pull { origin: OWN, after, base: after, nonce: 1, page_bytes: 256 << 10 };
        fixture.replica.receive(NOW, HOME, pull, &Unreadable);
        assert_eq!(fixture.outputs(), [], "after {after}");
    }
}

#[test]
fn does_not_serve_records_ahead_of_clock() {
    let mut fixture = Fixture::new();
    (1..=2).for_each(|s| fixture.store.write(&record(FOREIGN, s)));
    fixture.store.clock.advance(FOREIGN, 1);
    let pull =
        Message::Pull { origin: FOREIGN, after: 0, base: 0, nonce: 1, page_bytes: 256 << 10 };
    fixture.replica =
        Replica::new(ReplicaConfig::new(NodeId(2), region("b")), fixture.store.clock.clone(), 8);
    let outputs = fixture.receive(HOME, pull);
    let complete = |m: &Message| matches!(m, Message::PullReply { frame, .. } if frame.upto > 1);
    assert!(!sent(&outputs).iter().any(|(_, m)| complete(m)), "{outputs:?}");
}

#[test]
fn cut_includes_records_that_are_not_durable() {
    let mut fixture = Fixture::new();
    (1..=2).for_each(|s| fixture.store.write(&record(FOREIGN, s)));
    fixture.store.clock.advance(FOREIGN, 2);
    fixture.replica =
        Replica::new(ReplicaConfig::new(NodeId(2), region("b")), fixture.store.clock.clone(), 8);
    for upto in 3..=8 {
        let _merged = fixture.receive(HOME, push(FOREIGN, upto - 1, upto));
        fixture.store.write(&record(FOREIGN, upto));
    }
    fixture.store.clock.advance(FOREIGN, 8);
    let pull =
        Message::Pull { origin: FOREIGN, after: 0, base: 0, nonce: 1, page_bytes: 256 << 10 };
    let outputs = fixture.receive(HOME, pull);
    let cuts = sent(&outputs).into_iter().filter_map(|(_, message)| match message {
        Message::PullReply { frame, cut, .. } => Some((frame.upto, *cut)),
        _ => None,
    });
    // None of it is published, because it was never reported as durable.
    assert_eq!(cuts.collect::<Vec<_>>(), [(3, 8), (6, 8), (8, 8)]);
}

#[test]
fn response_stops_if_needed_tombstone_was_collected() {
    let mut fixture = Fixture::new();
    (1..=5).for_each(|s| fixture.store.write(&record(FOREIGN, s)));
    fixture.store.clock.advance(FOREIGN, 5);
    fixture.replica =
        Replica::new(ReplicaConfig::new(NodeId(2), region("b")), fixture.store.clock.clone(), 8);
    let pull =
        Message::Pull { origin: FOREIGN, after: 0, base: 2, nonce: 1, page_bytes: 256 << 10 };
    fixture.replica.receive(NOW, HOME, pull, &fixture.store);
    let outputs: Vec<_> = core::iter::from_fn(|| fixture.replica.poll()).collect();
    let [first, Output::ContinueResponse(rest)] = outputs.as_slice() else { panic!("{outputs:?}") };
    let page = |output: &Output| match output {
        Output::Send {
            message: Message::PullReply { response_id: response, frame, next, .. },
            ..
        } => Some((*response, frame.after, frame.upto, *next)),
        _ => None,
    };
    let (number, _, upto, next) = page(first).unwrap();
    assert_eq!((upto, next), (3, Continuation::Follows));
    fixture.replica.send_next_page(*rest, &fixture.store);
    let last = fixture.outputs();
    let pages: Vec<_> = last.iter().filter_map(page).collect();
    assert_eq!(pages, [(number, 3, 5, Continuation::Done)]);
    // The first page covers tombstones up to 3, but not later ones.
    fixture.store.collect(FOREIGN, 3);
    fixture.replica.send_next_page(*rest, &fixture.store);
    assert_eq!(fixture.outputs().len(), 1);
    fixture.store.collect(FOREIGN, 4);
    fixture.replica.send_next_page(*rest, &fixture.store);
    assert_eq!(fixture.outputs(), []);
}

/// This node's local log.
const LOCAL_LOG: Origin = Origin::Node { node: NodeId(2), incarnation: 5 };

#[test]
fn enforces_generation_boundaries() {
    let next = Origin::Group { group: GroupId(1), generation: 1 };
    let mut fixture = Fixture::new();
    assert_eq!(merges(&fixture.receive(HOME, push(FOREIGN, 0, 3))).len(), 1);
    fixture.replica.set_ended([(GroupId(1), vec![5])].into());

    assert_eq!(fixture.receive(HOME, push(FOREIGN, 3, 6)), [], "the frame extends past the end");
    assert_eq!(
        fixture.receive(HOME, push(next, 0, 6)),
        [],
        "the previous generation is incomplete"
    );
    let ahead = Clock::from_iter([(FOREIGN, 9), (next, 6)]);
    let digest = Message::Digest {
        merged: ahead,
        published: Clock::default(),
        digests: vec![],
        exchange: Box::default(),
    };
    let outputs = fixture.receive(HOME, digest.clone());
    let nonce = nonce(&outputs);
    assert_eq!(
        merges(&fixture.receive(HOME, reply(nonce, 3, 9))).len(),
        0,
        "discarded writes are rejected"
    );
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 3);

    assert_eq!(merges(&fixture.receive(HOME, push(FOREIGN, 3, 5))).len(), 1);
    assert_eq!(
        merges(&fixture.receive(HOME, push(next, 0, 6))).len(),
        1,
        "the previous generation is complete"
    );
    assert_eq!(fixture.receive(HOME, digest), [], "nothing more is pulled");
    assert_eq!(fixture.replica.merged_clock(), &Clock::from_iter([(FOREIGN, 5), (next, 6)]));
}
