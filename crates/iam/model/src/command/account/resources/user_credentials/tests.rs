//! Tests for user credentials, service-linked roles, reports, account properties and resource tags.

use tidegate_base::AccountId;
use tidegate_policy::{Context, Value};

use super::*;
use crate::{
    AccountState, Command, EntityKind, Reply, TASKS_MAX,
    command::{
        Attach, ChangeResource, CreateRole, CreateServiceLinkedRole, Delete,
        DeleteServiceLinkedRole, PutBoundary, PutInline, ResourceChange, UpdateRole, UpdateUser,
        tests::{ACCOUNT, TRUST, World, create_user},
    },
    record::{
        Tag,
        resource::credentials::{
            AccessReport, AccountProperties, ReportKind, RoleDeletion, ServerCertificate,
            ServiceCredential, SigningCertificate, SshPublicKey,
        },
    },
};

fn change(name: &str, kind: ResourceKind, change: ResourceChange) -> Command {
    let name = name.to_owned();
    Command::ChangeResource(ChangeResource::new(kind, name, change))
}

fn resource(name: &str, body: ResourceBody) -> Resource {
    Resource { name: name.to_owned(), body: Some(body), ..Resource::default() }
}

fn create(name: &str, body: ResourceBody) -> Command {
    change(name, body.kind(), ResourceChange::Create(resource(name, body)))
}

fn update(name: &str, body: ResourceBody) -> Command {
    change(name, body.kind(), ResourceChange::Update(resource(name, body)))
}

fn rejection_kind(world: &mut World, command: Command) -> RejectionKind {
    world.root(command).unwrap_err().kind()
}

fn account(world: &World) -> AccountState {
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    AccountState::clone(world.state.account(id).unwrap())
}

fn ssh(key: &str) -> ResourceBody {
    ResourceBody::SshPublicKey(SshPublicKey {
        key: key.to_owned(),
        active: true,
        ..Default::default()
    })
}

fn signing(fingerprint: &str) -> ResourceBody {
    let fingerprint = fingerprint.to_owned();
    ResourceBody::SigningCertificate(SigningCertificate {
        fingerprint,
        active: true,
        ..Default::default()
    })
}

fn credential(service: &str) -> ResourceBody {
    let service = service.to_owned();
    ResourceBody::ServiceCredential(ServiceCredential {
        service,
        active: true,
        ..Default::default()
    })
}

#[test]
fn user_credentials_are_limited_and_follow_renames() {
    let mut world = World::new();
    world.root(create_user("Ada")).unwrap();
    world.root(create_user("adam")).unwrap();
    assert_eq!(rejection_kind(&mut world, create("bob/K1", ssh("a"))), RejectionKind::NoSuchEntity);
    for n in 0..crate::SSH_KEYS_MAX {
        world.root(create(&format!("Ada/K{n}"), ssh(&n.to_string()))).unwrap();
    }
    assert_eq!(
        rejection_kind(&mut world, create("ada/K9", ssh("9"))),
        RejectionKind::LimitExceeded
    );
    let duplicate = create("ADA/K9", ssh("1"));
    assert_eq!(rejection_kind(&mut world, duplicate), RejectionKind::DuplicateSshPublicKey);
    // Another user can have the same key, even if one user name is a prefix of the other.
    world.root(create("adam/K7", ssh("1"))).unwrap();
    assert_eq!(account(&world).owned_by(ResourceKind::SshPublicKey, "ada").count(), 5);
    let deactivate = |name: &str| {
        let body = ResourceBody::SshPublicKey(SshPublicKey::default());
        update(name, body)
    };
    assert_eq!(rejection_kind(&mut world, deactivate("ada/K7")), RejectionKind::NoSuchEntity);
    world.root(deactivate("ada/K1")).unwrap();
    let renamed = UpdateUser { name: "ada".into(), new_name: "Eve".into(), ..Default::default() };
    world.root(Command::UpdateUser(renamed)).unwrap();
    let moved = account(&world);
    let kind = ResourceKind::SshPublicKey;
    assert_eq!(moved.owned_by(kind, "ada").count(), 0);
    let key = moved.resource(kind, "eve/k1").unwrap();
    assert_eq!(split_owned_name(&key.value.name), ("eve", "K1"));
    assert!(
        matches!(&key.value.body, Some(ResourceBody::SshPublicKey(k)) if !k.active && k.key == "1")
    );
    let delete_user = Command::Delete(Delete::new(EntityKind::User, "eve".into()));
    assert_eq!(rejection_kind(&mut world, delete_user.clone()), RejectionKind::DeleteConflict);
    for n in 0..crate::SSH_KEYS_MAX {
        world.root(change(&format!("eve/k{n}"), kind, ResourceChange::Delete(true))).unwrap();
    }
    world.root(delete_user).unwrap();
    world.assert_replay_matches();
}

#[test]
fn certificates_are_unique_per_account_and_credential_quota_is_per_service() {
    let mut world = World::new();
    for user in ["ada", "bob"] {
        world.root(create_user(user)).unwrap();
    }
    world.root(create("ada/C1", signing("f1"))).unwrap();
    let duplicate = create("bob/C2", signing("f1"));
    assert_eq!(rejection_kind(&mut world, duplicate), RejectionKind::DuplicateCertificate);
    world.root(create("/C3", signing("f3"))).unwrap();
    world.root(create("ada/C4", signing("f4"))).unwrap();
    assert_eq!(
        rejection_kind(&mut world, create("ada/C5", signing("f5"))),
        RejectionKind::LimitExceeded
    );
    for (n, service) in [(1, "a"), (2, "a"), (3, "b")] {
        world.root(create(&format!("ada/S{n}"), credential(service))).unwrap();
    }
    assert_eq!(
        rejection_kind(&mut world, create("ada/S4", credential("a"))),
        RejectionKind::LimitExceeded
    );
    let reset = ServiceCredential { hash: "new".into(), ..Default::default() };
    world.root(update("ada/S1", ResourceBody::ServiceCredential(reset))).unwrap();
    let found = account(&world);
    let found = found.resource(ResourceKind::ServiceCredential, "ada/s1").unwrap();
    let Some(ResourceBody::ServiceCredential(found)) = &found.value.body else {
        panic!("{found:?}")
    };
    assert_eq!((found.service.as_str(), found.hash.as_str(), found.active), ("a", "new", true));
    for id in ["", "ada/", "ada/x/y"] {
        assert!(world.root(create(id, credential("c"))).is_err(), "{id}");
    }
    world.assert_replay_matches();
}

#[test]
fn updates_server_certificate_name_and_path() {
    let mut world = World::new();
    let kind = ResourceKind::ServerCertificate;
    let body = || ResourceBody::ServerCertificate(ServerCertificate::default());
    let full =
        ResourceBody::ServerCertificate(ServerCertificate { expires: 9, ..Default::default() });
    world.root(create("Site", full)).unwrap();
    world.root(create("other", body())).unwrap();
    let renamed = |name: &str, path: &str| {
        let new = Resource { path: path.to_owned(), ..resource(name, body()) };
        change("site", kind, ResourceChange::Update(new))
    };
    assert_eq!(
        rejection_kind(&mut world, renamed("OTHER", "")),
        RejectionKind::EntityAlreadyExists
    );
    assert_eq!(rejection_kind(&mut world, renamed("a b", "")), RejectionKind::ValidationError);
    world.root(renamed("", "/web/")).unwrap();
    world.root(renamed("Place", "")).unwrap();
    let found = account(&world);
    assert!(found.resource(kind, "site").is_none());
    let certificate = found.resource(kind, "place").unwrap();
    assert_eq!(
        (certificate.value.name.as_str(), certificate.value.path.as_str()),
        ("Place", "/web/")
    );
    assert!(matches!(
        &certificate.value.body,
        Some(ResourceBody::ServerCertificate(c)) if c.expires == 9
    ));
    world.assert_replay_matches();
}

#[test]
fn bounds_reports_and_rejects_forged_tasks() {
    let mut world = World::new();
    let report = |n: usize| {
        let body = AccessReport::new(ReportKind::Services, "arn".into());
        create(&format!("job{n:03}"), ResourceBody::AccessReport(body))
    };
    for n in 0..TASKS_MAX + 2 {
        world.root(report(n)).unwrap();
    }
    let kind = ResourceKind::AccessReport;
    let found = account(&world);
    assert_eq!(found.resources(kind).count(), TASKS_MAX);
    assert!(found.resource(kind, "job001").is_none() && found.resource(kind, "job002").is_some());
    let forged = create("task/x", ResourceBody::RoleDeletion(RoleDeletion::default()));
    assert_eq!(rejection_kind(&mut world, forged), RejectionKind::AccessDenied);
    let erased = change("job002", kind, ResourceChange::Delete(true));
    assert_eq!(rejection_kind(&mut world, erased), RejectionKind::AccessDenied);
    world.assert_replay_matches();
}

#[test]
fn property_updates_use_one_namespace_and_merge() {
    let mut world = World::new();
    let put = |pairs: &[(&str, &str)]| {
        let properties = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        update("123456789012", ResourceBody::AccountProperties(AccountProperties { properties }))
    };
    for bad in
        [&[][..], &[("x", "1")], &[("/x", "1")], &[("a/b/c", "1")], &[("a/x", "1"), ("b/x", "1")]]
    {
        assert_eq!(rejection_kind(&mut world, put(bad)), RejectionKind::InvalidInput, "{bad:?}");
    }
    world.root(put(&[("a/x", "1"), ("a/y", "2")])).unwrap();
    world.root(put(&[("b/x", "3")])).unwrap();
    world.root(put(&[("a/x", "4")])).unwrap();
    let found = account(&world);
    let found = found.resource(ResourceKind::AccountProperties, "123456789012").unwrap();
    let Some(ResourceBody::AccountProperties(body)) = &found.value.body else {
        panic!("{found:?}")
    };
    let pairs: Vec<(&str, &str)> =
        body.properties.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
    assert_eq!(pairs, [("a/x", "4"), ("a/y", "2"), ("b/x", "3")]);
    world.assert_replay_matches();
}

#[test]
fn service_linked_role_is_unmodifiable() {
    let mut world = World::new();
    let create_role = |service: &str, suffix: &str| {
        Command::CreateServiceLinkedRole(CreateServiceLinkedRole {
            service: service.into(),
            suffix: suffix.into(),
            id: "AROASLR".into(),
            ..Default::default()
        })
    };
    world.root(create_role("autoscaling.amazonaws.com", "")).unwrap();
    let duplicate = create_role("autoscaling.amazonaws.com", "");
    assert_eq!(rejection_kind(&mut world, duplicate), RejectionKind::InvalidInput);
    world.root(create_role("autoscaling.amazonaws.com", "two")).unwrap();
    let name = || "AWSServiceRoleForAutoScaling".to_owned();
    let read_only = || "arn:aws:iam::aws:policy/ReadOnlyAccess".to_owned();
    let attach = |attached| Attach::new(EntityKind::Role, name(), read_only(), attached);
    let trust = UpdateRole { name: name(), trust_policy: TRUST.into(), ..Default::default() };
    let longer = UpdateRole { name: name(), session_seconds_max: 7_200, ..Default::default() };
    for command in [
        Command::Attach(attach(true)),
        Command::Attach(attach(false)),
        Command::UpdateRole(trust),
        Command::UpdateRole(longer),
        Command::PutBoundary(PutBoundary::new(EntityKind::Role, name(), read_only())),
        Command::PutInline(PutInline::new(EntityKind::Role, name(), "x".into(), "{}".into())),
        Command::Delete(Delete::new(EntityKind::Role, name())),
    ] {
        assert_eq!(rejection_kind(&mut world, command), RejectionKind::UnmodifiableEntity);
    }
    let path = "/aws-service-role/autoscaling.amazonaws.com/".to_owned();
    let forged =
        CreateRole { name: "x".into(), path, trust_policy: TRUST.into(), ..Default::default() };
    assert_eq!(
        rejection_kind(&mut world, Command::CreateRole(forged)),
        RejectionKind::InvalidInput
    );
    let attach_to_user = Attach::new(
        EntityKind::User,
        "ada".into(),
        "arn:aws:iam::aws:policy/aws-service-role/AutoScalingServiceRolePolicy".into(),
        true,
    );
    world.root(create_user("ada")).unwrap();
    assert_eq!(
        rejection_kind(&mut world, Command::Attach(attach_to_user)),
        RejectionKind::PolicyNotAttachable
    );
    let delete = |name: String| {
        Command::DeleteServiceLinkedRole(DeleteServiceLinkedRole { name, task: "t".into() })
    };
    assert_eq!(rejection_kind(&mut world, delete("ada".into())), RejectionKind::NoSuchEntity);
    let reply = world.root(delete(name())).unwrap().reply;
    let task = "task/aws-service-role/autoscaling.amazonaws.com/AWSServiceRoleForAutoScaling/t";
    assert!(matches!(reply, Some(Reply::Resource(r)) if r.name == task));
    let found = account(&world);
    assert!(found.role(&name()).is_none());
    assert_eq!(found.attached(EntityKind::Role, &name()).count(), 0);
    world.assert_replay_matches();
}

#[test]
fn request_context_includes_resource_tags() {
    let mut world = World::new();
    let tag = Tag { key: "team".into(), value: "red".into() };
    let certificate = Resource {
        tags: vec![tag],
        path: "/web/".into(),
        ..resource("site", ResourceBody::ServerCertificate(ServerCertificate::default()))
    };
    let kind = ResourceKind::ServerCertificate;
    world.root(change("site", kind, ResourceChange::Create(certificate))).unwrap();
    let found = account(&world);
    let delete = change("site", kind, ResourceChange::Delete(true));
    let [permission] = &delete.permissions(&found)[..] else {
        panic!("expected exactly one required permission")
    };
    let context = permission.context(&Context::default().with("aws:SourceIp", "10.0.0.1"));
    assert_eq!(context.get("aws:ResourceTag/team").map(Value::as_slice).unwrap(), ["red"]);
    // Only users and roles also have the `iam:` key.
    assert!(context.get("iam:ResourceTag/team").is_none());
    assert!(context.get("aws:SourceIp").is_some());
}

/// Tested here because creating this many users through a client is too slow.
#[test]
fn enforces_users_per_account_quota() {
    let mut world = World::new();
    for n in 0..crate::USERS_MAX {
        world.root(create_user(&format!("u{n}"))).unwrap();
    }
    let rejection = world.root(create_user("one-more")).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::LimitExceeded);
    assert_eq!(rejection.message, "Cannot exceed quota for UsersPerAccount: 5000");
}
