//! Tells the audit trail the members of a call of the Query protocol.

use serde_json::{Value as Json, json};
use tidegate_audit::members::{self, Sieve};
use tidegate_aws_protocol::{Asked, AwsError, Fields, Form, Value};

use tidegate_api::audit::record::{self, Members};

fn value(sieve: &mut Sieve, service: &str, name: &str, given: &Value) -> Option<Json> {
    match given {
        Value::Text(text) => sieve.text(name, text),
        Value::Integer(number) => Some(json!(number)),
        Value::Boolean(flag) => Some(json!(flag)),
        Value::Time(time) => Some(members::date(*time, service)),
        Value::Blob(bytes) => sieve.text("", &String::from_utf8_lossy(bytes)),
        Value::List(items) => {
            Some(items.iter().filter_map(|item| value(sieve, service, name, item)).collect())
        }
        Value::Map(entries) => Some(
            entries
                .iter()
                .filter_map(|(k, v)| Some((k, value(sieve, service, name, v)?)))
                .collect(),
        ),
        Value::Structure(inner) => Some(fields(sieve, service, inner).into()),
    }
}

fn fields(sieve: &mut Sieve, service: &str, given: &Fields) -> Members {
    let member = |(name, given)| {
        let name = members::name(name);
        value(sieve, service, &name, given).map(|value| (name, value))
    };
    given.iter().filter_map(member).collect()
}

/// Reads the input of an operation, and notes both.
pub(super) fn input(asked: Asked, form: &Form) -> Result<Fields, AwsError> {
    let (service, input) = (asked.service.scope(), asked.input(form));
    record::name(service, &asked.operation.name);
    record::request(|sieve| {
        if let Ok(input) = &input {
            return fields(sieve, service, input);
        }
        // The refusal repeats the wrong value, which may be a secret.
        let texts = form.texts().filter(|(name, _)| !matches!(*name, "Action" | "Version"));
        texts
            .filter_map(|(name, text)| {
                Some((members::name(name), sieve.text(&members::name(name), text)?))
            })
            .collect()
    });
    input
}

pub(super) fn output(asked: Asked, output: &Fields) {
    record::response(|sieve| fields(sieve, asked.service.scope(), output));
}
