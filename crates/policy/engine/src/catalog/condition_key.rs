//! Service condition keys and their value types.

use core::fmt;
use std::{collections::BTreeMap, sync::LazyLock};

use tidegate_base::parse_date;

use super::SERVICES;
use crate::{condition, global_keys, network::parse_address, wildcard};

/// Maximum key length in bytes, enough for a prefix plus a 128-character tag key. Keys can come
/// from untrusted input.
const KEY_MAX: usize = 1_024;

/// The type of a condition key's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ValueType {
    String,
    Bool,
    Date,
    Numeric,
    Arn,
    IpAddress,
}

impl ValueType {
    /// Returns `true` if `value` parses as this type.
    pub fn accepts(self, value: &str) -> bool {
        match self {
            Self::String => true,
            Self::Bool => condition::boolean(value).is_some(),
            Self::Date => parse_date(value).is_some(),
            Self::Numeric => condition::number(value).is_some(),
            Self::Arn => wildcard::is_arn(value),
            Self::IpAddress => parse_address(value).is_some(),
        }
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::String => "String",
            Self::Bool => "Bool",
            Self::Date => "Date",
            Self::Numeric => "Numeric",
            Self::Arn => "ARN",
            Self::IpAddress => "IPAddress",
        })
    }
}

/// A condition key from the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConditionKey<'a> {
    /// The name as AWS spells it. Placeholders such as `${TagKey}` match any text.
    pub name: &'a str,
    pub value_type: ValueType,
    /// Whether a request can have several values (`ArrayOf...` in the reference).
    pub multivalued: bool,
}

impl<'a> ConditionKey<'a> {
    /// Parses a key from the packed catalog format.
    pub(super) fn from_packed(name: &'a str, kind: &str) -> Option<Self> {
        let (kind, multivalued) = kind.strip_prefix("ArrayOf").map_or((kind, false), |k| (k, true));
        let value_type = match kind {
            "String" => ValueType::String,
            "Bool" => ValueType::Bool,
            "Date" => ValueType::Date,
            "Numeric" => ValueType::Numeric,
            "ARN" => ValueType::Arn,
            "IPAddress" => ValueType::IpAddress,
            _ => return None,
        };
        Some(Self { name, value_type, multivalued })
    }

    /// Returns `true` if `key` refers to this condition key, ignoring case. A placeholder matches
    /// any non-empty text.
    pub fn matches(&self, key: &str) -> bool {
        match split_placeholder(self.name) {
            Some((before, after)) => matches_placeholder(key, before, after),
            None => self.name.eq_ignore_ascii_case(key),
        }
    }
}

/// Returns the text before and after a name's placeholder. No catalog key has more than one.
fn split_placeholder(name: &str) -> Option<(&str, &str)> {
    let (before, rest) = name.split_once("${")?;
    let (_, after) = rest.split_once('}')?;
    Some((before, after))
}

/// Returns `true` if `key` has the given prefix and suffix, ignoring case, with text between them.
fn matches_placeholder(key: &str, before: &str, after: &str) -> bool {
    let (key, before, after) = (key.as_bytes(), before.as_bytes(), after.as_bytes());
    let same =
        |part: Option<&[u8]>, expected| part.is_some_and(|p| p.eq_ignore_ascii_case(expected));
    key.len() > before.len() + after.len()
        && same(key.get(..before.len()), before)
        && same(key.get(key.len() - after.len()..), after)
}

/// The keys of all services, by lowercase name.
struct KeyIndex {
    plain: BTreeMap<String, ConditionKey<'static>>,
    /// Keys with a placeholder, by the text before it.
    placeholders: BTreeMap<String, Vec<(String, ConditionKey<'static>)>>,
}

static INDEX: LazyLock<KeyIndex> = LazyLock::new(|| {
    let mut index = KeyIndex { plain: BTreeMap::new(), placeholders: BTreeMap::new() };
    for key in SERVICES.iter().flat_map(|service| &service.condition_keys) {
        let name = key.name.to_ascii_lowercase();
        match split_placeholder(&name) {
            Some((before, after)) => {
                let known = index.placeholders.entry(before.to_owned()).or_default();
                if !known.iter().any(|(other, _)| other == after) {
                    known.push((after.to_owned(), *key));
                }
            }
            None => {
                index.plain.entry(name).or_insert(*key);
            }
        }
    }
    index
});

/// Looks up a global or service condition key, ignoring case.
///
/// ```
/// use tidegate_policy::catalog::{self, ValueType};
///
/// let key = catalog::condition_key("AWS:RequestTag/team").unwrap();
/// assert_eq!(key.name, "aws:RequestTag/${TagKey}");
/// assert_eq!((key.value_type, key.multivalued), (ValueType::String, false));
/// assert!(catalog::condition_key("aws:RequestTag").is_none());
/// ```
pub fn condition_key(key: &str) -> Option<ConditionKey<'static>> {
    if key.len() > KEY_MAX {
        return None;
    }
    if let Some(global) = global_keys::lookup(key)
        && !global.is_deprecated
    {
        return Some(global.condition_key());
    }
    let key = key.to_ascii_lowercase();
    if let Some(found) = INDEX.plain.get(&key) {
        return Some(*found);
    }
    // A placeholder can only follow `/` or `:`.
    let ends = key.match_indices(['/', ':']).map(|(offset, separator)| offset + separator.len());
    let mut candidates = ends.filter_map(|end| {
        let before = key.get(..end)?;
        let known = INDEX.placeholders.get(before)?;
        known
            .iter()
            .find(|(after, _)| matches_placeholder(&key, before, after))
            .map(|(_, key)| *key)
    });
    candidates.next_back()
}

/// Returns `true` if some condition key has this prefix, such as `s3`, `aws` or `saml`, ignoring
/// case.
pub fn is_key_prefix(prefix: &str) -> bool {
    let start = format!("{}:", prefix.to_ascii_lowercase());
    let plain = INDEX.plain.range(start.clone()..).next().map(|(name, _)| name);
    let with_placeholder = INDEX.placeholders.range(start.clone()..).next().map(|(name, _)| name);
    [plain, with_placeholder].into_iter().flatten().any(|name| name.starts_with(&start))
}
