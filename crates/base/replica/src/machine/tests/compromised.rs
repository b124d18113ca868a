//! A compromised peer cannot grow clocks, stall a pull or force a new incarnation.

use core::time::Duration;

use super::rules::{FOREIGN, Fixture, HOME, NEIGHBOR, alarms, frame, merges, nonce, push, sent};
use crate::{Alarm, Clock, Continuation, Frame, INCARNATIONS_MAX, Message, NodeId, Origin};

fn compromised(incarnation: u32) -> Origin {
    Origin::Node { node: NEIGHBOR, incarnation }
}

fn ahead(origin: Origin) -> Message {
    let clock = Clock::from_iter([(origin, 9)]);
    Message::Digest {
        merged: clock.clone(),
        published: clock,
        digests: vec![],
        exchange: Box::default(),
    }
}

fn page(nonce: u64, frame: Frame, next: Continuation) -> Message {
    Message::PullReply { nonce, response_id: 1, cut: frame.upto, frame, next, replaces: false }
}

#[test]
fn displaces_one_incarnation_per_minute() {
    let mut fixture = Fixture::strict();
    let tracked = |fixture: &Fixture| {
        fixture.replica.merged_clock().iter().map(|(o, _)| o).collect::<Vec<_>>()
    };
    fixture.tick(Duration::ZERO);
    for incarnation in 1..=10_000 {
        fixture.receive(NEIGHBOR, push(compromised(incarnation), 0, 1));
        fixture.receive(NEIGHBOR, ahead(compromised(incarnation)));
    }
    assert_eq!(tracked(&fixture), [2, 3, 4, 5].map(compromised));
    assert_eq!(fixture.replica.peer_clock(NEIGHBOR).unwrap().iter().count(), INCARNATIONS_MAX);
    fixture.tick(Duration::from_mins(1));
    for incarnation in [1, 70, 80] {
        fixture.receive(NEIGHBOR, push(compromised(incarnation), 0, 1));
    }
    assert_eq!(tracked(&fixture), [3, 4, 5, 70].map(compromised));
    fixture.replica.retire(|node| node == NEIGHBOR);
    assert_eq!(tracked(&fixture), []);
}

#[test]
fn voter_takes_over_stalled_pull() {
    let mut fixture = Fixture::strict();
    let mut pull_nonce = nonce(&fixture.receive(NEIGHBOR, ahead(FOREIGN)));
    for _ in 0..10 {
        assert_eq!(sent(&fixture.receive(HOME, ahead(FOREIGN))), []);
        fixture.tick(Duration::from_millis(500));
        pull_nonce = nonce(
            &fixture
                .receive(NEIGHBOR, page(pull_nonce, frame(FOREIGN, 0, 0), Continuation::OnRequest)),
        );
    }
    assert!(matches!(
        sent(&fixture.receive(HOME, ahead(FOREIGN)))[..],
        [(HOME, Message::Pull { .. })]
    ));
}

#[test]
fn spills_unverified_pages_only_from_voters() {
    for (source, batches) in [(NEIGHBOR, 0), (HOME, 1)] {
        let mut fixture = Fixture::strict();
        let pull_nonce = nonce(&fixture.receive(source, ahead(FOREIGN)));
        let (mut huge, value) = (frame(FOREIGN, 0, 200), bytes::Bytes::from(vec![7; 2 << 20]));
        for record in &mut huge.records {
            record.value = Some(value.clone());
        }
        assert_eq!(
            merges(&fixture.receive(source, page(pull_nonce, huge, Continuation::Follows))).len(),
            batches
        );
    }
}

#[test]
fn lost_write_claim_requires_proof() {
    let mut fixture = Fixture::strict();
    fixture.replica.set_incarnation(7);
    let own = Origin::Node { node: NodeId(2), incarnation: 7 };
    let claimed = fixture.receive(NEIGHBOR, ahead(own));
    assert!(alarms(&claimed).is_empty());
    let proven =
        fixture.receive(NEIGHBOR, page(nonce(&claimed), frame(own, 0, 1), Continuation::Done));
    assert!(matches!(alarms(&proven)[..], [Alarm::LostWrite { .. }]));
}
