//! Arbitrary messages from members must not cause a panic, rewind a clock or publish unmerged data.

use core::time::Duration;
use std::collections::BTreeMap;

use proptest::prelude::*;

use super::memory::MemoryStore;
use crate::{
    Clock, Continuation, Dot, Echo, Exchange, Frame, GroupId, Member, Message, NodeId, Origin,
    Output, PeerReport, Probe, Record, RegionName, Replica, ReplicaConfig, Stamp,
};

/// Uses few origins and small numbers so that messages interact, plus huge numbers to test
/// overflow.
fn origin() -> impl Strategy<Value = Origin> {
    let group = (0..3u32, 0..2u32)
        .prop_map(|(group, generation)| Origin::Group { group: GroupId(group), generation });
    let node = (0..4u64).prop_map(|node| Origin::Node { node: NodeId(node), incarnation: 0 });
    prop_oneof![3 => group, 1 => node]
}

fn sequence() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0..12u64, 1 => Just(u64::MAX), 1 => any::<u64>()]
}

fn clock() -> impl Strategy<Value = Clock> {
    prop::collection::vec((origin(), sequence()), 0..4).prop_map(Clock::from_iter)
}

fn frame() -> impl Strategy<Value = Frame> {
    (origin(), sequence(), sequence(), prop::collection::vec((0..5u8, sequence()), 0..4)).prop_map(
        |(origin, a, b, records)| {
            let (after, upto) = (a.min(b), a.max(b));
            let record = |(key, revision)| Record {
                key: vec![key].into(),
                value: Some(vec![key].into()),
                stamp: Stamp { epoch: 0, revision },
                dot: Dot { origin, sequence: revision },
            };
            let inside = |r: &Record| r.dot.sequence > after && r.dot.sequence <= upto;
            let records = records.into_iter().map(record).filter(inside).collect();
            Frame { origin, after, upto, records, trace: None, proof: None }
        },
    )
}

fn continuation() -> impl Strategy<Value = Continuation> {
    prop_oneof![
        Just(Continuation::Done),
        Just(Continuation::Follows),
        Just(Continuation::OnRequest)
    ]
}

fn digests() -> impl Strategy<Value = Vec<(GroupId, [u8; 32])>> {
    prop::collection::vec((0..3u32, 0..2u8).prop_map(|(g, d)| (GroupId(g), [d; 32])), 0..3)
}

fn exchange() -> impl Strategy<Value = Exchange> {
    let groups = prop::collection::vec((0..4u32).prop_map(GroupId), 0..3);
    let positions = || prop::collection::vec((origin(), sequence()), 0..3);
    let probe = (sequence(), groups).prop_map(|(nonce, groups)| Probe { nonce, groups });
    let echo = (sequence(), positions(), any::<u64>().prop_map(Duration::from_micros))
        .prop_map(|(nonce, positions, queued)| Echo { nonce, positions, queued });
    let report = (0..5u64, any::<[bool; 2]>(), positions()).prop_map(
        |(node, [is_heard, omits_local], behind)| PeerReport {
            node: NodeId(node),
            is_heard,
            behind,
            omits_local,
        },
    );
    let version = || prop::option::of(sequence());
    let requests = (any::<bool>(), prop::option::of(probe), version());
    let responses = (prop::option::of(echo), version(), prop::collection::vec(report, 0..3));
    (requests, responses, any::<Option<[u8; 16]>>(), any::<bool>()).prop_map(
        |(requests, responses, local_hash, is_abbreviated)| Exchange {
            wants_reply: requests.0,
            probe: requests.1,
            wants_reports_after: requests.2,
            echo: responses.0,
            reports_version: responses.1,
            reports: responses.2,
            local_hash,
            is_abbreviated,
        },
    )
}

fn message() -> impl Strategy<Value = Message> {
    prop_oneof![
        (frame(), 0..3u32).prop_map(|(frame, hops)| Message::Push { frame, hops }),
        (clock(), clock(), digests(), exchange()).prop_map(
            |(merged, published, digests, exchange)| Message::Digest {
                merged,
                published,
                digests,
                exchange: Box::new(exchange),
            }
        ),
        (origin(), sequence(), sequence(), sequence(), any::<u32>()).prop_map(
            |(origin, after, base, nonce, page_bytes)| Message::Pull {
                origin,
                after,
                base,
                nonce,
                page_bytes
            }
        ),
        (frame(), sequence(), continuation(), any::<bool>()).prop_map(
            |(frame, cut, next, replaces)| Message::PullReply {
                nonce: 0,
                response_id: 0,
                frame,
                cut,
                next,
                replaces
            }
        ),
        (clock(), digests()).prop_map(|(published, digests)| Message::Ack { published, digests }),
    ]
}

fn machine() -> Replica {
    let region = RegionName::new("a").unwrap();
    let mut replica =
        Replica::new(ReplicaConfig::new(NodeId(1), region.clone()), Clock::default(), 1);
    replica.set_members((1..=3).map(|n| Member {
        node: NodeId(n),
        region: region.clone(),
        voter_of: if n == 1 { vec![GroupId(1)] } else { vec![GroupId::DIRECTORY, GroupId(2)] },
    }));
    replica.set_own_groups([GroupId(1)]);
    replica
}

/// Gives a pull reply the nonce of the latest request, so that it is not ignored.
fn with_matching_nonce(nonces: &BTreeMap<Origin, u64>, mut message: Message) -> Message {
    if let Message::PullReply { nonce, frame, .. } = &mut message {
        *nonce = nonces.get(&frame.origin).copied().unwrap_or_default();
    }
    message
}

proptest! {
    #[test]
    fn arbitrary_messages_preserve_invariants(
        messages in prop::collection::vec((2..5u64, message(), 0..700u64), 1..60),
    ) {
        let (mut replica, mut store, mut now) = (machine(), MemoryStore::default(), Duration::ZERO);
        let mut nonces = BTreeMap::new();
        for (from, message, pause) in messages {
            now += Duration::from_millis(pause);
            let message = with_matching_nonce(&nonces, message);
            let before = (replica.merged_clock().clone(), replica.published_clock().clone());
            replica.receive(now, NodeId(from), message, &store);
            replica.tick(now);
            while let Some(output) = replica.poll() {
                if let Output::Send { message: Message::Pull { origin, nonce, .. }, .. } = &output {
                    nonces.insert(*origin, *nonce);
                }
                if let Output::Merge(batch) = output {
                    prop_assert!(batch.clock.iter().all(|(o, _)| o.group() != Some(GroupId(1))));
                    store.merge(&batch);
                    replica.persisted(batch.id);
                    if batch.publish {
                        replica.published(&store.clock.clone(), &[]);
                    }
                }
            }
            prop_assert!(replica.merged_clock().covers_clock(&before.0));
            prop_assert!(replica.published_clock().covers_clock(&before.1));
            prop_assert!(replica.merged_clock().covers_clock(replica.published_clock()));
        }
    }

    #[test]
    fn tampered_bytes_decode_safely(
        message in message(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut in any::<prop::sample::Index>(),
    ) {
        let bytes = message.encode();
        prop_assert_eq!(Message::decode(bytes.clone()), Ok(message));
        let mut tampered = bytes.to_vec();
        for (index, byte) in changes {
            if !tampered.is_empty() {
                let index = index.index(tampered.len());
                tampered[index] = byte;
            }
        }
        tampered.truncate(cut.index(tampered.len() + 1));
        // Anything that decodes also round-trips.
        if let Ok(decoded) = Message::decode(tampered.into()) {
            prop_assert_eq!(Message::decode(decoded.encode()), Ok(decoded));
        }
    }
}
