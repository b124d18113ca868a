//! Tests for adjustable quotas.

use super::*;
use crate::Quota;

fn set(world: &mut World, name: &str, value: u32) -> Result<VersionedReply, Rejection> {
    let operator = CallerRef { account: 1, ..root() };
    world.apply_as(operator, "", Command::SetQuota(SetQuota { name: name.into(), value }))
}

fn group(number: usize) -> Command {
    let (name, id) = (format!("g{number}"), format!("AGPA{number}"));
    Command::CreateGroup(CreateGroup { name, id, ..CreateGroup::default() })
}

#[test]
fn raised_quota_applies_until_reset() {
    let mut world = World::new();
    set(&mut world, "GroupsPerAccount", 301).unwrap();
    for number in 0..=Quota::GROUPS.default {
        world.root(group(number)).unwrap();
    }
    assert_eq!(world.root(group(301)), Err(Rejection::limit("GroupsPerAccount", 301)));
    set(&mut world, "GroupsPerAccount", 300).unwrap();
    assert_eq!(world.root(group(301)), Err(Rejection::limit("GroupsPerAccount", 300)));
    world.assert_replay_matches();
}

#[test]
fn rejects_quota_outside_aws_range() {
    let mut world = World::new();
    for (name, value) in [
        ("PoliciesPerRole", 9),
        ("PoliciesPerRole", 26),
        ("UsersPerAccount", 2_000_001),
        ("KeysPerUser", 1),
    ] {
        assert_eq!(kind(set(&mut world, name, value)), RejectionKind::ValidationError);
    }
    set(&mut world, "PoliciesPerRole", 25).unwrap();
}
