//! Record keys and their encoding.

mod epoch;

use bytes::{BufMut, Bytes, BytesMut};

use crate::ResourceKind;

/// The kind of entity that policies can be attached to or embedded in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityKind {
    User = 1,
    Group = 2,
    Role = 3,
}

impl EntityKind {
    /// Returns the kind as it appears in ARNs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
        }
    }

    /// Returns the kind encoded as `number`, or `None` if it is unknown.
    pub fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::User),
            2 => Some(Self::Group),
            3 => Some(Self::Role),
            _ => None,
        }
    }
}

/// The key of a record.
///
/// For records of an account, the first field is the account ID. Names are stored in lowercase,
/// which makes them case-insensitively unique.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The account record.
    Account(u64),
    User(u64, String),
    Group(u64, String),
    Role(u64, String),
    /// A managed policy, by name.
    Policy(u64, String),
    /// A version of a managed policy.
    PolicyVersion(u64, String, u32),
    /// An inline policy, by entity kind, entity name and policy name.
    Inline(u64, EntityKind, String, String),
    /// A policy attachment, by entity kind, entity name and policy ARN.
    Attachment(u64, EntityKind, String, String),
    /// An IAM group membership, by group name and user name.
    Member(u64, String, String),
    /// An access key, by ID.
    AccessKey(u64, String),
    /// An instance profile, identity provider or other resource.
    Resource(u64, ResourceKind, String),
    /// A quarantine imported from a node-local log, by ID.
    ImportedQuarantine(u64, String),
    /// A lifted quarantine, by ID.
    Lift(u64, String),
    /// A session revocation imported from a node-local log, by the role's unique ID.
    SessionRevocation(u64, String),
    /// An account's outbound federation settings.
    Outbound(u64),
    /// An imported AWS managed policy, by its ARN in the `aws` partition. Case is preserved.
    AwsPolicy(u64, String),
    /// The ARN of an entity that was deleted or renamed, or lost a credential. It is only ever a
    /// tombstone, for `Watch`.
    Touched(u64, String),
    Cluster,
    Node(u64),
    /// The placement of a Raft group.
    Placement(u32),
    /// The Raft group that stores an account.
    AccountPlacement(u64),
    /// The account that owns a root email address.
    Email(String),
    /// The account that owns an alias.
    Alias(String),
    /// An organization, by management account.
    Organization(u64),
    /// An account's place in an organization.
    OrganizationMember(u64),
    /// An organizational unit, by management account and ID.
    OrganizationalUnit(u64, String),
    /// An SCP or RCP, by management account and ID.
    ControlPolicy(u64, String),
    /// The tags of a root, unit, member or policy, by management account and ID.
    OrganizationTags(u64, String),
    /// The status of a `CreateAccount` request, by management account and ID.
    AccountCreation(u64, String),
    /// The account that owns a custom access key ID.
    CustomKeyId(String),
    /// A removed or evicted node.
    Departed(u64),
    /// The apply version of a Raft group.
    ApplyVersion(u32),
    /// The origin of a migrated account, by account ID and placement epoch.
    MigrationSource(u64, u64),
    /// The fence of an account that migrated away, by account ID and the placement epoch that
    /// ended.
    Fence(u64, u64),
    /// A node's signing key, by node ID and key number.
    SigningKey(u64, u32),
    /// A signed roster, by the position of the directory that it describes.
    Roster(u64),
    /// A resource behind a gateway, by its ARN without the partition. Case is preserved.
    Registration(String),
    /// A registered resource that an account has lost, by that account and its ARN. It is only ever
    /// a tombstone, for `Watch`.
    Unregistered(u64, String),
}

/// Concatenates the parts of a key. The names are separated by zero bytes.
fn encode(kind: u8, number: u64, fixed: &[u8], names: &[&str]) -> Bytes {
    let mut buffer = BytesMut::new();
    buffer.put_u8(kind);
    buffer.put_u64(number);
    buffer.put_slice(fixed);
    for (n, name) in names.iter().enumerate() {
        if n > 0 {
            buffer.put_u8(0);
        }
        buffer.put_slice(name.as_bytes());
    }
    buffer.freeze()
}

impl Key {
    /// Encodes the key. Keys of the same kind and account sort next to each other.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Account(a) => encode(1, *a, &[], &[]),
            Self::User(a, n) => encode(2, *a, &[], &[n]),
            Self::Group(a, n) => encode(3, *a, &[], &[n]),
            Self::Role(a, n) => encode(4, *a, &[], &[n]),
            Self::Policy(a, n) => encode(5, *a, &[], &[n]),
            Self::PolicyVersion(a, n, v) => encode(6, *a, &v.to_be_bytes(), &[n]),
            Self::Inline(a, kind, entity, n) => encode(7, *a, &[*kind as u8], &[entity, n]),
            Self::Attachment(a, kind, entity, n) => encode(8, *a, &[*kind as u8], &[entity, n]),
            Self::Member(a, g, u) => encode(9, *a, &[], &[g, u]),
            Self::AccessKey(a, id) => encode(10, *a, &[], &[id]),
            Self::Resource(a, kind, n) => encode(20, *a, &[*kind as u8], &[n]),
            Self::ImportedQuarantine(a, id) => encode(32, *a, &[], &[id]),
            Self::Lift(a, id) => encode(33, *a, &[], &[id]),
            Self::SessionRevocation(a, role) => encode(34, *a, &[], &[role]),
            Self::Outbound(a) => encode(45, *a, &[], &[]),
            Self::AwsPolicy(a, arn) => encode(46, *a, &[], &[arn]),
            Self::Touched(a, arn) => encode(47, *a, &[], &[arn]),
            Self::Cluster => encode(64, 0, &[], &[]),
            Self::Node(n) => encode(65, *n, &[], &[]),
            Self::Placement(g) => encode(66, u64::from(*g), &[], &[]),
            Self::AccountPlacement(a) => encode(67, *a, &[], &[]),
            Self::Email(e) => encode(68, 0, &[], &[e]),
            Self::Alias(alias) => encode(50, 0, &[], &[alias]),
            Self::Organization(a) => encode(97, *a, &[], &[]),
            Self::OrganizationMember(a) => encode(98, *a, &[], &[]),
            Self::OrganizationalUnit(a, id) => encode(99, *a, &[], &[id]),
            Self::ControlPolicy(a, id) => encode(100, *a, &[], &[id]),
            Self::OrganizationTags(a, id) => encode(101, *a, &[], &[id]),
            Self::AccountCreation(a, id) => encode(102, *a, &[], &[id]),
            Self::CustomKeyId(id) => encode(69, 0, &[], &[id]),
            Self::Registration(name) => encode(96, 0, &[], &[name]),
            Self::Roster(position) => encode(103, *position, &[], &[]),
            Self::Unregistered(a, arn) => encode(104, *a, &[], &[arn]),
            Self::Departed(n) => encode(75, *n, &[], &[]),
            Self::ApplyVersion(g) => encode(89, u64::from(*g), &[], &[]),
            Self::MigrationSource(a, epoch) => encode(77, *a, &epoch.to_be_bytes(), &[]),
            Self::Fence(a, epoch) => encode(78, *a, &epoch.to_be_bytes(), &[]),
            Self::SigningKey(n, number) => encode(70, *n, &number.to_be_bytes(), &[]),
        }
    }

    /// Decodes a key, or returns `None` if `bytes` is not a valid key.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let (number, rest) = rest.split_at_checked(8)?;
        let number = u64::from_be_bytes(number.try_into().ok()?);
        let text = |b: &[u8]| String::from_utf8(b.to_vec()).ok().filter(|t| !t.is_empty());
        let pair = |b: &[u8]| {
            let zero = b.iter().position(|b| *b == 0)?;
            Some((text(b.get(..zero)?)?, text(b.get(zero + 1..)?)?))
        };
        let entity = |b: &[u8]| {
            let (kind, rest) = b.split_first()?;
            let (entity, name) = pair(rest)?;
            Some((EntityKind::from_number(u32::from(*kind))?, entity, name))
        };
        let without_suffix = |key: Self| rest.is_empty().then_some(key);
        match kind {
            1 => without_suffix(Self::Account(number)),
            2 => Some(Self::User(number, text(rest)?)),
            3 => Some(Self::Group(number, text(rest)?)),
            4 => Some(Self::Role(number, text(rest)?)),
            5 => Some(Self::Policy(number, text(rest)?)),
            6 => {
                let (version, name) = rest.split_at_checked(4)?;
                Some(Self::PolicyVersion(
                    number,
                    text(name)?,
                    u32::from_be_bytes(version.try_into().ok()?),
                ))
            }
            7 => entity(rest).map(|(k, e, n)| Self::Inline(number, k, e, n)),
            8 => entity(rest).map(|(k, e, n)| Self::Attachment(number, k, e, n)),
            9 => pair(rest).map(|(g, u)| Self::Member(number, g, u)),
            10 => Some(Self::AccessKey(number, text(rest)?)),
            20 => {
                let (kind, name) = rest.split_first()?;
                let kind = ResourceKind::from_number(u32::from(*kind))?;
                Some(Self::Resource(number, kind, text(name)?))
            }
            32 => Some(Self::ImportedQuarantine(number, text(rest)?)),
            33 => Some(Self::Lift(number, text(rest)?)),
            34 => Some(Self::SessionRevocation(number, text(rest)?)),
            50 if number == 0 => Some(Self::Alias(text(rest)?)),
            45 => without_suffix(Self::Outbound(number)),
            46 => Some(Self::AwsPolicy(number, text(rest)?)),
            47 => Some(Self::Touched(number, text(rest)?)),
            64 if number == 0 => without_suffix(Self::Cluster),
            65 => without_suffix(Self::Node(number)),
            66 => without_suffix(Self::Placement(number.try_into().ok()?)),
            67 => without_suffix(Self::AccountPlacement(number)),
            68 if number == 0 => Some(Self::Email(text(rest)?)),
            69 if number == 0 => Some(Self::CustomKeyId(text(rest)?)),
            96 if number == 0 => Some(Self::Registration(text(rest)?)),
            97 => without_suffix(Self::Organization(number)),
            98 => without_suffix(Self::OrganizationMember(number)),
            99 => Some(Self::OrganizationalUnit(number, text(rest)?)),
            100 => Some(Self::ControlPolicy(number, text(rest)?)),
            101 => Some(Self::OrganizationTags(number, text(rest)?)),
            102 => Some(Self::AccountCreation(number, text(rest)?)),
            103 => without_suffix(Self::Roster(number)),
            104 => Some(Self::Unregistered(number, text(rest)?)),
            75 => without_suffix(Self::Departed(number)),
            89 => without_suffix(Self::ApplyVersion(number.try_into().ok()?)),
            77 => Some(Self::MigrationSource(number, u64::from_be_bytes(rest.try_into().ok()?))),
            78 => Some(Self::Fence(number, u64::from_be_bytes(rest.try_into().ok()?))),
            70 => Some(Self::SigningKey(number, u32::from_be_bytes(rest.try_into().ok()?))),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keys_round_trip() {
        let t = |s: &str| s.to_owned();
        for key in [
            Key::Account(7),
            Key::User(7, t("ada")),
            Key::Resource(7, ResourceKind::InstanceProfile, t("web")),
            Key::Group(7, t("g")),
            Key::Role(7, t("r")),
            Key::Policy(7, t("p")),
            Key::PolicyVersion(7, t("p"), 3),
            Key::Inline(7, EntityKind::Role, t("r"), t("in line")),
            Key::Attachment(7, EntityKind::User, t("ada"), t("arn:aws:iam::aws:policy/X")),
            Key::Member(7, t("g"), t("ada")),
            Key::AccessKey(7, t("AKIA")),
            Key::ImportedQuarantine(7, t("q")),
            Key::Lift(7, t("q")),
            Key::SessionRevocation(7, t("AROA")),
            Key::Outbound(7),
            Key::AwsPolicy(7, t("arn:aws:iam::aws:policy/X")),
            Key::Touched(7, t("arn:aws:iam::000000000007:user/a/Ada")),
            Key::Unregistered(7, t("arn:aws:s3:::photos")),
            Key::Cluster,
            Key::Node(3),
            Key::Placement(2),
            Key::AccountPlacement(9),
            Key::Email(t("a@b")),
            Key::Alias(t("acme")),
            Key::Organization(7),
            Key::OrganizationMember(7),
            Key::OrganizationalUnit(7, t("id")),
            Key::ControlPolicy(7, t("id")),
            Key::OrganizationTags(7, t("id")),
            Key::AccountCreation(7, t("id")),
            Key::CustomKeyId(t("AKIAIOSFODNN7EXAMPLE")),
            Key::Departed(3),
            Key::Roster(9),
            Key::ApplyVersion(3),
            Key::MigrationSource(7, 2),
            Key::Fence(7, 1),
            Key::SigningKey(3, 1),
            Key::Registration(t("s3:::photos")),
        ] {
            assert_eq!(Key::decode(&key.encode()), Some(key));
        }
    }

    /// Two encodings of one key would create two records for the same object.
    #[test]
    fn key_encoding_is_canonical() {
        assert_eq!(Key::decode(&[64, 0, 0, 0, 0, 0, 0, 0, 0]), Some(Key::Cluster));
        assert_eq!(Key::decode(&[64, 0, 0, 0, 0, 0, 0, 0, 1]), None);
        assert_eq!(Key::decode(&[68, 0, 0, 0, 0, 0, 0, 0, 1, b'a']), None);
    }

    proptest! {
        // Few byte values are valid kinds, so bias the first byte toward them.
        #[test]
        fn arbitrary_bytes_never_panic(
            kind in prop_oneof![
                any::<u8>(),
                1_u8..=10,
                32_u8..=34,
                45_u8..=51,
                64_u8..=70,
                75_u8..=78,
                96_u8..=104,
            ],
            number in prop_oneof![any::<u64>(), 0_u64..3],
            rest in prop::collection::vec(prop_oneof![any::<u8>(), 0_u8..4, 97_u8..100], 0..40),
            cut in 0_usize..49,
        ) {
            let mut bytes = vec![kind];
            bytes.extend(number.to_be_bytes());
            bytes.extend(rest);
            bytes.truncate(bytes.len() - cut.min(bytes.len()) * usize::from(cut < 12));
            if let Some(key) = Key::decode(&bytes) {
                prop_assert_eq!(key.encode(), &bytes);
            }
            if let Some((epoch, key)) = Key::decode_at(&bytes) {
                prop_assert_eq!(key.encode_at(epoch), bytes);
            }
        }
    }
}
