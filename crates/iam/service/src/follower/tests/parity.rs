//! Checks that a follower decides as its node does, after any changes and reconnections.

use std::sync::Arc;

use proptest::{prelude::*, sample::select};
use tidegate_model::{
    EntityKind, Key, ResourceKind,
    node_local::Lift,
    record::{Disabled, Edge, Group, InlinePolicy, Policy, PolicyVersion, Role, Tag, UserStatus},
    registered_resource::{ClaimState, PublicAccessBlock, Registration, ResourcePolicy},
    resource::{PasswordPolicy, Resource, ResourceBody},
};
use tidegate_policy::{Budget, Context};

use super::{
    organization::UNITS,
    world::{ACCOUNT, NOW, OTHER, Stream, World, account, user},
};
use crate::{
    AuthorizationRequest, Caller, View, decide, default_context_keys, detail_level,
    follower::NodeSettings,
};

const POLICY: &str = "arn:aws:iam::123456789012:policy/team/Shared";
const BUCKET_POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"s3:*","#,
    r#""Resource":"arn:aws:s3:::photos/*"}}"#,
);
/// The effect, action and condition of a statement.
const STATEMENTS: [(&str, &str, &str); 8] = [
    ("Allow", "*", ""),
    ("Allow", "s3:*", r#""StringEquals":{"aws:PrincipalTag/team":"red"}"#),
    ("Allow", "iam:*", r#""StringEquals":{"aws:ResourceTag/team":"red"}"#),
    ("Allow", "*", r#""StringEquals":{"aws:ResourceOrgID":"o-0123456789"}"#),
    ("Allow", "*", r#""StringEquals":{"aws:PrincipalOrgID":"o-0123456789"}"#),
    ("Allow", "*", r#""IpAddress":{"aws:SourceIp":"10.0.0.0/8"}"#),
    ("Deny", "*", r#""StringEquals":{"aws:ResourceTag/team":"blue"}"#),
    ("Deny", "*", r#""DateLessThan":{"aws:CurrentTime":"2000-01-01T00:00:00Z"}"#),
];
const OWN: &str = "123456789012";
const PRINCIPALS: [&str; 6] = [
    "",
    "arn:aws:iam::123456789012:root",
    "arn:aws:iam::123456789012:user/Ada",
    "arn:aws:iam::123456789012:role/Worker",
    "arn:aws:iam::123456789012:user/Nobody",
    "arn:aws:iam::210987654321:root",
];
/// An action, a resource and a condition key that has the other account's ID as its value. With
/// [`OWN`] in place of the key, the request states that the follower's account is the owner.
const REQUESTS: [(&str, &str, &str); 15] = [
    ("s3:GetObject", "arn:aws:s3:::photos/cat.jpg", OWN),
    ("s3:GetObject", "arn:aws:s3:::photos/cat.jpg", ""),
    ("s3:GetObject", "arn:aws:s3:::unregistered/cat.jpg", ""),
    ("sqs:SendMessage", "arn:aws:sqs:eu-central-1:123456789012:jobs", ""),
    ("sqs:SendMessage", "arn:aws:sqs:eu-central-1:210987654321:jobs", ""),
    ("docs:Read", "arn:aws:docs:::readme", "aws:ResourceAccount"),
    ("docs:Read", "arn:aws:docs:::readme", "id.example.com:sub"),
    ("docs:Read", "readme", ""),
    ("iam:GetUser", "arn:aws:iam::123456789012:user/Ada", ""),
    ("iam:GetGroup", "arn:aws:iam::123456789012:group/Crew", ""),
    ("iam:PassRole", "arn:aws:iam::123456789012:role/Worker", ""),
    ("iam:GetPolicy", POLICY, ""),
    ("iam:ChangePassword", "arn:aws:iam::123456789012:user/Ada", ""),
    ("iam:GetOpenIDConnectProvider", "arn:aws:iam::123456789012:oidc-provider/id.example.com", ""),
    ("sts:AssumeRole", "arn:aws:iam::123456789012:role/Worker", ""),
];
const ENTITIES: [(EntityKind, &str); 4] = [
    (EntityKind::User, "app"),
    (EntityKind::User, "ada"),
    (EntityKind::Group, "crew"),
    (EntityKind::Role, "worker"),
];

#[derive(Clone, Debug)]
enum Step {
    User { team: &'static str, has_boundary: bool, is_disabled: bool, has_ended: bool },
    DeleteUser,
    Role(&'static str),
    Inline((EntityKind, &'static str), Option<usize>),
    Attach((EntityKind, &'static str), bool),
    Member(&'static str, bool),
    Policy { team: &'static str, version: u32, statement: usize },
    Provider(Option<&'static str>),
    PasswordPolicy(bool),
    Bucket { owner: Option<u64>, is_active: bool, has_policy: bool },
    Quarantine(u8, &'static str),
    Lift(u8),
    Parent(Option<&'static str>),
    Scp(&'static str, usize),
    Reconnect { needs_snapshot: bool },
}

fn step() -> impl Strategy<Value = Step> {
    let (team, entity) = (|| select(&["red", "blue"][..]), || select(&ENTITIES[..]));
    let (flag, rare, statement) = (any::<bool>, || prop::bool::weighted(0.2), 0..STATEMENTS.len());
    prop_oneof![
        3 => (team(), rare(), rare(), rare()).prop_map(
            |(team, has_boundary, is_disabled, has_ended)| {
                Step::User { team, has_boundary, is_disabled, has_ended }
            }
        ),
        1 => prop_oneof![Just(Step::DeleteUser), team().prop_map(Step::Role)],
        4 => (entity(), prop::option::weighted(0.8, statement.clone()))
            .prop_map(|(entity, statement)| Step::Inline(entity, statement)),
        2 => (entity(), flag()).prop_map(|(entity, exists)| Step::Attach(entity, exists)),
        2 => (select(&["app", "ada"][..]), flag()).prop_map(|(name, is)| Step::Member(name, is)),
        2 => (team(), 1..4_u32, statement)
            .prop_map(|(team, version, statement)| Step::Policy { team, version, statement }),
        2 => prop_oneof![
            prop::option::of(team()).prop_map(Step::Provider),
            flag().prop_map(Step::PasswordPolicy),
        ],
        2 => (prop::option::of(select(&[ACCOUNT, OTHER][..])), flag(), flag()).prop_map(
            |(owner, is_active, has_policy)| Step::Bucket { owner, is_active, has_policy }
        ),
        2 => prop_oneof![
            (0..3_u8).prop_map(|n| Step::Quarantine(n, if n == 0 { "AROAw" } else { "AIDAAda" })),
            (0..3_u8).prop_map(Step::Lift),
        ],
        4 => prop_oneof![
            prop::option::weighted(0.8, select(&UNITS[..])).prop_map(Step::Parent),
            (select(&UNITS[..]), 0..STATEMENTS.len()).prop_map(|(unit, n)| Step::Scp(unit, n)),
        ],
        2 => flag().prop_map(|needs_snapshot| Step::Reconnect { needs_snapshot }),
    ]
}

fn document(statement: usize) -> String {
    let (effect, action, condition) = STATEMENTS[statement];
    let statement = format!(
        r#"{{"Effect":"{effect}","Action":"{action}","Resource":"*","Condition":{{{condition}}}}}"#
    );
    format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#)
}

fn tags(team: &str) -> Vec<Tag> {
    vec![Tag { key: "team".into(), value: team.into() }]
}

fn set(world: &mut World, key: Key, value: Option<impl prost::Message>) {
    match value {
        Some(value) => world.put(key, &value),
        None => world.delete(key),
    }
}

/// Applies a change to users, groups, roles or policies.
fn change_identities(world: &mut World, step: &Step) {
    let has_ada = world.view.account(account()).unwrap().user("ada").is_some();
    match *step {
        Step::User { team, has_boundary, is_disabled, has_ended } => {
            let (mut ada, disabled) = (user("Ada"), is_disabled.then(Disabled::default));
            let end_date = if has_ended { NOW.0 } else { 0 };
            ada.status = Some(Box::new(UserStatus { disabled, end_date, ..Default::default() }));
            (ada.tags, ada.boundary) = (tags(team), if has_boundary { POLICY } else { "" }.into());
            world.put(Key::User(ACCOUNT, "ada".into()), &ada);
        }
        Step::DeleteUser => {
            let ada = ENTITIES[1];
            for step in
                [Step::Inline(ada, None), Step::Attach(ada, false), Step::Member("ada", false)]
            {
                change_identities(world, &step);
            }
            world.delete(Key::User(ACCOUNT, "ada".into()));
        }
        Step::Role(team) => {
            let (name, path, id) = ("Worker".into(), "/".into(), "AROAw".into());
            let trust_policy = concat!(
                r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","#,
                r#""Principal":{"AWS":"123456789012"},"Action":"sts:AssumeRole"}}"#,
            )
            .into();
            let role = Role { name, path, id, trust_policy, tags: tags(team), ..Role::default() };
            world.put(Key::Role(ACCOUNT, "worker".into()), &role);
        }
        Step::Inline((_, "ada"), _) | Step::Attach((_, "ada"), _) | Step::Member("ada", _)
            if !has_ada => {}
        Step::Inline((kind, name), statement) => {
            let policy =
                statement.map(|n| InlinePolicy { name: "Own".into(), document: document(n) });
            set(world, Key::Inline(ACCOUNT, kind, name.into(), "own".into()), policy);
        }
        Step::Attach((kind, name), exists) => {
            let key = Key::Attachment(ACCOUNT, kind, name.into(), POLICY.into());
            set(world, key, exists.then(Edge::default));
        }
        Step::Member(name, exists) => {
            set(
                world,
                Key::Member(ACCOUNT, "crew".into(), name.into()),
                exists.then(Edge::default),
            );
        }
        Step::Policy { team, version: number, statement } => {
            let version = PolicyVersion { number, document: document(statement), created: 0 };
            world.put(Key::PolicyVersion(ACCOUNT, "shared".into(), number), &version);
            let (name, path, tags) = ("Shared".into(), "/team/".into(), tags(team));
            let policy = Policy { name, path, tags, default_version: number, ..Policy::default() };
            world.put(Key::Policy(ACCOUNT, "shared".into()), &policy);
        }
        _ => {}
    }
}

fn apply(world: &mut World, stream: &mut Stream, step: &Step) {
    match *step {
        Step::Provider(team) => {
            let name = || "id.example.com".to_owned();
            let provider =
                team.map(|t| Resource { name: name(), tags: tags(t), ..Default::default() });
            set(world, Key::Resource(ACCOUNT, ResourceKind::OidcProvider, name()), provider);
        }
        Step::PasswordPolicy(users_can_change) => {
            let policy = PasswordPolicy { users_can_change, ..PasswordPolicy::default() };
            let (name, body) = (ACCOUNT.to_string(), Some(ResourceBody::PasswordPolicy(policy)));
            let key = Key::Resource(ACCOUNT, ResourceKind::PasswordPolicy, name.clone());
            world.put(key, &Resource { name, body, ..Resource::default() });
        }
        Step::Bucket { owner, is_active, has_policy } => {
            let policy = ResourcePolicy { document: BUCKET_POLICY.into(), ..Default::default() };
            let bucket = owner.map(|owner| Registration {
                arn: "arn:aws:s3:::photos".into(),
                owner,
                state: if is_active { ClaimState::Active } else { ClaimState::Pending }.into(),
                policy: has_policy.then_some(policy),
                public_access_block: Some(PublicAccessBlock::ALL),
                ..Registration::default()
            });
            set(world, Key::Registration("s3:::photos".into()), bucket);
        }
        Step::Quarantine(number, entity) => world.quarantine(&format!("q{number}"), entity),
        Step::Lift(number) => world.put(Key::Lift(ACCOUNT, format!("q{number}")), &Lift::default()),
        Step::Parent(parent) => world.set_parent(ACCOUNT, parent),
        Step::Scp(unit, statement) => world.set_scp(unit, document(statement)),
        Step::Reconnect { needs_snapshot } => stream.reconnect(needs_snapshot),
        _ => change_identities(world, step),
    }
}

/// Returns all that a client can see of a decision or an error.
fn outcome(view: &View, caller: &Caller, request: &AuthorizationRequest<'_>) -> String {
    let budget = Budget::UNLIMITED;
    let result = detail_level(caller, budget)
        .and_then(|detail| decide(view, caller, detail, request, NOW, budget));
    let response = match result {
        Ok(response) => response,
        Err(error) => return format!("{:?}: {error}", error.reason),
    };
    let (decision, message) = (&response.decision, &response.message);
    let statements = decision.statements.iter().map(|s| (s.policy.source().to_string(), s.index));
    let quarantine = response.quarantine.as_ref().map(|q| (&q.id, &q.reason, q.until));
    let reasons = (decision.policy_type, statements.collect::<Vec<_>>(), quarantine);
    format!("{:?}: {message:?} {reasons:?}", decision.effect)
}

/// Updates the follower, and compares every request that it would decide.
fn compare(world: &World, stream: &mut Stream) -> Result<(), TestCaseError> {
    let replica = stream.update(world);
    let (at_node, at_follower) = (world.caller(), replica.caller(NOW).unwrap());
    let mut compared = 0;
    for principal in PRINCIPALS {
        for (action, resource, key) in REQUESTS {
            let mut context = Context::default().with_fallback(Arc::new(default_context_keys(NOW)));
            if key == OWN {
                context.insert("aws:ResourceAccount", OWN);
            } else if !key.is_empty() {
                context.insert(key, OTHER.to_string());
            }
            let request =
                AuthorizationRequest { principal, action, resource, context, ..Default::default() };
            if replica.needs_node(&request).is_none() {
                let expected = outcome(&world.view, &at_node, &request);
                let found = outcome(replica.view(), &at_follower, &request);
                prop_assert_eq!(found, expected, "{} {} {}", principal, action, resource);
                compared += 1;
            }
        }
    }
    // Three requests always need a node, and two more if another account has a bucket.
    let bucket = world.view.directory.registered_resource("arn:aws:s3:::photos");
    let is_foreign = bucket.is_some_and(|found| found.is_active() && found.owner() != account());
    prop_assert_eq!(compared, PRINCIPALS.len() * (REQUESTS.len() - if is_foreign { 5 } else { 3 }));
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_follower_decides_as_its_node(
        updates in prop::collection::vec(prop::collection::vec(step(), 0..8), 1..7),
    ) {
        let (mut world, mut stream) = (World::new(), Stream::new(NodeSettings::default()));
        world.create_organization();
        let crew = Group { name: "Crew".into(), path: "/".into(), ..Group::default() };
        world.put(Key::Group(ACCOUNT, "crew".into()), &crew);
        world.put(Key::User(ACCOUNT, "ada".into()), &user("Ada"));
        let initial = [Step::Role("red"), Step::Policy { team: "red", version: 1, statement: 0 }];
        let grants = ENTITIES.map(|entity| Step::Attach(entity, true));
        for step in initial.iter().chain(&grants) {
            apply(&mut world, &mut stream, step);
        }
        for steps in &updates {
            for step in steps {
                apply(&mut world, &mut stream, step);
            }
            compare(&world, &mut stream)?;
        }
    }
}
