//! Golden tests for the audit log's encoding, which must stay readable for a year.

use std::path::Path;

use tidegate_golden::{Format, check};

use crate::{
    Attribute, Block, BlockContents, Check, DigestRecord, Event, Identity, OutboxEvent, OutboxRow,
    SinkStatus,
};

#[test]
fn golden_blocks_round_trip() {
    let forms = [
        Format::message::<Block>(),
        Format::message::<Check>(),
        Format::message::<BlockContents>(),
        Format::message::<DigestRecord>(),
        Format::message::<Event>(),
        Format::message::<Identity>(),
        Format::message::<OutboxEvent>(),
        Format::message::<OutboxRow>(),
        Format::message::<SinkStatus>(),
    ];
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/golden/blocks.txt");
    assert_eq!(check(&file, &forms), [""; 0]);
}

#[test]
fn index_terms_are_stable() {
    assert_eq!(Attribute::Username.term(1, "Ada").cast_unsigned(), 12_163_957_708_260_340_188);
}
