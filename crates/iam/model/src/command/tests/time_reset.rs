//! Tests that moving a Raft group's time back repairs future timestamps and revives nothing.

use prost::Message;

use super::*;
use crate::{
    Key, LocalPlacement, ResourceKind,
    command::{
        FederatedSignIn, SignInStep,
        group::{origin, records, time_reset::RECORDS_MAX},
    },
    record::{
        mfa::{MFA_STEP_MILLIS, MfaDevice},
        node_local::{Quarantine, SessionRevocation, Target, target_kind},
        resource::{Resource, ResourceBody},
        sign_in::{
            DAY_MILLIS, Passkey, PendingSignIn, RootRecovery, SignInSession, SignInState,
            UsedAssertion,
            lockout::{AttemptPool, LOCK_MILLIS},
        },
    },
    state::node_local::status::{active_quarantines, is_session_revoked},
};

const MINUTE: u64 = 60_000;
/// The real time of the reset.
const NOW: u64 = 100 * MINUTE;
/// The time that the wrong clocks showed.
const FUTURE: u64 = 365 * DAY_MILLIS;

fn with_role() -> World {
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
    world
}

fn account(world: &World) -> &AccountState {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

fn quarantine(id: &str, issued: u64) -> Quarantine {
    Quarantine {
        id: id.into(),
        account: ACCOUNT,
        target: Some(Target { kind: target_kind::PRINCIPAL, id: "x".into(), arn: "*".into() }),
        reason: "leaked".into(),
        issued,
        until: issued + 60 * MINUTE,
        ..Quarantine::default()
    }
}

fn import(world: &mut World, time: u64, records: ImportLocalRecords) {
    world.time_offset = time;
    world.apply_as(system(), "", Command::ImportLocalRecords(records)).unwrap();
}

fn revoke(world: &mut World, before: u64) {
    let revocations =
        vec![SessionRevocation { before, role: "AROAr".into(), issuer: String::new() }];
    import(world, before, ImportLocalRecords { revocations, ..ImportLocalRecords::default() });
}

/// Runs one pass of a reset to [`NOW`], and returns how many commands that took.
fn pass(world: &mut World, moves_time: bool) -> usize {
    let command = Command::ResetTime(ResetTime { started: NOW, moves_time });
    let is_done = |_: &usize| world.root(command.clone()).unwrap().reply == Some(Reply::Done(true));
    (1..10).find(is_done).unwrap()
}

/// Resets the time to [`NOW`], and returns how many commands the first pass took.
fn reset(world: &mut World) -> usize {
    world.time_offset = world.time_offset.max(NOW);
    let commands = pass(world, false);
    world.time_offset = NOW;
    assert_eq!(pass(world, true), 1);
    commands
}

/// Writes with a one-hour session, and returns the rejection, if any.
fn write_as(world: &mut World, issued: u64, time_resets: u64) -> Option<RejectionKind> {
    let session = CallerRef {
        kind: caller_kind::SESSION,
        account: ACCOUNT,
        id: "AROAr".into(),
        access_key: "ASIA".into(),
        session: "s".into(),
        issued,
        expires: issued + 60 * MINUTE,
        time_resets,
        ..CallerRef::default()
    };
    let command = create_user(&format!("u{}", world.index));
    world.apply_as(session, "", command).err().map(|rejection| rejection.kind())
}

/// Stores a resource directly, because the commands that create these need real secrets.
fn store(world: &mut World, name: &str, body: ResourceBody) {
    let key = Key::Resource(ACCOUNT, body.kind(), name.to_owned());
    let resource = Resource { name: name.to_owned(), body: Some(body), ..Resource::default() };
    let writes = vec![(key, Some(resource.encode_to_vec().into()))];
    world.index += 1;
    for record in records(origin(GroupId(1)), world.index, &LocalPlacement::default(), writes) {
        world.state.apply_record(&record).unwrap();
        world.records.push(record);
    }
}

#[test]
fn revoked_and_expired_sessions_stay_invalid() {
    let mut world = with_role();
    revoke(&mut world, NOW - 10 * MINUTE);
    // This import collects garbage by the wrong time.
    import(&mut world, FUTURE, ImportLocalRecords::default());
    reset(&mut world);
    assert_eq!(write_as(&mut world, NOW - 20 * MINUTE, 1), Some(RejectionKind::SessionRevoked));
    assert_eq!(write_as(&mut world, MINUTE, 1), Some(RejectionKind::InvalidClientTokenId));
    assert_eq!(write_as(&mut world, NOW - 5 * MINUTE, 1), None, "neither revoked nor expired");
    world.assert_replay_matches();
}

#[test]
fn reset_makes_no_session_valid_and_spares_unexpired_ones() {
    for previous in [NOW, NOW + 20 * MINUTE, NOW + 120 * MINUTE, FUTURE] {
        let mut world = with_role();
        world.time_offset = previous;
        let outcomes = |world: &mut World| {
            [5, 30, 50, 70].map(|age| write_as(world, NOW - age * MINUTE, 0).is_none())
        };
        let before = outcomes(&mut world);
        reset(&mut world);
        assert_eq!(outcomes(&mut world), before, "from {previous}");
        assert_eq!(write_as(&mut world, NOW, 1), None, "issued after the reset");
    }
}

#[test]
fn reset_revives_no_sign_in_ticket_or_recovery_code() {
    let mut world = World::new();
    let session = SignInSession { expires: NOW + MINUTE, ..SignInSession::default() };
    store(&mut world, "root/expired", ResourceBody::SignInSession(Box::new(session)));
    let state = SignInState {
        pending: vec![PendingSignIn { time: NOW, ..PendingSignIn::default() }],
        recovery: RootRecovery { code: vec![1], due: NOW, ..RootRecovery::default() },
        ..SignInState::default()
    };
    store(&mut world, "root", ResourceBody::SignInState(Box::new(state)));
    world.time_offset = FUTURE;
    reset(&mut world);
    let state = account(&world).sign_in_state("").unwrap();
    assert!(state.pending.is_empty() && !state.recovery.is_open(NOW));
    assert_eq!(account(&world).sign_in_sessions().count(), 0);
}

#[test]
fn future_revocation_does_not_replace_a_valid_one_before_the_reset() {
    let mut world = with_role();
    revoke(&mut world, NOW);
    revoke(&mut world, FUTURE);
    assert!(is_session_revoked(None, account(&world), "AROAr", NOW - MINUTE, NOW, &|_| true));
}

#[test]
fn quarantines_and_lifts_do_not_expire_by_the_groups_time() {
    let mut world = World::new();
    let import_now = |world: &mut World, quarantines| {
        let records = ImportLocalRecords { expiry_time: Some(NOW), ..Default::default() };
        import(world, FUTURE, ImportLocalRecords { quarantines, ..records });
    };
    import_now(&mut world, ["kept", "a", "b"].map(|id| quarantine(id, NOW)).to_vec());
    for id in ["a", "b"] {
        let lift =
            LiftQuarantine { quarantines: vec![quarantine(id, NOW)], outranks_account: false };
        world.root(Command::LiftQuarantine(lift)).unwrap();
    }
    import_now(&mut world, Vec::new());
    let account = account(&world);
    assert!(account.has_imported("kept") && account.has_lifted("a") && account.has_lifted("b"));
}

#[test]
fn used_assertion_does_not_expire_by_the_groups_time() {
    let mut world = World::new();
    store(&mut world, "idp", ResourceBody::SignInProvider(Box::default()));
    let used = UsedAssertion { expires: NOW + MINUTE };
    store(&mut world, "ann/first", ResourceBody::UsedAssertion(used));
    world.time_offset = FUTURE;
    let mut sign_in = |assertion: &str| {
        let (provider, id, entity) = ("idp".into(), "ASIA".into(), "AROAr".into());
        let session =
            SignInSession { provider, id, entity, authenticated: NOW, ..SignInSession::default() };
        let federated = FederatedSignIn { assertion: assertion.into(), session };
        let command = Command::SignIn(Box::new(SignIn {
            step: Some(SignInStep::FederatedSignIn(federated)),
        }));
        world.apply_as(system(), "", command).is_ok()
    };
    assert!(sign_in("ann/second"));
    assert!(!sign_in("ann/first"), "replayed");
}

#[test]
fn postdated_session_never_becomes_valid() {
    let mut world = with_role();
    reset(&mut world);
    world.time_offset = FUTURE;
    assert_eq!(write_as(&mut world, FUTURE, 0), Some(RejectionKind::InvalidClientTokenId));
    assert_eq!(write_as(&mut world, FUTURE, 1), None, "really issued at that time");
}

#[test]
fn postdated_revocation_and_quarantine_take_effect_from_the_reset() {
    let mut world = with_role();
    revoke(&mut world, FUTURE);
    let quarantines = vec![quarantine("q", FUTURE)];
    import(&mut world, FUTURE, ImportLocalRecords { quarantines, ..ImportLocalRecords::default() });
    reset(&mut world);
    assert_eq!(write_as(&mut world, NOW - MINUTE, 1), Some(RejectionKind::SessionRevoked));
    assert_eq!(write_as(&mut world, NOW + MINUTE, 1), None);
    let active_at = |time| active_quarantines(None, account(&world), time, &|_| true).len();
    assert_eq!([NOW, NOW + 59 * MINUTE, NOW + 61 * MINUTE].map(active_at), [1, 1, 0]);
}

#[test]
fn sign_in_state_recovers_without_releasing_anything_early() {
    let mut world = World::new();
    let mut state = SignInState { recovered: FUTURE, ..SignInState::default() };
    state.lockout.shared = AttemptPool { count: 5, until: FUTURE + LOCK_MILLIS };
    state.passkeys.push(Passkey { challenged_at: FUTURE, ..Passkey::default() });
    store(&mut world, "root", ResourceBody::SignInState(Box::new(state)));
    let device = MfaDevice { last_step: FUTURE / MFA_STEP_MILLIS, ..MfaDevice::default() };
    store(&mut world, "phone", ResourceBody::MfaDevice(device));
    reset(&mut world);
    let (account, soon) = (account(&world), NOW + 2 * MINUTE);
    let state = account.sign_in_state("").unwrap();
    let is_locked = |time| state.lockout.is_locked(false, time);
    assert_eq!([NOW + LOCK_MILLIS - 1, soon + LOCK_MILLIS].map(is_locked), [true, false]);
    assert!((NOW..soon).contains(&state.passkeys[0].challenged_at));
    let is_revoked = |issued| account.is_sign_in_revoked(&["root".into()], issued, soon);
    assert_eq!([NOW, soon].map(is_revoked), [true, false]);
    let (_, device) = account.mfa_devices().next().unwrap();
    assert_eq!([NOW, soon].map(|time| device.valid_steps(time).count()), [0, 3]);
    world.assert_replay_matches();
}

#[test]
fn large_repair_takes_several_bounded_commands() {
    let mut world = World::new();
    let session = |authenticated| {
        let session =
            SignInSession { authenticated, expires: u64::MAX, ..SignInSession::default() };
        ResourceBody::SignInSession(Box::new(session))
    };
    store(&mut world, "root/genuine", session(NOW));
    for n in 0..2 * RECORDS_MAX {
        store(&mut world, &format!("root/{n}"), session(FUTURE));
    }
    assert_eq!(reset(&mut world), 3);
    assert_eq!(account(&world).resources(ResourceKind::SignInSession).count(), 1);
    assert_eq!((reset(&mut world), account(&world).time_resets().len()), (1, 1));
    world.assert_replay_matches();
}
