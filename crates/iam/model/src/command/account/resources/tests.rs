//! Tests for instance profiles, providers, aliases, password policies, login profiles, tags and
//! group renames.

use tidegate_base::AccountId;

use super::*;
use crate::{
    Command, EntityKind, ObjectKind,
    command::{
        Attach, ChangeTags, CreateGroup, CreateRole, Delete, Membership, UpdateGroup, UpdateUser,
        tests::{ACCOUNT, TRUST, World, create_user},
    },
    record::{
        Tag,
        resource::{Instance, InstanceProfile, LoginProfile, OidcProvider, PasswordPolicy},
    },
};

fn change(name: &str, kind: ResourceKind, change: ResourceChange) -> Command {
    Command::ChangeResource(ChangeResource::new(kind, name.to_owned(), change))
}

fn resource(name: &str, body: ResourceBody) -> Resource {
    Resource { name: name.to_owned(), body: Some(body), ..Resource::default() }
}

fn create(name: &str, body: ResourceBody) -> Command {
    change(name, body.kind(), ResourceChange::Create(resource(name, body)))
}

fn rejection_for(world: &mut World, command: Command) -> (RejectionKind, String) {
    let rejection = world.root(command).unwrap_err();
    (rejection.kind(), rejection.message)
}

fn account(world: &World) -> AccountState {
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    AccountState::clone(world.state.account(id).unwrap())
}

fn role(name: &str) -> Command {
    Command::CreateRole(CreateRole {
        name: name.to_owned(),
        id: format!("AROA{name}"),
        trust_policy: TRUST.to_owned(),
        ..CreateRole::default()
    })
}

fn delete(kind: impl Into<ObjectKind>, name: &str) -> Command {
    Command::Delete(Delete::new(kind, name.to_owned()))
}

#[test]
fn instance_profile_has_one_role_and_blocks_deletion() {
    let mut world = World::new();
    let kind = ResourceKind::InstanceProfile;
    world.root(create("Web", ResourceBody::InstanceProfile(InstanceProfile::default()))).unwrap();
    world.root(role("server")).unwrap();
    let add = |name: &str| change("web", kind, ResourceChange::Add(name.to_owned()));
    assert_eq!(rejection_for(&mut world, add("unknown")).0, RejectionKind::NoSuchEntity);
    world.root(add("Server")).unwrap();
    assert_eq!(rejection_for(&mut world, add("server")).0, RejectionKind::LimitExceeded);
    let deletion = change("web", kind, ResourceChange::Delete(true));
    assert_eq!(rejection_for(&mut world, deletion.clone()).0, RejectionKind::DeleteConflict);
    assert_eq!(
        rejection_for(&mut world, delete(EntityKind::Role, "server")).0,
        RejectionKind::DeleteConflict
    );
    let remove = change("web", kind, ResourceChange::Remove("SERVER".to_owned()));
    world.root(remove.clone()).unwrap();
    assert_eq!(rejection_for(&mut world, remove).0, RejectionKind::NoSuchEntity);
    world.root(deletion.clone()).unwrap();
    assert_eq!(
        rejection_for(&mut world, deletion),
        (RejectionKind::NoSuchEntity, "Instance Profile web cannot be found.".to_owned())
    );
    world.root(delete(EntityKind::Role, "server")).unwrap();
    world.assert_replay_matches();
}

#[test]
fn thumbprint_update_preserves_client_ids() {
    let mut world = World::new();
    let provider = |ids: &[&str], thumbprints: &[&str]| {
        let owned = |all: &[&str]| all.iter().map(|s| (*s).to_owned()).collect();
        ResourceBody::OidcProvider(OidcProvider {
            client_ids: owned(ids),
            thumbprints: owned(thumbprints),
        })
    };
    let (name, kind) = ("token.example.com/a", ResourceKind::OidcProvider);
    world.root(create(name, provider(&["one"], &["aa"]))).unwrap();
    assert_eq!(
        rejection_for(&mut world, create(name, provider(&[], &[]))).1,
        "Provider with url https://token.example.com/a already exists."
    );
    world.root(change(name, kind, ResourceChange::Add("two".to_owned()))).unwrap();
    world.root(change(name, kind, ResourceChange::Remove("one".to_owned()))).unwrap();
    let update = resource(name, provider(&["ignored"], &["bb", "cc"]));
    world.root(change(name, kind, ResourceChange::Update(update))).unwrap();
    let stored = account(&world).resource(kind, name).unwrap().value.body.clone();
    assert_eq!(stored, Some(provider(&["two"], &["bb", "cc"])));
    let six = resource(name, provider(&[], &["a"; 6]));
    let six = rejection_for(&mut world, change(name, kind, ResourceChange::Update(six)));
    assert_eq!(six.0, RejectionKind::InvalidInput);
    world.assert_replay_matches();
}

/// The alias reserved last in the directory wins regardless of apply order, and a released alias is
/// never restored.
#[test]
fn last_reserved_alias_wins() {
    let kind = ResourceKind::AccountAlias;
    let alias =
        |name: &str, reserved| create(name, ResourceBody::AccountAlias(AccountAlias { reserved }));
    for order in [[("first", 10), ("second", 11)], [("second", 11), ("first", 10)]] {
        let mut world = World::new();
        for (name, reserved) in order {
            world.root(alias(name, reserved)).unwrap();
        }
        let current = account(&world);
        let names: Vec<_> = current.resources(kind).map(|r| r.value.name.clone()).collect();
        assert_eq!(names, ["second"], "{order:?}");
        assert_eq!(current.account().unwrap().aliases_up_to, 11);
        let deletion = world.root(change("second", kind, ResourceChange::Delete(true))).unwrap();
        let Some(Reply::Resource(deletion)) = deletion.reply else { panic!("expected an alias") };
        assert_eq!(deletion.body, Some(ResourceBody::AccountAlias(AccountAlias { reserved: 11 })));
        // A delayed command with an older reservation.
        world.root(alias("late", 9)).unwrap();
        assert_eq!(account(&world).resources(kind).count(), 0);
        world.root(alias("third", 12)).unwrap();
        assert_eq!(account(&world).resources(kind).count(), 1);
        world.assert_replay_matches();
    }
}

#[test]
fn alias_and_password_policy_are_singletons() {
    let mut world = World::new();
    for alias in ["first", "second"] {
        world.root(create(alias, ResourceBody::AccountAlias(AccountAlias::default()))).unwrap();
    }
    let account_now = account(&world);
    let aliases: Vec<_> = account_now.resources(ResourceKind::AccountAlias).collect();
    assert_eq!((aliases.len(), aliases[0].value.name.as_str()), (1, "second"));
    let kind = ResourceKind::PasswordPolicy;
    let deletion = change("here", kind, ResourceChange::Delete(true));
    assert_eq!(rejection_for(&mut world, deletion.clone()).0, RejectionKind::NoSuchEntity);
    for length_min in [8, 12] {
        let body = ResourceBody::PasswordPolicy(PasswordPolicy {
            length_min,
            ..PasswordPolicy::default()
        });
        world
            .root(change("here", kind, ResourceChange::Update(resource("here", body.clone()))))
            .unwrap();
        assert_eq!(account(&world).resource(kind, "here").unwrap().value.body, Some(body));
    }
    world.root(deletion).unwrap();
    world.assert_replay_matches();
}

#[test]
fn login_profile_follows_user_rename() {
    let mut world = World::new();
    let login = |hash: &str, reset_required| {
        ResourceBody::LoginProfile(LoginProfile {
            hash: hash.to_owned(),
            reset_required,
            ..LoginProfile::default()
        })
    };
    assert_eq!(
        rejection_for(&mut world, create("ada", login("h", None))).0,
        RejectionKind::NoSuchEntity
    );
    world.root(create_user("ada")).unwrap();
    world.root(create("ada", login("h", Some(true)))).unwrap();
    assert_eq!(
        rejection_for(&mut world, delete(EntityKind::User, "ada")).0,
        RejectionKind::DeleteConflict
    );
    let rename = UpdateUser {
        name: "ada".to_owned(),
        new_name: "Grace".to_owned(),
        ..UpdateUser::default()
    };
    world.root(Command::UpdateUser(rename)).unwrap();
    let kind = ResourceKind::LoginProfile;
    assert!(account(&world).resource(kind, "ada").is_none());
    let update = resource("grace", login("", Some(false)));
    world.root(change("grace", kind, ResourceChange::Update(update))).unwrap();
    let stored = account(&world).resource(kind, "grace").unwrap().value.clone();
    let Some(ResourceBody::LoginProfile(profile)) = stored.body else {
        panic!("expected a login profile")
    };
    assert_eq!((&*profile.hash, profile.reset_required), ("h", Some(false)));
    assert_eq!(profile.changed, stored.created, "the password is unchanged");
    let update = resource("grace", login("other", None));
    world.root(change("grace", kind, ResourceChange::Update(update))).unwrap();
    let stored = account(&world).resource(kind, "grace").unwrap().value.clone();
    let Some(ResourceBody::LoginProfile(profile)) = stored.body else {
        panic!("expected a login profile")
    };
    assert!(profile.changed > stored.created && profile.reset_required == Some(false));
    world.assert_replay_matches();
}

#[test]
fn replaces_tags_in_place_and_removes_by_key() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    world.root(create("web", ResourceBody::InstanceProfile(InstanceProfile::default()))).unwrap();
    let tag = |key: &str, value: &str| Tag { key: key.to_owned(), value: value.to_owned() };
    let tags = |kind: ObjectKind, name: &str, put: Vec<Tag>, remove: &[&str]| {
        let remove = remove.iter().map(|s| (*s).to_owned()).collect();
        Command::ChangeTags(ChangeTags::new(kind, name.to_owned(), put, remove))
    };
    for (kind, name) in
        [(EntityKind::User.into(), "ada"), (ResourceKind::InstanceProfile.into(), "web")]
    {
        world.root(tags(kind, name, vec![tag("Team", "a"), tag("stage", "dev")], &[])).unwrap();
        world.root(tags(kind, name, vec![tag("team", "b")], &[])).unwrap();
        world.root(tags(kind, name, vec![], &["STAGE", "absent"])).unwrap();
    }
    let current = account(&world);
    assert_eq!(current.user("ada").unwrap().value.tags, [tag("team", "b")]);
    let profile = current.resource(ResourceKind::InstanceProfile, "web").unwrap();
    assert_eq!(profile.value.tags, [tag("Team", "a"), tag("stage", "dev"), tag("team", "b")]);
    let many: Vec<Tag> = (0..50).map(|n| tag(&format!("k{n}"), "")).collect();
    let many = rejection_for(&mut world, tags(EntityKind::User.into(), "ada", many, &[]));
    assert_eq!(many.0, RejectionKind::LimitExceeded);
    assert_eq!(
        rejection_for(&mut world, tags(EntityKind::Role.into(), "none", vec![tag("a", "b")], &[]))
            .0,
        RejectionKind::NoSuchEntity
    );
    world.assert_replay_matches();
}

#[test]
fn renamed_group_keeps_members_and_policies() {
    let mut world = World::new();
    world.root(create_user("ada")).unwrap();
    let group = CreateGroup { name: "devs".into(), id: "AGPA1".into(), ..CreateGroup::default() };
    world.root(Command::CreateGroup(group)).unwrap();
    let member = Membership { group: "devs".into(), user: "ada".into(), member: true };
    world.root(Command::Membership(member)).unwrap();
    let arn = "arn:aws:iam::aws:policy/ReadOnlyAccess";
    let attach = Attach::new(EntityKind::Group, "devs".into(), arn.into(), true);
    world.root(Command::Attach(attach)).unwrap();
    let rename =
        UpdateGroup { name: "devs".into(), new_name: "Ops".into(), new_path: "/a/".into() };
    world.root(Command::UpdateGroup(rename)).unwrap();
    let current = account(&world);
    assert!(current.group("devs").is_none());
    assert_eq!(current.group("ops").unwrap().value.path, "/a/");
    assert_eq!(current.members_of("ops").map(|u| &**u).collect::<Vec<_>>(), ["ada"]);
    assert_eq!(current.attached(EntityKind::Group, "ops").count(), 1);
    world.assert_replay_matches();
}

#[test]
fn instance_role_must_trust_ec2() {
    const SERVICE: &str = concat!(
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","#,
        r#""Principal":{"Service":"ec2.amazonaws.com"},"Action":"sts:AssumeRole"}}"#,
    );
    let mut world = World::new();
    world.root(role("people")).unwrap();
    let trusting = CreateRole {
        name: "Web".into(),
        id: "AROAW".into(),
        trust_policy: SERVICE.into(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(trusting)).unwrap();
    world
        .root(create("profile", ResourceBody::InstanceProfile(InstanceProfile::default())))
        .unwrap();
    let id = "i-0123456789abcdef0";
    let instance = |profile: &str, role: &str| {
        let body = Instance {
            profile: profile.into(),
            role: role.into(),
            secret_hash: vec![7; 32],
            ..Instance::default()
        };
        let new =
            Resource { path: "eu-central-1".into(), ..resource(id, ResourceBody::Instance(body)) };
        change(id, ResourceKind::Instance, ResourceChange::Create(new))
    };
    for (profile, role, expected) in [
        ("", "", "either an instance profile or a role"),
        ("profile", "web", "either an instance profile or a role"),
        ("none", "", "Instance Profile none cannot be found."),
        ("profile", "", "has no role"),
        ("", "unknown", "role with name unknown"),
        ("", "people", "does not allow ec2.amazonaws.com"),
    ] {
        let message = world.root(instance(profile, role)).unwrap_err().message;
        assert!(message.contains(expected), "expected `{message}` to contain `{expected}`");
    }
    for (name, region) in [("i-0", "eu-central-1"), (id, "no region"), (id, "")] {
        let body = Instance { role: "web".into(), secret_hash: vec![7; 32], ..Instance::default() };
        let new = Resource { path: region.into(), ..resource(name, ResourceBody::Instance(body)) };
        world.root(change(name, ResourceKind::Instance, ResourceChange::Create(new))).unwrap_err();
    }
    world
        .root(change("profile", ResourceKind::InstanceProfile, ResourceChange::Add("Web".into())))
        .unwrap();
    let required = instance("profile", "").permissions(&account(&world));
    let required: Vec<_> = required.iter().map(|n| (n.action(), n.resource())).collect();
    assert_eq!(
        required,
        [
            (
                "tidegate:RegisterInstance",
                "arn:aws:ec2:eu-central-1:123456789012:instance/i-0123456789abcdef0"
            ),
            ("iam:PassRole", "arn:aws:iam::123456789012:role/Web"),
        ]
    );
    world.root(instance("profile", "")).unwrap();
    assert!(rejection_for(&mut world, instance("", "web")).1.contains("already exists"));
    let deregister = || change(id, ResourceKind::Instance, ResourceChange::Delete(true));
    let required = deregister().permissions(&account(&world));
    assert_eq!(required[0].action(), "tidegate:DeregisterInstance");
    assert!(required[0].resource().contains(":eu-central-1:"), "{required:?}");
    world.root(deregister()).unwrap();
    assert_eq!(rejection_for(&mut world, deregister()).0, RejectionKind::NoSuchEntity);
    world.assert_replay_matches();
}
