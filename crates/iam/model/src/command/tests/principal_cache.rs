//! Tests that the principal cache never serves a stale principal, and survives unrelated writes.

use std::sync::Arc;

use super::*;
use crate::{
    ResolvedCaller, ResourceKind,
    command::{ResourceChange, StatusChange},
    record::resource::{PasswordPolicy, Resource, ResourceBody},
    state::caller::stamps::Stamps,
};

fn document(sid: u32) -> String {
    POLICY.replace(r#""Effect""#, &format!(r#""Sid":"S{sid}","Effect""#))
}

fn policy_arn(name: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:policy/{name}")
}

/// Returns one of the commands that can change a principal. `unique` distinguishes its values.
fn command(choice: u8, kind: EntityKind, names: [&str; 2], flag: bool, unique: u32) -> Command {
    let [name, other] = names.map(owned);
    let (arn, document) = (policy_arn(&other), document(unique));
    match choice {
        0 => Command::CreateUser(CreateUser {
            name,
            id: format!("AIDA{unique}"),
            ..CreateUser::default()
        }),
        1 => Command::CreateGroup(CreateGroup { name, ..CreateGroup::default() }),
        2 => Command::CreateRole(CreateRole {
            name,
            id: format!("AROA{unique}"),
            trust_policy: owned(TRUST),
            ..CreateRole::default()
        }),
        3 => Command::CreatePolicy(CreatePolicy { name, document, ..CreatePolicy::default() }),
        4 => Command::CreatePolicyVersion(CreatePolicyVersion { arn, document, set_default: flag }),
        5 | 6 => Command::Attach(Attach::new(kind, name, arn, flag)),
        7 | 8 => Command::Membership(Membership { group: name, user: other, member: flag }),
        9 => Command::PutInline(PutInline::new(kind, name, other, document)),
        10 => Command::PutInline(PutInline::new(kind, name, other, String::new())),
        11 if flag => delete(kind, &name),
        11 => delete(ObjectKind::Policy, &arn),
        12 => Command::UpdateUser(UpdateUser { name, new_name: other, ..UpdateUser::default() }),
        13 => {
            Command::PutBoundary(PutBoundary::new(kind, name, if flag { arn } else { owned("") }))
        }
        14 => {
            let tag = Tag { key: other, value: unique.to_string() };
            Command::ChangeTags(ChangeTags::new(kind, name, vec![tag], Vec::new()))
        }
        15 => {
            let change = if flag {
                StatusChange::Disable(owned("Left"))
            } else {
                StatusChange::Enable(true)
            };
            Command::ChangeUserStatus(ChangeUserStatus { user: name, change: Some(change) })
        }
        _ => {
            let policy = PasswordPolicy { users_can_change: flag, ..PasswordPolicy::default() };
            let (name, body) = (ACCOUNT.to_string(), Some(ResourceBody::PasswordPolicy(policy)));
            let update = ResourceChange::Update(Resource {
                name: name.clone(),
                body,
                ..Resource::default()
            });
            Command::ChangeResource(ChangeResource::new(ResourceKind::PasswordPolicy, name, update))
        }
    }
}

/// Returns two users, groups, roles and managed policies. Ada is in a group that has a policy.
fn world() -> World {
    let mut world = World::new();
    for (unique, name) in [(1_000, "Ada"), (1_001, "Bob")] {
        for choice in 0..4 {
            world.root(command(choice, EntityKind::User, [name; 2], true, unique)).unwrap();
        }
    }
    for choice in [5, 7] {
        world.root(command(choice, EntityKind::Group, ["Ada"; 2], true, 0)).unwrap();
    }
    world
}

fn account(state: &GroupState) -> Option<&Arc<AccountState>> {
    state.account(AccountId::from_u64(ACCOUNT).unwrap())
}

/// Describes everything that decisions read from each principal of the account.
fn describe_principals(account: &AccountState) -> Vec<String> {
    let describe = |resolved: Arc<ResolvedCaller>| {
        let set = &resolved.policies;
        let policies: Vec<_> = set.all().map(|policy| (policy.source(), policy.text())).collect();
        let (status, has_boundary) = (resolved.check_active(0), set.boundary.is_some());
        format!("{:?} {status:?} {has_boundary} {policies:?}", resolved.principal)
    };
    let users = ["ada", "bob", "eve"].map(|name| account.resolve_user(name));
    let roles = account.roles().flat_map(|role| {
        [None, Some(1), Some(2)].map(|sid: Option<u32>| {
            let session = CallerRef {
                kind: caller_kind::SESSION,
                id: role.value.id.clone(),
                has_session_policies: sid.is_some(),
                session_policies: sid.map(document).into_iter().collect(),
                ..CallerRef::default()
            };
            let resolved = account.resolve_owner(&session, 0).unwrap();
            let first = resolved.policies.session.iter().flatten().next();
            assert_eq!(first.map(|policy| owned(policy.text())), sid.map(document));
            Some(resolved)
        })
    });
    users.into_iter().chain(roles).map(|found| found.map_or_default(describe)).collect()
}

fn assert_cached_is_fresh(state: &GroupState) {
    let Some(cached) = account(state) else { return };
    let mut fresh = AccountState::clone(cached);
    fresh.stamps = Stamps::default();
    assert_eq!(describe_principals(cached), describe_principals(&fresh));
}

fn any_change() -> impl Strategy<Value = Command> {
    let name = prop::sample::select(vec!["Ada", "Ada", "Bob", "Bob", "Eve"]);
    let kind = prop::sample::select(vec![EntityKind::User, EntityKind::Group, EntityKind::Role]);
    (0..17u8, kind, [name.clone(), name], prop::bool::weighted(0.7), 0..1_000u32)
        .prop_map(|(choice, kind, names, flag, unique)| command(choice, kind, names, flag, unique))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn cached_principals_equal_fresh_ones(
        steps in prop::collection::vec((any_change(), prop::bool::weighted(0.2)), 20..50),
    ) {
        let mut world = world();
        for (command, is_dry_run) in steps {
            let (old, records) = (world.state.clone(), world.records.len());
            if world.root(command).is_err() {
                continue;
            }
            assert_cached_is_fresh(&world.state);
            assert_cached_is_fresh(&old);
            if is_dry_run {
                // The next command has the same log index, but other effects.
                assert_cached_is_fresh(&world.state);
                (world.state, world.index) = (old, world.index - 1);
                world.records.truncate(records);
            }
        }
        let mut replica = GroupState::new(GroupId(1));
        for record in &world.records {
            replica.apply_record(record).unwrap();
            assert_cached_is_fresh(&replica);
        }
    }
}

#[test]
fn a_write_invalidates_only_the_principals_that_depend_on_it() {
    let mut world = world();
    let ada = |world: &World| account(&world.state).unwrap().resolve_user("ada").unwrap();
    let cases = [
        (0, EntityKind::User, "Eve", true),
        (9, EntityKind::User, "Bob", true),
        (9, EntityKind::Group, "Bob", true),
        (9, EntityKind::Role, "Ada", true),
        (4, EntityKind::User, "Bob", true),
        (4, EntityKind::User, "Ada", false),
        (9, EntityKind::Group, "Ada", false),
        (16, EntityKind::User, "", false),
    ];
    for (choice, kind, name, is_kept) in cases {
        let before = ada(&world);
        assert!(Arc::ptr_eq(&before, &ada(&world)));
        world.root(command(choice, kind, [name; 2], true, 7)).unwrap();
        assert_eq!(Arc::ptr_eq(&before, &ada(&world)), is_kept, "{choice} {kind:?} {name}");
    }
}
