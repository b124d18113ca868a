//! Encodes responses as JSON, which STS returns on request. Kubernetes authenticators rely on this.

use serde_json::{Map, Value as Json, json};
use tidegate_base::UnixMillis;

use crate::{AwsError, Fields, Value, api::Operation};

/// Encodes a time as seconds since the Unix epoch.
fn timestamp(time: UnixMillis) -> Json {
    json!(time.0 / 1_000)
}

fn value(value: &Value) -> Json {
    match value {
        Value::Text(text) => json!(text),
        Value::Integer(number) => json!(number),
        Value::Boolean(flag) => json!(flag),
        Value::Time(time) => timestamp(*time),
        Value::Blob(bytes) => json!(super::base64(bytes)),
        Value::List(items) => items.iter().map(self::value).collect(),
        Value::Map(entries) => {
            entries.iter().map(|(name, item)| (name.clone(), self::value(item))).collect()
        }
        Value::Structure(fields) => structure(fields),
    }
}

pub(crate) fn structure(fields: &Fields) -> Json {
    let member = |(name, item): (&str, &Value)| (name.to_owned(), value(item));
    Json::Object(fields.iter().map(member).collect::<Map<_, _>>())
}

/// Encodes the body of a successful response.
pub(crate) fn write(operation: &Operation, output: &Fields, request_id: &str) -> String {
    let name = &operation.name;
    let mut response = json!({ "ResponseMetadata": { "RequestId": request_id } });
    if operation.output.is_some()
        && let Some(members) = response.as_object_mut()
    {
        members.insert(format!("{name}Result"), structure(output));
    }
    json!({ format!("{name}Response"): response }).to_string()
}

/// Encodes the body of an error response.
pub(crate) fn error(aws_error: &AwsError, request_id: &str) -> String {
    let (code, _, is_sender_fault) = aws_error.code.row();
    let kind = if is_sender_fault { "Sender" } else { "Receiver" };
    let error = json!({ "Type": kind, "Code": code, "Message": aws_error.message });
    json!({ "Error": error, "RequestId": request_id }).to_string()
}
