//! Tests for MFA devices, single-use codes and self-service password changes.

use tidegate_base::AccountId;

use super::*;
use crate::{
    CallerRef, Command, EntityKind,
    command::{
        ChangeResource, ChangeSignIn, CreateAccessKey, Delete, PutInline, ResourceChange, SignIn,
        SignInAttempt, SignInChange, SignInStep, UpdateAccessKey, UpdateUser, VersionedReply,
        tests::{ACCOUNT, World, create_user, root},
    },
    record::{caller::caller_kind, mfa::MFA_STEP_MILLIS, resource::PasswordPolicy},
    sign_in::{Factor, Passkey, PasskeyAssertion, SignInState},
};

/// The TOTP time step at which these tests start.
const STEP: u64 = 1_000;

fn change(kind: ResourceKind, name: &str, change: ResourceChange) -> Command {
    Command::ChangeResource(ChangeResource::new(kind, name.to_owned(), change))
}

fn phone(name: &str) -> Command {
    let device = MfaDevice {
        sealed_seed: b"sealed".to_vec(),
        // Creating a device must ignore fields that only the MFA commands can set.
        user: Some("ada".to_owned()),
        last_step: u64::MAX,
        ..MfaDevice::default()
    };
    let resource = Resource {
        name: name.to_owned(),
        id: format!("id of {name}"),
        body: Some(ResourceBody::MfaDevice(device)),
        ..Resource::default()
    };
    change(ResourceKind::MfaDevice, name, ResourceChange::Create(resource))
}

fn delete_phone() -> Command {
    change(ResourceKind::MfaDevice, "phone", ResourceChange::Delete(true))
}

fn enable(user: &str, step: u64) -> Command {
    let (name, id) = ("phone".to_owned(), "id of phone".to_owned());
    Command::EnableMfaDevice(EnableMfaDevice { name, id, user: user.to_owned(), step })
}

fn resync(step: u64) -> Command {
    let (name, id) = ("phone".to_owned(), "id of phone".to_owned());
    Command::ResyncMfaDevice(ResyncMfaDevice { name, id, user: "ada".to_owned(), step })
}

fn deactivate(user: &str) -> Command {
    let (name, user) = ("phone".to_owned(), user.to_owned());
    Command::DeactivateMfaDevice(DeactivateMfaDevice { name, user })
}

fn use_code(step: u64) -> Command {
    let (name, id) = ("Phone".to_owned(), "id of phone".to_owned());
    Command::UseMfaCode(UseMfaCode { name, id, step })
}

fn user_caller(name: &str) -> CallerRef {
    let access_key = format!("{name}KEY");
    CallerRef { kind: caller_kind::USER, account: ACCOUNT, access_key, ..CallerRef::default() }
}

/// Creates users `ada` and `bob`, each with an access key, and one unassigned device.
fn world() -> World {
    let mut world = World::new();
    world.time_offset = STEP * MFA_STEP_MILLIS;
    for name in ["ada", "bob"] {
        world.root(create_user(name)).unwrap();
        let key = CreateAccessKey {
            user: name.to_owned(),
            id: format!("{name}KEY"),
            ..CreateAccessKey::default()
        };
        world.root(Command::CreateAccessKey(key)).unwrap();
    }
    world.root(phone("phone")).unwrap();
    world
}

fn kind(result: Result<VersionedReply, Rejection>) -> RejectionKind {
    result.unwrap_err().kind()
}

fn device(world: &World) -> MfaDevice {
    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    as_mfa_device(&account.resource(ResourceKind::MfaDevice, "phone").unwrap().value)
        .unwrap()
        .clone()
}

#[test]
fn new_device_is_always_unassigned() {
    let world = world();
    let expected = MfaDevice { sealed_seed: b"sealed".to_vec(), ..MfaDevice::default() };
    assert_eq!(device(&world), expected);
}

#[test]
fn using_code_invalidates_it_and_earlier_codes() {
    let mut world = world();
    world.root(enable("Ada", STEP)).unwrap();
    let ada = |world: &mut World, step| world.apply_as(user_caller("ada"), "", use_code(step));
    // The codes that enabled the device are already consumed.
    for step in [STEP - 1, STEP] {
        assert_eq!(kind(ada(&mut world, step)), RejectionKind::InvalidAuthenticationCode);
    }
    // One step ahead is accepted, but two are not.
    assert_eq!(kind(ada(&mut world, STEP + 2)), RejectionKind::InvalidAuthenticationCode);
    ada(&mut world, STEP + 1).unwrap();
    assert_eq!(kind(ada(&mut world, STEP + 1)), RejectionKind::InvalidAuthenticationCode);
    world.time_offset += 5 * MFA_STEP_MILLIS;
    assert_eq!(kind(ada(&mut world, STEP + 3)), RejectionKind::InvalidAuthenticationCode);
    ada(&mut world, STEP + 4).unwrap();
    world.assert_replay_matches();
}

#[test]
fn blocked_passkey_signs_in_only_after_an_unlock() {
    let mut world = World::new();
    let system = || CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let state = SignInState { blocked_factors: vec!["p".into()], ..SignInState::default() };
    let body = Some(ResourceBody::SignInState(Box::new(state)));
    let restored = Resource { name: "root".into(), body, ..Resource::default() };
    let restore = change(ResourceKind::SignInState, "root", ResourceChange::Create(restored));
    world.apply_as(system(), "", restore).unwrap();
    let of_root =
        |change| Command::ChangeSignIn(ChangeSignIn { user: String::new(), change: Some(change) });
    world.root(of_root(SignInChange::SetRootPassword("hash".into()))).unwrap();
    let passkey = Passkey { id: "p".into(), ..Passkey::default() };
    world.root(of_root(SignInChange::AddPasskey(passkey))).unwrap();

    let assertion = PasskeyAssertion {
        id: "p".into(),
        challenged_at: 1,
        counter: None,
        is_user_verified: true,
    };
    let factor = Some(Factor::Passkey(assertion));
    let attempt = SignInAttempt { entity: "root".into(), factor, ..SignInAttempt::default() };
    let step = Some(SignInStep::SignInAttempt(attempt));
    let sign_in = Command::SignIn(Box::new(SignIn { step }));
    assert!(world.apply_as(system(), "", sign_in.clone()).is_err());
    world.root(of_root(SignInChange::Unlock(true))).unwrap();
    world.apply_as(system(), "", sign_in).unwrap();
}

#[test]
fn retried_request_uses_code_once() {
    let mut world = world();
    world.root(enable("ada", STEP)).unwrap();
    for _ in 0..2 {
        world.apply_as(user_caller("ada"), "request", use_code(STEP + 1)).unwrap();
    }
    let again = world.apply_as(user_caller("ada"), "another", use_code(STEP + 1));
    assert_eq!(kind(again), RejectionKind::InvalidAuthenticationCode);
}

#[test]
fn rejects_code_from_another_users_device() {
    let mut world = world();
    let ada = world.apply_as(user_caller("ada"), "", use_code(STEP));
    assert_eq!(kind(ada), RejectionKind::AccessDenied);
    world.root(enable("ada", STEP - 1)).unwrap();
    for caller in [user_caller("bob"), root()] {
        let denied = world.apply_as(caller, "", use_code(STEP));
        assert_eq!(kind(denied), RejectionKind::AccessDenied);
    }
    world.apply_as(user_caller("ada"), "", use_code(STEP)).unwrap();
}

#[test]
fn only_root_manages_root_credentials() {
    let mut world = world();
    let all =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
    world
        .root(Command::PutInline(PutInline::new(
            EntityKind::User,
            "ada".into(),
            "all".into(),
            all.into(),
        )))
        .unwrap();
    let key = CreateAccessKey { id: "NEWKEY".into(), ..CreateAccessKey::default() };
    for command in [enable("", STEP), deactivate(""), Command::CreateAccessKey(key)] {
        let result = world.apply_as(user_caller("ada"), "", command);
        assert_eq!(kind(result), RejectionKind::ValidationError);
    }
    world.root(enable("", STEP)).unwrap();
    world.apply_as(root(), "", use_code(STEP + 1)).unwrap();
}

#[test]
fn limits_users_per_device_and_devices_per_user() {
    let mut world = world();
    assert_eq!(kind(world.root(enable("unknown", STEP))), RejectionKind::NoSuchEntity);
    assert_eq!(kind(world.root(enable("ada", STEP - 2))), RejectionKind::InvalidAuthenticationCode);
    world.root(enable("ada", STEP)).unwrap();
    assert_eq!(kind(world.root(enable("bob", STEP + 1))), RejectionKind::EntityAlreadyExists);
    assert_eq!(kind(world.root(phone("PHONE"))), RejectionKind::EntityAlreadyExists);
    for n in 0..8 {
        let name = format!("phone-{n}");
        world.root(phone(&name)).unwrap();
        let id = format!("id of {name}");
        let enable = EnableMfaDevice { name, id, user: "ada".into(), step: STEP };
        let enabled = world.root(Command::EnableMfaDevice(enable));
        assert_eq!(enabled.is_ok(), n < 7, "{n}");
    }
}

#[test]
fn assigned_device_blocks_deletion_and_follows_rename() {
    let mut world = world();
    world.root(enable("ada", STEP)).unwrap();
    assert_eq!(kind(world.root(delete_phone())), RejectionKind::DeleteConflict);
    let key = UpdateAccessKey {
        user: "ada".into(),
        id: "adaKEY".into(),
        delete: true,
        ..Default::default()
    };
    world.root(Command::UpdateAccessKey(key)).unwrap();
    let delete = |name: &str| Command::Delete(Delete::new(EntityKind::User, name.to_owned()));
    assert_eq!(kind(world.root(delete("ada"))), RejectionKind::DeleteConflict);
    let rename = UpdateUser { name: "ada".into(), new_name: "Eve".into(), ..UpdateUser::default() };
    world.root(Command::UpdateUser(rename)).unwrap();
    assert_eq!(device(&world).user.as_deref(), Some("eve"));
    assert_eq!(kind(world.root(deactivate("bob"))), RejectionKind::NoSuchEntity);
    world.root(deactivate("EVE")).unwrap();
    // Consumed codes remain invalid after deactivation.
    assert_eq!(kind(world.root(enable("bob", STEP))), RejectionKind::InvalidAuthenticationCode);
    world.root(delete("eve")).unwrap();
    world.root(delete_phone()).unwrap();
    assert_eq!(kind(world.root(delete_phone())), RejectionKind::NoSuchEntity);
    world.assert_replay_matches();
}

#[test]
fn rejects_recreated_device() {
    let mut world = world();
    let command = EnableMfaDevice {
        name: "phone".into(),
        id: "id of the one before".into(),
        user: "ada".into(),
        step: STEP,
    };
    let result = world.root(Command::EnableMfaDevice(command));
    assert_eq!(kind(result), RejectionKind::EntityTemporarilyUnmodifiable);
}

#[test]
fn resync_corrects_clock_drift() {
    let mut world = world();
    world.root(enable("ada", STEP)).unwrap();
    let ada = |world: &mut World, step| world.apply_as(user_caller("ada"), "", use_code(step));
    assert_eq!(kind(world.root(resync(STEP))), RejectionKind::InvalidAuthenticationCode);
    assert_eq!(kind(world.root(resync(STEP + 21))), RejectionKind::InvalidAuthenticationCode);
    world.root(resync(STEP + 7)).unwrap();
    assert_eq!(kind(ada(&mut world, STEP + 1)), RejectionKind::InvalidAuthenticationCode);
    ada(&mut world, STEP + 8).unwrap();
    world.time_offset += 100 * MFA_STEP_MILLIS;
    ada(&mut world, STEP + 107).unwrap();
}

fn login(hash: &str) -> Resource {
    let login = LoginProfile { hash: hash.to_owned(), ..LoginProfile::default() };
    Resource {
        name: "ada".to_owned(),
        body: Some(ResourceBody::LoginProfile(login)),
        ..Resource::default()
    }
}

fn change_password(user: &str, old: &str, new: &str) -> Command {
    let (user, old_hash, hash) = (user.to_owned(), old.to_owned(), new.to_owned());
    Command::ChangePassword(ChangePassword { user, old_hash, hash })
}

#[test]
fn users_change_own_password_if_policy_allows() {
    let mut world = world();
    let ada = |world: &mut World, command| world.apply_as(user_caller("ada"), "", command);
    let own = || change_password("Ada", "one", "two");
    assert_eq!(kind(ada(&mut world, own())), RejectionKind::AccessDenied);
    let policy = PasswordPolicy { users_can_change: true, ..PasswordPolicy::default() };
    let name = AccountId::from_u64(ACCOUNT).unwrap().to_string();
    let policy = Resource {
        name: name.clone(),
        body: Some(ResourceBody::PasswordPolicy(policy)),
        ..Resource::default()
    };
    world
        .root(change(ResourceKind::PasswordPolicy, &name, ResourceChange::Update(policy)))
        .unwrap();
    assert_eq!(kind(ada(&mut world, own())), RejectionKind::NoSuchEntity);
    world
        .root(change(ResourceKind::LoginProfile, "ada", ResourceChange::Create(login("one"))))
        .unwrap();
    ada(&mut world, own()).unwrap();
    // The password changed after the old one was verified.
    assert_eq!(kind(ada(&mut world, own())), RejectionKind::EntityTemporarilyUnmodifiable);
    let another = change_password("bob", "two", "three");
    assert_eq!(kind(ada(&mut world, another)), RejectionKind::AccessDenied);
    // The root user's password is changed by a different command.
    let as_root = change_password("ada", "two", "three");
    assert_eq!(kind(world.root(as_root)), RejectionKind::AccessDenied);
    for n in 0..30 {
        let update = ResourceChange::Update(login(&format!("password {n}")));
        world.root(change(ResourceKind::LoginProfile, "ada", update)).unwrap();
    }
    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    let stored = account.resource(ResourceKind::LoginProfile, "ada").unwrap();
    let Some(ResourceBody::LoginProfile(stored)) = &stored.value.body else { panic!("{stored:?}") };
    assert_eq!((stored.previous.len(), stored.previous[0].as_str()), (24, "password 28"));
    world.assert_replay_matches();
}

#[test]
fn non_mfa_and_federated_sessions_cannot_write() {
    let mut world = world();
    let issued = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap().created();
    let session = |kind, mfa_at| CallerRef {
        kind,
        id: "AIDAada".into(),
        session: "s".into(),
        issued,
        expires: u64::MAX,
        mfa_at,
        ..user_caller("ada")
    };
    for caller in [
        session(caller_kind::USER_SESSION, None),
        session(caller_kind::FEDERATED_SESSION, None),
        session(caller_kind::FEDERATED_SESSION, Some(1)),
    ] {
        let result = world.apply_as(caller, "", create_user("eve"));
        assert_eq!(kind(result), RejectionKind::InvalidClientTokenId);
    }
    let with_code = session(caller_kind::USER_SESSION, Some(1));
    let denied = world.apply_as(with_code, "", create_user("eve"));
    assert_eq!(kind(denied), RejectionKind::AccessDenied);
    // The one exception: such a session can use its own device's code to assume a role.
    world.root(enable("ada", STEP)).unwrap();
    let without_code = session(caller_kind::USER_SESSION, None);
    world.apply_as(without_code, "", use_code(STEP + 1)).unwrap();
}
