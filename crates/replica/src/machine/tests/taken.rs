//! The neighbour was taken: it can't make clocks grow, hold a pull, or make this node start over.

use core::time::Duration;

use super::rules::{FOREIGN, HOME, NEIGHBOUR, Rig, alarms, frame, merges, nonce, push, sent};
use crate::{Alarm, Clock, Continuation, Frame, INCARNATIONS_MAX, Message, NodeId, Origin};

fn taken(incarnation: u32) -> Origin {
    Origin::Node { node: NEIGHBOUR, incarnation }
}

fn ahead(origin: Origin) -> Message {
    let clock = Clock::from_iter([(origin, 9)]);
    Message::Digest { merged: clock.clone(), published: clock, digests: vec![] }
}

fn page(nonce: u64, frame: Frame, next: Continuation) -> Message {
    Message::PullReply { nonce, answer: 1, cut: frame.upto, frame, next, replaces: false }
}

#[test]
fn a_successor_displaces_the_oldest_incarnation_once_a_minute() {
    let mut rig = Rig::strict();
    let kept = |rig: &Rig| rig.replica.merged_clock().iter().map(|(o, _)| o).collect::<Vec<_>>();
    rig.tick(Duration::ZERO);
    for incarnation in 1..=10_000 {
        rig.hear(NEIGHBOUR, push(taken(incarnation), 0, 1));
        rig.hear(NEIGHBOUR, ahead(taken(incarnation)));
    }
    assert_eq!(kept(&rig), [2, 3, 4, 5].map(taken));
    assert_eq!(rig.replica.peer_clock(NEIGHBOUR).unwrap().iter().count(), INCARNATIONS_MAX);
    rig.tick(Duration::from_mins(1));
    for incarnation in [1, 70, 80] {
        rig.hear(NEIGHBOUR, push(taken(incarnation), 0, 1));
    }
    assert_eq!(kept(&rig), [3, 4, 5, 70].map(taken));
    rig.replica.retire(|node| node == NEIGHBOUR);
    assert_eq!(kept(&rig), []);
}

#[test]
fn a_voter_takes_over_from_a_source_that_never_ends() {
    let mut rig = Rig::strict();
    let mut asked = nonce(&rig.hear(NEIGHBOUR, ahead(FOREIGN)));
    for _ in 0..10 {
        assert_eq!(sent(&rig.hear(HOME, ahead(FOREIGN))), []);
        rig.tick(Duration::from_millis(500));
        asked = nonce(&rig.hear(NEIGHBOUR, page(asked, frame(FOREIGN, 0, 0), Continuation::Ask)));
    }
    assert!(matches!(sent(&rig.hear(HOME, ahead(FOREIGN)))[..], [(HOME, Message::Pull { .. })]));
}

#[test]
fn only_a_voter_s_pages_reach_the_store_before_their_proof() {
    for (source, batches) in [(NEIGHBOUR, 0), (HOME, 1)] {
        let mut rig = Rig::strict();
        let asked = nonce(&rig.hear(source, ahead(FOREIGN)));
        let (mut huge, value) = (frame(FOREIGN, 0, 200), bytes::Bytes::from(vec![7; 2 << 20]));
        for record in &mut huge.records {
            record.value = Some(value.clone());
        }
        assert_eq!(
            merges(&rig.hear(source, page(asked, huge, Continuation::Follows))).len(),
            batches
        );
    }
}

#[test]
fn a_claim_of_lost_writes_must_show_one() {
    let mut rig = Rig::strict();
    rig.replica.write_as(7);
    let own = Origin::Node { node: NodeId(2), incarnation: 7 };
    let claimed = rig.hear(NEIGHBOUR, ahead(own));
    assert!(alarms(&claimed).is_empty());
    let shown = rig.hear(NEIGHBOUR, page(nonce(&claimed), frame(own, 0, 1), Continuation::Done));
    assert!(matches!(alarms(&shown)[..], [Alarm::Forgotten { .. }]));
}
