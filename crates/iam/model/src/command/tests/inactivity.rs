//! Tests that inactivity commands are checked against the state at their own log index.

use super::*;
use crate::{
    Key, LocalPlacement, ResourceKind,
    command::{
        ExpiryStep,
        group::{Changes, origin, records},
    },
    record::{
        Controls,
        compliance::controls::ControlSettings,
        resource::{Resource, ResourceBody},
        sign_in::DAY_MILLIS,
    },
};

const KEY: &str = "AKIAADA";

fn set_controls(world: &mut World, own: Controls) {
    let settings = ControlSettings { own, ..ControlSettings::default() };
    let body = Some(ResourceBody::ControlSettings(settings.into()));
    let mut changes = Changes::default();
    let key = Key::Resource(ACCOUNT, ResourceKind::ControlSettings, "controls".into());
    changes.put(key, &Resource { body, ..Resource::default() });
    let placement = LocalPlacement::default();
    for record in records(origin(world.state.group), world.index, &placement, changes.writes) {
        world.state.apply_record(&record).unwrap();
    }
}

fn account(world: &World) -> &AccountState {
    world.state.accounts().next().unwrap()
}

/// Moves to `day`, and returns the command that a leader with complete data would propose.
fn step(world: &mut World, day: u64, step: ExpiryStep) -> ExpireIdentity {
    world.time_offset = day * DAY_MILLIS;
    ExpireIdentity {
        user_id: "AIDAada".into(),
        access_key: KEY.into(),
        step: step.into(),
        warning: account(world).access_key(KEY).unwrap().inactivity_warning,
        idle_since: 0,
        reported_through: world.time_offset + 30_000,
        decided: world.time_offset,
    }
}

fn applies(world: &mut World, command: ExpireIdentity) -> bool {
    let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    world.apply_as(system, "", Command::ExpireIdentity(command)).is_ok()
}

fn applies_on(world: &mut World, day: u64, action: ExpiryStep) -> bool {
    let command = step(world, day, action);
    applies(world, command)
}

/// Returns an account with a key that was warned about on day 100.
fn warned() -> World {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    let create = CreateAccessKey { user: "ada".into(), id: KEY.into(), ..Default::default() };
    world.root(Command::CreateAccessKey(create)).unwrap();
    let controls = Controls { inactive_days: 90, inactive_warning_days: 14, ..Controls::default() };
    set_controls(&mut world, controls);
    assert!(!applies_on(&mut world, 75, ExpiryStep::Warn));
    assert!(!applies_on(&mut world, 100, ExpiryStep::Disable));
    assert!(applies_on(&mut world, 100, ExpiryStep::Warn));
    world
}

#[test]
fn disabling_needs_a_full_warning_period_and_complete_recent_data() {
    let mut world = warned();
    assert!(!applies_on(&mut world, 113, ExpiryStep::Disable));
    let valid = step(&mut world, 115, ExpiryStep::Disable);
    for invalid in [
        ExpireIdentity { warning: None, ..valid.clone() },
        ExpireIdentity { reported_through: 113 * DAY_MILLIS, ..valid.clone() },
        ExpireIdentity { idle_since: 101 * DAY_MILLIS, ..valid.clone() },
        ExpireIdentity { decided: 114 * DAY_MILLIS, ..valid.clone() },
    ] {
        assert!(!applies(&mut world, invalid.clone()), "{invalid:?}");
    }
    assert!(world.root(Command::ExpireIdentity(valid.clone())).is_err());
    assert!(applies(&mut world, valid.clone()));
    assert!(!account(&world).access_key(KEY).unwrap().active);
    assert!(!applies(&mut world, valid));
}

#[test]
fn a_concurrent_change_wins() {
    let mut world = warned();
    let stale = step(&mut world, 115, ExpiryStep::Disable);
    set_controls(&mut world, Controls::default());
    assert!(!applies(&mut world, stale.clone()));

    let mut world = warned();
    world.time_offset = stale.decided;
    for active in [false, true] {
        let (user, id) = ("ada".into(), KEY.into());
        let update = UpdateAccessKey { user, id, active, delete: false };
        world.root(Command::UpdateAccessKey(update)).unwrap();
    }
    assert!(!applies(&mut world, stale));
    assert!(!applies_on(&mut world, 190, ExpiryStep::Warn));
    assert!(applies_on(&mut world, 192, ExpiryStep::Warn));
}
