//! Tests what a follower receives, and that it never moves backward.

mod organization;
mod parity;
mod world;

use tidegate_base::UnixMillis;
use tidegate_model::{
    CallerRef, Key, ResourceKind,
    command::caller_kind,
    node_local::Lift,
    record::{
        AccessKey, Account, Cluster, Node, Placement, Role, SigningKey, TrustedPrincipal, User,
        UserStatus,
    },
    registered_resource::{ClaimState, Registration},
    resource::{Instance, LoginProfile, Resource, ResourceBody},
};
use tidegate_policy::Budget;

use self::world::{ACCOUNT, NOW, OTHER, Stream, World, account, user};
use super::*;
use crate::{AuthorizationRequest, DetailLevel, Reason, ServiceError, decide};

const SECRET: &str = "s3cr3t";

fn is_quarantined(replica: &Replica) -> bool {
    let request =
        AuthorizationRequest { action: "s3:GetObject", resource: "*", ..Default::default() };
    let (caller, detail) = (replica.caller(NOW).unwrap(), DetailLevel::Reasons);
    let response = decide(replica.view(), &caller, detail, &request, NOW, Budget::UNLIMITED);
    response.unwrap().quarantine.is_some()
}

/// Writes `SECRET` to every kind of record and to both accounts.
fn add_secrets(world: &mut World) {
    let secret = || SECRET.to_owned();
    let bodies = [
        ResourceBody::LoginProfile(LoginProfile { hash: secret(), ..LoginProfile::default() }),
        ResourceBody::Instance(Instance { secret_hash: secret().into(), ..Instance::default() }),
    ];
    // A kind that is added later is covered too, because a body need not match its kind.
    for kind in ResourceKind::ALL {
        for (number, body) in bodies.iter().enumerate() {
            let (name, body) = (format!("visible{number}"), Some(body.clone()));
            let key = Key::Resource(ACCOUNT, *kind, name.clone());
            world
                .put(key, &Resource { name, body, creators: vec![secret()], ..Default::default() });
        }
    }
    let key = AccessKey { id: secret(), sealed_secret: secret().into(), ..AccessKey::default() };
    world.put(Key::AccessKey(ACCOUNT, secret()), &key);
    world.put(
        Key::Account(ACCOUNT),
        &Account { id: ACCOUNT, email: secret(), ..Default::default() },
    );
    let role = Role {
        name: "worker".into(),
        id: "AROAw".into(),
        trust_policy: secret(),
        trusted: vec![TrustedPrincipal { name: OTHER.to_string(), id: secret() }],
        ..Role::default()
    };
    world.put(Key::Role(ACCOUNT, "worker".into()), &role);
    world.put(Key::User(ACCOUNT, "ada".into()), &User { created_by: secret(), ..user("ada") });
    world.put(Key::User(OTHER, secret()), &user(SECRET));
    for (owner, name) in [(ACCOUNT, "photos"), (OTHER, SECRET)] {
        let (arn, state) = (format!("arn:aws:s3:::{name}"), ClaimState::Active.into());
        let bucket = Registration { arn, owner, state, claim_id: secret(), ..Default::default() };
        world.put(Key::Registration(format!("s3:::{name}")), &bucket);
    }
    world.quarantine("q1", "AIDAada");
}

#[test]
fn no_secret_and_nothing_of_another_account_is_sent() {
    let selector = |resource| AuditSelector { is_allowed: None, resource };
    let audited = [format!("arn:aws:sqs:eu:{OTHER}:{SECRET}*"), "arn:aws:audited:*".to_owned()];
    let settings = NodeSettings { audited: audited.map(selector).into(), ..Default::default() };
    let (mut world, mut by_delta) = (World::new(), Stream::new(settings.clone()));
    by_delta.update(&world);
    add_secrets(&mut world);
    let session = world.resolve(CallerRef {
        kind: caller_kind::SESSION,
        account: ACCOUNT,
        id: "AROAw".into(),
        expires: NOW.0 + 1,
        lineage: vec![format!("{OTHER}/{SECRET}")],
        ..CallerRef::default()
    });
    for mut stream in [by_delta, Stream::new(settings)] {
        stream.update_as(&world, &session);
        let has = |part: &[u8]| stream.sent.windows(part.len()).any(|window| window == part);
        for expected in ["visible1", "photos", "leaked", "arn:aws:audited:*"] {
            assert!(has(expected.as_bytes()), "{expected}");
        }
        let mut varint = Vec::new();
        prost::encoding::encode_varint(OTHER, &mut varint);
        let (digits, binary) = (OTHER.to_string(), OTHER.to_be_bytes());
        for hidden in [SECRET.as_bytes(), digits.as_bytes(), &binary[..], &varint[..]] {
            assert!(!has(hidden), "{}", String::from_utf8_lossy(&stream.sent));
        }
    }
}

#[test]
fn a_quarantine_outlasts_a_node_that_lacks_it() {
    let (mut behind, mut stream) = (World::new(), Stream::new(NodeSettings::default()));
    let mut ahead = behind.clone();
    assert!(!is_quarantined(&stream.update(&ahead)));
    ahead.quarantine("q1", "AIDAApp");
    assert!(!stream.is_current(&ahead));
    assert!(is_quarantined(&stream.update(&ahead)));
    for needs_snapshot in [false, true] {
        stream.reconnect(needs_snapshot);
        assert!(is_quarantined(&stream.update(&behind)));
    }
    behind.put(Key::Lift(ACCOUNT, "q1".into()), &Lift::default());
    assert!(!is_quarantined(&stream.update(&behind)));
}

#[test]
fn a_revoked_nodes_quarantine_ends_even_if_the_follower_missed_its_removal() {
    let (mut later, mut stream) = (World::new(), Stream::new(NodeSettings::default()));
    let mut earlier = later.clone();
    earlier.quarantine("q1", "AIDAApp");
    assert!(is_quarantined(&stream.update(&earlier)));
    later.put(Key::Node(1), &Node { id: 1, ..Node::default() });
    for quarantines_lifted in [false, true] {
        let key = SigningKey { node: 1, revoked: true, quarantines_lifted, ..Default::default() };
        later.put(Key::SigningKey(1, 0), &key);
        stream.reconnect(false);
        assert_eq!(is_quarantined(&stream.update(&later)), !quarantines_lifted);
    }
}

#[test]
fn a_quarantine_does_not_carry_over_to_another_cluster() {
    let (mut first, mut second) = (World::new(), World::new());
    let mut stream = Stream::new(NodeSettings::default());
    first.quarantine("q1", "AIDAApp");
    assert!(is_quarantined(&stream.update(&first)));
    second.put(Key::Cluster, &Cluster { id: "restored".into(), ..Cluster::default() });
    stream.reconnect(true);
    assert!(!is_quarantined(&stream.update(&second)));
}

#[test]
fn a_write_to_another_account_is_no_change() {
    let (mut world, mut stream) = (World::new(), Stream::new(NodeSettings::default()));
    stream.update(&world);
    world.put(Key::User(OTHER, "ada".into()), &user("ada"));
    assert!(stream.is_current(&world));
    world.put(Key::User(ACCOUNT, "ada".into()), &user("ada"));
    assert!(!stream.is_current(&world));
}

#[test]
fn credentials_end_without_a_node() {
    let (mut world, mut stream) = (World::new(), Stream::new(NodeSettings::default()));
    let status = Some(Box::new(UserStatus { end_date: NOW.0 + 1, ..UserStatus::default() }));
    world.put(Key::User(ACCOUNT, "app".into()), &User { status, ..user("App") });
    let replica = stream.update(&world);
    replica.caller(NOW).unwrap();
    let error = replica.caller(UnixMillis(NOW.0 + 1)).unwrap_err();
    assert_eq!(error.reason, Reason::InvalidClientTokenId);
}

#[test]
fn a_cursor_resumes_only_at_a_view_that_is_not_behind() {
    let behind = World::new();
    let mut world = behind.clone();
    world.put(Key::User(ACCOUNT, "ada".into()), &user("ada"));
    let bytes = Cursor::at(&world.view, account()).unwrap().to_bytes();
    let resume = |world: &World| {
        let (view, cursor) = (&world.view, Cursor::parse(&bytes, &world.view, account()).unwrap());
        let is_covered = view.positions.covers_clock(&cursor.required(view));
        is_covered.then(|| cursor.delta_after(view, account()).map_or("snapshot", |_| "delta"))
    };
    assert_eq!((resume(&behind), resume(&world)), (None, Some("delta")));

    let mut recovered = behind.clone();
    recovered.put(Key::Placement(1), &Placement { generation_ends: vec![1], ..Default::default() });
    assert_eq!(resume(&recovered), Some("snapshot"));
    let mut restored = behind.clone();
    restored.put(Key::Cluster, &Cluster { id: "restored".into(), ..Cluster::default() });
    assert_eq!(resume(&restored), Some("snapshot"));
    Cursor::parse(b"\xff", &world.view, account()).unwrap_err();
}

#[test]
fn a_revoked_follower_resumes_only_where_the_cause_is_known() {
    let behind = World::new();
    let cursor = Cursor::at(&behind.view, account()).unwrap();
    let (mut quarantined, mut deleted) = (behind.clone(), behind.clone());
    quarantined.quarantine("q1", "AIDAApp");
    deleted.delete(Key::AccessKey(ACCOUNT, "K".into()));
    for world in [quarantined, deleted] {
        let error = behind.caller().revalidate(&world.view, NOW).unwrap_err();
        let required =
            cursor.revoked(&world.view, account(), &error).unwrap().required(&world.view);
        assert!(world.view.positions.covers_clock(&required));
        assert!(!behind.view.positions.covers_clock(&required));
    }
    let fenced = ServiceError::new(Reason::AccountFenced, "");
    assert_eq!(cursor.revoked(&behind.view, account(), &fenced), None);
}
