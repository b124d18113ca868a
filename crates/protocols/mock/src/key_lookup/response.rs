//! Reads the values of condition keys from the response to a look-up.
//!
//! A function returns `None` if the response is malformed. The keys then remain unknown.

use http::StatusCode;
use serde_json::Value;
use tidegate_gateway_protocol::condition_keys::{Values, tags};

/// The condition key with the aliases of a KMS key.
pub(super) const ALIASES: &str = "kms:resourcealiases";

/// A member of a KMS key's `KeyMetadata` that condition keys can test.
struct MetadataField {
    /// The condition keys, in lowercase.
    keys: &'static [&'static str],
    /// The member's JSON pointer.
    pointer: &'static str,
    /// The value if the member is absent. moto omits those that `CreateKey` did not specify.
    default: Option<&'static str>,
}

const KEY_METADATA: [MetadataField; 5] = [
    MetadataField {
        keys: &["kms:keyspec", "kms:customermasterkeyspec"],
        pointer: "/KeySpec",
        default: Some("SYMMETRIC_DEFAULT"),
    },
    MetadataField {
        keys: &["kms:keyusage", "kms:customermasterkeyusage"],
        pointer: "/KeyUsage",
        default: Some("ENCRYPT_DECRYPT"),
    },
    MetadataField { keys: &["kms:keyorigin"], pointer: "/Origin", default: Some("AWS_KMS") },
    MetadataField { keys: &["kms:multiregion"], pointer: "/MultiRegion", default: Some("false") },
    MetadataField {
        keys: &["kms:multiregionkeytype"],
        pointer: "/MultiRegionConfiguration/MultiRegionKeyType",
        default: None,
    },
];

/// The error codes for a resource that does not exist or has no tags.
const NOT_FOUND: [&str; 7] = [
    "AWS.SimpleQueueService.NonExistentQueue",
    "InvalidResourceId",
    "NotFound",
    "NotFoundException",
    "QueueDoesNotExist",
    "ResourceNotFound",
    "ResourceNotFoundException",
];

/// Returns whether [`metadata`] reads this condition key.
pub(super) fn is_metadata_key(key: &str) -> bool {
    KEY_METADATA.iter().any(|field| field.keys.contains(&key))
}

/// Returns whether an error says that the resource does not exist. `json` is the parsed `text`, or
/// `null` if that is not JSON.
pub(super) fn is_not_found(service: &str, status: StatusCode, text: &str, json: &Value) -> bool {
    if status == StatusCode::NOT_FOUND && matches!(service, "apigateway" | "lambda") {
        return true;
    }
    status.is_client_error()
        && error_code(text, json).is_some_and(|code| NOT_FOUND.contains(&code.as_str()))
}

fn error_code(text: &str, json: &Value) -> Option<String> {
    match json.get("__type") {
        Some(name) => name.as_str()?.rsplit('#').next().map(str::to_owned),
        None => tags::error_code(text),
    }
}

/// Returns the token of the next page, if there is one.
pub(super) fn next_token(json: &Value) -> Option<String> {
    let token = first_member(json, &["NextToken", "NextMarker"])?.as_str()?;
    if token.is_empty() { None } else { Some(token.to_owned()) }
}

/// Returns the first of these members that is present. Services differ in their names.
fn first_member<'a>(json: &'a Value, names: &[&str]) -> Option<&'a Value> {
    names.iter().find_map(|name| json.get(name))
}

/// Reads a map of tags, or a list of structures with a key and a value.
pub(super) fn tags(json: &Value) -> Option<Values> {
    if !json.is_object() {
        return None;
    }
    let mut tags = Values::new();
    match first_member(json, &["Tags", "TagList", "tags"]) {
        None | Some(Value::Null) => {}
        Some(Value::Object(map)) => {
            for (key, value) in map {
                tags.insert(key.clone(), vec![tag_value(Some(value))?]);
            }
        }
        Some(list) => {
            for entry in list.as_array()? {
                let key = first_member(entry, &["Key", "TagKey", "key"])?.as_str()?;
                let value = first_member(entry, &["Value", "TagValue", "value"]);
                tags.insert(key.to_owned(), vec![tag_value(value)?]);
            }
        }
    }
    Some(tags)
}

fn tag_value(value: Option<&Value>) -> Option<String> {
    match value {
        None | Some(Value::Null) => Some(String::new()),
        Some(value) => value.as_str().map(str::to_owned),
    }
}

/// Reads the aliases of one key from the response to `ListAliases`.
pub(super) fn aliases(json: &Value, key_arn: &str) -> Option<Values> {
    let mut values = Values::new();
    for alias in json.get("Aliases")?.as_array()? {
        // An upstream could ignore the filter.
        let Some(target) = alias.get("TargetKeyId").and_then(Value::as_str) else { continue };
        if target.rsplit('/').next() == key_arn.rsplit('/').next() {
            let name = alias.get("AliasName")?.as_str()?;
            values.entry(ALIASES.to_owned()).or_default().push(name.to_owned());
        }
    }
    Some(values)
}

/// Reads the `KeyMetadata` in the response to `DescribeKey`.
pub(super) fn metadata(json: &Value) -> Values {
    let mut values = Values::new();
    for field in &KEY_METADATA {
        let value = match json.pointer(field.pointer) {
            Some(Value::String(text)) => Some(text.clone()),
            Some(Value::Bool(flag)) => Some(flag.to_string()),
            _ => field.default.map(str::to_owned),
        };
        let Some(value) = value else { continue };
        for &key in field.keys {
            values.insert(key.to_owned(), vec![value.clone()]);
        }
    }
    values
}
