//! Golden tests for the encoding of tokens and of the messages for followers.

use std::path::Path;

use tidegate_golden::{Format, check, unlisted_messages};

use crate::{
    follower::{
        AuditSelector, Cursor, NodeSettings,
        cursor::Position,
        membership::{Level, MembershipOutline},
        profile::Profile,
    },
    token::{PositionV1, TokenV1},
    watch::token::{WatchPositionV1, WatchTokenV1},
};

#[test]
fn golden_messages_round_trip() {
    let forms = [
        Format::message::<TokenV1>(),
        Format::message::<PositionV1>(),
        Format::message::<WatchTokenV1>(),
        Format::message::<WatchPositionV1>(),
        Format::message::<Cursor>(),
        Format::message::<Position>(),
        Format::message::<Profile>(),
        Format::message::<NodeSettings>(),
        Format::message::<AuditSelector>(),
        Format::message::<MembershipOutline>(),
        Format::message::<Level>(),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    let (tokens, followers) = forms.split_at(4);
    assert_eq!(check(&dir.join("testdata/golden/tokens.txt"), tokens), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/followers.txt"), followers), [""; 0]);
}
