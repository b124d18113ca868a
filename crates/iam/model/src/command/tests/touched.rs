//! Commands name the ARNs that `Watch` cannot derive from their other records.

use super::{ACCOUNT, World, create_user, delete};
use crate::{
    Command, EntityKind, Key,
    command::{RaiseVersion, UpdateUser},
    record::{
        caller::{CallerRef, caller_kind},
        version::SAFE_DEFAULTS_VERSION,
    },
};

/// Applies a command, and returns the resources in the ARNs that it has named.
fn touched(world: &mut World, command: Command) -> Vec<String> {
    let start = world.records.len();
    world.root(command).unwrap();
    let arns = world.records[start..].iter().filter_map(|record| match Key::decode(&record.key)? {
        Key::Touched(ACCOUNT, arn) => Some(arn.rsplit(':').next()?.to_owned()),
        _ => None,
    });
    arns.collect()
}

fn update(name: &str, new_name: &str, new_path: &str) -> Command {
    Command::UpdateUser(UpdateUser {
        name: name.into(),
        new_name: new_name.into(),
        new_path: new_path.into(),
        ..UpdateUser::default()
    })
}

#[test]
fn renames_and_deletions_name_the_exact_old_arn() {
    let mut world = World::new();
    for version in world.state.version() + 1..=SAFE_DEFAULTS_VERSION {
        let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        world.apply_as(system, "", Command::RaiseVersion(RaiseVersion { version })).unwrap();
    }
    assert_eq!(touched(&mut world, create_user("Ada")), [""; 0]);
    assert_eq!(touched(&mut world, update("ada", "", "/team/")), ["user/Ada"]);
    assert_eq!(touched(&mut world, update("ada", "Eve", "")), ["user/team/Ada"]);
    assert_eq!(touched(&mut world, delete(EntityKind::User, "eve")), ["user/team/Eve"]);
    world.assert_replay_matches();
}
