//! Records gRPC messages in the audit log by reflection, so that a new method needs no code here.

use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage as _, Value,
};
use serde_json::{Map, Value as Json, json};
use tidegate_api::Context;
use tidegate_audit::redaction::{self, Redactor};
use tidegate_base::UnixMillis;

/// Records a message as `requestParameters`.
pub(super) fn record_request(cx: &Context, request: &DynamicMessage) {
    cx.audit().request(|redactor| Converter::new(cx, redactor).message(request));
}

/// Records a message as `responseElements`, if the operation's record has them.
pub(super) fn record_response(cx: &Context, response: &DynamicMessage) {
    cx.audit().response(|redactor| Converter::new(cx, redactor).message(response));
}

/// Like [`record_response`], for an encoded message.
pub(super) fn record_encoded_response(cx: &Context, descriptor: MessageDescriptor, encoded: &[u8]) {
    if has_members(&descriptor)
        && let Ok(response) = DynamicMessage::decode(descriptor, encoded)
    {
        record_response(cx, &response);
    }
}

/// Returns true if any field of the message is recorded.
pub(super) fn has_members(descriptor: &MessageDescriptor) -> bool {
    descriptor.fields().any(|field| is_member(&field))
}

/// Consistency tokens are recorded in `additionalEventData` instead. A gateway client's request
/// contains its credentials.
fn is_member(field: &FieldDescriptor) -> bool {
    !matches!(field.name(), "metadata" | "consistency_metadata" | "consistency" | "signed_request")
}

/// Converts messages to `CloudTrail`'s format.
struct Converter<'a> {
    redactor: &'a mut Redactor,
    /// Determines the format of dates.
    service: &'static str,
}

impl<'a> Converter<'a> {
    fn new(cx: &Context, redactor: &'a mut Redactor) -> Self {
        Self { redactor, service: cx.operation().service.name() }
    }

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
