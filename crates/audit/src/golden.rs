//! Golden bytes of the trail: it is read for a year after it was written.

use std::path::Path;

use tidegate_golden::{Form, check};

use crate::{
    Attribute, Block, Check, Contents, DigestNote, Event, Identity, Pending, PendingRow, SinkStatus,
};

#[test]
fn golden_blocks_are_read_and_written_unchanged() {
    let forms = [
        Form::message::<Block>(),
        Form::message::<Check>(),
        Form::message::<Contents>(),
        Form::message::<DigestNote>(),
        Form::message::<Event>(),
        Form::message::<Identity>(),
        Form::message::<Pending>(),
        Form::message::<PendingRow>(),
        Form::message::<SinkStatus>(),
    ];
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/golden/blocks.txt");
    assert_eq!(check(&file, &forms), [""; 0]);
}

#[test]
fn stored_terms_keep_their_value() {
    assert_eq!(Attribute::Username.term(1, "Ada").cast_unsigned(), 12_163_957_708_260_340_188);
}
