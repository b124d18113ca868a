//! Golden bytes of the gossip protocol.

use std::path::Path;

use prost::Message as _;
use tidegate_golden::{Format, check, unlisted_messages};

use crate::{GroupId, Message, Origin, message::wire};

#[test]
fn golden_messages_round_trip() {
    // Derive a message of each valid kind from one that has every field set.
    let origin = Origin::Group { group: GroupId(3), generation: 1 };
    let position = wire::Position { origin: origin.to_bytes().to_vec().into(), sequence: 9 };
    let digest = wire::GroupDigest { group: 3, digest: vec![7; 32].into() };
    let record = |value: Option<&'static [u8]>| wire::Record {
        key: "key".into(),
        value: value.map(Into::into),
        epoch: 1,
        revision: 2,
        sequence: 8,
    };
    let frame = wire::Frame {
        origin: position.origin.clone(),
        after: 7,
        upto: 9,
        records: vec![record(Some(b"value")), record(None)],
        trace: Some("trace".to_owned()),
        proof: Some("proof".into()),
    };
    let kinds = (0..=u32::from(u8::MAX)).filter_map(|kind| {
        let message = wire::Message {
            kind,
            frame: Some(frame.clone()),
            hops: 1,
            merged: vec![position.clone()],
            published: vec![position.clone()],
            digests: vec![digest.clone()],
            next: 2,
            replaces: true,
            nonce: 4,
            base: 5,
            response_id: 6,
            page_bytes: 7,
            exchange: None,
        };
        let message = Message::decode(message.encode_to_vec().into()).ok()?;
        Some(message.encode().into())
    });
    let rewrite = |bytes: &[u8]| {
        let message = Message::decode(bytes.to_vec().into()).ok()?;
        Some(message.encode().into())
    };
    let forms = [
        Format::bytes("Kind", kinds, rewrite),
        Format::message::<wire::Position>(),
        Format::message::<wire::GroupDigest>(),
        Format::message::<wire::Record>(),
        Format::message::<wire::Frame>(),
        Format::message::<wire::PeerReport>(),
        Format::message::<wire::Probe>(),
        Format::message::<wire::Echo>(),
        Format::message::<wire::Exchange>(),
        Format::message::<wire::Message>(),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/gossip.txt"), &forms), [""; 0]);
}
