//! Records gRPC messages in the audit log by reflection, so that a new method needs no code here.

use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage as _, Value,
};
use serde_json::{Map, Value as Json, json};
use tidegate_audit::redaction::{self, Redactor};
use tidegate_base::UnixMillis;

use super::record::AuditRecord;

const CHANGE_SET_REQUEST: &str = "tidegate.change.v1.ApplyChangeSetRequest";

impl AuditRecord {
    /// Records a message as `requestParameters`.
    pub fn request_message(&self, request: &DynamicMessage) {
        let service = self.service_name();
        self.request(|redactor| Converter { redactor, service }.message(request));
    }

    /// Records a message as `responseElements`, if the operation's record has them.
    pub fn response_message(&self, response: &DynamicMessage) {
        let service = self.service_name();
        self.response(|redactor| Converter { redactor, service }.message(response));
    }

    /// Like [`Self::response_message`], for an encoded message.
    pub fn encoded_response(&self, descriptor: MessageDescriptor, encoded: &[u8]) {
        if has_members(&descriptor)
            && let Ok(response) = DynamicMessage::decode(descriptor, encoded)
        {
            self.response_message(&response);
        }
    }
}

/// Returns true if any field of the message is recorded.
pub fn has_members(descriptor: &MessageDescriptor) -> bool {
    descriptor.fields().any(|field| is_member(&field))
}

/// Consistency tokens are recorded in `additionalEventData` instead. A gateway client's request
/// contains its credentials. The steps of a change set have records of their own, and its
/// preconditions appear as permission checks.
fn is_member(field: &FieldDescriptor) -> bool {
    let is_change_set_list = field.is_list() && field.full_name().starts_with(CHANGE_SET_REQUEST);
    !is_change_set_list
        && !matches!(
            field.name(),
            "metadata" | "consistency_metadata" | "consistency" | "signed_request"
        )
}

/// Converts messages to `CloudTrail`'s format.
struct Converter<'a> {
    redactor: &'a mut Redactor,
    /// Determines the format of dates.
    service: &'static str,
}

impl Converter<'_> {
    fn message(&mut self, message: &DynamicMessage) -> Map<String, Json> {
        message
            .fields()
            .filter(|(field, _)| is_member(field))
            .filter_map(|(field, value)| {
                Some((field.json_name().to_owned(), self.value(&field, value)?))
            })
            .collect()
    }

    fn value(&mut self, field: &FieldDescriptor, value: &Value) -> Option<Json> {
        Some(match value {
            Value::String(text) => return self.redactor.filter_text(field.json_name(), text),
            Value::Bytes(_) | Value::Map(_) => return None,
            Value::Bool(flag) => json!(flag),
            Value::I32(number) => json!(number),
            Value::I64(number) => json!(number),
            Value::U32(number) => json!(number),
            Value::U64(number) => json!(number),
            Value::F32(number) => json!(number),
            Value::F64(number) => json!(number),
            Value::EnumNumber(number) => {
                let known = field.kind().as_enum().and_then(|kind| kind.get_value(*number));
                known.map_or_else(|| json!(number), |value| json!(value.name()))
            }
            Value::List(items) => items.iter().filter_map(|item| self.value(field, item)).collect(),
            Value::Message(time) if time.descriptor().name() == "Timestamp" => {
                let time: prost_types::Timestamp = time.transcode_to().ok()?;
                let millis = u64::try_from(time.seconds).ok()?.checked_mul(1_000)?;
                redaction::format_date(UnixMillis(millis), self.service)
            }
            Value::Message(inner) => {
                let mut members = self.message(inner);
                // `CreatedAccessKey` nests the key one level deeper than AWS does.
                members.remove("accessKey").unwrap_or_else(|| members.into())
            }
        })
    }
}
