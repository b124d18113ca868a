//! Decodes every kind of record, and compares the values with a release's `records.txt`.

use std::{collections::BTreeSet, fmt::Debug, fs, path::Path};

use prost::Message;
use tidegate_cluster::attestation::proof::split_proof;
use tidegate_model::{
    Key, ResourceKind, federation,
    node_local::{self, NodeLocalKey},
    organization, record, registered_resource, resource,
};
use tidegate_replica::Record;
use tidegate_store::NodeStore;

use super::fixture::release_dir;

/// Kinds that no release has written in production mode. Only a development cluster imports an
/// `AwsPolicy`, and the others are newer than the last release.
const UNRELEASED: &[&str] = &["AwsPolicy", "Touched", "Unregistered", "node-local WatchLease"];

/// Lists the variants of a key with the types of their values. A new variant must be added here.
macro_rules! kinds {
    ($names:ident, $describe:ident, $key:ident, $prefix:literal: $($kind:ident => $value:ty,)*) => {
        const $names: &[&str] = &[$(concat!($prefix, stringify!($kind))),*];

        fn $describe(key: &$key, value: Option<&[u8]>) -> (&'static str, String) {
            match key {
                $($key::$kind { .. } => {
                    (concat!($prefix, stringify!($kind)), fields::<$value>(value))
                })*
            }
        }
    };
}

kinds! {
    GROUP_KINDS, describe_group_record, Key, "":
    Account => record::Account,
    User => record::User,
    Group => record::Group,
    Role => record::Role,
    Policy => record::Policy,
    PolicyVersion => record::PolicyVersion,
    Inline => record::InlinePolicy,
    Attachment => record::Edge,
    Member => record::Edge,
    AccessKey => record::AccessKey,
    Resource => resource::Resource,
    ImportedQuarantine => node_local::Quarantine,
    Lift => node_local::Lift,
    SessionRevocation => node_local::SessionRevocation,
    Outbound => federation::Outbound,
    AwsPolicy => record::AwsPolicy,
    Cluster => record::Cluster,
    Node => record::Node,
    Placement => record::Placement,
    AccountPlacement => record::AccountPlacement,
    Email => record::EmailOwner,
    Alias => record::EmailOwner,
    Organization => organization::Organization,
    OrganizationMember => organization::Member,
    OrganizationalUnit => organization::OrganizationalUnit,
    ControlPolicy => organization::ControlPolicy,
    OrganizationTags => organization::OrganizationTags,
    AccountCreation => organization::AccountCreation,
    CustomKeyId => record::KeyOwner,
    Departed => record::DepartedNode,
    ApplyVersion => record::ApplyVersion,
    MigrationSource => record::MigrationSource,
    Fence => record::Fence,
    SigningKey => record::SigningKey,
    Roster => record::SignedRoster,
    Registration => registered_resource::Registration,
    Touched => record::Edge,
    Unregistered => record::Edge,
}

kinds! {
    LOCAL_KINDS, describe_local_record, NodeLocalKey, "node-local ":
    Quarantine => node_local::Quarantine,
    SessionRevocation => node_local::SessionRevocation,
    LastUsed => node_local::LastUsed,
    UsageCheckpoint => node_local::UsageCheckpoint,
    FollowerReport => node_local::FollowerReport,
    WatchLease => node_local::WatchLease,
}

/// Returns the kinds that some fixture must have. Each kind of resource counts separately.
pub(super) fn required_kinds() -> BTreeSet<String> {
    let keys = GROUP_KINDS.iter().chain(LOCAL_KINDS).map(|kind| (*kind).to_owned());
    keys.chain(ResourceKind::ALL.iter().map(|kind| format!("{kind:?}")))
        .filter(|kind| kind != "Resource" && !UNRELEASED.contains(&kind.as_str()))
        .collect()
}

pub(super) fn read(store: &NodeStore) -> Vec<Record> {
    let mut records = Vec::new();
    store.for_each_record(|record| records.push(record)).unwrap();
    records
}

/// Decodes a message, and checks that no field was skipped as unknown.
pub(super) fn decode<M: Message + Default + Debug>(bytes: &[u8]) -> M {
    let message = M::decode(bytes).unwrap();
    assert_eq!(message.encoded_len(), bytes.len(), "a field was dropped from {message:?}");
    message
}

/// Formats a value without its default fields, so that adding a field does not change the text.
fn fields<M: Message + Default + Debug>(value: Option<&[u8]>) -> String {
    // `Basic` is the default of `SecretMethod`.
    const DEFAULTS: [&str; 7] = ["0,", "false,", "None,", "[],", "\"\",", "b\"\",", "Basic,"];
    let Some(bytes) = value else { return "deleted".to_owned() };
    let text = format!("{:#?}", decode::<M>(bytes));
    let is_set = |line: &&str| line.split_once(": ").is_none_or(|(_, v)| !DEFAULTS.contains(&v));
    text.lines().map(str::trim).filter(is_set).collect::<Vec<_>>().join(" ")
}

/// Returns a record's kind and its line in `records.txt`.
pub(super) fn describe(record: &Record) -> (String, String) {
    let (value, dot) = (record.value.as_deref(), record.dot);
    if let Some((key, writer)) = NodeLocalKey::decode(&record.key) {
        assert_eq!(key.encode(writer).unwrap(), record.key);
        let payload = record.value.as_ref().map(|signed| split_proof(signed).0);
        let (kind, fields) = describe_local_record(&key, payload.as_deref());
        return (kind.to_owned(), format!("{key:?} at {dot}: {fields}"));
    }
    let decoded = Key::decode_at(&record.key);
    assert!(decoded.is_some(), "unknown key: {:?}", record.key);
    let (epoch, key) = decoded.unwrap();
    assert_eq!(key.encode_at(epoch), record.key);
    let (kind, fields) = describe_group_record(&key, value);
    let kind = match key {
        Key::Resource(_, kind, _) => format!("{kind:?}"),
        _ => kind.to_owned(),
    };
    (kind, format!("{key:?} in epoch {epoch} at {dot}: {fields}"))
}

/// Compares the store with the values that the release decoded. It never updates the file.
pub(super) fn check(release: &str, store: &NodeStore) {
    let actual: String = read(store).iter().map(|record| describe(record).1 + "\n").collect();
    let expected = fs::read_to_string(release_dir(release).join("records.txt")).unwrap_or_default();
    let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("records-{release}.txt"));
    fs::write(&saved, &actual).unwrap();
    let hint = format!("{release}/records.txt differs from {}", saved.display());
    for (actual, expected) in actual.lines().zip(expected.lines()) {
        assert_eq!(actual, expected, "{hint}");
    }
    assert_eq!(actual.lines().count(), expected.lines().count(), "{hint}");
}
