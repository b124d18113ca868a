//! Tests of message encoding and decoding.

use core::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::{Dot, Echo, Probe, Record, Stamp};

#[test]
fn messages_round_trip() {
    let origin = Origin::Group { group: GroupId(3), generation: 1 };
    let clock = Clock::from_iter([(origin, 9)]);
    let record = Record {
        key: "k".into(),
        value: None,
        stamp: Stamp { epoch: 1, revision: 8 },
        dot: Dot { origin, sequence: 8 },
    };
    let frame = Frame {
        origin,
        after: 7,
        upto: 9,
        records: vec![record],
        trace: Some("t".into()),
        proof: Some("p".into()),
    };
    let digests = vec![(GroupId(3), [7; 32])];
    for message in [
        Message::Push { frame: frame.clone(), hops: 1 },
        Message::Digest {
            merged: clock.clone(),
            published: clock.clone(),
            digests: digests.clone(),
            exchange: Box::new(Exchange {
                probe: Some(Probe { nonce: 4, groups: vec![GroupId(1), GroupId(0)] }),
                echo: Some(Echo {
                    nonce: 4,
                    positions: vec![(origin, 3)],
                    queued: Duration::from_millis(7),
                }),
                wants_reports_after: Some(0),
                reports_version: Some(2),
                wants_reply: true,
                local_hash: Some([9; 16]),
                is_abbreviated: true,
                reports: vec![crate::PeerReport {
                    node: crate::NodeId(4),
                    is_heard: true,
                    behind: vec![(origin, 0)],
                    omits_local: true,
                }],
            }),
        },
        Message::Pull { origin, after: 3, base: 5, nonce: 6, page_bytes: 7 },
        Message::PullReply {
            nonce: 7,
            response_id: 8,
            frame: frame.clone(),
            cut: 9,
            next: Continuation::OnRequest,
            replaces: true,
        },
        Message::PullReply {
            nonce: 7,
            response_id: 8,
            frame,
            cut: 0,
            next: Continuation::Follows,
            replaces: false,
        },
        Message::Ack { published: clock, digests },
    ] {
        assert_eq!(Message::decode(message.encode()).unwrap(), message);
    }
}

proptest! {
    #[test]
    fn hostile_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Message::decode(bytes.into());
    }
}
