//! Golden bytes of the rows that controllers store, and of the backup format.

use std::path::Path;

use tidegate_golden::{Format, check, unlisted_messages};

use crate::{
    backup,
    rollback_detection::StoredCounters,
    root_recovery::request::{Request, SignedRequest},
    store_status::StatusRow,
};

#[test]
fn golden_rows_and_backups_round_trip() {
    let forms = [
        Format::message::<StatusRow>(),
        Format::message::<StoredCounters>(),
        Format::message::<backup::Frame>(),
        Format::message::<backup::BackupHeader>(),
        Format::message::<backup::Chunk>(),
        Format::message::<backup::AuditBlocks>(),
        Format::message::<backup::AuditCoverage>(),
        Format::message::<backup::End>(),
        Format::message::<Request>(),
        Format::message::<SignedRequest>(),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/controllers.txt"), &forms), [""; 0]);
}
