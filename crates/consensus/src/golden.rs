//! Golden bytes of Raft's messages and rows.

use std::path::Path;

use bytes::Bytes;
use tidegate_golden::{Form, check, unlisted};

use crate::{history, row, wire};

#[test]
fn golden_messages_and_rows_are_read_and_written_unchanged() {
    let row = row::seal(&wire::NodeSetW { nodes: vec![1, 2, 300] });
    let rewrite = |bytes: &[u8]| {
        let row: wire::NodeSetW = row::open(&Bytes::copy_from_slice(bytes)).ok()?;
        Some(row::seal(&row).into())
    };
    let forms = [
        Form::message::<wire::LogIdW>(),
        Form::message::<wire::VoteW>(),
        Form::message::<wire::NodeSetW>(),
        Form::message::<wire::MembershipW>(),
        Form::message::<wire::EntryW>(),
        Form::message::<wire::AppendW>(),
        Form::message::<wire::AppendReplyW>(),
        Form::message::<wire::VoteRequestW>(),
        Form::message::<wire::VoteReplyW>(),
        Form::message::<wire::SnapshotW>(),
        Form::message::<wire::TransferW>(),
        Form::message::<wire::TransferReplyW>(),
        Form::message::<wire::FlushedW>(),
        Form::message::<wire::AppliedW>(),
        Form::message::<history::Epoch>(),
        Form::message::<history::History>(),
        Form::bytes("Row", [row.into()], rewrite),
    ];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted(&folder.join("src"), &forms), [""; 0]);
    assert_eq!(check(&folder.join("testdata/golden/raft.txt"), &forms), [""; 0]);
}
