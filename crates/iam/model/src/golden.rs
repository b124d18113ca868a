//! Golden tests for the encoding of commands, outcomes, records and keys.

use std::path::Path;

use bytes::Bytes;
use tidegate_golden::{Format, check};
use tidegate_replica::{NodeId, Origin};

use crate::{
    EntityKind, Envelope, Key, Outcome, ResourceKind, federation::Outbound, node_local,
    node_local::NodeLocalKey, organization, record, registered_resource::Registration,
    resource::Resource, state::idempotency::IdempotencyRecord,
};

fn mismatches(family: &str, forms: &[Format]) -> Vec<String> {
    let file = format!("testdata/golden/{family}.txt");
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join(file), forms)
}

#[test]
fn golden_commands_round_trip() {
    assert_eq!(mismatches("commands", &[Format::message::<Envelope>()]), [""; 0]);
    assert_eq!(mismatches("outcomes", &[Format::message::<Outcome>()]), [""; 0]);
    assert_eq!(mismatches("local-rows", &[Format::message::<IdempotencyRecord>()]), [""; 0]);
}

/// Returns the format of the value stored under `key`. A new kind of key must be added here and
/// appear in [`sample_keys`].
fn value_form(key: &Key) -> Format {
    match key {
        Key::Account(_) => Format::message::<record::Account>(),
        Key::User(..) => Format::message::<record::User>(),
        Key::Group(..) => Format::message::<record::Group>(),
        Key::Role(..) => Format::message::<record::Role>(),
        Key::Policy(..) => Format::message::<record::Policy>(),
        Key::PolicyVersion(..) => Format::message::<record::PolicyVersion>(),
        Key::Inline(..) => Format::message::<record::InlinePolicy>(),
        // The last two never have a value.
        Key::Attachment(..) | Key::Member(..) | Key::Touched(..) | Key::Unregistered(..) => {
            Format::message::<record::Edge>()
        }
        Key::AccessKey(..) => Format::message::<record::AccessKey>(),
        Key::Resource(..) => Format::message::<Resource>(),
        Key::ImportedQuarantine(..) => Format::message::<node_local::Quarantine>(),
        Key::Lift(..) => Format::message::<node_local::Lift>(),
        Key::SessionRevocation(..) => Format::message::<node_local::SessionRevocation>(),
        Key::Outbound(_) => Format::message::<Outbound>(),
        Key::AwsPolicy(..) => Format::message::<record::AwsPolicy>(),
        Key::Cluster => Format::message::<record::Cluster>(),
        Key::Node(_) => Format::message::<record::Node>(),
        Key::Placement(_) => Format::message::<record::Placement>(),
        Key::AccountPlacement(_) => Format::message::<record::AccountPlacement>(),
        Key::Email(_) | Key::Alias(_) => Format::message::<record::EmailOwner>(),
        Key::Organization(_) => Format::message::<organization::Organization>(),
        Key::OrganizationMember(_) => Format::message::<organization::Member>(),
        Key::OrganizationalUnit(..) => Format::message::<organization::OrganizationalUnit>(),
        Key::ControlPolicy(..) => Format::message::<organization::ControlPolicy>(),
        Key::OrganizationTags(..) => Format::message::<organization::OrganizationTags>(),
        Key::AccountCreation(..) => Format::message::<organization::AccountCreation>(),
        Key::CustomKeyId(_) => Format::message::<record::KeyOwner>(),
        Key::Roster(_) => Format::message::<record::SignedRoster>(),
        Key::Departed(_) => Format::message::<record::DepartedNode>(),
        Key::ApplyVersion(_) => Format::message::<record::ApplyVersion>(),
        Key::MigrationSource(..) => Format::message::<record::MigrationSource>(),
        Key::Fence(..) => Format::message::<record::Fence>(),
        Key::SigningKey(..) => Format::message::<record::SigningKey>(),
        Key::Registration(_) => Format::message::<Registration>(),
    }
}

/// Returns a sample of every kind of key that [`Key::decode`] accepts.
fn sample_keys() -> Vec<Key> {
    let with_suffix = |tail: &[u8]| {
        let key = (0..=u8::MAX).filter_map(|kind| {
            [7_u64, 0].iter().find_map(|number| {
                Key::decode(&[&[kind][..], &number.to_be_bytes(), tail].concat())
            })
        });
        key.collect::<Vec<_>>()
    };
    let entity = [&[3][..], b"web\0read"].concat();
    let numbers = [&[0, 0, 0, 2][..], b"name"].concat();
    let mut sample_keys =
        [with_suffix(&[]), with_suffix(b"name"), with_suffix(&entity), with_suffix(&numbers)]
            .concat();
    sample_keys.extend(
        [with_suffix(b"admins\0ada"), with_suffix(&2_u32.to_be_bytes()), with_suffix(&[0; 8])]
            .concat(),
    );
    // Keep the first sample of each kind.
    let mut kinds = std::collections::BTreeSet::new();
    sample_keys.retain(|key| kinds.insert(key.encode().first().copied()));
    let resources = (0..=u8::MAX).filter_map(|k| ResourceKind::from_number(k.into()));
    sample_keys.extend(resources.map(|kind| Key::Resource(7, kind, "name".to_owned())));
    let kinds = [EntityKind::User, EntityKind::Group, EntityKind::Role];
    sample_keys.extend(kinds.map(|k| Key::Inline(7, k, "web".to_owned(), "read".to_owned())));
    sample_keys
}

#[test]
fn golden_records_round_trip() {
    let mut forms: Vec<Format> = Vec::new();
    for key in sample_keys() {
        let form = value_form(&key);
        if forms.iter().all(|f| f.name() != form.name()) {
            forms.push(form);
        }
    }
    forms.push(Format::message::<record::Roster>());
    forms.push(Format::message::<node_local::LastUsed>());
    forms.push(Format::message::<node_local::FollowerReport>());
    forms.push(Format::message::<node_local::UsageCheckpoint>());
    forms.push(Format::message::<node_local::WatchLease>());
    assert_eq!(mismatches("records", &forms), [""; 0]);
}

#[test]
fn golden_keys_round_trip() {
    let rewrite = |bytes: &[u8]| {
        let (epoch, key) = Key::decode_at(bytes)?;
        Some(key.encode_at(epoch).into())
    };
    let both = sample_keys().into_iter().flat_map(|key| [key.encode(), key.encode_at(3)]);
    let records = Format::bytes("Key", both.map(Vec::from), rewrite);

    let node = Origin::Node { node: NodeId(3), incarnation: 9 };
    let name = || "AROAEXAMPLE".to_owned();
    let sample_keys = [
        NodeLocalKey::Quarantine(7, name()),
        NodeLocalKey::SessionRevocation(7, name()),
        NodeLocalKey::LastUsed(7, name()),
        NodeLocalKey::UsageCheckpoint,
        NodeLocalKey::FollowerReport(7, name()),
        NodeLocalKey::WatchLease,
    ];
    let sample_keys = sample_keys.iter().filter_map(|key| key.encode(node)).map(Vec::from);
    let rewrite = |bytes: &[u8]| {
        let (key, writer) = NodeLocalKey::decode(bytes)?;
        key.encode(writer).map(|b: Bytes| b.into())
    };
    assert_eq!(
        mismatches("keys", &[records, Format::bytes("RegionKey", sample_keys, rewrite)]),
        [""; 0]
    );
}
