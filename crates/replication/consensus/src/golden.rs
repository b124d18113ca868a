//! Golden tests for the encoding of Raft messages and rows.

use std::path::Path;

use bytes::Bytes;
use tidegate_golden::{Format, check, unlisted_messages};

use crate::{history, row, wire};

#[test]
fn golden_messages_and_rows_round_trip() {
    let row = row::encode(&wire::NodeSetProto { nodes: vec![1, 2, 300] });
    let rewrite = |bytes: &[u8]| {
        let row: wire::NodeSetProto = row::decode(&Bytes::copy_from_slice(bytes)).ok()?;
        Some(row::encode(&row).into())
    };
    let forms = [
        Format::message::<wire::LogIdProto>(),
        Format::message::<wire::VoteProto>(),
        Format::message::<wire::NodeSetProto>(),
        Format::message::<wire::MembershipProto>(),
        Format::message::<wire::EntryProto>(),
        Format::message::<wire::AppendProto>(),
        Format::message::<wire::AppendReplyProto>(),
        Format::message::<wire::VoteRequestProto>(),
        Format::message::<wire::VoteReplyProto>(),
        Format::message::<wire::SnapshotProto>(),
        Format::message::<wire::TransferProto>(),
        Format::message::<wire::TransferReplyProto>(),
        Format::message::<wire::FlushedProto>(),
        Format::message::<wire::AppliedProto>(),
        Format::message::<crate::LogIdentity>(),
        Format::message::<history::Epoch>(),
        Format::message::<history::History>(),
        Format::bytes("Row", [row.into()], rewrite),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/raft.txt"), &forms), [""; 0]);
}
