//! Converts the input and output of AWS operations to `CloudTrail`'s format.

use serde_json::{Value as Json, json};
use tidegate_audit::redaction::{self, Redactor};
use tidegate_aws_protocol::{Fields, Value};

use super::record::{AuditRecord, Members};

fn convert_value(
    redactor: &mut Redactor,
    service: &str,
    name: &str,
    input: &Value,
) -> Option<Json> {
    let mut nested = |item| convert_value(redactor, service, name, item);
    match input {
        Value::List(items) => Some(items.iter().filter_map(nested).collect()),
        Value::Map(entries) => {
            Some(entries.iter().filter_map(|(key, item)| Some((key, nested(item)?))).collect())
        }
        Value::Text(text) => redactor.filter_text(name, text),
        Value::Integer(number) => Some(json!(number)),
        Value::Boolean(flag) => Some(json!(flag)),
        Value::Time(time) => Some(redaction::format_date(*time, service)),
        Value::Blob(bytes) => redactor.filter_text("", &String::from_utf8_lossy(bytes)),
        Value::Structure(inner) => Some(convert_structure(redactor, service, inner).into()),
    }
}

fn convert_structure(redactor: &mut Redactor, service: &str, fields: &Fields) -> Members {
    let member = |(name, input)| {
        let name = redaction::member_name(name);
        convert_value(redactor, service, &name, input).map(|converted| (name, converted))
    };
    fields.iter().filter_map(member).collect()
}

impl AuditRecord {
    /// Records the input of an AWS operation as `requestParameters`.
    pub fn request_fields(&self, input: &Fields) {
        self.request(|redactor| convert_structure(redactor, self.service_name(), input));
    }

    /// Records the output of an AWS operation as `responseElements`.
    pub fn response_fields(&self, output: &Fields) {
        self.response(|redactor| convert_structure(redactor, self.service_name(), output));
    }
}
