//! Tests for the memory, the indexes and the lazily compiled policies of large accounts.

use std::sync::Arc;

use prost::Message;
use tidegate_policy::{Action, Context, Effect, Request};

use super::*;
use crate::{
    Key, LocalPlacement, Quota, RENAMED_GROUP_USERS_MAX,
    command::group::{origin, records},
    record::{AccessRole, Edge, InlinePolicy, Role, TrustedPrincipal},
};

const DOCUMENT: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","#,
    r#""Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::photos/home/*","#,
    r#""Condition":{"StringEquals":{"aws:RequestedRegion":"eu-west-1"}}}]}"#,
);
const MANAGED: &str = "arn:aws:iam::123456789012:policy/p";

fn account(world: &World) -> &Arc<AccountState> {
    world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap()
}

fn put_inline(kind: EntityKind, name: &str, document: &str) -> Command {
    Command::PutInline(PutInline::new(kind, owned(name), owned("own"), owned(document)))
}

fn create_policy(document: &str) -> Command {
    let (name, document) = (owned("p"), owned(document));
    Command::CreatePolicy(CreatePolicy { name, document, ..CreatePolicy::default() })
}

fn create_key(user: &str, id: &str) -> Command {
    let sealed_secret = vec![3; 73];
    Command::CreateAccessKey(CreateAccessKey { user: owned(user), id: owned(id), sealed_secret })
}

fn create_group(name: &str) -> Command {
    Command::CreateGroup(CreateGroup { name: owned(name), ..CreateGroup::default() })
}

fn join(group: &str, user: &str, member: bool) -> Command {
    Command::Membership(Membership { group: owned(group), user: owned(user), member })
}

/// Merges a record that no command would write.
fn store(world: &mut World, key: Key, value: &impl Message) {
    let writes = vec![(key, Some(value.encode_to_vec().into()))];
    let records = records(origin(GroupId(1)), 1, &LocalPlacement::default(), writes);
    world.state.apply_records(&records).unwrap();
}

fn can_get(account: &AccountState, user: &str) -> Effect {
    let (user, action) = (account.resolve_user(user).unwrap(), Action::parse("iam:GetUser"));
    user.authorize(&Request::new(&user.principal, &action.unwrap(), "*", &Context::default()))
        .effect
}

#[test]
fn a_user_with_a_policy_and_a_key_fits_the_memory_budget() {
    const USERS: u64 = 4_000;
    for (is_inline, bytes_max) in [(true, 1_300), (false, 1_050)] {
        let mut world = World::new();
        world.root(create_policy(DOCUMENT)).unwrap();
        let mut state = world.state;
        let mut apply = |command| {
            let (caller, command) = (Some(root()), Some(command));
            let envelope = Envelope { account: ACCOUNT, caller, command, ..Envelope::default() };
            state.apply(10, 2_000, &envelope).outcome.into_result().unwrap();
        };
        let heap = allocation_counter::measure(|| {
            for n in 0..USERS {
                let name = format!("user-{n:07}");
                // Real IDs are random.
                let id = format!("{:016X}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let user =
                    CreateUser { name: name.clone(), id: format!("AIDA{id}"), ..<_>::default() };
                apply(Command::CreateUser(user));
                apply(create_key(&name, &format!("AKIA{id}")));
                apply(if is_inline {
                    put_inline(EntityKind::User, &name, DOCUMENT)
                } else {
                    attach(&name, MANAGED, true)
                });
            }
        });
        let per_user = heap.bytes_current.unsigned_abs() / USERS;
        assert!(per_user <= bytes_max, "{per_user} bytes per user; inline: {is_inline}");
    }
}

#[test]
fn an_account_with_a_key_and_a_role_fits_the_memory_budget() {
    const ACCOUNTS: u64 = 200;
    let mut state = World::new().state;
    let heap = allocation_counter::measure(|| {
        for account in 1..=ACCOUNTS {
            let key =
                AccessKey { id: owned("AKIA1"), sealed_secret: vec![3; 73], ..<_>::default() };
            let role = AccessRole { name: owned("admin"), id: owned("AROA1"), trusted_account: 1 };
            let init =
                InitAccount { root_key: Some(key), access_role: Some(role), ..<_>::default() };
            let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
            let command = Some(Command::InitAccount(init));
            let envelope = Envelope { account, caller, command, ..Envelope::default() };
            state.apply(10, 2_000, &envelope).outcome.into_result().unwrap();
        }
    });
    let per_account = heap.bytes_current.unsigned_abs() / ACCOUNTS;
    assert!(per_account <= 3_000, "{per_account} bytes per account");
}

#[test]
fn a_command_does_not_copy_an_unshared_account() {
    let mut world = World::new();
    let (caller, command) = (Some(root()), Some(create_user("ada")));
    let envelope = Envelope { account: ACCOUNT, caller, command, ..Envelope::default() };
    let before = Arc::as_ptr(account(&world));
    world.state.apply(2, 2_000, &envelope).outcome.into_result().unwrap();
    assert_eq!(Arc::as_ptr(account(&world)), before);
}

#[test]
fn an_invalid_record_undoes_the_earlier_ones() {
    let mut world = World::new();
    let before = world.state.clone();
    let user =
        |name: &str, value| (Key::User(ACCOUNT, owned(name)), Some(Bytes::from_static(value)));
    for writes in [vec![user("bad", b"\xff")], vec![user("ada", b""), user("bad", b"\xff")]] {
        let records = records(origin(GroupId(1)), 2, &LocalPlacement::default(), writes);
        assert!(world.state.apply_records(&records).is_err());
        assert_eq!(world.state, before);
    }
}

#[test]
fn each_state_compiles_its_own_version_of_a_policy() {
    let mut world = World::new();
    for command in [create_user("ada"), create_user("bob"), create_policy(POLICY)] {
        world.root(command).unwrap();
    }
    world.root(put_inline(EntityKind::User, "ada", POLICY)).unwrap();
    world.root(attach("bob", MANAGED, true)).unwrap();
    let old = Arc::clone(account(&world));
    world.root(put_inline(EntityKind::User, "ada", DOCUMENT)).unwrap();
    let (arn, document) = (owned(MANAGED), owned(DOCUMENT));
    let version = CreatePolicyVersion { arn, document, set_default: true };
    world.root(Command::CreatePolicyVersion(version)).unwrap();
    for user in ["ada", "bob", "ada", "bob"] {
        assert_eq!(can_get(&old, user), Effect::Allow);
        assert_eq!(can_get(account(&world), user), Effect::ImplicitDeny);
    }
}

#[test]
fn a_stored_policy_that_does_not_compile_fails_closed() {
    let mut world = World::new();
    for name in ["ada", "bob"] {
        world.root(create_user(name)).unwrap();
        world.root(put_inline(EntityKind::User, name, POLICY)).unwrap();
    }
    world.root(create_policy(POLICY)).unwrap();
    world.root(attach("bob", MANAGED, true)).unwrap();
    let inline = InlinePolicy { name: owned("new"), document: owned("{") };
    store(&mut world, Key::Inline(ACCOUNT, EntityKind::User, owned("ada"), owned("new")), &inline);
    let version = record::PolicyVersion { number: 1, document: owned("{"), created: 0 };
    store(&mut world, Key::PolicyVersion(ACCOUNT, owned("p"), 1), &version);
    let role = Role { name: owned("app"), trust_policy: owned("{"), ..<_>::default() };
    store(&mut world, Key::Role(ACCOUNT, owned("app")), &role);
    for user in ["ada", "bob"] {
        assert_eq!(can_get(account(&world), user), Effect::ExplicitDeny);
    }
    assert!(account(&world).trust("app").is_none());
}

#[test]
fn administrator_candidates_include_every_administrator() {
    let allow =
        |actions: &str| format!(r#"{{"Statement":{{"Effect":"Allow",{actions},"Resource":"*"}}}}"#);
    let mut world = World::new();
    let trust_policy = owned(TRUST);
    let role =
        CreateRole { name: owned("admin"), id: owned("AROA1"), trust_policy, ..<_>::default() };
    world.root(Command::CreateRole(role)).unwrap();
    world.root(put_inline(EntityKind::Role, "admin", POLICY)).unwrap();
    for (name, actions) in [
        ("escaped", r#""Action":"\u0069am:*""#),
        ("everything", r#""Action" : "*""#),
        ("listed", r#""Action":["s3:*","IAM:Put*"]"#),
        ("negated", r#""NotAction":"s3:*""#),
        ("role", r#""Action":"sts:Assume*""#),
        ("no-policy-for-iam", r#""Action":["s3:*","sqs:*","ec2:*"]"#),
    ] {
        world.root(create_user(name)).unwrap();
        world.root(put_inline(EntityKind::User, name, &allow(actions))).unwrap();
    }
    for name in ["attached", "member", "no-admin-policy", "trusted"] {
        world.root(create_user(name)).unwrap();
    }
    for command in [
        create_policy(POLICY),
        attach("attached", MANAGED, true),
        attach("no-admin-policy", READ_ONLY, true),
        create_group("admins"),
        put_inline(EntityKind::Group, "admins", POLICY),
        join("admins", "member", true),
    ] {
        world.root(command).unwrap();
    }
    let mut role = account(&world).role("admin").unwrap().value.clone();
    role.trusted.push(TrustedPrincipal { name: String::new(), id: owned("AIDAtrusted") });
    store(&mut world, Key::Role(ACCOUNT, owned("admin")), &role);

    let account = account(&world);
    let users = account.users().map(|user| &user.value);
    let expected: Vec<_> = users.filter(|user| !user.name.starts_with("no-")).collect();
    assert!(expected.iter().all(|user| account.administers(user)));
    assert_eq!(account.administrator_candidates().collect::<Vec<_>>(), expected);
}

#[test]
fn indexes_follow_renames_and_deletions() {
    let mut world = World::new();
    let boundary = |arn: &str| {
        Command::PutBoundary(PutBoundary::new(EntityKind::User, owned("eve"), owned(arn)))
    };
    let describe = |world: &World| {
        let account = account(world);
        let keys = ["ada", "eve"].map(|user| account.access_keys(user).count());
        let attached = account.entities_for(MANAGED).map(|(_, name)| name);
        let bounded = account.policy_entities_from(MANAGED, (false, true), (EntityKind::User, ""));
        let bounded = bounded.map(|(_, name)| name);
        let names: Vec<_> = account.members_of("Staff").chain(attached).chain(bounded).collect();
        let sealed: usize = account.sealed_headers().map(|(_, count)| count).sum();
        format!("{keys:?} {names:?} {:?} {sealed}", account.policy_usage(MANAGED))
    };
    for command in [
        create_user("Ada"),
        create_user("ada2"),
        create_key("ada", "AKIA2"),
        create_key("ada", "AKIA1"),
        create_key("ada2", "AKIA0"),
        create_policy(POLICY),
        attach("ada", MANAGED, true),
        create_group("staff"),
        join("staff", "ada", true),
    ] {
        world.root(command).unwrap();
    }
    assert_eq!(describe(&world), r#"[2, 0] ["ada", "ada"] (1, 0) 3"#);
    let rename = UpdateUser { name: owned("ada"), new_name: owned("Eve"), ..<_>::default() };
    world.root(Command::UpdateUser(rename)).unwrap();
    world.root(boundary(MANAGED)).unwrap();
    assert_eq!(describe(&world), r#"[0, 2] ["eve", "eve", "eve"] (1, 1) 3"#);
    let delete =
        UpdateAccessKey { user: owned("eve"), id: owned("AKIA1"), delete: true, active: false };
    for command in [
        Command::UpdateAccessKey(delete),
        boundary(""),
        attach("eve", MANAGED, false),
        join("staff", "eve", false),
    ] {
        world.root(command).unwrap();
    }
    assert_eq!(describe(&world), "[0, 1] [] (0, 0) 2");
    world.assert_replay_matches();
}

#[test]
fn quotas_admit_a_million_users_but_bound_a_group_rename() {
    let mut world = World::new();
    for name in [Quota::USERS.name, Quota::POLICIES.name] {
        let quota = Command::SetQuota(SetQuota { name: owned(name), value: 1_000_001 });
        world.apply_as(CallerRef { account: 1, ..root() }, "", quota).unwrap();
    }
    world.root(create_group("all")).unwrap();
    for n in 0..=RENAMED_GROUP_USERS_MAX {
        let key = Key::Member(ACCOUNT, owned("all"), n.to_string());
        store(&mut world, key, &Edge::default());
    }
    let rename = UpdateGroup { name: owned("all"), new_name: owned("new"), ..<_>::default() };
    assert_eq!(kind(world.root(Command::UpdateGroup(rename))), RejectionKind::LimitExceeded);
}

#[test]
fn only_the_first_decision_of_a_principal_pays_for_compilation() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(put_inline(EntityKind::User, "ada", DOCUMENT)).unwrap();
    let ada = account(&world).resolve_user("ada").unwrap();
    let spent = [(); 2].map(|()| {
        let limit = tidegate_policy::WorkLimit::new(u64::MAX);
        ada.charge_compilation(limit.budget());
        limit.spent()
    });
    assert!(spent[0] > DOCUMENT.len() as u64 && spent[1] == 0, "{spent:?}");
}
