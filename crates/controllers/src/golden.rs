//! Golden bytes of the rows that controllers store, and of the backup format.

use std::path::Path;

use tidegate_golden::{Form, check, unlisted};

use crate::{
    admissions::{Admission, Waiting},
    backup,
    rollback_detection::Remembered,
};

#[test]
fn golden_rows_and_backups_are_read_and_written_unchanged() {
    let forms = [
        Form::message::<Admission>(),
        Form::message::<Waiting>(),
        Form::message::<Remembered>(),
        Form::message::<backup::Frame>(),
        Form::message::<backup::Head>(),
        Form::message::<backup::Chunk>(),
        Form::message::<backup::End>(),
    ];
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted(&folder.join("src"), &forms), [""; 0]);
    assert_eq!(check(&folder.join("testdata/golden/controllers.txt"), &forms), [""; 0]);
}
