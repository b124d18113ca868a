//! The same answers as JSON, which STS gives where it is asked for: authenticators of Kubernetes ask so.

use serde_json::{Map, Value as Json, json};
use tidegate_policy::UnixMillis;

use crate::{AwsError, Fields, Value, api::Operation};

/// A time as the protocol has it in JSON: seconds since the Unix epoch.
fn seconds(time: UnixMillis) -> Json {
    json!(time.0 / 1_000)
}

fn value(value: &Value) -> Json {
    match value {
        Value::Text(text) => json!(text),
        Value::Integer(number) => json!(number),
        Value::Boolean(yes) => json!(yes),
        Value::Time(time) => seconds(*time),
        Value::Blob(bytes) => json!(super::base64(bytes)),
        Value::List(items) => items.iter().map(self::value).collect(),
        Value::Map(entries) => {
            entries.iter().map(|(name, item)| (name.clone(), self::value(item))).collect()
        }
        Value::Structure(fields) => structure(fields),
    }
}

fn structure(fields: &Fields) -> Json {
    let member = |(name, item): (&str, &Value)| (name.to_owned(), value(item));
    Json::Object(fields.iter().map(member).collect::<Map<_, _>>())
}

/// The body of the answer to an operation.
pub(crate) fn write(operation: &Operation, output: &Fields, request_id: &str) -> String {
    let name = &operation.name;
    let mut answer = json!({ "ResponseMetadata": { "RequestId": request_id } });
    if operation.output.is_some()
        && let Some(members) = answer.as_object_mut()
    {
        members.insert(format!("{name}Result"), structure(output));
    }
    json!({ format!("{name}Response"): answer }).to_string()
}

/// The body of a refusal.
pub(crate) fn error(refusal: &AwsError, request_id: &str) -> String {
    let (code, _, sender) = refusal.code.row();
    let kind = if sender { "Sender" } else { "Receiver" };
    let error = json!({ "Type": kind, "Code": code, "Message": refusal.message });
    json!({ "Error": error, "RequestId": request_id }).to_string()
}
