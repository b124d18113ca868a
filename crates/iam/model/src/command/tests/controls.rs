//! Tests of controls, the cluster-wide minimum and exceptions.

use super::*;
use crate::{
    command::{ControlOperation, ControlUpdate, NewException},
    record::{
        ControlMinimum, Controls,
        compliance::{
            controls::{CONTROL_HISTORY_MAX, Control},
            exceptions::{EXCEPTION_RETENTION_DAYS, EXCEPTIONS_MAX},
        },
        sign_in::DAY_MILLIS,
    },
};

fn account(world: &World) -> &AccountState {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

fn key_age(days: u32) -> Command {
    let update = ControlUpdate { key_age_days_max: Some(days), ..ControlUpdate::default() };
    ControlOperation::Update(update).into()
}

fn minimum(version: u64, key_age_days_max: u32) -> Command {
    let controls = Controls { key_age_days_max, ..Controls::default() };
    ControlOperation::CopyMinimum(ControlMinimum { controls, version }).into()
}

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

fn exception(id: &str, user: &str, duration: u64) -> Command {
    let (id, control, user, reason) = (owned(id), owned("key-age"), owned(user), owned("legacy"));
    ControlOperation::CreateException(NewException {
        id,
        control,
        user,
        reason,
        duration,
        expires: 0,
    })
    .into()
}

fn revoke(id: &str) -> Command {
    ControlOperation::RevokeException(owned(id)).into()
}

/// Creates a key for `user` as `creator`, and returns the caller that uses it.
fn create_key(world: &mut World, creator: &CallerRef, user: &str, id: &str) -> CallerRef {
    let create = CreateAccessKey { user: owned(user), id: owned(id), ..CreateAccessKey::default() };
    world.apply_as(creator.clone(), "", Command::CreateAccessKey(create)).unwrap();
    CallerRef {
        kind: caller_kind::USER,
        id: format!("AIDA{user}"),
        access_key: owned(id),
        ..root()
    }
}

fn delete_key(world: &mut World, user: &str, id: &str) {
    let delete = UpdateAccessKey { user: owned(user), id: owned(id), active: false, delete: true };
    world.apply_as(system(), "", Command::UpdateAccessKey(delete)).unwrap();
}

fn create_administrator(world: &mut World, creator: CallerRef, name: &str) {
    world.apply_as(creator, "", create_user(name)).unwrap();
    world.root(attach(name, "arn:aws:iam::aws:policy/AdministratorAccess", true)).unwrap();
}

#[test]
fn minimum_can_only_be_tightened() {
    let mut world = World::new();
    world.root(key_age(200)).unwrap();
    let own_since = account(&world).control_since(Control::KeyAge).unwrap();
    assert_eq!(kind(world.root(minimum(9, 0))), RejectionKind::AccessDenied);
    world.apply_as(system(), "", minimum(1, 300)).unwrap();
    assert_eq!(account(&world).control_since(Control::KeyAge), Some(own_since));
    world.apply_as(system(), "", minimum(3, 100)).unwrap();
    // A delayed copy changes nothing.
    world.apply_as(system(), "", minimum(2, 0)).unwrap();
    assert_eq!(account(&world).controls().key_age_days_max, 100);
    assert!(account(&world).control_since(Control::KeyAge).unwrap() > own_since);
    for weaker in [0, 101] {
        assert_eq!(kind(world.root(key_age(weaker))), RejectionKind::ValidationError);
    }
    world.apply_as(system(), "", minimum(4, 0)).unwrap();
    assert_eq!(account(&world).controls().key_age_days_max, 200);
    world.assert_replay_matches();
}

#[test]
fn history_is_bounded_and_keeps_the_latest() {
    let mut world = World::new();
    for days in 1..=60 {
        world.root(key_age(days)).unwrap();
    }
    let history = &account(&world).control_settings().unwrap().history;
    assert_eq!(history.len(), CONTROL_HISTORY_MAX);
    assert_eq!(history.last().unwrap().effective.key_age_days_max, 60);
}

#[test]
fn only_a_usable_administrator_prevents_a_lockout() {
    let mut world = World::new();
    create_administrator(&mut world, root(), "ada");
    world.root(create_user("bob")).unwrap();
    let ada = create_key(&mut world, &root(), "ada", "AKIAADA");
    world.time_offset = 40 * DAY_MILLIS;
    create_key(&mut world, &root(), "bob", "AKIABOB");
    assert_eq!(kind(world.root(key_age(30))), RejectionKind::UnmodifiableEntity);
    world.root(exception("ex-1", "ada", DAY_MILLIS)).unwrap();
    world.root(key_age(30)).unwrap();
    let refused = world.apply_as(ada.clone(), "", revoke("ex-1"));
    assert_eq!(kind(refused), RejectionKind::UnmodifiableEntity);
    let renewed = create_key(&mut world, &ada, "ada", "AKIANEW");
    world.apply_as(renewed, "", revoke("ex-1")).unwrap();
}

#[test]
fn minimum_that_races_with_a_lockout_grants_a_grace_period() {
    let mut world = World::new();
    world.time_offset = 40 * DAY_MILLIS;
    world.apply_as(system(), "", minimum(1, 30)).unwrap();
    assert_eq!(account(&world).controls().key_age_days_max, 30);
    let is_exempt =
        |days| account(&world).has_exception(Control::KeyAge, "root", days * DAY_MILLIS);
    assert!(is_exempt(46) && !is_exempt(48));
}

#[test]
fn subject_cannot_approve_through_what_it_created() {
    let mut world = World::new();
    for name in ["eve", "bob", "mia"] {
        create_administrator(&mut world, root(), name);
    }
    let eve = create_key(&mut world, &root(), "eve", "AKIAEVE");
    create_administrator(&mut world, eve.clone(), "puppet");
    let puppet = create_key(&mut world, &root(), "puppet", "AKIAPUPPET");
    let first = create_key(&mut world, &eve, "bob", "AKIAFIRST");
    let rotated = create_key(&mut world, &first, "bob", "AKIAROTATED");
    delete_key(&mut world, "bob", "AKIAFIRST");
    for caller in [eve, puppet, rotated] {
        let result = world.apply_as(caller, "", exception("ex-1", "eve", DAY_MILLIS));
        let rejection = result.unwrap_err();
        assert!(rejection.message.starts_with("You cannot approve"), "{rejection}");
    }
    let mia = create_key(&mut world, &root(), "mia", "AKIAMIA");
    let for_root = world.apply_as(mia.clone(), "", exception("ex-1", "", DAY_MILLIS));
    assert_eq!(kind(for_root), RejectionKind::AccessDenied);
    world.apply_as(mia, "", exception("ex-1", "eve", DAY_MILLIS)).unwrap();
}

#[test]
fn ended_exceptions_are_bounded_and_the_longest_is_kept() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(exception("ex-long", "ada", DAY_MILLIS)).unwrap();
    world.time_offset = 2 * DAY_MILLIS;
    for number in 0..EXCEPTIONS_MAX {
        world.root(exception(&format!("ex-{number}"), "ada", 1)).unwrap();
    }
    assert_eq!(account(&world).exceptions().count(), EXCEPTIONS_MAX);
    assert!(account(&world).exception("ex-long").is_some());
    world.time_offset += (EXCEPTION_RETENTION_DAYS + 1) * DAY_MILLIS;
    world.root(exception("ex-new", "ada", 1)).unwrap();
    assert_eq!(account(&world).exceptions().count(), 1);
    world.assert_replay_matches();
}
