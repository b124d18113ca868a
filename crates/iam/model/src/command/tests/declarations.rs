//! Tests for declarations, and for the rules that are derived from them.

use super::{
    CredentialChange::{Create, Repair, Update},
    CredentialKind as Kind,
    CredentialOwner::User,
    *,
};
use crate::{
    Key, ResourceKind,
    command::undeclared::check_writes,
    record::{
        mfa::MfaDevice,
        resource::{
            InstanceProfile, LoginProfile, Resource, ResourceBody, credentials::SshPublicKey,
        },
        sign_in::{FRESH_MILLIS, Passkey, SignInSession, SignInState},
        version::APPLY_VERSION,
    },
};

fn account(world: &World) -> AccountState {
    (**world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()).clone()
}

fn change(kind: ResourceKind, name: &str, change: ResourceChange) -> Command {
    Command::ChangeResource(ChangeResource::new(kind, name.into(), change))
}

fn create(name: &str, body: ResourceBody) -> Command {
    let kind = body.kind();
    let new = Resource { name: name.into(), body: Some(body), ..Resource::default() };
    change(kind, name, ResourceChange::Create(new))
}

fn sign_in(user: &str, change: SignInChange) -> Command {
    Command::ChangeSignIn(ChangeSignIn { user: user.into(), change: Some(change) })
}

fn create_key(user: &str, id: &str) -> Command {
    Command::CreateAccessKey(CreateAccessKey {
        user: user.into(),
        id: id.into(),
        sealed_secret: vec![1],
    })
}

fn allow_iam(kind: EntityKind, name: &str) -> Command {
    Command::PutInline(PutInline::new(kind, name.into(), "all".into(), POLICY.into()))
}

/// Returns commands that add, activate and remove each kind of credential, in a valid order.
fn credential_commands(user: &str) -> Vec<Command> {
    let update_key = |active, delete| {
        Command::UpdateAccessKey(UpdateAccessKey {
            user: user.into(),
            id: "KEY".into(),
            active,
            delete,
        })
    };
    let passkey = Passkey { id: "p".into(), ..Passkey::default() };
    let device = NewDevice { name: "phone".into(), ..NewDevice::default() };
    let password = if user.is_empty() {
        sign_in(user, SignInChange::SetRootPassword("h".into()))
    } else {
        create(
            user,
            ResourceBody::LoginProfile(LoginProfile {
                hash: "h".into(),
                ..LoginProfile::default()
            }),
        )
    };
    vec![
        create_key(user, "KEY"),
        update_key(false, false),
        update_key(true, false),
        update_key(false, true),
        password,
        create(&format!("{user}/APKA"), ResourceBody::SshPublicKey(SshPublicKey::default())),
        sign_in(user, SignInChange::AddPasskey(passkey)),
        sign_in(user, SignInChange::AddDevice(device)),
        sign_in(user, SignInChange::SetRecoveryCodes(RecoveryCodes { hashes: vec![vec![1]] })),
        sign_in(user, SignInChange::RemovePasskey("p".into())),
        Command::DeactivateMfaDevice(DeactivateMfaDevice {
            name: "phone".into(),
            user: user.into(),
        }),
        change(ResourceKind::LoginProfile, user, ResourceChange::Delete(true)),
    ]
}

#[test]
fn a_missing_or_wrong_declaration_is_rejected() {
    for user in ["Ada", ""] {
        let mut world = World::new();
        world.root(create_user("ada")).unwrap();
        for command in credential_commands(user) {
            let (before, start) = (account(&world), world.records.len());
            world.root(command.clone()).unwrap();
            let records = world.records[start..].iter();
            let writes: Vec<_> =
                records.map(|r| (Key::decode(&r.key).unwrap(), r.value.clone())).collect();
            let accepts = |effects: &[Effect<'_>]| check_writes(&before, effects, &writes).is_ok();
            assert!(accepts(&command.effects()) && !accepts(&[]), "{command:?}");
            let Effect::Credential(change, kind, owner) = command.effects()[0] else { panic!() };
            let other_change = if change == Create { Update } else { Create };
            for wrong in [
                Effect::Credential(change, kind, User("eve")),
                Effect::Credential(change, Kind::RoleAccess, owner),
                Effect::Credential(other_change, kind, owner),
                Effect::Credential(Repair, kind, owner),
            ] {
                assert!(!accepts(std::slice::from_ref(&wrong)), "{command:?} as {wrong:?}");
            }
        }
        world.assert_replay_matches();
    }
}

#[test]
fn apply_rejects_an_undeclared_credential() {
    let state = SignInState { passkeys: vec![Passkey::default()], ..SignInState::default() };
    let command = create("root", ResourceBody::SignInState(Box::new(state)));
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let error = World::new().apply_as(system, "", command).unwrap_err();
    assert!(error.message.contains("without declaring"), "{error:?}");
}

/// Creates an administrator with an access key, and returns it as a caller.
fn administrator(world: &mut World, creator: &CallerRef, name: &str) -> CallerRef {
    for command in [create_user(name), allow_iam(EntityKind::User, name), create_key(name, name)] {
        world.apply_as(creator.clone(), "", command).unwrap();
    }
    let id = format!("AIDA{name}");
    CallerRef { kind: caller_kind::USER, id, access_key: name.into(), ..root() }
}

#[test]
fn only_the_root_user_changes_its_credentials() {
    let mut world = World::new();
    let ada = administrator(&mut world, &root(), "ada");
    let account = account(&world);
    let resolved = account.resolve(&ada, 0).unwrap();
    for command in credential_commands("") {
        assert!(check_command(&account, &ada, &resolved, &command).is_err(), "{command:?}");
    }
}

#[test]
fn an_mfa_device_inherits_the_creators_of_the_key_that_enabled_it() {
    let mut world = World::new();
    let ada = administrator(&mut world, &root(), "ada");
    let bob = administrator(&mut world, &ada, "bob");
    world.root(create("phone", ResourceBody::MfaDevice(MfaDevice::default()))).unwrap();
    let enable =
        EnableMfaDevice { name: "phone".into(), id: String::new(), user: "bob".into(), step: 1 };
    world.apply_as(bob, "", Command::EnableMfaDevice(enable)).unwrap();
    let account = account(&world);
    let device = account.resource(ResourceKind::MfaDevice, "phone").unwrap();
    assert!(account.may_derive_from(&device.value.creators, &ada.id));
}

#[test]
fn a_federated_user_needs_a_recent_sign_in_to_pass_on_their_own_role() {
    let mut world = World::new();
    let (name, id) = (owned("ops"), owned("AROAOPS"));
    let role = CreateRole {
        name: name.clone(),
        id: id.clone(),
        trust_policy: TRUST.into(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(role)).unwrap();
    world.root(allow_iam(EntityKind::Role, &name)).unwrap();
    world.root(create("web", ResourceBody::InstanceProfile(InstanceProfile::default()))).unwrap();
    let session = SignInSession {
        id: owned("ASIA1"),
        entity: id.clone(),
        expires: u64::MAX,
        ..SignInSession::default()
    };
    let caller = CallerRef {
        kind: caller_kind::SESSION,
        id,
        session: owned("ada"),
        access_key: session.id.clone(),
        issued: 2_000,
        expires: u64::MAX,
        lineage: vec![session.lineage_entry()],
        ..root()
    };
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let store = create(&session.name(), ResourceBody::SignInSession(Box::new(session)));
    world.apply_as(system, "", store).unwrap();

    let add = change(ResourceKind::InstanceProfile, "web", ResourceChange::Add(owned("ops")));
    let remove = change(ResourceKind::InstanceProfile, "web", ResourceChange::Remove(owned("ops")));
    world.apply_as(caller.clone(), "", add.clone()).unwrap();
    world.time_offset = FRESH_MILLIS;
    world.apply_as(caller.clone(), "", remove).unwrap();
    let error = world.apply_as(caller, "", add).unwrap_err();
    assert!(error.message.contains("Sign in again"), "{error:?}");
}

#[test]
fn oidc_options_and_display_names_need_version_2() {
    use crate::sign_in::{
        AuthorizeCli, ChangeSignIn, FederatedSignIn, NewProvider, SecretMethod, SignIn,
        SignInChange, SignInProvider, SignInStep,
    };
    let put = |userinfo_url: &str, method: SecretMethod| {
        let provider = SignInProvider {
            userinfo_url: owned(userinfo_url),
            secret_method: method.into(),
            ..SignInProvider::default()
        };
        let change = SignInChange::PutProvider(NewProvider { provider, ..NewProvider::default() });
        Command::ChangeSignIn(ChangeSignIn { user: String::new(), change: Some(change) })
    };
    let step = |step| Command::SignIn(Box::new(SignIn { step: Some(step) }));
    let session =
        |name: &str| SignInSession { display_name: owned(name), ..SignInSession::default() };
    let federated = |name| FederatedSignIn { assertion: String::new(), session: session(name) };
    let cli = |name| AuthorizeCli { browser: String::new(), session: session(name) };
    for (command, version) in [
        (put("", SecretMethod::Basic), 1),
        (put("", SecretMethod::Post), 2),
        (put("https://idp.example.com/me", SecretMethod::Basic), 2),
        (step(SignInStep::FederatedSignIn(federated(""))), 1),
        (step(SignInStep::FederatedSignIn(federated("ada"))), 2),
        (step(SignInStep::AuthorizeCli(cli(""))), 1),
        (step(SignInStep::AuthorizeCli(cli("ada"))), 2),
    ] {
        let envelope = Envelope { command: Some(command), ..Envelope::default() };
        assert!(envelope.supported_command(version).is_ok());
        assert!(envelope.supported_command(version - 1).is_err());
    }
}

#[test]
fn a_member_is_suspended_only_by_a_version_that_would_not_delete_it() {
    let command = Some(OrganizationChange::SuspendAccount(2).by(1));
    let envelope = Envelope { command, ..Envelope::default() };
    assert!(envelope.supported_command(3).is_ok());
    assert!(envelope.supported_command(2).is_err());
}

#[test]
fn a_command_that_is_too_new_is_rejected_like_an_unknown_one() {
    let check = |command, version| {
        Envelope { command, ..Envelope::default() }.supported_command(version).map(drop)
    };
    assert!(check(Some(create_user("ada")), APPLY_VERSION).is_ok());
    assert_eq!(check(Some(create_user("ada")), 0).unwrap_err(), check(None, 0).unwrap_err());
    let unknown = Command::ExpireIdentity(ExpireIdentity { step: 99, ..ExpireIdentity::default() });
    assert_eq!(World::new().root(unknown).map(drop), check(None, 1));
}
