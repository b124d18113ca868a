//! Converts a form to an operation's typed input and validates it against the service model.

mod constraint;

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_base::UnixMillis;

use self::constraint::Violations;
use crate::{
    AwsError, Code, Fields, Form, Value,
    api::{Api, Kind, Member, Operation, Shape},
};

/// Parses the input of an operation. Unknown parameters are ignored, as in AWS.
///
/// # Errors
///
/// `MalformedInput` if a value has the wrong type, or a `ValidationError` that lists the violated
/// constraints.
pub(crate) fn parse(
    api: &'static Api,
    operation: &Operation,
    form: &Form,
) -> Result<Fields, AwsError> {
    let mut violations = Violations::new(api, &operation.name);
    let mut fields = structure(api, api.input_members(operation), form, "", &mut violations)?;
    violations.finish()?;
    fields.bind(api, operation.input);
    Ok(fields)
}

/// Validates input that did not come from a form against the same constraints as [`parse`].
pub(crate) fn validate(
    api: &'static Api,
    operation: &Operation,
    input: &mut Fields,
) -> Result<(), AwsError> {
    validate_with_reason(api, operation, input).map_err(|(error, _)| error)
}

/// Like [`validate`], and also returns AWS Organizations' name for the first violation.
pub(crate) fn validate_with_reason(
    api: &'static Api,
    operation: &Operation,
    input: &mut Fields,
) -> Result<(), (AwsError, &'static str)> {
    let mut violations = Violations::new(api, &operation.name);
    validate_members(api, api.input_members(operation), input, "", &mut violations);
    input.bind(api, operation.input);
    let reason = violations.first_reason.unwrap_or_default();
    violations.finish().map_err(|error| (error, reason))
}

fn validate_members(
    api: &Api,
    members: &[Member],
    fields: &Fields,
    path: &str,
    violations: &mut Violations,
) {
    for member in members {
        let path = join_path(path, &lower_first(&member.name));
        match fields.get(&member.name) {
            Some(value) => validate_value(api, member.shape, value, &path, violations),
            None if member.required => violations.missing(&path),
            None => {}
        }
    }
}

fn validate_value(api: &Api, shape: usize, value: &Value, path: &str, violations: &mut Violations) {
    let Some(shape) = api.shape(shape) else { return };
    match (&shape.kind, value) {
        (Kind::Structure(members), Value::Structure(fields)) => {
            validate_members(api, members, fields, path, violations);
        }
        (Kind::List(item), Value::List(items)) if !is_text(api, *item) => {
            for (n, value) in (1_usize..).zip(items) {
                validate_value(api, *item, value, &format!("{path}.{n}.member"), violations);
            }
        }
        (Kind::Map(_, item), Value::Map(entries)) => {
            for (n, value) in (1_usize..).zip(entries.values()) {
                validate_value(api, *item, value, &format!("{path}.{n}.value"), violations);
            }
        }
        _ => {}
    }
    violations.check(api, shape, value, path);
}

/// Returns true for the shape of a string. In a list, strings are checked together with the list.
fn is_text(api: &Api, shape: usize) -> bool {
    api.shape(shape).is_some_and(|shape| matches!(shape.kind, Kind::Text))
}

/// Converts a member name to the form used in AWS error messages: `UserName` becomes `userName`.
fn lower_first(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map_or_else(String::new, |c| c.to_lowercase().chain(chars).collect())
}

fn join_path(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

fn structure(
    api: &Api,
    members: &[Member],
    form: &Form,
    path: &str,
    violations: &mut Violations,
) -> Result<Fields, AwsError> {
    let mut fields = Fields::new();
    for member in members {
        let Some(member_shape) = api.shape(member.shape) else { continue };
        let path = join_path(path, &lower_first(&member.name));
        let parsed =
            form.get(&member.name).map(|form| value(api, member_shape, form, &path, violations));
        match parsed.transpose()?.flatten() {
            Some(value) => fields.set(&member.name, value),
            None if member.required => violations.missing(&path),
            None => {}
        }
    }
    Ok(fields)
}

fn malformed(message: impl Into<String>) -> AwsError {
    AwsError::new(Code::MalformedInput, message)
}

/// Parses a value of `shape`. Returns `None` if `form` contains only unknown parameters.
fn value(
    api: &Api,
    shape: &Shape,
    form: &Form,
    path: &str,
    violations: &mut Violations,
) -> Result<Option<Value>, AwsError> {
    let value = match &shape.kind {
        Kind::Structure(members) => {
            Some(Value::Structure(structure(api, members, form, path, violations)?))
        }
        Kind::List(item) => list(api, *item, form, path, violations)?.map(Value::List),
        Kind::Map(_, item) => map(api, *item, form, path, violations)?.map(Value::Map),
        scalar => form.value().map(|text| parse_scalar(scalar, text)).transpose()?,
    };
    if let Some(value) = &value {
        violations.check(api, shape, value, path);
    }
    Ok(value)
}

fn list(
    api: &Api,
    item: usize,
    form: &Form,
    path: &str,
    violations: &mut Violations,
) -> Result<Option<Vec<Value>>, AwsError> {
    let (Some(shape), Some(members)) = (api.shape(item), form.get("member")) else {
        return Ok(form.is_empty().then(Vec::new));
    };
    // Silently ignoring a misnumbered member could drop a session policy.
    if let Some(name) = members.first_invalid_index() {
        return Err(malformed(format!("invalid list index `{name}`: members are numbered from 1")));
    }
    let mut items = Vec::new();
    for (n, parameter) in members.numbered() {
        if is_text(api, item) {
            items.extend(parameter.value().map(Value::from));
        } else {
            let path = format!("{path}.{n}.member");
            items.extend(value(api, shape, parameter, &path, violations)?);
        }
    }
    Ok(Some(items))
}

fn map(
    api: &Api,
    item: usize,
    form: &Form,
    path: &str,
    violations: &mut Violations,
) -> Result<Option<BTreeMap<String, Value>>, AwsError> {
    let (Some(shape), Some(entries)) = (api.shape(item), form.get("entry")) else {
        return Ok(form.is_empty().then(BTreeMap::new));
    };
    let mut map = BTreeMap::new();
    for (n, entry) in entries.numbered() {
        let key = entry.text("key").ok_or_else(|| malformed("a map entry has no key"))?;
        let parameter = entry.get("value").unwrap_or(entry);
        if let Some(value) = value(api, shape, parameter, &format!("{path}.{n}.value"), violations)?
        {
            map.insert(key.to_owned(), value);
        }
    }
    Ok(Some(map))
}

fn parse_scalar(kind: &Kind, text: &str) -> Result<Value, AwsError> {
    Ok(match kind {
        Kind::Integer => {
            let number: i32 =
                text.parse().map_err(|_| malformed(format!("For input string: \"{text}\"")))?;
            Value::Integer(number.into())
        }
        Kind::Boolean => match text.to_ascii_lowercase().as_str() {
            "true" => Value::Boolean(true),
            "false" => Value::Boolean(false),
            _ => return Err(malformed(format!("boolean must follow xsd1.1 definition: {text}"))),
        },
        Kind::Timestamp => {
            let time = UnixMillis::parse(text);
            Value::Time(time.ok_or_else(|| malformed(format!("Invalid timestamp: {text}")))?)
        }
        Kind::Blob => Value::Blob(
            STANDARD.decode(text).map_err(|_| malformed("a blob must be encoded in base64"))?,
        ),
        Kind::Text | Kind::List(_) | Kind::Map(..) | Kind::Structure(_) => {
            Value::Text(text.to_owned())
        }
    })
}

#[cfg(test)]
mod tests;
