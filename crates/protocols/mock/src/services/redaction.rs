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
const COPIED: &str = "account action architecture arn bucket class destination expression handler \
    id imageuri label layer method mode name operation origin policies policy principal protocol \
    qualifier queue queueurl region resource role runtime s3key spec stage state status tagkey \
    tier toadd topic toremove type usage version";
/// The endings of the names of members that are copied with all their contents.
const COPIED_WHOLE: &str = "constraint tag";
/// The endings of the names of members that are hidden with all their contents. The client chooses
/// their keys, so a key says nothing about its value.
const HIDDEN_WHOLE: &str = "attribute content context data detail parameter payload variable";

/// Returns the parameters as JSON, or an empty string if the request changes no configuration.
///
/// # Errors
/// `TooLarge` if an audit record has no room for them.
pub(super) fn parameters(request: &Request, permissions: &[Permission]) -> Result<String, Error> {
    if !permissions.first().is_some_and(|p| changes_configuration(&p.action, &p.resource)) {
        return Ok(String::new());
    }
    let (service, operation) = (request.service(), request.operation());
    // The attributes of a mobile application or device contain its credentials.
    let has_public_attributes = service == "sqs"
        || (service == "sns" && (operation.contains("Topic") || operation.contains("Subscri")));
    let copy = |(name, value): (&String, &Value)| {
        let copy = match (name.as_str(), value) {
            ("Attributes" | "AttributeValue", _) if has_public_attributes => value.clone(),
            ("Endpoint", Value::String(text)) if service == "sns" => Value::String(endpoint(text)),
            _ => redact(name, value),
        };
        (name.clone(), copy)
    };
    let mut members: Map = request.body.map()?.iter().map(copy).collect();
    match &request.encoding {
        Encoding::Rest(route) => members.extend(route.members.iter().map(copy)),
        Encoding::Form(_) => members.retain(|name, _| name != "Action" && name != "Version"),
        Encoding::Json { .. } | Encoding::Cbor { .. } => {}
    }
    let json = Value::Map(members).to_json();
    if json.len() > DOCUMENT_BYTES_MAX {
        let message = "The parameters are too large to be recorded in the audit log";
        return Err(Error::new(ErrorKind::TooLarge, message));
    }
    Ok(json)
}

fn ends_with_any(name: &str, endings: &str) -> bool {
    let singular = name.strip_suffix('s').unwrap_or(name);
    endings.split(' ').any(|ending| name.ends_with(ending) || singular.ends_with(ending))
}

/// Returns the copy of a member, or of an element of a list with this name.
fn redact(name: &str, value: &Value) -> Value {
    let lower = name.to_ascii_lowercase();
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        _ if ends_with_any(&lower, HIDDEN_WHOLE) => Value::String(HIDDEN.to_owned()),
        _ if ends_with_any(&lower, COPIED_WHOLE) => value.clone(),
        Value::String(_) if !ends_with_any(&lower, COPIED) => Value::String(HIDDEN.to_owned()),
        Value::Number(_) | Value::String(_) => value.clone(),
        Value::List(items) => Value::List(redact_all(name, items)),
        Value::Map(map) => Value::Map(map.iter().map(|(k, v)| (k.clone(), redact(k, v))).collect()),
    }
}

fn redact_all(name: &str, items: &[Value]) -> Vec<Value> {
    // The name can be long, so each of many elements must not copy it.
    let ending = name.get(name.ceil_char_boundary(name.len().saturating_sub(32))..);
    items.iter().map(|item| redact(ending.unwrap_or_default(), item)).collect()
}

/// Reduces a URL to its scheme and host. Its other parts can contain a password or a token.
fn endpoint(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    // HTTP clients also end the authority at a backslash, so one must not disguise the host.
    let authority = rest.split(['/', '\\', '?', '#']).next().unwrap_or_default();
    format!("{scheme}://{}/{HIDDEN}", authority.rsplit('@').next().unwrap_or_default())
}
