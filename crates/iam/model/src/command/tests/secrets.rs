//! Tests for re-encrypting stored secrets.

use super::*;
use crate::{
    ResourceKind,
    command::{ResealedSecret, ResourceChange},
    record::{
        federation::OutboundKey,
        mfa::MfaDevice,
        resource::{Resource, ResourceBody},
    },
    state::resources::secret_kind,
};

fn system() -> CallerRef {
    CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }
}

fn resealed(kind: u32, id: &str, from: &[u8], world_with_secrets: &[u8]) -> ResealedSecret {
    ResealedSecret { kind, id: id.into(), from: from.to_vec(), sealed: world_with_secrets.to_vec() }
}

fn reseal(secrets: &[ResealedSecret]) -> Command {
    Command::Reseal(Reseal { secrets: secrets.to_vec() })
}

/// Creates an account with a root access key, an MFA device and two token signing keys, sealed as
/// `old1` to `old4`.
fn world_with_secrets() -> World {
    let mut world = World::new();
    let key = CreateAccessKey {
        id: "AKIA1".into(),
        sealed_secret: b"old1".to_vec(),
        ..Default::default()
    };
    world.root(Command::CreateAccessKey(key)).unwrap();
    let device = Resource {
        name: "Phone".into(),
        id: "d".into(),
        body: Some(ResourceBody::MfaDevice(MfaDevice {
            sealed_seed: b"old2".to_vec(),
            ..MfaDevice::default()
        })),
        ..Resource::default()
    };
    world
        .root(Command::ChangeResource(ChangeResource::new(
            ResourceKind::MfaDevice,
            "Phone".into(),
            ResourceChange::Create(device),
        )))
        .unwrap();
    let key = |n: u8| OutboundKey {
        id: format!("k{n}"),
        algorithm: "ES384".into(),
        sealed: format!("old{n}").into_bytes(),
        jwk: "{}".into(),
        created: 0,
    };
    world
        .root(Command::ChangeOutbound(ChangeOutbound {
            enabled: true,
            issuer: "https://here".into(),
            keys: vec![key(3), key(4)],
        }))
        .unwrap();
    world
}

fn stored_secrets(world: &World) -> Vec<(u32, String, String, String)> {
    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    account
        .sealed_secrets()
        .map(|s| (s.kind, s.id.to_owned(), s.owner.clone(), text(s.sealed)))
        .collect()
}

fn row(
    kind: u32,
    id: &str,
    owner: &str,
    world_with_secrets: &str,
) -> (u32, String, String, String) {
    (kind, id.into(), owner.into(), world_with_secrets.into())
}

#[test]
fn reseals_only_unchanged_secrets() {
    let mut world = world_with_secrets();
    let (key, device, outbound) =
        (secret_kind::ACCESS_KEY, secret_kind::MFA_DEVICE, secret_kind::OUTBOUND_KEY);
    let all = [
        resealed(key, "AKIA1", b"old1", b"new1"),
        resealed(device, "Phone", b"old2", b"new2"),
        resealed(outbound, "k3", b"old3", b"new3"),
        resealed(outbound, "k4", b"old4", b"new4"),
    ];
    assert!(world.root(reseal(&all)).is_err(), "only the cluster can reseal");
    assert!(
        world.apply_as(system(), "", reseal(&[resealed(9, "AKIA1", b"old1", b"new1")])).is_err()
    );
    assert!(world.apply_as(system(), "", reseal(&[resealed(key, "AKIA1", b"old1", b"")])).is_err());

    // Secrets that were changed or deleted in the meantime are left alone.
    let before = stored_secrets(&world);
    let stale = [
        resealed(key, "AKIA1", b"older", b"new1"),
        resealed(key, "AKIA2", b"old1", b"new1"),
        resealed(device, "Phone", b"older", b"new2"),
        resealed(device, "Pad", b"old2", b"new2"),
        resealed(outbound, "k3", b"older", b"new3"),
    ];
    world.apply_as(system(), "", reseal(&stale)).unwrap();
    assert_eq!(stored_secrets(&world), before);

    world.apply_as(system(), "", reseal(&all)).unwrap();
    let serial = "arn:aws:iam::123456789012:mfa/Phone";
    assert_eq!(
        stored_secrets(&world),
        [
            row(key, "AKIA1", "AKIA1", "new1"),
            row(device, "Phone", serial, "new2"),
            row(outbound, "k3", "k3", "new3"),
            row(outbound, "k4", "k4", "new4"),
        ]
    );
    let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    assert!(account.access_key("AKIA1").unwrap().active && account.outbound().unwrap().enabled);
}

/// Creates a virtual device. Its name starts with its path.
fn create_device(world: &mut World, name: &str) -> Result<VersionedReply, Rejection> {
    let new = Resource {
        name: name.to_owned(),
        body: Some(ResourceBody::MfaDevice(MfaDevice::default())),
        ..Resource::default()
    };
    let (kind, change) = (ResourceKind::MfaDevice, ResourceChange::Create(new));
    world.root(Command::ChangeResource(ChangeResource::new(kind, name.to_owned(), change)))
}

#[test]
fn devices_with_same_name_need_different_paths() {
    let mut world = World::new();
    create_device(&mut world, "x/phone").unwrap();
    create_device(&mut world, "x/y/phone").unwrap();
    create_device(&mut world, "x//phone").unwrap();
    create_device(&mut world, "tablet").unwrap();
    for duplicate in ["x/phone", "X/PHONE", "tablet"] {
        let result = create_device(&mut world, duplicate);
        assert_eq!(kind(result), RejectionKind::EntityAlreadyExists, "{duplicate}");
    }
    for name in ["x/phone", "x/y/phone", "tablet"] {
        let serial = format!("arn:aws:iam::{ACCOUNT}:mfa/{name}");
        let found = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
        assert_eq!(found.mfa_device(&serial).unwrap().0.name, name, "{serial}");
    }
    for invalid in ["x/", "x y/phone"] {
        let result = create_device(&mut world, invalid);
        assert_eq!(kind(result), RejectionKind::ValidationError, "{invalid}");
    }
    world.assert_replay_matches();
}
