//! The JSON format of a service definition, and its validation.

use core::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{self, MapAccess, Visitor},
};
use tidegate_base::{ArnRef, PARTITIONS};

use super::ServiceDefinition;
use crate::catalog::{AccessLevel, ConditionKey};

const PREFIX_BYTES_MAX: usize = 32;
/// Maximum length of the name of an action, resource type or condition key.
const NAME_BYTES_MAX: usize = 128;
const ARN_BYTES_MAX: usize = 200;
const DESCRIPTION_CHARS_MAX: usize = 500;
const ACTIONS_MAX: usize = 500;
const RESOURCE_TYPES_MAX: usize = 32;
const CONDITION_KEYS_MAX: usize = 64;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, expecting = "a JSON object")]
pub(super) struct Document {
    pub(super) prefix: String,
    #[serde(default)]
    pub(super) description: String,
    #[serde(default)]
    pub(super) resource_types: Entries<ResourceType>,
    pub(super) actions: Entries<Action>,
    #[serde(default)]
    pub(super) condition_keys: Entries<Key>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `arn`")]
pub(super) struct ResourceType {
    pub(super) arn: String,
    #[serde(default)]
    pub(super) description: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, expecting = "an object with `accessLevel`")]
pub(super) struct Action {
    pub(super) access_level: AccessLevel,
    #[serde(default)]
    pub(super) resource_types: Vec<String>,
    #[serde(default)]
    pub(super) description: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `type`")]
pub(super) struct Key {
    #[serde(rename = "type")]
    pub(super) value_type: String,
    #[serde(default)]
    pub(super) description: String,
}

/// The members of a JSON object, sorted by lowercase name. No two names are equal, ignoring case.
#[derive(Clone, Debug)]
pub(super) struct Entries<T>(Vec<(String, T)>);

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Entries<T> {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Returns the first entry that does not sort before `name`, ignoring case.
    pub(super) fn first_from(&self, name: &str) -> Option<&(String, T)> {
        let lower = |byte: u8| byte.to_ascii_lowercase();
        let is_before = |known: &str| known.bytes().map(lower).lt(name.bytes().map(lower));
        self.0.get(self.0.partition_point(|(known, _)| is_before(known)))
    }

    fn check_count(&self, noun: &str, max: usize) -> Result<(), String> {
        let count = self.0.len();
        ensure(count <= max, || format!("{count} {noun} exceed the limit of {max}"))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(EntriesVisitor(PhantomData))
    }
}

struct EntriesVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for EntriesVisitor<T> {
    type Value = Entries<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object that maps names to their definitions")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = std::collections::BTreeMap::new();
        while let Some((name, value)) = map.next_entry::<String, T>()? {
            if let Some((name, _)) = entries.insert(name.to_ascii_lowercase(), (name, value)) {
                let message = format!("{} is defined twice (case is ignored)", quote(&name));
                return Err(de::Error::custom(message));
            }
        }
        Ok(Entries(entries.into_values().collect()))
    }
}

impl Document {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (size, max) = (text.len(), ServiceDefinition::BYTES_MAX);
        ensure(size <= max, || format!("its {size} bytes exceed the limit of {max}"))?;
        // Serde would also accept an array of the fields.
        ensure(text.trim_start().starts_with('{'), || "expected a JSON object".to_owned())?;
        let document: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        document.validate()?;
        Ok(document)
    }

    fn validate(&self) -> Result<(), String> {
        check_prefix(&self.prefix)?;
        check_description(&self.description)?;
        ensure(!self.actions.0.is_empty(), || "`actions` must not be empty".to_owned())?;
        self.actions.check_count("actions", ACTIONS_MAX)?;
        self.resource_types.check_count("resource types", RESOURCE_TYPES_MAX)?;
        self.condition_keys.check_count("condition keys", CONDITION_KEYS_MAX)?;
        let within = |noun: &str, name: &str, result: Result<(), String>| {
            result.map_err(|problem| format!("{noun} {}: {problem}", quote(name)))
        };
        for (name, resource_type) in self.resource_types.iter() {
            within("resource type", name, self.check_resource_type(name, resource_type))?;
        }
        for (name, action) in self.actions.iter() {
            within("action", name, self.check_action(name, action))?;
        }
        for (name, key) in self.condition_keys.iter() {
            within("condition key", name, self.check_key(name, key))?;
        }
        Ok(())
    }

    fn check_resource_type(&self, name: &str, resource_type: &ResourceType) -> Result<(), String> {
        ensure(is_name(name), name_rule)?;
        check_description(&resource_type.description)?;
        let (arn, prefix) = (&resource_type.arn, &self.prefix);
        ensure(arn.len() <= ARN_BYTES_MAX, || format!("the ARN exceeds {ARN_BYTES_MAX} bytes"))?;
        let is_valid = ArnRef::parse(arn).is_some_and(|arn| {
            (PARTITIONS.contains(&arn.partition) || is_placeholder(arn.partition))
                && arn.service == prefix.as_str()
                && !arn.resource.is_empty()
                && [arn.region, arn.account, arn.resource].into_iter().all(is_format)
        });
        ensure(is_valid, || {
            format!(
                "expected an ARN of this service with placeholders instead of wildcards, such as \
                 `arn:aws:{prefix}::${{Account}}:{name}/${{Id}}`, found {}",
                quote(arn)
            )
        })
    }

    fn check_action(&self, name: &str, action: &Action) -> Result<(), String> {
        ensure(!name.contains(':'), || "leave out the service prefix".to_owned())?;
        ensure(is_name(name), name_rule)?;
        check_description(&action.description)?;
        for (index, wanted) in action.resource_types.iter().enumerate() {
            let is_declared = self.resource_types.iter().any(|(name, _)| name == wanted);
            ensure(is_declared, || format!("{} is not in `resourceTypes`", quote(wanted)))?;
            let is_first = !action.resource_types.iter().take(index).any(|other| other == wanted);
            ensure(is_first, || format!("{} is listed twice", quote(wanted)))?;
        }
        Ok(())
    }

    fn check_key(&self, name: &str, key: &Key) -> Result<(), String> {
        let prefix = &self.prefix;
        let rest = name.strip_prefix(prefix.as_str()).and_then(|rest| rest.strip_prefix(':'));
        let rest = rest.ok_or_else(|| format!("the name must start with `{prefix}:`"))?;
        let is_valid = match rest.split_once('/') {
            Some((base, placeholder)) => is_name(base) && is_placeholder(placeholder),
            None => is_name(rest),
        };
        ensure(is_valid, || format!("{}, optionally followed by `/${{Name}}`", name_rule()))?;
        ensure(ConditionKey::from_packed(name, &key.value_type).is_some(), || {
            format!(
                "unknown type {}: expected String, Numeric, Bool, Date, ARN or IPAddress, or a \
                 list such as ArrayOfString",
                quote(&key.value_type)
            )
        })?;
        check_description(&key.description)
    }
}

fn ensure(is_valid: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if is_valid { Ok(()) } else { Err(problem()) }
}

/// Quotes the start of an untrusted value for an error message.
fn quote(text: &str) -> String {
    let start = text.chars().take(ARN_BYTES_MAX).flat_map(char::escape_debug);
    format!("`{}`", start.collect::<String>())
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    let is_valid = (2..=PREFIX_BYTES_MAX).contains(&prefix.len())
        && prefix.starts_with(|c: char| c.is_ascii_lowercase())
        && !prefix.ends_with('-')
        && prefix.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    ensure(is_valid, || {
        format!(
            "the prefix {} must have 2 to {PREFIX_BYTES_MAX} lowercase letters, digits or inner \
             hyphens, and start with a letter",
            quote(prefix)
        )
    })?;
    let is_reserved = matches!(prefix.split('-').next(), Some("aws" | "tidegate"));
    ensure(!is_reserved, || format!("the prefix `{prefix}` is reserved; choose another"))
}

fn check_description(text: &str) -> Result<(), String> {
    let is_valid =
        text.chars().count() <= DESCRIPTION_CHARS_MAX && !text.contains(char::is_control);
    ensure(is_valid, || {
        format!("a description must be one line of at most {DESCRIPTION_CHARS_MAX} characters")
    })
}

fn name_rule() -> String {
    format!("the name must have 1 to {NAME_BYTES_MAX} letters, digits, hyphens or underscores")
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
}

/// Returns `true` for text such as `${Id}`.
fn is_placeholder(text: &str) -> bool {
    text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')).is_some_and(is_name)
}

/// Returns `true` if `text` consists of placeholders and of visible ASCII without wildcards.
fn is_format(text: &str) -> bool {
    let is_literal =
        |text: &str| text.bytes().all(|b| b.is_ascii_graphic() && !b"*?${}".contains(&b));
    let mut parts = text.split("${");
    parts.next().is_some_and(is_literal)
        && parts.all(|part| {
            part.split_once('}').is_some_and(|(name, after)| is_name(name) && is_literal(after))
        })
}
