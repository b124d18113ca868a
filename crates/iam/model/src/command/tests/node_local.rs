//! Tests that importing node-local records and lifting quarantines take effect in Raft log order.

use super::*;
use crate::{
    record::node_local::{
        CLOCK_SKEW_MAX_MILLIS, NO_EXPIRY, Quarantine, SessionRevocation, Target, target_kind,
    },
    record::version::SAFE_DEFAULTS_VERSION,
    state::node_local::{ABSENCE_MILLIS_MAX, NodeLocalState, SESSION_MILLIS_MAX},
};

/// An expiry far later than the entry timestamps.
const UNTIL: u64 = 1_000_000;

pub(super) fn quarantine(id: &str, kind: u32, target: &str) -> Quarantine {
    Quarantine {
        until: UNTIL,
        id: id.into(),
        account: ACCOUNT,
        target: Some(Target { kind, id: target.into(), arn: "*".into() }),
        reason: "leaked".into(),
        issued: 1,
        ..Quarantine::default()
    }
}

pub(super) fn import(quarantines: &[Quarantine]) -> Command {
    Command::ImportLocalRecords(ImportLocalRecords {
        quarantines: quarantines.to_vec(),
        ..ImportLocalRecords::default()
    })
}

pub(super) fn lift(quarantines: &[Quarantine], outranks_account: bool) -> Command {
    Command::LiftQuarantine(LiftQuarantine { quarantines: quarantines.to_vec(), outranks_account })
}

pub(super) fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

/// Creates an account with a user `ada`, who is allowed every action and has the key `ADAKEY`.
pub(super) fn with_ada() -> (World, CallerRef) {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    let key = CreateAccessKey { user: "ada".into(), id: "ADAKEY".into(), ..Default::default() };
    world.root(Command::CreateAccessKey(key)).unwrap();
    let put =
        PutInline::new(EntityKind::User, "ada".into(), "all".into(), POLICY.replace("iam:*", "*"));
    world.root(Command::PutInline(put)).unwrap();
    let ada = CallerRef { kind: caller_kind::USER, access_key: "ADAKEY".into(), ..root() };
    (world, ada)
}

#[test]
fn imported_quarantine_blocks_writes() {
    let (mut world, ada) = with_ada();
    world.apply_as(ada.clone(), "", create_user("before")).unwrap();
    let q = quarantine("q", target_kind::PRINCIPAL, "AIDAada");
    world.apply_as(system(), "", import(core::slice::from_ref(&q))).unwrap();
    let rejected = world.apply_as(ada.clone(), "", create_user("after")).unwrap_err();
    assert_eq!(rejected.kind(), RejectionKind::Quarantined);
    assert!(rejected.message.contains('q') && rejected.message.contains("leaked"));
    // The target cannot lift its own quarantine. That requires the root user.
    assert_eq!(
        kind(world.apply_as(ada.clone(), "", lift(core::slice::from_ref(&q), false))),
        RejectionKind::Quarantined
    );
    world.root(lift(core::slice::from_ref(&q), false)).unwrap();
    world.apply_as(ada.clone(), "", create_user("after")).unwrap();
    // A lifted or already imported quarantine is not imported again.
    let before = world.records.len();
    world.apply_as(system(), "", import(&[q])).unwrap();
    assert_eq!(world.records.len(), before);
    world.apply_as(ada, "", create_user("later")).unwrap();
    world.assert_replay_matches();
}

#[test]
fn quarantine_expires_by_entry_time() {
    let (mut world, ada) = with_ada();
    let q = Quarantine { until: 1_010, ..quarantine("q", target_kind::ACCESS_KEY, "ADAKEY") };
    world.apply_as(system(), "", import(&[q])).unwrap();
    assert_eq!(kind(world.apply_as(ada.clone(), "", create_user("x"))), RejectionKind::Quarantined);
    world.index = CLOCK_SKEW_MAX_MILLIS + 10;
    world.apply_as(ada, "", create_user("x")).unwrap();
}

#[test]
fn lift_can_precede_import_and_spares_newer_quarantine() {
    let (mut world, ada) = with_ada();
    let seen = quarantine("seen", target_kind::PRINCIPAL, "AIDAada");
    let newer = quarantine("newer", target_kind::PRINCIPAL, "AIDAada");
    world.root(lift(core::slice::from_ref(&seen), false)).unwrap();
    world.apply_as(system(), "", import(&[seen])).unwrap();
    world.apply_as(ada.clone(), "", create_user("x")).unwrap();
    world.apply_as(system(), "", import(&[newer])).unwrap();
    assert_eq!(kind(world.apply_as(ada, "", create_user("y"))), RejectionKind::Quarantined);
    world.assert_replay_matches();
}

#[test]
fn lifting_requires_higher_authority_than_target() {
    let (mut world, ada) = with_ada();
    let (q, account) = (
        quarantine("q", target_kind::PRINCIPAL, "AIDAb"),
        quarantine("a", target_kind::ACCOUNT, ""),
    );
    let denied = RejectionKind::AccessDenied;
    assert_eq!(kind(world.apply_as(ada, "", lift(core::slice::from_ref(&q), false))), denied);
    assert_eq!(
        kind(world.root(lift(core::slice::from_ref(&account), false))),
        denied,
        "the caller is the target"
    );
    assert_eq!(
        kind(world.root(lift(&[q.clone(), account.clone()], false))),
        denied,
        "a lift is atomic"
    );
    let operator = CallerRef { account: 7, ..root() };
    assert_eq!(
        kind(world.apply_as(operator.clone(), "", lift(core::slice::from_ref(&q), false))),
        denied
    );
    assert_eq!(kind(world.apply_as(operator.clone(), "", create_user("x"))), denied);
    world.apply_as(operator, "", lift(&[q, account], true)).unwrap();
    let invalid = RejectionKind::ValidationError;
    assert_eq!(
        kind(world.root(lift(&[], false))),
        denied,
        "an empty lift has nothing to authorize"
    );
    let other = Quarantine { account: 8, ..quarantine("q", target_kind::PRINCIPAL, "AIDAb") };
    let by_operator = CallerRef { account: 7, ..root() };
    assert_eq!(kind(world.apply_as(by_operator.clone(), "", lift(&[other], true))), invalid);
    assert_eq!(kind(world.apply_as(by_operator, "", lift(&[], true))), invalid);
    world.assert_replay_matches();
}

#[test]
fn only_the_cluster_imports() {
    let (mut world, ada) = with_ada();
    let command = import(&[quarantine("q", target_kind::ROOT_IN_LINEAGE, "")]);
    assert_eq!(kind(world.apply_as(ada, "", command.clone())), RejectionKind::AccessDenied);
    assert_eq!(kind(world.root(command)), RejectionKind::AccessDenied);
    // Invalid quarantines are skipped.
    let bad = [
        Quarantine { account: 8, ..quarantine("a", target_kind::ROOT_IN_LINEAGE, "") },
        Quarantine { reason: String::new(), ..quarantine("b", target_kind::ROOT_IN_LINEAGE, "") },
        Quarantine { target: None, ..quarantine("c", target_kind::ROOT_IN_LINEAGE, "") },
        Quarantine { until: u64::MAX, ..quarantine("d", target_kind::ROOT_IN_LINEAGE, "") },
    ];
    world.apply_as(system(), "", import(&bad)).unwrap();
    world.root(create_user("x")).unwrap();
}

#[test]
fn imported_revocation_rejects_sessions() {
    let mut world = World::new();
    let role = CreateRole {
        name: "r".into(),
        id: "AROAr".into(),
        trust_policy: TRUST.into(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(role)).unwrap();
    let put = PutInline::new(EntityKind::Role, "r".into(), "all".into(), POLICY.into());
    world.root(Command::PutInline(put)).unwrap();
    let session = |issued| CallerRef {
        kind: caller_kind::SESSION,
        account: ACCOUNT,
        id: "AROAr".into(),
        access_key: "ASIA".into(),
        session: "s".into(),
        expires: UNTIL,
        issued,
        ..CallerRef::default()
    };
    let created = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap().created();
    world.apply_as(session(created), "", create_user("a")).unwrap();
    let before = created + 100;
    let revocation = SessionRevocation { before, role: "AROAr".into(), issuer: String::new() };
    let import =
        ImportLocalRecords { revocations: vec![revocation], ..ImportLocalRecords::default() };
    world.apply_as(system(), "", Command::ImportLocalRecords(import)).unwrap();
    let rejected = world.apply_as(session(created), "", create_user("b"));
    assert_eq!(kind(rejected), RejectionKind::SessionRevoked);
    world.apply_as(session(before + CLOCK_SKEW_MAX_MILLIS), "", create_user("b")).unwrap();
    world.assert_replay_matches();
}

#[test]
fn next_import_deletes_expired_records() {
    let (mut world, _) = with_ada();
    let (old, lifted) = (
        quarantine("old", target_kind::ROOT_IN_LINEAGE, ""),
        quarantine("lifted", target_kind::PRINCIPAL, "x"),
    );
    world.apply_as(system(), "", import(&[old, lifted.clone()])).unwrap();
    world.root(lift(&[lifted], false)).unwrap_err();
    let by_operator = CallerRef { account: 7, ..root() };
    let lifted = quarantine("lifted", target_kind::PRINCIPAL, "x");
    world.apply_as(by_operator, "", lift(&[lifted], true)).unwrap();
    world.index = UNTIL + CLOCK_SKEW_MAX_MILLIS + ABSENCE_MILLIS_MAX;
    world.apply_as(system(), "", import(&[])).unwrap();
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    let account = world.state.account(id).unwrap();
    assert!(account.imported.is_empty() && account.lifted.is_empty());
    world.assert_replay_matches();
}

#[test]
fn open_ended_quarantine_is_released_only_after_its_key_and_sessions() {
    const MONTH: u64 = 30 * 24 * 3_600_000;
    let (mut world, ada) = with_ada();
    let q = Quarantine { until: NO_EXPIRY, ..quarantine("q", target_kind::ACCESS_KEY, "ADAKEY") };
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    let import = import(core::slice::from_ref(&q));
    world.apply_as(system(), "", import.clone()).unwrap();
    assert!(!world.state.account(id).unwrap().has_imported("q"), "version 1 skips it");
    for version in 2..=SAFE_DEFAULTS_VERSION {
        world.apply_as(system(), "", Command::RaiseVersion(RaiseVersion { version })).unwrap();
    }
    world.apply_as(system(), "", import).unwrap();
    // Runs the leader's next step, and returns the imported copy's `until`.
    let review = |world: &mut World, now, expiry_time| {
        let (account, local) = (world.state.account(id).unwrap(), NodeLocalState::default());
        if let Some(command) = ImportLocalRecords::releases(account, &local, now, expiry_time) {
            world.apply_as(system(), "", Command::ImportLocalRecords(command)).unwrap();
        }
        world.state.account(id).unwrap().imported_quarantine("q").map(|q| q.until)
    };
    let update_key = |world: &mut World, delete| {
        let update = UpdateAccessKey {
            user: "ada".into(),
            id: "ADAKEY".into(),
            delete,
            ..Default::default()
        };
        world.root(Command::UpdateAccessKey(update)).unwrap();
    };
    world.time_offset = MONTH;
    assert_eq!(kind(world.apply_as(ada, "", create_user("x"))), RejectionKind::Quarantined);
    update_key(&mut world, false);
    assert_eq!(review(&mut world, MONTH, MONTH), Some(NO_EXPIRY), "an inactive key can return");

    let release = MONTH + SESSION_MILLIS_MAX;
    update_key(&mut world, true);
    assert_eq!(review(&mut world, MONTH, MONTH), Some(release));
    let key = CreateAccessKey { user: "ada".into(), id: "ADAKEY".into(), ..Default::default() };
    world.root(Command::CreateAccessKey(key)).unwrap();
    assert_eq!(review(&mut world, MONTH, MONTH), Some(NO_EXPIRY), "the ID is in use again");
    update_key(&mut world, true);
    assert_eq!(review(&mut world, MONTH, MONTH), Some(release));
    assert!(world.state.account(id).unwrap().superseding_quarantine(&q).is_some());

    assert_eq!(review(&mut world, 2 * MONTH, MONTH), Some(release), "the clock may have jumped");
    assert_eq!(review(&mut world, 2 * MONTH, 2 * MONTH), None);
    assert!(world.state.account(id).unwrap().has_lifted("q"));
    world.assert_replay_matches();
}
