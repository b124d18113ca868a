//! Tests that relaxing a rule brings back no session or key, except under older apply versions.

use super::*;
use crate::{
    ResourceKind,
    command::account::relaxation::DEACTIVATIONS_MAX,
    record::{
        ControlMinimum, Controls,
        compliance::StatusDenial,
        resource::{Resource, ResourceBody},
        sign_in::{DAY_MILLIS, SignInSession},
        version::SAFE_DEFAULTS_VERSION,
    },
    state::compliance::reviews::access::CUT_OFF_TRUST_POLICY,
};

const ADA: &str = "AIDAada";
const HOUR_MILLIS: u64 = 3_600_000;
const VERSIONS: [u32; 2] = [SAFE_DEFAULTS_VERSION - 1, SAFE_DEFAULTS_VERSION];

fn account(world: &World) -> &AccountState {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

fn now(world: &World) -> u64 {
    world.time_offset + 1_000 + world.index
}

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

/// Runs the commands as the cluster, except for those that need an independent person.
fn run(world: &mut World, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        let needs_person =
            matches!(&command, Command::ChangeUserStatus(_) | Command::ChangeControls(_))
                && !command.permissions(account(world)).is_empty();
        world.apply_as(if needs_person { root() } else { system() }, "", command).unwrap();
    }
}

/// Returns a world at the apply version `version`, with the user ada.
fn world_at(version: u32) -> World {
    let mut world = World::new();
    run(&mut world, (2..=version).map(|version| Command::RaiseVersion(RaiseVersion { version })));
    run(&mut world, [create_user("ada")]);
    world
}

fn status(change: StatusChange) -> Command {
    Command::ChangeUserStatus(ChangeUserStatus { user: owned("ada"), change: Some(change) })
}

fn user_mfa(is_required: bool) -> Command {
    status(StatusChange::RequireMfa(is_required))
}

fn service(is_service: bool) -> Command {
    let update = StatusUpdate { is_service: Some(is_service), ..StatusUpdate::default() };
    status(StatusChange::Update(update))
}

fn account_mfa(is_required: bool) -> Command {
    let update = ControlUpdate { require_mfa: Some(is_required), ..ControlUpdate::default() };
    ControlOperation::Update(update).into()
}

fn minimum_mfa(version: u64, require_mfa: bool) -> Command {
    let controls = Controls { require_mfa, ..Controls::default() };
    ControlOperation::CopyMinimum(ControlMinimum { controls, version }).into()
}

fn minimum_key_age(version: u64, key_age_days_max: u32) -> Command {
    let controls = Controls { key_age_days_max, ..Controls::default() };
    ControlOperation::CopyMinimum(ControlMinimum { controls, version }).into()
}

fn key_age(days: u32) -> Command {
    let update = ControlUpdate { key_age_days_max: Some(days), ..ControlUpdate::default() };
    ControlOperation::Update(update).into()
}

fn exception(id: &str, control: &str, duration: u64) -> Command {
    ControlOperation::CreateException(NewException {
        id: owned(id),
        control: owned(control),
        user: owned("ada"),
        reason: owned("test"),
        duration,
        expires: 0,
    })
    .into()
}

fn create_key(user: &str, id: &str) -> Command {
    let key = CreateAccessKey { user: owned(user), id: owned(id), ..CreateAccessKey::default() };
    Command::CreateAccessKey(key)
}

fn is_usable(world: &World, key: &str) -> bool {
    account(world).is_key_usable(account(world).access_key(key).unwrap(), now(world))
}

/// Stores a sign-in of ada that used only a password, and returns its name.
fn sign_in(world: &mut World) -> String {
    let session = SignInSession {
        id: owned("ASIA1"),
        entity: owned(ADA),
        expires: DAY_MILLIS,
        ..SignInSession::default()
    };
    let name = session.name();
    let body = Some(ResourceBody::SignInSession(Box::new(session)));
    let change =
        ResourceChange::Create(Resource { name: name.clone(), body, ..Resource::default() });
    let create = ChangeResource::new(ResourceKind::SignInSession, name.clone(), change);
    run(world, [Command::ChangeResource(create)]);
    name
}

/// Runs `tighten`, waits two hours, and runs `relax`. Checks whether ada's sign-in has ended, both
/// in its account and for an account that only reads the state.
#[track_caller]
fn check_sign_in(tighten: &[Command], relax: &Command, has_ended: bool) {
    for version in VERSIONS {
        let mut world = world_at(version);
        let name = sign_in(&mut world);
        let start = now(&world);
        let is_valid = |world: &World| {
            account(world).sign_in_session(&name, now(world)).is_some()
                && account(world).check_can_sign_in(ADA, now(world)).is_ok()
        };
        run(&mut world, tighten.to_vec());
        world.time_offset = 2 * HOUR_MILLIS;
        assert_eq!(is_valid(&world), !has_ended);
        run(&mut world, [relax.clone()]);
        assert_eq!(is_valid(&world), !has_ended || version < SAFE_DEFAULTS_VERSION);
        if version == SAFE_DEFAULTS_VERSION {
            let has_ended_since = |start| {
                account(&world).has_required_mfa_since(ADA, start, now(&world))
                    || account(&world).may_have_been_barred_since(ADA, start, now(&world))
            };
            assert_eq!(has_ended_since(start), has_ended);
            assert!(!has_ended_since(now(&world)));
        }
        world.assert_replay_matches();
    }
}

#[test]
fn an_ended_sign_in_stays_ended() {
    let short = |control| exception("ex-1", control, HOUR_MILLIS);
    let long = |control| exception("ex-2", control, DAY_MILLIS);
    check_sign_in(&[user_mfa(true)], &user_mfa(false), true);
    check_sign_in(&[account_mfa(true)], &account_mfa(false), true);
    check_sign_in(&[account_mfa(true)], &long("mfa"), true);
    check_sign_in(&[short("mfa"), account_mfa(true)], &long("mfa"), true);
    check_sign_in(&[minimum_mfa(1, true)], &minimum_mfa(2, false), true);
    check_sign_in(&[short("service-sign-in"), service(true)], &service(false), true);
    check_sign_in(&[short("service-sign-in"), service(true)], &long("service-sign-in"), true);
}

#[test]
fn a_sign_in_that_never_ended_continues() {
    check_sign_in(
        &[exception("ex-1", "mfa", DAY_MILLIS), account_mfa(true)],
        &account_mfa(false),
        false,
    );
    check_sign_in(&[key_age(30)], &key_age(0), false);
}

#[test]
fn a_longer_key_age_deactivates_expired_keys() {
    for version in VERSIONS {
        for (tighten, relax) in [
            (key_age(30), key_age(0)),
            (key_age(30), key_age(90)),
            (minimum_key_age(1, 30), minimum_key_age(2, 0)),
        ] {
            let mut world = world_at(version);
            run(&mut world, [create_key("ada", "OLD"), tighten]);
            world.time_offset = 40 * DAY_MILLIS;
            run(&mut world, [create_key("ada", "NEW"), create_key("", "NEWROOT")]);
            world.apply_as(system(), "", relax).unwrap();
            assert_eq!(is_usable(&world, "OLD"), version < SAFE_DEFAULTS_VERSION);
            assert!(is_usable(&world, "NEW"));
            assert_eq!(is_usable(&world, "ROOTKEY"), version < SAFE_DEFAULTS_VERSION);
            let activate = UpdateAccessKey {
                user: owned("ada"),
                id: owned("OLD"),
                active: true,
                delete: false,
            };
            run(&mut world, [Command::UpdateAccessKey(activate)]);
            assert!(is_usable(&world, "OLD"));
            world.assert_replay_matches();
        }
    }
}

#[test]
fn a_weaker_minimum_deactivates_in_batches_and_lets_one_administrator_back_in() {
    let mut world = world_at(SAFE_DEFAULTS_VERSION);
    for number in 0..=DEACTIVATIONS_MAX {
        let name = format!("user{number}");
        run(&mut world, [create_user(&name), create_key(&name, &name)]);
    }
    run(&mut world, [minimum_key_age(1, 30)]);
    world.time_offset = 40 * DAY_MILLIS;
    for expected_days in [30, 0] {
        run(&mut world, [minimum_key_age(2, 0)]);
        assert_eq!(account(&world).controls().key_age_days_max, expected_days);
    }
    let active = account(&world).all_access_keys().filter(|key| key.active);
    assert_eq!(active.map(|key| key.id.as_str()).collect::<Vec<_>>(), ["ROOTKEY"]);
}

fn set_trust(trust_policy: &str) -> Command {
    let (name, trust_policy) = (owned("first"), owned(trust_policy));
    Command::UpdateRole(UpdateRole { name, trust_policy, ..UpdateRole::default() })
}

#[test]
fn a_session_that_was_chained_from_a_revoked_role_stays_ended() {
    let chain = |world: &World| {
        let epoch = account(world).chained_lineage_entry("AROAFIRST");
        [owned("AROAFIRST")].into_iter().chain(epoch).collect::<Vec<_>>()
    };
    let (restore, remove) = (set_trust(TRUST), delete(EntityKind::Role, "first"));
    for version in VERSIONS {
        for steps in [vec![&restore], vec![&remove], vec![&restore, &remove]] {
            let mut world = world_at(version);
            let role = CreateRole {
                name: owned("first"),
                id: owned("AROAFIRST"),
                trust_policy: owned(TRUST),
                ..CreateRole::default()
            };
            run(&mut world, [Command::CreateRole(role)]);
            let old = chain(&world);
            run(&mut world, [set_trust(CUT_OFF_TRUST_POLICY)]);
            run(&mut world, steps.into_iter().cloned());
            let denial = account(&world).check_lineage_user(&old, 0).err();
            let expected = (version == SAFE_DEFAULTS_VERSION).then_some(StatusDenial::RevokedRole);
            assert_eq!(denial, expected);
            if account(&world).has_role("AROAFIRST") {
                assert_eq!(account(&world).check_lineage_user(&chain(&world), 0), Ok(()));
            }
            world.assert_replay_matches();
        }
    }
}
