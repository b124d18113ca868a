//! Converts the input and output of AWS operations to `CloudTrail`'s format.

use serde_json::{Value as Json, json};
use tidegate_audit::members::{self, Sieve};
use tidegate_aws_protocol::{Fields, Value};

use super::record::{AuditRecord, Members};

fn value(redactor: &mut Sieve, service: &str, name: &str, given: &Value) -> Option<Json> {
    let mut nested = |item| value(redactor, service, name, item);
    match given {
        Value::List(items) => Some(items.iter().filter_map(nested).collect()),
        Value::Map(entries) => {
            Some(entries.iter().filter_map(|(key, item)| Some((key, nested(item)?))).collect())
        }
        Value::Text(text) => redactor.text(name, text),
        Value::Integer(number) => Some(json!(number)),
        Value::Boolean(flag) => Some(json!(flag)),
        Value::Time(time) => Some(members::date(*time, service)),
        Value::Blob(bytes) => redactor.text("", &String::from_utf8_lossy(bytes)),
        Value::Structure(inner) => Some(structure(redactor, service, inner).into()),
    }
}

fn structure(redactor: &mut Sieve, service: &str, fields: &Fields) -> Members {
    let member = |(name, given)| {
        let name = members::name(name);
        value(redactor, service, &name, given).map(|value| (name, value))
    };
    fields.iter().filter_map(member).collect()
}

impl AuditRecord {
    /// Records the input of an AWS operation as `requestParameters`.
    pub fn request_fields(&self, input: &Fields) {
        self.request(|redactor| structure(redactor, self.service_name(), input));
    }

    /// Records the output of an AWS operation as `responseElements`.
    pub fn response_fields(&self, output: &Fields) {
        self.response(|redactor| structure(redactor, self.service_name(), output));
    }
}
