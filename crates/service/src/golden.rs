//! Golden tests for the encoding of consistency tokens.

use std::path::Path;

use tidegate_golden::{Format, check, unlisted_messages};

use crate::token::{PositionV1, TokenV1};

#[test]
fn golden_tokens_round_trip() {
    let forms = [Format::message::<TokenV1>(), Format::message::<PositionV1>()];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/tokens.txt"), &forms), [""; 0]);
}
