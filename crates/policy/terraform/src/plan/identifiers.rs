//! The formats of the names, IDs and ARNs of new resources.
//!
//! Much of an identifier follows from the resource's arguments. The rest is generated, and cannot
//! contain a wildcard. `identifiers.yaml` has the formats of common types.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::instance::Instance;
use crate::value::{Segment, Text, Value};

#[expect(clippy::expect_used, reason = "the file is embedded, and the tests load it")]
static TYPES: LazyLock<BTreeMap<String, ResourceType>> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("identifiers.yaml")).expect("valid identifiers.yaml")
});

/// The types whose identifiers can be more than a name: an account, or an arbitrary object key.
const ARBITRARY_TYPES: [&str; 4] =
    ["aws_organizations_account", "aws_s3_bucket_object", "aws_s3_object", "aws_s3_object_copy"];

/// A part of an argument that AWS omits from an ARN.
struct Omission {
    /// The text that results from the format.
    formatted: &'static str,
    /// The text in the real ARN.
    actual: &'static str,
}

const OMISSIONS: [Omission; 3] = [
    Omission { formatted: ":oidc-provider/https://", actual: ":oidc-provider/" },
    Omission { formatted: ":parameter//", actual: ":parameter/" },
    Omission { formatted: ":rule/default/", actual: ":rule/" },
];

/// An entry of `identifiers.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResourceType {
    /// The attribute that holds the resource's name, if it is not `name`.
    name_attribute: Option<String>,
    /// The formats of computed attributes, by attribute.
    formats: BTreeMap<String, Format>,
    /// Whether the formats also hold for the data source of this type. They do if it looks up an
    /// object by name in its provider's account.
    #[serde(default)]
    includes_data_source: bool,
}

/// The format of an identifier. It is written as text with parts in braces.
#[derive(Clone, Deserialize)]
#[serde(from = "String")]
pub(super) struct Format(Vec<Part>);

#[derive(Clone)]
pub(super) enum Part {
    Literal(String),
    Partition,
    Region,
    Account,
    /// Text that AWS or the provider chooses.
    Generated,
    /// Another attribute of the same resource.
    Attribute(String),
}

impl From<String> for Format {
    fn from(text: String) -> Self {
        Self::parse(&text)
    }
}

impl Format {
    fn parse(text: &str) -> Self {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((literal, tail)) = rest.split_once('{')
            && let Some((name, tail)) = tail.split_once('}')
        {
            parts.push(Part::Literal(literal.to_owned()));
            parts.push(match name {
                "partition" => Part::Partition,
                "region" => Part::Region,
                "account" => Part::Account,
                "generated" => Part::Generated,
                _ => Part::Attribute(name.to_owned()),
            });
            rest = tail;
        }
        parts.push(Part::Literal(rest.to_owned()));
        Self(parts)
    }

    /// Returns the identifier, given a function that evaluates each part.
    pub(super) fn evaluate(&self, evaluate_part: impl FnMut(&Part) -> Text) -> Text {
        let mut text: Text = self.0.iter().map(evaluate_part).collect();
        for omission in &OMISSIONS {
            text = text.replace(omission.formatted, omission.actual);
        }
        text
    }
}

/// Returns the attribute that holds the name of a resource.
pub(super) fn name_attribute(kind: &str) -> &'static str {
    let listed = TYPES.get(kind).and_then(|entry| entry.name_attribute.as_deref());
    listed.unwrap_or(if kind.ends_with("_permission") { "statement_id" } else { "name" })
}

/// Returns `true` if the identifiers of an instance cannot contain wildcards or JSON syntax.
pub(super) fn has_plain_identifiers(instance: &Instance) -> bool {
    if instance.resource.is_data {
        return TYPES.get(&instance.resource.kind).is_some_and(|entry| entry.includes_data_source);
    }
    let after = instance.after();
    match instance.resource.kind.as_str() {
        "random_id" | "random_pet" | "random_uuid" => {
            let affixes = [after.get("prefix"), after.get("separator")];
            affixes.iter().all(|affix| !affix.is_unknown() && is_plain(affix))
        }
        "random_string" => {
            after.get("special").known_bool() == Some(false)
                && *after.get("min_special") == Value::Number(0.into())
        }
        kind => kind.starts_with("aws_") && !ARBITRARY_TYPES.contains(&kind),
    }
}

/// Returns `false` for a string with a wildcard, a policy variable or JSON syntax.
fn is_plain(value: &Value) -> bool {
    let Value::String(text) = value else { return true };
    text.segments().iter().all(|segment| match segment {
        Segment::Known(known) => !known.contains(['*', '?', '"', '\\', '$']),
        Segment::Unknown(_) => true,
    })
}

/// Returns the format of an unknown attribute, if it is an identifier.
pub(super) fn format(instance: &Instance, name: &str) -> Option<Format> {
    if !has_plain_identifiers(instance) {
        return None;
    }
    let kind = instance.resource.kind.as_str();
    if name == name_attribute(kind) {
        return Some(generated_after(instance, &format!("{name}_prefix")));
    }
    if instance.resource.configured.contains(name) {
        return None;
    }

    match (kind, name) {
        ("random_id", "hex" | "dec" | "b64_url") | ("random_pet", "id") => {
            return Some(generated_after(instance, "prefix"));
        }
        ("random_string" | "random_uuid", "result") => return Some(Format::parse("{id}")),
        _ => {}
    }
    if let Some(entry) = TYPES.get(kind) {
        let listed = entry.formats.get(name).cloned();
        // The other results of a data source can be anything that was once set on the object.
        return if instance.resource.is_data {
            listed
        } else {
            listed.or_else(|| generic_format(name))
        };
    }

    // The ID of an unlisted type can repeat any of its arguments.
    let has_plain_arguments = instance.after().entries().all(|(_, value)| is_plain(value));
    if has_plain_arguments || name == "arn" { generic_format(name) } else { None }
}

/// Returns the format of generated text, which follows the attribute `prefix` if that is set.
fn generated_after(instance: &Instance, prefix: &str) -> Format {
    match instance.after().get(prefix) {
        Value::String(_) => Format(vec![Part::Attribute(prefix.to_owned()), Part::Generated]),
        _ => Format(vec![Part::Generated]),
    }
}

/// Returns the format of a field in a computed block, such as a cluster's `identity`.
pub(super) fn nested_format(kind: &str, field: &str) -> Option<Format> {
    // The other fields, such as `arn`, describe the block and not the resource.
    if field == "issuer"
        && let Some(listed) = TYPES.get(kind).and_then(|entry| entry.formats.get(field))
    {
        return Some(listed.clone());
    }
    generic_format(field)
}

/// Returns the format that an attribute has in any type.
fn generic_format(name: &str) -> Option<Format> {
    // Such an attribute can name another account, which is more than a part of a name.
    if name.contains("account") || name.contains("owner") {
        return None;
    }
    let last_word = name.rsplit('_').next()?;
    let format = match (name, last_word) {
        ("region", _) => "{region}",
        ("secret_arn", _) => "arn:{partition}:secretsmanager:{region}:{account}:secret:{generated}",
        ("issuer", _) | (_, "url") => "https://{generated}",
        (_, "arn") => "arn:{partition}:{generated}:{region}:{account}:{generated}",
        (_, "id" | "name") => "{generated}",
        _ => return None,
    };
    Some(Format::parse(format))
}
