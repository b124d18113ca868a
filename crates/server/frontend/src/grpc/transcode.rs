//! Converts between the gRPC messages of IAM and STS and the input and output of AWS operations.
//!
//! A field corresponds to the member of the same name in upper camel case, unless [`RENAMED`] says
//! otherwise. A value that AWS's shape lacks is an [extension](Fields::extension) of that name.

use std::borrow::Cow;

use prost::Message;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _,
    Value as ProtoValue,
};
use tidegate_api::{ApiError, Context, ops::wire};
use tidegate_aws_protocol::{Fields, OperationRef, Value};

/// Request fields that the codec turns into options of the [`Context`].
const OPTIONS: [&str; 4] = ["consistency", "request_id", "validate_only", "etag"];

/// Fields whose member has another name: the field, optionally qualified by its message, and the
/// dotted path of the member. An empty path stands for the enclosing structure.
const RENAMED: [(&str, &str); 9] = [
    ("page_size", "MaxItems"),
    ("page_token", "Marker"),
    ("next_page_token", "Marker"),
    ("User.permissions_boundary", "PermissionsBoundary.PermissionsBoundaryArn"),
    ("Role.permissions_boundary", "PermissionsBoundary.PermissionsBoundaryArn"),
    ("CreatedAccessKey.access_key", ""),
    ("ListAccessKeysResponse.access_keys", "AccessKeyMetadata"),
    ("AssumeRoleResponse.assumed_role_arn", "AssumedRoleUser.Arn"),
    ("AssumeRoleResponse.assumed_role_id", "AssumedRoleUser.AssumedRoleId"),
];

/// Request fields that handlers receive as extensions.
const INPUT_EXTENSIONS: [(&str, &str); 1] = [("AssumeRoleRequest.policies", "Policies")];

/// Returns the input of an empty request, where gRPC's documented defaults differ from AWS's.
fn defaults(operation: &str) -> Fields {
    let input = Fields::new();
    match operation {
        "ListPolicies" => input.with("Scope", "Local"),
        "ListEntitiesForPolicy" => input.with("PolicyUsageFilter", "PermissionsPolicy"),
        // The response has no page token.
        "GetGroup" => input.with_extension("Unpaged", true),
        _ => input,
    }
}

/// Looks up a field in one of the tables above.
fn lookup(table: &[(&str, &'static str)], field: &FieldDescriptor) -> Option<&'static str> {
    let is_match =
        |key: &str| field.full_name().strip_suffix(key).is_some_and(|scope| scope.ends_with('.'));
    table.iter().find(|(key, _)| is_match(key)).map(|(_, value)| *value)
}

/// Returns the dotted path of a field's member.
fn member_path(field: &FieldDescriptor) -> Cow<'static, str> {
    if let Some(path) = lookup(&RENAMED, field) {
        return path.into();
    }
    let mut name = field.json_name().to_owned();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    name.into()
}

fn mismatch(field: &FieldDescriptor) -> ApiError {
    ApiError::internal(format_args!("cannot transcode the field {}", field.full_name()))
}

/// Converts a request and validates it against AWS's service model. A field that has its default
/// value is an absent member.
pub(super) fn request(model: OperationRef, request: &DynamicMessage) -> Result<Fields, ApiError> {
    let mut input = defaults(&model.operation.name);
    let mut page_token = None;
    for (field, value) in request.fields().filter(|(field, _)| !OPTIONS.contains(&field.name())) {
        let value = to_member(&field, value)?;
        match lookup(&INPUT_EXTENSIONS, &field) {
            Some(name) => input = input.with_extension(name, value),
            None if field.name() == "page_token" => page_token = Some(value),
            None => input.set(&member_path(&field), value),
        }
    }
    model.validate(&mut input)?;
    // A page token can be longer than AWS's markers. The handler verifies its signature.
    Ok(input.with_some("Marker", page_token))
}

fn to_member(field: &FieldDescriptor, value: &ProtoValue) -> Result<Value, ApiError> {
    Ok(match value {
        ProtoValue::String(text) => text.as_str().into(),
        ProtoValue::Bool(flag) => (*flag).into(),
        ProtoValue::U32(number) => (*number).into(),
        ProtoValue::List(items) => {
            items.iter().map(|item| to_member(field, item)).collect::<Result<_, _>>()?
        }
        ProtoValue::Message(message) => {
            let mut fields = Fields::new();
            // Includes default values: a tag's value is required, but may be empty.
            for field in message.descriptor().fields() {
                fields.set(&member_path(&field), to_member(&field, &message.get_field(&field))?);
            }
            fields.into()
        }
        _ => return Err(mismatch(field)),
    })
}

/// Encodes a response, and adds the consistency metadata of its read or write.
pub(super) fn encode_response(
    cx: &Context,
    response: &DynamicMessage,
) -> Result<Vec<u8>, ApiError> {
    let descriptor = response.descriptor();
    let mut encoded = response.encode_to_vec();
    if let Some(field) = descriptor.get_field_by_name("metadata")
        && let Some(metadata) = wire::last_write_metadata(cx)?
    {
        prost::encoding::message::encode(field.number(), &metadata, &mut encoded);
    }
    if let Some(field) = descriptor.get_field_by_name("consistency_metadata")
        && let Some(metadata) = wire::read_metadata(cx)?
    {
        prost::encoding::message::encode(field.number(), &metadata, &mut encoded);
    }
    Ok(encoded)
}

/// Converts a handler's output, or a structure in it.
pub(super) fn to_message(
    descriptor: &MessageDescriptor,
    fields: &Fields,
) -> Result<DynamicMessage, ApiError> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        let path = member_path(&field);
        let value = if path.is_empty() {
            to_nested(&field, fields)?
        } else if let Some(value) = find(fields, &path) {
            to_field(&field, value)?
        } else {
            continue;
        };
        message.try_set_field(&field, value).map_err(|_| mismatch(&field))?;
    }
    Ok(message)
}

/// Returns the member or extension at a dotted path.
fn find<'a>(fields: &'a Fields, path: &str) -> Option<&'a Value> {
    let Some((first, rest)) = path.split_once('.') else {
        return fields.get(path).or_else(|| fields.extension(path));
    };
    if let Value::Structure(inner) = find(fields, first)? { find(inner, rest) } else { None }
}

fn to_field(field: &FieldDescriptor, value: &Value) -> Result<ProtoValue, ApiError> {
    Ok(match value {
        Value::Text(text) => ProtoValue::String(text.clone()),
        Value::Boolean(flag) => ProtoValue::Bool(*flag),
        Value::Integer(n) => ProtoValue::U32(u32::try_from(*n).map_err(|_| mismatch(field))?),
        Value::Time(time) => from_typed(field, &wire::timestamp(*time))?,
        Value::List(items) => ProtoValue::List(
            items.iter().map(|item| to_field(field, item)).collect::<Result<_, _>>()?,
        ),
        Value::Structure(fields) => to_nested(field, fields)?,
        Value::Blob(_) | Value::Map(_) => return Err(mismatch(field)),
    })
}

fn to_nested(field: &FieldDescriptor, fields: &Fields) -> Result<ProtoValue, ApiError> {
    let Kind::Message(descriptor) = field.kind() else { return Err(mismatch(field)) };
    to_message(&descriptor, fields).map(ProtoValue::Message)
}

fn from_typed(field: &FieldDescriptor, typed: &impl Message) -> Result<ProtoValue, ApiError> {
    let Kind::Message(descriptor) = field.kind() else { return Err(mismatch(field)) };
    let mut message = DynamicMessage::new(descriptor);
    message.transcode_from(typed).map_err(|_| mismatch(field))?;
    Ok(ProtoValue::Message(message))
}

#[cfg(test)]
mod tests;
