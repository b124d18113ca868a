//! Tests for user status that depend on the order of commands.

use super::*;
use crate::record::compliance::StatusDenial;

const ADA: &str = "AIDAada";

fn change(change: StatusChange) -> Command {
    Command::ChangeUserStatus(ChangeUserStatus { user: owned("ada"), change: Some(change) })
}

fn end_at(time: u64) -> Command {
    change(StatusChange::Update(StatusUpdate { end_date: Some(time), ..StatusUpdate::default() }))
}

fn account(world: &World) -> &AccountState {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

/// Returns the lineage of a session that ada starts now.
fn new_session(world: &World) -> Vec<String> {
    [account(world).access_key_lineage("ada"), vec![owned(ADA)]].concat()
}

#[test]
fn extending_a_past_end_date_ends_sessions_without_a_controller() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(end_at(5_000)).unwrap();
    let old = new_session(&world);
    assert_eq!(account(&world).check_lineage_user(&old, 4_999), Ok(()));
    assert_eq!(account(&world).check_lineage_user(&old, 5_000), Err(StatusDenial::Ended));

    world.time_offset = 5_000;
    world.root(end_at(0)).unwrap();
    assert_eq!(account(&world).check_lineage_user(&old, 7_000), Err(StatusDenial::StaleEpoch));
    assert_eq!(account(&world).check_lineage_user(&new_session(&world), 7_000), Ok(()));
    world.assert_replay_matches();
}

#[test]
fn a_malformed_epoch_matches_no_user() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    let lineage = [owned("epoch:x"), owned(ADA)];
    assert_eq!(account(&world).check_lineage_user(&lineage, 0), Err(StatusDenial::StaleEpoch));
}

#[test]
fn extending_an_end_date_does_not_enable_a_disabled_user() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(end_at(5_000)).unwrap();
    world.time_offset = 5_000;
    world.root(change(StatusChange::Disable(owned("Dismissed")))).unwrap();
    world.root(end_at(9_000)).unwrap();
    assert_eq!(account(&world).check_user_active(ADA, 7_000), Err(StatusDenial::Disabled));
}

#[test]
fn a_command_that_was_authenticated_before_the_user_was_disabled_is_rejected() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(attach("ada", "arn:aws:iam::aws:policy/AdministratorAccess", true)).unwrap();
    let key = CreateAccessKey { user: owned("ada"), id: owned("KEY"), ..Default::default() };
    world.root(Command::CreateAccessKey(key)).unwrap();
    let ada = CallerRef { kind: caller_kind::USER, access_key: owned("KEY"), ..root() };
    world.apply_as(ada.clone(), "", create_user("bob")).unwrap();
    world.root(change(StatusChange::Disable(owned("Dismissed")))).unwrap();
    let result = world.apply_as(ada, "", change(StatusChange::Enable(true)));
    assert_eq!(kind(result), RejectionKind::InvalidClientTokenId);
}
