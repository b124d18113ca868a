//! Unique IDs and access key IDs in AWS format.

pub(crate) mod organization;

use tidegate_base::AccountId;

use crate::record::node_local::ROOT_ENTITY;

/// Replaces a policy's earlier authors when there are too many. Anyone may be among them.
pub const UNTRACED: &str = "untraced";
/// Replaces the origins of a credential that exceed a limit.
pub(crate) const UNKNOWN: &str = "unknown";

const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The type of entity that a unique ID identifies, which determines its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdKind {
    /// `AIDA`.
    User,
    /// `AROA`.
    Role,
    /// `AGPA`.
    Group,
    /// `ANPA`.
    ManagedPolicy,
    /// `AIPA`.
    InstanceProfile,
    /// `ASCA`.
    Certificate,
    /// `APKA`.
    PublicKey,
    /// `ACCA`.
    ServiceCredential,
}

impl IdKind {
    /// Returns the four-letter prefix.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::User => "AIDA",
            Self::Role => "AROA",
            Self::Group => "AGPA",
            Self::ManagedPolicy => "ANPA",
            Self::InstanceProfile => "AIPA",
            Self::Certificate => "ASCA",
            Self::PublicKey => "APKA",
            Self::ServiceCredential => "ACCA",
        }
    }
}

fn base32(entropy: &[u8], count: usize) -> String {
    let bits =
        entropy.iter().flat_map(|b| (0..8).rev().map(move |n| (b >> n) & 1)).collect::<Vec<_>>();
    let letter = |chunk: &[u8]| {
        let value = chunk.iter().fold(0usize, |v, bit| v * 2 + usize::from(*bit));
        char::from(ALPHABET.get(value).copied().unwrap_or(b'A'))
    };
    bits.chunks(5).map(letter).take(count).collect()
}

/// Builds a unique ID from random bytes: the prefix followed by 17 base32 characters.
pub fn unique_id(kind: IdKind, entropy: &[u8; 16]) -> String {
    format!("{}{}", kind.prefix(), base32(entropy, 17))
}

/// Returns the unique ID of the user or role in a principal ID. A session's ID is `ROLE_ID:NAME`.
pub fn entity_of(principal_id: &str) -> &str {
    principal_id.split_once(':').map_or(principal_id, |(entity, _)| entity)
}

fn key_id(prefix: &str, account: u64, entropy: &[u8; 16]) -> String {
    // 40 bits of account ID and 40 random bits make 16 base32 characters.
    let (account_bytes, random) = (account.to_be_bytes(), entropy);
    let bytes: Vec<u8> =
        account_bytes.iter().skip(3).chain(random.iter().take(5)).copied().collect();
    format!("{prefix}{}", base32(&bytes, 16))
}

/// Builds a long-term access key ID. It encodes the account, so that any node can look up the key.
pub fn access_key_id(account: u64, entropy: &[u8; 16]) -> String {
    key_id("AKIA", account, entropy)
}

/// Builds a temporary access key ID that encodes the account.
pub fn session_key_id(account: u64, entropy: &[u8; 16]) -> String {
    key_id("ASIA", account, entropy)
}

/// Returns the account encoded in an access key ID, or `None` if the ID is not in the generated
/// format.
pub fn account_of_key(id: &str) -> Option<AccountId> {
    let encoded = id.get(4..)?;
    if encoded.len() != 16 || !(id.starts_with("AKIA") || id.starts_with("ASIA")) {
        return None;
    }
    let mut number = 0u64;
    for letter in encoded.bytes().take(8) {
        let value = ALPHABET.iter().position(|c| *c == letter)?;
        number = number * 32 + value as u64;
    }
    AccountId::from_u64(number).ok()
}

/// Checks that a long-term access key can have this ID.
///
/// Lineages, quarantines and last-used records store key IDs next to other identifiers, so an ID
/// must not look like one of those. For the same reason it cannot contain `/`, `:` or `*`.
pub fn check_custom_key_id(id: &str) -> Result<(), &'static str> {
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"_+.@-".contains(&b);
    if !(3..=128).contains(&id.len()) || !id.bytes().all(is_allowed) {
        return Err("an access key ID must have 3 to 128 letters, digits or characters of _+.@-");
    }
    let prefixes = ["ASIA", IdKind::User.prefix(), IdKind::Role.prefix()];
    if prefixes.iter().any(|prefix| id.starts_with(prefix)) {
        return Err("an access key ID must not start with ASIA, AIDA or AROA");
    }
    let is_account_id = id.len() == 12 && id.bytes().all(|b| b.is_ascii_digit());
    if is_account_id || [ROOT_ENTITY, UNKNOWN, UNTRACED].contains(&id) {
        return Err("an access key ID must not be an account ID, `root`, `unknown` or `untraced`");
    }
    Ok(())
}

/// Returns `true` if a lineage entry or a quarantine's target is the ID of a long-term access key.
pub fn is_long_term_key_id(id: &str) -> bool {
    check_custom_key_id(id).is_ok()
}

/// Checks that an imported access key can have this secret.
pub fn check_imported_secret(secret: &str) -> Result<(), &'static str> {
    if (8..=1024).contains(&secret.len()) {
        Ok(())
    } else {
        Err("a secret access key must have 8 to 1,024 bytes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn custom_key_ids_differ_from_all_other_identifiers() {
        for id in ["bob", "app-1", "a.b+c@example.com", "GK0a1b", "Root", "AKIAIOSFODNN7EXAMPLE"] {
            assert!(is_long_term_key_id(id), "{id}");
        }
        let others = "ab * root unknown untraced 123456789012 ASIA1 AIDA1 AROA1 epoch:1 1/bob a,b";
        for id in others.split(' ') {
            assert!(!is_long_term_key_id(id), "{id}");
        }
    }

    #[test]
    fn ids_match_aws_format_and_encode_account() {
        let id = unique_id(IdKind::User, &[0xab; 16]);
        assert_eq!((id.len(), &id[..4]), (21, "AIDA"));
        for account in [1, 123_456_789_012, 999_999_999_999] {
            let id = access_key_id(account, &[7; 16]);
            assert_eq!(id.len(), 20);
            assert_eq!(account_of_key(&id).unwrap().as_u64(), account);
        }
        for bad in
            ["", "AKIA", "AKIAaaaaaaaaaaaaaaaa", "XXXXAAAAAAAAAAAAAAAA", "AKIA7777777777777777"]
        {
            assert!(account_of_key(bad).is_none(), "{bad}");
        }
    }
}
