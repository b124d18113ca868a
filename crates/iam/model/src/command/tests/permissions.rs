//! Tests for the permissions that commands require: canonical ARNs regardless of input case, and
//! every condition key that AWS documents.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_policy::catalog;

use super::*;
use crate::{
    ResourceKind,
    record::node_local::Quarantine,
    record::{
        mfa::MfaDevice,
        resource::{
            InstanceProfile, LoginProfile, OidcProvider, Resource, ResourceBody, SamlProvider,
            credentials::{ServerCertificate, ServiceCredential},
        },
    },
};

const GUARD: &str = "arn:aws:iam::123456789012:policy/rules/Guard";

fn tags() -> Vec<Tag> {
    vec![Tag { key: "Team".into(), value: "tide".into() }]
}

fn change(name: &str, kind: ResourceKind, change: ResourceChange) -> Command {
    let name = name.to_owned();
    Command::ChangeResource(ChangeResource::new(kind, name, change))
}

fn create(name: &str, body: ResourceBody) -> Command {
    let kind = body.kind();
    let new = Resource { name: name.into(), tags: tags(), body: Some(body), ..Resource::default() };
    change(name, kind, ResourceChange::Create(new))
}

fn put(kind: EntityKind, name: &str, document: &str) -> Command {
    let (name, document) = (name.into(), document.into());
    Command::PutInline(PutInline::new(kind, name, "own".into(), document))
}

fn boundary(kind: EntityKind, name: &str, arn: &str) -> Command {
    Command::PutBoundary(PutBoundary::new(kind, name.into(), arn.into()))
}

fn git_credential() -> ResourceBody {
    ResourceBody::ServiceCredential(ServiceCredential {
        service: "codecommit.amazonaws.com".into(),
        hash: "h".into(),
        active: true,
        ..ServiceCredential::default()
    })
}

/// Creates an account whose entities have paths, mixed-case names, tags and permissions boundaries.
fn world() -> World {
    let mut world = World::new();
    for command in [
        Command::CreatePolicy(CreatePolicy {
            name: "Guard".into(),
            path: "/rules/".into(),
            document: POLICY.into(),
            ..CreatePolicy::default()
        }),
        Command::CreateUser(CreateUser {
            name: "Boss".into(),
            path: "/staff/".into(),
            id: "AIDABOSS".into(),
            boundary: GUARD.into(),
            tags: tags(),
        }),
        Command::CreateRole(CreateRole {
            name: "Admin".into(),
            path: "/ops/".into(),
            id: "AROAADMIN".into(),
            trust_policy: TRUST.into(),
            boundary: GUARD.into(),
            tags: tags(),
            ..CreateRole::default()
        }),
        Command::CreateGroup(CreateGroup {
            name: "Crew".into(),
            path: "/teams/".into(),
            ..CreateGroup::default()
        }),
        create("Web", ResourceBody::InstanceProfile(InstanceProfile::default())),
        create("boss/ACCA1", git_credential()),
    ] {
        world.root(command).unwrap();
    }
    world
}

fn account(world: &World) -> Arc<AccountState> {
    Arc::clone(world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap())
}

/// Returns one command of each kind that acts on IAM's entities, with names in a different case
/// than the stored entities.
#[expect(clippy::too_many_lines, reason = "lists every command")]
fn commands() -> Vec<Command> {
    let text = ToOwned::to_owned;
    let new_user = CreateUser {
        name: "new".into(),
        boundary: GUARD.into(),
        tags: tags(),
        ..CreateUser::default()
    };
    let (boss, admin, crew) = ("BOSS", "aDMIN", "crEW");
    let role = |c: UpdateRole| Command::UpdateRole(UpdateRole { name: text(admin), ..c });
    let attach = |kind, name: &str, attached| {
        Command::Attach(Attach::new(kind, text(name), GUARD.into(), attached))
    };
    let credential =
        |c: ResourceChange| change(&format!("{boss}/acca1"), ResourceKind::ServiceCredential, c);
    let tag = |kind: ObjectKind, name: &str, put: Vec<Tag>, remove: &[&str]| {
        let remove = remove.iter().map(ToString::to_string).collect();
        Command::ChangeTags(ChangeTags::new(kind, text(name), put, remove))
    };
    let profile = |c| change("WEB", ResourceKind::InstanceProfile, c);
    let user = || text(boss);
    let status = |c| Command::ChangeUserStatus(ChangeUserStatus { user: user(), change: Some(c) });
    let body = || Some(ResourceBody::ServiceCredential(ServiceCredential::default()));
    let resources = [
        (ResourceKind::InstanceProfile, "WEB"),
        (ResourceKind::OidcProvider, "id.example.com"),
        (ResourceKind::SamlProvider, "Idp"),
        (ResourceKind::ServerCertificate, "Site"),
        (ResourceKind::MfaDevice, "Phone"),
    ];
    let tagged = resources.into_iter().flat_map(|(kind, name)| {
        let kind = ObjectKind::from(kind);
        [tag(kind, name, tags(), &[]), tag(kind, name, Vec::new(), &["Team"])]
    });
    let mut commands = vec![
        Command::CreateUser(new_user),
        Command::UpdateUser(UpdateUser {
            name: user(),
            new_path: "/top/".into(),
            ..UpdateUser::default()
        }),
        status(StatusChange::Disable(text("r"))),
        status(StatusChange::Enable(true)),
        status(StatusChange::Update(StatusUpdate::default())),
        status(StatusChange::RequireMfa(true)),
        delete(EntityKind::User, boss),
        delete(EntityKind::Group, crew),
        delete(EntityKind::Role, admin),
        delete(ObjectKind::Policy, GUARD),
        Command::CreateGroup(CreateGroup { name: "new".into(), ..CreateGroup::default() }),
        Command::UpdateGroup(UpdateGroup {
            name: text(crew),
            new_name: "Staff".into(),
            ..UpdateGroup::default()
        }),
        Command::Membership(Membership { group: text(crew), user: user(), member: true }),
        Command::Membership(Membership { group: text(crew), user: user(), member: false }),
        Command::CreateRole(CreateRole {
            name: "new".into(),
            path: "/ops/".into(),
            boundary: GUARD.into(),
            tags: tags(),
            ..CreateRole::default()
        }),
        role(UpdateRole { session_seconds_max: 7_200, ..UpdateRole::default() }),
        role(UpdateRole {
            description: Some(text("d")),
            description_only: true,
            ..UpdateRole::default()
        }),
        role(UpdateRole { trust_policy: TRUST.into(), ..UpdateRole::default() }),
        boundary(EntityKind::User, boss, READ_ONLY),
        boundary(EntityKind::User, boss, ""),
        boundary(EntityKind::Role, admin, READ_ONLY),
        boundary(EntityKind::Role, admin, ""),
        Command::CreatePolicy(CreatePolicy {
            name: "New".into(),
            tags: tags(),
            ..CreatePolicy::default()
        }),
        Command::CreatePolicyVersion(CreatePolicyVersion {
            arn: GUARD.into(),
            ..CreatePolicyVersion::default()
        }),
        Command::PolicyVersion(PolicyVersion { arn: GUARD.into(), version: 1, delete: false }),
        Command::PolicyVersion(PolicyVersion { arn: GUARD.into(), version: 1, delete: true }),
        attach(EntityKind::User, boss, true),
        attach(EntityKind::User, boss, false),
        attach(EntityKind::Group, crew, true),
        attach(EntityKind::Group, crew, false),
        attach(EntityKind::Role, admin, true),
        attach(EntityKind::Role, admin, false),
        put(EntityKind::User, boss, POLICY),
        put(EntityKind::User, boss, ""),
        put(EntityKind::Group, crew, POLICY),
        put(EntityKind::Group, crew, ""),
        put(EntityKind::Role, admin, POLICY),
        put(EntityKind::Role, admin, ""),
        Command::CreateAccessKey(CreateAccessKey { user: user(), ..CreateAccessKey::default() }),
        Command::UpdateAccessKey(UpdateAccessKey { user: user(), ..UpdateAccessKey::default() }),
        Command::UpdateAccessKey(UpdateAccessKey {
            user: user(),
            delete: true,
            ..UpdateAccessKey::default()
        }),
        create("New", ResourceBody::InstanceProfile(InstanceProfile::default())),
        profile(ResourceChange::Add(text(admin))),
        profile(ResourceChange::Remove(text(admin))),
        profile(ResourceChange::Delete(true)),
        create("id.example.com/Realm", ResourceBody::OidcProvider(OidcProvider::default())),
        create("Idp", ResourceBody::SamlProvider(SamlProvider::default())),
        create("Site", ResourceBody::ServerCertificate(ServerCertificate::default())),
        create("Phone", ResourceBody::MfaDevice(MfaDevice::default())),
        create(boss, ResourceBody::LoginProfile(LoginProfile::default())),
        create(&format!("{boss}/ACCA2"), git_credential()),
        credential(ResourceChange::Update(Resource {
            body: Some(git_credential()),
            ..Resource::default()
        })),
        credential(ResourceChange::Update(Resource { body: body(), ..Resource::default() })),
        credential(ResourceChange::Delete(true)),
        tag(EntityKind::User.into(), boss, tags(), &[]),
        tag(EntityKind::User.into(), boss, Vec::new(), &["Team"]),
        tag(EntityKind::Role.into(), admin, tags(), &[]),
        tag(EntityKind::Role.into(), admin, Vec::new(), &["Team"]),
        tag(ObjectKind::Policy, GUARD, tags(), &[]),
        tag(ObjectKind::Policy, GUARD, Vec::new(), &["Team"]),
        Command::CreateServiceLinkedRole(CreateServiceLinkedRole {
            service: "autoscaling.amazonaws.com".into(),
            ..CreateServiceLinkedRole::default()
        }),
        Command::DeleteServiceLinkedRole(DeleteServiceLinkedRole {
            name: text(admin),
            ..DeleteServiceLinkedRole::default()
        }),
        Command::EnableMfaDevice(EnableMfaDevice { user: user(), ..EnableMfaDevice::default() }),
        Command::ResyncMfaDevice(ResyncMfaDevice { user: user(), ..ResyncMfaDevice::default() }),
        Command::DeactivateMfaDevice(DeactivateMfaDevice {
            user: user(),
            ..DeactivateMfaDevice::default()
        }),
        Command::ChangePassword(ChangePassword { user: user(), ..ChangePassword::default() }),
    ];
    commands.extend(tagged);
    commands
}

fn line(permission: &RequiredPermission) -> String {
    let value = |value: &tidegate_policy::Value| value.as_slice().join(",");
    let keys = permission.keys().map(|(key, v)| format!(" {key}={}", value(v)));
    format!("{} {}{}", permission.action(), permission.resource(), keys.collect::<String>())
}

/// The golden table makes every change to a required permission visible in code review.
#[test]
fn golden_table_of_required_permissions_is_current() {
    let account = account(&world());
    let table: Vec<String> = commands()
        .iter()
        .map(|command| {
            command.permissions(&account).iter().map(line).collect::<Vec<_>>().join("\n  and ")
        })
        .collect();
    let table = table.join("\n") + "\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/needs.txt");
    if std::env::var_os("TIDEGATE_GOLDEN").is_some_and(|value| value == "update") {
        std::fs::write(path, &table).unwrap();
    }
    assert_eq!(table, std::fs::read_to_string(path).unwrap());
}

/// Returns the commands that are not in [`commands`], each with the actions that it requires.
fn other_commands() -> Vec<(Command, &'static str)> {
    let lift = LiftQuarantine { quarantines: vec![Quarantine::default()], outranks_account: false };
    let unlock = ChangeSignIn { user: "boss".into(), change: Some(SignInChange::Unlock(true)) };
    vec![
        (ControlOperation::Update(ControlUpdate::default()).into(), "tidegate:SetControls"),
        (
            Command::ChangeOutbound(ChangeOutbound::default()),
            "iam:DisableOutboundWebIdentityFederation",
        ),
        (ReviewChange::Start(StartReview::default()).command(""), "tidegate:StartAccessReview"),
        (Command::ChangeSignIn(unlock), "tidegate:UnlockUser"),
        (Command::LiftQuarantine(lift), "tidegate:LiftQuarantine"),
        (Command::SetQuota(SetQuota::default()), "tidegate:SetQuota"),
        (
            Command::ImportAccessKey(ImportAccessKey::default()),
            "tidegate:ImportAccessKey iam:CreateAccessKey",
        ),
        (Command::EraseAccount(EraseAccount::default()), ""),
        (Command::ExpireIdentity(ExpireIdentity::default()), ""),
        (Command::ImportLocalRecords(ImportLocalRecords::default()), ""),
        (Command::ImportRecord(ImportRecord::default()), ""),
        (Command::Reseal(Reseal::default()), ""),
        (Command::SignIn(Box::default()), ""),
        (Command::UseMfaCode(UseMfaCode::default()), ""),
    ]
}

#[test]
fn the_permissions_of_every_command_are_tested() {
    let (account, mut all) = (account(&world()), commands());
    for (command, expected) in other_commands() {
        let required = command.permissions(&account);
        let actions: Vec<_> = required.iter().map(RequiredPermission::action).collect();
        assert_eq!(actions.join(" "), expected, "{command:?}");
        all.push(command);
    }
    for name in Command::ACCOUNT_COMMANDS {
        let is_listed = all.iter().any(|c| format!("{c:?}").starts_with(&format!("{name}(")));
        assert!(is_listed, "add {name} to `commands()` or `other_commands()`");
    }
}

/// Otherwise the command's tags would escape the checks for reserved keys and control characters.
#[test]
fn a_command_with_tags_lists_them_in_its_content() {
    let account = account(&world());
    for command in commands() {
        let has_tags = |p: &RequiredPermission| p.keys().any(|(key, _)| key == "aws:TagKeys");
        if command.permissions(&account).iter().any(has_tags) {
            let content = command.content();
            assert!(content.tags.len() + content.removed_tags.len() > 0, "{command:?}");
        }
    }
}

/// Otherwise its description or policy would escape the checks in `content.rs`.
#[test]
fn a_command_with_a_description_or_policy_implements_content() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/command/account");
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|path| path.is_file());
    let source: String = files.map(|path| std::fs::read_to_string(path).unwrap()).collect();
    for command in commands().into_iter().chain(other_commands().into_iter().map(|(c, _)| c)) {
        // The pretty format indents the message's own fields by eight spaces.
        let text = format!("{command:#?}");
        let has_field = |field| text.contains(&format!("\n        {field}: "));
        if ["description", "document", "trust_policy"].into_iter().any(has_field) {
            let name = text.split_whitespace().nth(1).unwrap();
            let (_, rest) = source.split_once(&format!("impl Apply for {name} {{")).unwrap();
            let (methods, _) = rest.split_once("\n}").unwrap();
            assert!(methods.contains("fn content("), "{name} must implement `content`");
        }
    }
}

#[test]
fn rejects_control_characters_in_the_tags_of_a_new_resource() {
    let tags = vec![Tag { key: "Team".into(), value: "\u{1b}[2J".into() }];
    let new = ResourceChange::Create(Resource { tags, ..Resource::default() });
    check_control_characters(&change("Web", ResourceKind::InstanceProfile, new)).unwrap_err();
}

/// Documented keys that commands do not provide, each with the reason.
const EXEMPT_KEYS: [(&str, &str); 5] = [
    (
        "iam:ServiceSpecificCredentialAgeDays",
        "added by the serving node; the command only has the expiry",
    ),
    ("iam:RegisterSecurityKey", "only virtual MFA devices are supported"),
    ("iam:FIDO-FIPS-140-2-certification", "only virtual MFA devices are supported"),
    ("iam:FIDO-FIPS-140-3-certification", "only virtual MFA devices are supported"),
    ("iam:FIDO-certification", "only virtual MFA devices are supported"),
];

/// Replaces the tag name in a condition key with `${TagKey}`, as in the AWS reference.
fn generic_key(key: &str) -> String {
    match key.split_once('/') {
        Some((start, _)) => format!("{start}/${{TagKey}}"),
        None => key.to_owned(),
    }
}

#[test]
fn provides_every_documented_condition_key() {
    let account = account(&world());
    let all: Vec<RequiredPermission> =
        commands().iter().flat_map(|c| c.permissions(&account)).collect();
    for permission in &all {
        let known = catalog::action(permission.action()).unwrap();
        let listed: BTreeSet<String> = known
            .condition_keys
            .iter()
            .filter(|key| EXEMPT_KEYS.iter().all(|(other, _)| other != *key))
            // An instance profile is not a resource of the service that the role is passed to.
            .filter(|key| **key != "iam:AssociatedResourceArn")
            .map(ToString::to_string)
            .collect();
        let provided: BTreeSet<String> =
            permission.keys().map(|(key, _)| generic_key(key)).collect();
        assert_eq!(provided, listed, "{}", line(permission));
    }
    let writes = catalog::service("iam").unwrap().actions().iter().filter(|a| {
        !a.condition_keys.is_empty()
            && a.access_level > catalog::AccessLevel::Read
            // Delegation requests are not supported.
            && !a.name.contains("Delegation")
    });
    let covered: BTreeSet<String> = all.iter().map(|n| n.action().to_owned()).collect();
    let missing: Vec<String> =
        writes.map(ToString::to_string).filter(|action| !covered.contains(action)).collect();
    assert_eq!(missing, [""; 0], "actions not covered by `commands()`");
}

/// Creates a user with one inline policy and an access key, and returns it as a caller.
fn limited_user(world: &mut World, policy: &str) -> CallerRef {
    world.root(create_user("limited")).unwrap();
    world.root(put(EntityKind::User, "limited", policy)).unwrap();
    let key =
        CreateAccessKey { user: "limited".into(), id: "LIMITED".into(), ..Default::default() };
    world.root(Command::CreateAccessKey(key)).unwrap();
    CallerRef { kind: caller_kind::USER, access_key: "LIMITED".into(), ..root() }
}

const ALL_BUT_BOSS: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Action":"iam:*","Resource":"*"},
    {"Effect":"Deny","Action":"iam:*","Resource":"arn:aws:iam::123456789012:user/staff/Boss"}]}"#;

#[test]
fn a_deny_cannot_be_bypassed_by_changing_the_case_of_a_name() {
    let mut world = world();
    let caller = limited_user(&mut world, ALL_BUT_BOSS);
    let key = CreateAccessKey { user: "BOSS".into(), id: "STOLEN".into(), ..Default::default() };
    let rejection = world.apply_as(caller, "", Command::CreateAccessKey(key)).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::AccessDenied);
    assert!(rejection.message.contains("user/staff/Boss"), "{}", rejection.message);
}

const DELEGATED: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":["iam:CreateUser","iam:TagUser","iam:AttachUserPolicy","iam:PutUserPolicy"],
    "Resource":"*",
    "Condition":{"StringEquals":{
        "iam:PermissionsBoundary":"arn:aws:iam::123456789012:policy/rules/Guard"}}}}"#;

/// AWS's documented delegation pattern: a user can create and grant policies to other users only
/// within a permissions boundary.
#[test]
fn delegated_user_creation_requires_boundary() {
    let mut world = world();
    let caller = limited_user(&mut world, DELEGATED);
    let user = |name: &str, boundary: &str| {
        let (name, id, boundary) = (name.into(), format!("AIDA{name}"), boundary.into());
        Command::CreateUser(CreateUser { name, id, boundary, ..CreateUser::default() })
    };
    let mut apply = |command| world.apply_as(caller.clone(), "", command).map_err(|r| r.kind());
    let denied = Err(RejectionKind::AccessDenied);
    assert_eq!(apply(user("free", "")).map(drop), denied);
    assert_eq!(apply(user("bound", READ_ONLY)).map(drop), denied);
    apply(user("bound", GUARD)).unwrap();
    apply(attach("bound", READ_ONLY, true)).unwrap();
    apply(put(EntityKind::User, "BOUND", POLICY)).unwrap();
    assert_eq!(apply(attach("limited", READ_ONLY, true)).map(drop), denied);
}

#[test]
fn rejects_reserved_tag_keys() {
    let mut world = world();
    let tag = |key: &str| Tag { key: key.into(), value: "1".into() };
    let put = |key| ChangeTags::new(EntityKind::User, "boss".into(), vec![tag(key)], vec![]);
    for key in ["aws:cloudformation:stack-name", "AWS:x"] {
        let rejection = world.root(Command::ChangeTags(put(key))).unwrap_err();
        assert_eq!(rejection.kind(), RejectionKind::InvalidInput);
    }
    world.root(Command::ChangeTags(put("awsome"))).unwrap();
}
