//! Quotas that the operator raises.

use super::*;
use crate::{Quota, SetQuota, command::RaiseVersion, version::RAISED_QUOTAS};

fn world_at(last: u32) -> World {
    let mut world = World::new();
    for version in 2..=last {
        let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        world.apply_as(system, "", Command::RaiseVersion(RaiseVersion { version })).unwrap();
    }
    world
}

fn set(world: &mut World, name: &str, value: u32) -> Result<ReplyBox, Rejection> {
    let operator = CallerRef { account: 1, ..root() };
    world.apply_as(operator, "", Command::SetQuota(SetQuota { name: name.into(), value }))
}

fn group(number: usize) -> Command {
    let (name, id) = (format!("g{number}"), format!("AGPA{number}"));
    Command::CreateGroup(CreateGroup { name, id, ..CreateGroup::default() })
}

#[test]
fn a_raised_quota_holds_until_it_is_set_back() {
    let mut world = world_at(RAISED_QUOTAS);
    set(&mut world, "GroupsPerAccount", 301).unwrap();
    for number in 0..=Quota::GROUPS.default {
        world.root(group(number)).unwrap();
    }
    assert_eq!(world.root(group(301)), Err(Rejection::limit("GroupsPerAccount", 301)));
    set(&mut world, "GroupsPerAccount", 300).unwrap();
    assert_eq!(world.root(group(301)), Err(Rejection::limit("GroupsPerAccount", 300)));
    world.check_fold();
}

#[test]
fn a_quota_stays_within_the_range_of_aws() {
    let mut world = world_at(RAISED_QUOTAS);
    for (name, value) in [
        ("PoliciesPerRole", 9),
        ("PoliciesPerRole", 26),
        ("UsersPerAccount", 10_001),
        ("KeysPerUser", 1),
    ] {
        assert_eq!(kind(set(&mut world, name, value)), RejectionKind::ValidationError);
    }
    set(&mut world, "PoliciesPerRole", 25).unwrap();
}

#[test]
fn older_apply_versions_raise_no_quota() {
    let mut world = world_at(RAISED_QUOTAS - 1);
    assert_eq!(kind(set(&mut world, "PoliciesPerRole", 20)), RejectionKind::ValidationError);
}
