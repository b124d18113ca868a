//! Copies the parameters of a configuration change for the audit log, without its secrets.
//!
//! A text is copied only if its member's name shows that it identifies something or selects a
//! setting. Any other text is replaced with a placeholder, so the record shows what it lacks.

use tidegate_gateway_protocol::{
    DOCUMENT_BYTES_MAX, Error, ErrorKind, Permission, changes_configuration,
};

use super::{
    request::{Encoding, Request},
    value::{Map, Value},
};

/// AWS's placeholder for a redacted value.
const HIDDEN: &str = "HIDDEN_DUE_TO_SECURITY_REASONS";

/// The endings of the names of members whose text is copied, in lowercase. A plural matches too.
const COPIED: &[&str] = &[
    "account",
    "action",
    "architecture",
    "arn",
    "bucket",
    "class",
    "destination",
    "expression",
    "handler",
    "id",
    "imageuri",
    "label",
    "layer",
    "method",
    "mode",
    "name",
    "operation",
    "origin",
    "policies",
    "policy",
    "principal",
    "protocol",
    "qualifier",
    "queue",
    "queueurl",
    "region",
    "resource",
    "role",
    "runtime",
    "s3key",
    "spec",
    "stage",
    "state",
    "status",
    "tagkey",
    "tier",
    "toadd",
    "topic",
    "toremove",
    "type",
    "usage",
    "version",
];
/// The endings of the names of members that are copied with all their contents.
const COPIED_WHOLE: &[&str] = &["constraint", "tag"];
/// The endings of the names of members that are hidden with all their contents. The client chooses
/// their keys, so a key says nothing about its value.
const HIDDEN_WHOLE: &[&str] =
    &["attribute", "content", "context", "data", "detail", "parameter", "payload", "variable"];

/// The number of bytes at the end of a name that can affect a match with one of these endings.
const ENDING_BYTES_MAX: usize = 32;

/// Returns the parameters as JSON, or an empty string if the request changes no configuration.
///
/// # Errors
/// `TooLarge` if an audit record has no room for them.
pub(super) fn parameters(request: &Request, permissions: &[Permission]) -> Result<String, Error> {
    let main = permissions.first();
    if !main.is_some_and(|main| changes_configuration(&main.action, &main.resource)) {
        return Ok(String::new());
    }

    let mut members = Map::new();
    for (name, value) in request.members()? {
        members.insert(name.clone(), redact_parameter(request, name, value));
    }
    if let Encoding::Form(_) = request.encoding {
        members.remove("Action");
        members.remove("Version");
    }

    let json = Value::Map(members).to_json();
    if json.len() > DOCUMENT_BYTES_MAX {
        let message = "The parameters are too large to be recorded in the audit log";
        return Err(Error::new(ErrorKind::TooLarge, message));
    }
    Ok(json)
}

/// Returns the copy of a top-level member. SNS and SQS have some exceptions from [`redact`].
fn redact_parameter(request: &Request, name: &str, value: &Value) -> Value {
    match (name, value) {
        ("Attributes" | "AttributeValue", _) if has_public_attributes(request) => value.clone(),
        ("Endpoint", Value::String(url)) if request.service() == "sns" => {
            Value::String(endpoint(url))
        }
        _ => redact(name, value),
    }
}

/// Returns whether the request's attributes are those of a queue, topic or subscription. The
/// attributes of a mobile application or device contain its credentials.
fn has_public_attributes(request: &Request) -> bool {
    let operation = request.operation();
    match request.service() {
        "sqs" => true,
        // The second text is in both `Subscribe` and `Subscription`.
        "sns" => operation.contains("Topic") || operation.contains("Subscri"),
        _ => false,
    }
}

fn ends_with_any(name: &str, endings: &[&str]) -> bool {
    let singular = name.strip_suffix('s').unwrap_or(name);
    endings.iter().any(|ending| name.ends_with(ending) || singular.ends_with(ending))
}

/// Returns the copy of a member, or of an element of a list with this name.
fn redact(name: &str, value: &Value) -> Value {
    if matches!(value, Value::Null | Value::Bool(_)) {
        return value.clone();
    }
    let lowercase = name.to_ascii_lowercase();
    if ends_with_any(&lowercase, HIDDEN_WHOLE) {
        return Value::String(HIDDEN.to_owned());
    }
    if ends_with_any(&lowercase, COPIED_WHOLE) {
        return value.clone();
    }
    match value {
        Value::String(_) if !ends_with_any(&lowercase, COPIED) => Value::String(HIDDEN.to_owned()),
        Value::List(items) => Value::List(redact_all(name, items)),
        Value::Map(map) => {
            Value::Map(map.iter().map(|(key, member)| (key.clone(), redact(key, member))).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

fn redact_all(name: &str, items: &[Value]) -> Vec<Value> {
    // The name can be long, so each of many elements must not copy it.
    let start = name.ceil_char_boundary(name.len().saturating_sub(ENDING_BYTES_MAX));
    let ending = name.get(start..).unwrap_or_default();
    items.iter().map(|item| redact(ending, item)).collect()
}

/// Reduces a URL to its scheme and host. Its other parts can contain a password or a token.
fn endpoint(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    // HTTP clients also end the authority at a backslash, so one must not disguise the host.
    let authority = rest.split(['/', '\\', '?', '#']).next().unwrap_or_default();
    format!("{scheme}://{}/{HIDDEN}", authority.rsplit('@').next().unwrap_or_default())
}
