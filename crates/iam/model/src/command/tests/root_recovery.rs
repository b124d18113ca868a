//! Tests for the recovery of a root user without a waiting period.

use super::*;
use crate::record::sign_in::RootRecovery;

fn caller(kind: u32) -> CallerRef {
    CallerRef { kind, ..CallerRef::default() }
}

fn sign_in(step: SignInStep) -> Command {
    Command::SignIn(Box::new(SignIn { step: Some(step) }))
}

fn recover(requested_at: u64, key_id: &str) -> Command {
    sign_in(SignInStep::RecoverRootOffline(RecoverRootOffline {
        requested_at,
        password: "hash".into(),
        key_id: key_id.into(),
        sealed_secret: vec![1],
    }))
}

fn upgraded() -> World {
    let mut world = World::new();
    let raise = Command::RaiseVersion(RaiseVersion { version: 2 });
    world.apply_as(caller(caller_kind::SYSTEM), "", raise).unwrap();
    world
}

#[test]
fn offline_recovery_replaces_the_credentials_once() {
    let mut world = upgraded();
    let pending = RootRecovery { requested_at: 5, code: vec![1], due: 0 };
    let start = sign_in(SignInStep::StartRecovery(pending));
    world.apply_as(caller(caller_kind::SIGN_IN_ENDPOINT), "", start).unwrap();
    let mut apply = |command| world.apply_as(caller(caller_kind::SYSTEM), "", command);
    assert!(apply(recover(5, "OLDER")).is_err());
    assert!(apply(recover(6, "ROOTKEY")).is_err());
    apply(recover(6, "FIRST")).unwrap();
    apply(recover(7, "SECOND")).unwrap();
    assert!(apply(recover(6, "FIRST")).is_err());

    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    assert_eq!(account.access_keys("").map(|key| &key.id).collect::<Vec<_>>(), ["SECOND"]);
    assert_eq!(account.password("").unwrap().hash, "hash");
    assert!(!account.sign_in_state("").unwrap().recovery.is_open(0));
    world.assert_replay_matches();
}

#[test]
fn offline_recovery_needs_the_cluster_itself_and_version_2() {
    assert!(World::new().apply_as(caller(caller_kind::SYSTEM), "", recover(1, "NEW")).is_err());
    for caller in [caller(caller_kind::SIGN_IN_ENDPOINT), root()] {
        let result = upgraded().apply_as(caller, "", recover(1, "NEW"));
        assert_eq!(kind(result), RejectionKind::AccessDenied);
    }
}
