//! Tests for outbound federation and federated sessions.

use tidegate_base::AccountId;
use tidegate_policy::ProviderClaims;

use super::*;
use crate::{
    CallerRef, Command, EntityKind, RejectionKind,
    command::{
        CreateGroup, CreateRole, PutInline,
        tests::{ACCOUNT, TRUST, World},
    },
    record::{
        Tag,
        caller::{ContextEntry, caller_kind},
        federation::Federation,
    },
};

fn enable(id: &str) -> Command {
    let key = OutboundKey {
        id: id.to_owned(),
        algorithm: "ES384".to_owned(),
        sealed: vec![1],
        jwk: "{}".to_owned(),
        created: 0,
    };
    let issuer = format!("https://{id}.example.com");
    Command::ChangeOutbound(ChangeOutbound { enabled: true, issuer, keys: vec![key] })
}

fn disable() -> Command {
    Command::ChangeOutbound(ChangeOutbound::default())
}

fn account(world: &World) -> AccountState {
    let id = AccountId::from_u64(ACCOUNT).unwrap();
    AccountState::clone(world.state.account(id).unwrap())
}

#[test]
fn reenabling_rotates_key_and_keeps_issuer_and_old_keys() {
    let mut world = World::new();
    let kind = |world: &mut World, command| world.root(command).unwrap_err().kind();
    assert_eq!(kind(&mut world, disable()), RejectionKind::NoSuchEntity);
    assert_eq!(account(&world).outbound(), None);
    world.root(enable("k1")).unwrap();
    assert_eq!(kind(&mut world, enable("k2")), RejectionKind::EntityAlreadyExists);
    assert_eq!(account(&world).outbound().unwrap().signing_key("ES384").unwrap().id, "k1");
    assert_eq!(account(&world).outbound().unwrap().signing_key("RS256"), None);
    world.root(disable()).unwrap();
    assert!(!account(&world).outbound().unwrap().enabled);
    for n in 2..12 {
        world.root(enable(&format!("k{n}"))).unwrap();
        world.root(disable()).unwrap();
    }
    let outbound = account(&world).outbound().cloned().unwrap();
    assert_eq!(outbound.issuer, "https://k1.example.com");
    assert_eq!(outbound.signing_key("ES384").unwrap().id, "k11");
    assert_eq!((outbound.keys.len(), &*outbound.keys[1].id), (KEYS_MAX, "k10"));
    assert!(outbound.keys[0].created > 0);
    world.assert_replay_matches();
}

#[test]
fn rejects_enabling_without_key() {
    let mut world = World::new();
    let without_keys =
        ChangeOutbound { enabled: true, issuer: "https://x".to_owned(), keys: vec![] };
    let rejection = world.root(Command::ChangeOutbound(without_keys)).unwrap_err();
    assert_eq!(rejection.kind(), RejectionKind::ValidationError);
}

#[test]
fn federated_session_has_session_tags_and_provider_claims() {
    let mut world = World::new();
    let role = CreateRole {
        name: "r".into(),
        id: "AROAr".into(),
        trust_policy: TRUST.into(),
        tags: vec![
            Tag { key: "team".into(), value: "red".into() },
            Tag { key: "Cost".into(), value: "9".into() },
        ],
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(role)).unwrap();
    let federation = Federation {
        provider: "arn:aws:iam::000000000001:saml-provider/corp".into(),
        keys: vec![ContextEntry { key: "saml:sub".into(), values: vec!["ada".into()] }],
    };
    let caller = CallerRef {
        kind: caller_kind::SESSION,
        account: ACCOUNT,
        id: "AROAr".into(),
        session: "s".into(),
        expires: 10_000,
        federation: Some(federation),
        session_tags: vec![Tag { key: "Team".into(), value: "blue".into() }],
        source_identity: "ada".into(),
        ..CallerRef::default()
    };
    let found = account(&world).resolve(&caller, 1).unwrap();
    assert_eq!(found.principal.tag("TEAM"), Some("blue"));
    assert_eq!(found.principal.tag("cost"), Some("9"));
    assert_eq!(found.principal.tags.len(), 2);
    let session = found.principal.session.as_ref().unwrap();
    for (key, value) in [
        ("saml:sub", "ada"),
        ("aws:SourceIdentity", "ada"),
        ("aws:FederatedProvider", "arn:aws:iam::000000000001:saml-provider/corp"),
        ("aws:MultiFactorAuthPresent", "false"),
    ] {
        let found = session.get(key).map(|v| v.as_slice().to_vec());
        assert_eq!(found, Some(vec![value.to_owned()]), "{key}");
    }
    // A non-federated session with the same role and name has none of these tags or claims.
    let bare = CallerRef { federation: None, session_tags: vec![], ..caller };
    let found = account(&world).resolve(&bare, 1).unwrap();
    assert_eq!(found.principal.tag("Team"), Some("red"));
    let session = found.principal.session.as_ref().unwrap();
    assert_eq!((session.get("saml:sub"), session.get("aws:FederatedProvider")), (None, None));
}

/// Stored logs were applied with unknown claims as absent, and must replay to the same state.
#[test]
fn applying_a_command_ignores_unknown_claims() {
    let mut world = World::new();
    let role = CreateRole {
        name: "r".into(),
        id: "AROAr".into(),
        trust_policy: TRUST.into(),
        ..CreateRole::default()
    };
    world.root(Command::CreateRole(role)).unwrap();
    let policy = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Action": "*", "Resource": "*"},
        {"Effect": "Deny", "Action": "*", "Resource": "*",
         "Condition": {"StringEquals": {"saml:cn": "banned"}}}]}"#;
    let put = PutInline::new(EntityKind::Role, "r".into(), "p".into(), policy.into());
    world.root(Command::PutInline(put)).unwrap();
    let unknown =
        ContextEntry { key: ProviderClaims::UNKNOWN_KEY.into(), values: vec!["cn".into()] };
    let provider = "arn:aws:iam::000000000001:saml-provider/corp".into();
    let caller = CallerRef {
        kind: caller_kind::SESSION,
        account: ACCOUNT,
        id: "AROAr".into(),
        session: "s".into(),
        issued: 2_000,
        expires: 10_000,
        federation: Some(Federation { provider, keys: vec![unknown] }),
        ..CallerRef::default()
    };
    let group = CreateGroup { name: "g".into(), path: "/".into(), id: "AGPAg".into() };
    world.apply_as(caller, "", Command::CreateGroup(group)).unwrap();
}
