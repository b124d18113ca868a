//! Tests for raising the apply version of an account Raft group.

use super::*;
use crate::record::version::{APPLY_VERSION, TEST_VERSION, TEST_VERSION_PREFIX};

#[test]
fn raising_version_affects_only_later_entries() {
    let mut world = World::new();
    assert_eq!(world.state.version(), 1, "a new Raft group starts at the first version");
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    for version in 2..=APPLY_VERSION {
        let raise = Command::RaiseVersion(RaiseVersion { version });
        world.apply_as(system.clone(), "", raise).unwrap();
    }
    world.root(create_user("before")).unwrap();

    let raise = || Command::RaiseVersion(RaiseVersion { version: TEST_VERSION });
    assert_eq!(kind(world.root(raise())), RejectionKind::AccessDenied);
    world.apply_as(system, "", raise()).unwrap();
    assert_eq!(world.state.version(), TEST_VERSION);
    world.root(create_user("after")).unwrap();

    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    let creator = |name| account.user(name).unwrap().value.created_by.clone();
    assert_eq!(creator("before"), ACCOUNT.to_string());
    assert_eq!(creator("after"), format!("{TEST_VERSION_PREFIX}{ACCOUNT}"));
    world.assert_replay_matches();
}
