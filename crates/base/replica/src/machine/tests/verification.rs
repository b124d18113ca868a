//! Tests of catch-up verification and of which peers are trusted.

use core::time::Duration;

use super::{
    memory::MemoryStore,
    rules::{FOREIGN, Fixture, HOME, NEIGHBOR, alarms, frame, merges, nonce, record, reply, sent},
};
use crate::{
    Alarm, CaughtUp, Clock, Dot, Message, NodeId, Origin, Output, Proof, RangePage, Records,
};

/// A store that returns a fixed proof.
struct Source(MemoryStore, Proof);

impl Records for Source {
    fn header(&self, key: &[u8]) -> Option<crate::Header> {
        self.0.header(key)
    }
    fn range(&self, origin: Origin, after: u64, limit_bytes: usize) -> RangePage {
        self.0.range(origin, after, limit_bytes)
    }
    fn floor(&self, origin: Origin) -> u64 {
        self.0.floor(origin)
    }
    fn proof(&self, _origin: Origin, _position: u64) -> Proof {
        self.1.clone()
    }
}

fn ahead(upto: u64) -> Message {
    let merged = Clock::from_iter([(FOREIGN, upto)]);
    Message::Digest {
        merged,
        published: Clock::default(),
        digests: vec![],
        exchange: Box::default(),
    }
}

/// Builds a pull reply with a proof.
fn reply_with_proof(nonce: u64, upto: u64) -> Message {
    let mut page = reply(nonce, 0, upto);
    if let Message::PullReply { frame, .. } = &mut page {
        frame.proof = Some("proof".into());
    }
    page
}

fn check(outputs: &[Output]) -> CaughtUp {
    let [Output::Check(state)] = outputs else { panic!("expected a check: {outputs:?}") };
    state.clone()
}

#[test]
fn merges_catch_up_after_verification() {
    let mut fixture = Fixture::new();
    let nonce = nonce(&fixture.receive(HOME, ahead(3)));
    let state = check(&fixture.receive(HOME, reply_with_proof(nonce, 3)));
    assert_eq!((state.from, state.origin, state.upto, state.writes.len()), (HOME, FOREIGN, 3, 3));
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 0, "nothing is merged yet");
    fixture.replica.checked(fixture.now, state, true, &fixture.store);
    let outputs = fixture.outputs();
    let [batch] = merges(&outputs)[..] else { panic!("expected exactly one batch") };
    assert_eq!((batch.writes.len(), batch.clock.get(FOREIGN)), (3, 3));
    assert_eq!(batch.proof, Some("proof".into()), "the proof is stored for relaying");
}

#[test]
fn forged_state_switches_source() {
    let mut fixture = Fixture::new();
    let nonce = nonce(&fixture.receive(NEIGHBOR, ahead(3)));
    assert_eq!(sent(&fixture.receive(HOME, ahead(3))), [], "the first pull is still in progress");
    let state = check(&fixture.receive(NEIGHBOR, reply_with_proof(nonce, 3)));
    fixture.replica.checked(fixture.now, state, false, &fixture.store);
    let outputs = fixture.outputs();
    assert!(merges(&outputs).is_empty());
    let [Alarm::Forged { from: NEIGHBOR, dot, .. }] = alarms(&outputs)[..] else {
        panic!("expected an alarm: {outputs:?}")
    };
    assert_eq!(*dot, Dot { origin: FOREIGN, sequence: 3 });
    let [(HOME, Message::Pull { .. })] = sent(&outputs)[..] else { panic!("{outputs:?}") };
    assert_eq!(fixture.replica.counters().forged, 1);
}

#[test]
fn tries_each_failing_source_once() {
    let mut fixture = Fixture::new();
    let mut pull = fixture.receive(NEIGHBOR, ahead(3));
    let _known = fixture.receive(HOME, ahead(3));
    for source in [NEIGHBOR, HOME] {
        let state = check(&fixture.receive(source, reply_with_proof(nonce(&pull), 3)));
        fixture.replica.checked(fixture.now, state, false, &fixture.store);
        pull = fixture.outputs();
    }
    assert_eq!(sent(&pull), [], "both have just failed");
    let again = fixture.receive(NEIGHBOR, ahead(3));
    assert!(matches!(sent(&again)[..], [(NEIGHBOR, Message::Pull { .. })]), "{again:?}");
}

#[test]
fn catch_up_that_keeps_failing_is_no_progress() {
    let mut fixture = Fixture::strict();
    let mut attempt = |upto, is_genuine| {
        fixture.tick(Duration::from_secs(2));
        let nonce = nonce(&fixture.receive(HOME, ahead(upto)));
        let at = fixture.now + Duration::from_millis(1);
        fixture.replica.transferred(|_| Some(at));
        let is_advancing = fixture.replica.advancing_groups().count() == 1;
        let state = check(&fixture.receive(HOME, reply_with_proof(nonce, upto)));
        fixture.replica.checked(fixture.now, state, is_genuine, &fixture.store);
        fixture.outputs();
        is_advancing
    };
    // The source's position moves on in the meantime.
    let reported = [1, 2, 3, 4, 5].map(|upto| attempt(upto, false));
    assert_eq!(reported, [true, true, true, false, false]);
    assert!(!attempt(6, true));

    fixture.receive(HOME, ahead(7));
    let at = fixture.now + Duration::from_millis(1);
    fixture.replica.transferred(|_| Some(at));
    assert_eq!(fixture.replica.advancing_groups().count(), 1, "a success resets the count");
}

#[test]
fn push_does_not_publish_spilled_records() {
    let mut fixture = Fixture::new();
    let nonce = nonce(&fixture.receive(HOME, ahead(9)));
    let mut large = frame(FOREIGN, 0, 5);
    let value = bytes::Bytes::from(vec![0; 64 << 20]);
    large.records.iter_mut().for_each(|record| record.value = Some(value.clone()));
    let next = crate::Continuation::Follows;
    let page =
        Message::PullReply { nonce, response_id: 1, frame: large, cut: 9, next, replaces: false };
    assert!(matches!(merges(&fixture.receive(HOME, page))[..], [batch] if !batch.publish));
    for (after, upto) in [(0, 1), (9, 10)] {
        let push = Message::Push { frame: frame(FOREIGN, after, upto), hops: 1 };
        assert_eq!(
            merges(&fixture.receive(NEIGHBOR, push)).len(),
            0,
            "the push waits for the catch-up"
        );
    }
    let _end = fixture.receive(HOME, reply(nonce, 5, 9));
    assert_eq!(fixture.replica.merged_clock().get(FOREIGN), 10);
}

#[test]
fn drops_catch_up_past_generation_end() {
    let mut fixture = Fixture::new();
    let nonce = nonce(&fixture.receive(HOME, ahead(3)));
    let state = check(&fixture.receive(HOME, reply_with_proof(nonce, 3)));
    fixture.replica.set_ended([(FOREIGN.group().unwrap(), vec![2])].into());
    fixture.replica.checked(fixture.now, state, true, &fixture.store);
    assert_eq!(merges(&fixture.outputs()).len(), 0);
}

#[test]
fn rejected_message_switches_source() {
    let mut fixture = Fixture::new();
    let _pull = fixture.receive(NEIGHBOR, ahead(3));
    let _known = fixture.receive(HOME, ahead(3));
    let dot = Dot { origin: FOREIGN, sequence: 3 };
    fixture.replica.rejected(fixture.now, NEIGHBOR, dot, None);
    let outputs = fixture.outputs();
    assert!(alarms(&outputs).is_empty(), "an unknown key is not a forgery");
    let [(HOME, Message::Pull { .. })] = sent(&outputs)[..] else { panic!("{outputs:?}") };
    fixture.replica.rejected(fixture.now, NEIGHBOR, dot, Some("why".to_owned()));
    assert_eq!(sent(&fixture.outputs()), [], "a pull from the voter is in progress");
    let counters = fixture.replica.counters();
    assert_eq!((counters.unverified, counters.forged), (1, 1));
}

#[test]
fn does_not_serve_without_proof() {
    for (proof, pages) in
        [(Proof::Missing, 0), (Proof::NotRequired, 1), (Proof::Present("p".into()), 1)]
    {
        let mut fixture = Fixture::new();
        let _merged = fixture.receive(HOME, Message::Push { frame: frame(FOREIGN, 0, 2), hops: 1 });
        let mut store = MemoryStore::default();
        (1..=2).for_each(|s| store.write(&record(FOREIGN, s)));
        store.clock.advance(FOREIGN, 2);
        let source = Source(store, proof.clone());
        let pull =
            Message::Pull { origin: FOREIGN, after: 0, base: 0, nonce: 1, page_bytes: 256 << 10 };
        fixture.replica.receive(fixture.now, NEIGHBOR, pull, &source);
        let outputs = fixture.outputs();
        let replies = sent(&outputs);
        assert_eq!(replies.len(), pages, "{proof:?}");
        for (_, reply) in replies {
            let Message::PullReply { frame, .. } = reply else { panic!("no reply") };
            assert_eq!(frame.proof.is_some(), matches!(proof, Proof::Present(_)));
        }
    }
}

#[test]
fn only_voters_may_declare_other_logs_complete() {
    let mut fixture = Fixture::strict();
    let writer = Origin::Node { node: NodeId(9), incarnation: 1 };
    let (records, trace, proof) = (vec![], None, None);
    let empty = crate::Frame { origin: writer, after: 0, upto: 1_000, records, trace, proof };
    let push = Message::Push { frame: empty, hops: 1 };
    assert_eq!(fixture.receive(NEIGHBOR, push.clone()), [], "the sender is not a directory voter");
    assert_eq!(fixture.replica.merged_clock().get(writer), 0);
    assert_eq!(merges(&fixture.receive(HOME, push)).len(), 1, "a voter is trusted");
    assert_eq!(fixture.replica.merged_clock().get(writer), 1_000);
}
