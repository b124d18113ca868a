//! Checks the published constraints on values and formats violations as AWS does.

use crate::{AwsError, Code, Value, api::Shape};

/// Maximum number of characters of a value that an error echoes.
const VALUE_CHARS_MAX: usize = 1_024;
/// Maximum number of violations listed in one error.
const VIOLATIONS_MAX: usize = 16;
/// The pattern for entity names, for which IAM has a dedicated error message.
const NAME_PATTERN: &str = r"[\w+=,.@-]+";

/// The constraint violations of an input, in the order they were found.
#[derive(Debug, Default)]
pub(super) struct Violations {
    messages: Vec<String>,
    /// Paths of the parameters that do not match `NAME_PATTERN`.
    invalid_names: Vec<String>,
    /// True if enum errors omit both the invalid value and the allowed values.
    hides_enums: bool,
}

fn display_value(shape: &Shape, value: &Value) -> String {
    let text = match value {
        _ if shape.is_sensitive => String::new(),
        Value::Text(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        Value::List(items) => {
            let items: Vec<String> = items.iter().map(|i| display_value(shape, i)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Map(_) | Value::Structure(_) => "{…}".to_owned(),
        Value::Boolean(_) | Value::Time(_) | Value::Blob(_) => String::new(),
    };
    text.chars().take(VALUE_CHARS_MAX).collect()
}

/// Returns the quantity that `min` and `max` constrain, and AWS's name for it.
fn measure(value: &Value) -> Option<(&'static str, i64)> {
    let length = |n: usize| Some(("length", i64::try_from(n).unwrap_or(i64::MAX)));
    match value {
        Value::Text(text) => length(text.chars().count()),
        Value::Blob(bytes) => length(bytes.len()),
        Value::List(items) => length(items.len()),
        Value::Map(entries) => length(entries.len()),
        Value::Integer(number) => Some(("value", *number)),
        Value::Boolean(_) | Value::Time(_) | Value::Structure(_) => None,
    }
}

impl Violations {
    /// Creates an empty list for a request to `operation`.
    pub(super) fn new(operation: &str) -> Self {
        Self { hides_enums: operation == "UpdateServiceSpecificCredential", ..Self::default() }
    }

    fn add(&mut self, value: &str, path: &str, constraint: &str) {
        if self.messages.len() < VIOLATIONS_MAX {
            let space = if value.is_empty() { "" } else { " " };
            self.messages.push(format!(
                "Value{space}{value} at '{path}' failed to satisfy constraint: Member must \
                 {constraint}"
            ));
        }
    }

    /// Records a missing required member.
    pub(super) fn missing(&mut self, path: &str) {
        self.add("null", path, "not be null");
    }

    /// Checks a value against its shape. Nested values are checked separately.
    pub(super) fn check(&mut self, shape: &Shape, value: &Value, path: &str) {
        // AWS omits sensitive and empty values.
        let quoted = || {
            let text = display_value(shape, value);
            if text.is_empty() { text } else { format!("'{text}'") }
        };
        if let Some((dimension, n)) = measure(value) {
            if let Some(max) = shape.max.filter(|max| n > *max) {
                self.add(&quoted(), path, &format!("have {dimension} less than or equal to {max}"));
            }
            if let Some(min) = shape.min.filter(|min| n < *min) {
                self.add(
                    &quoted(),
                    path,
                    &format!("have {dimension} greater than or equal to {min}"),
                );
            }
        }
        let Value::Text(text) = value else { return };
        if !shape.allowed.is_empty() && !shape.allowed.contains(text) {
            if self.hides_enums {
                return self.add("", path, "satisfy enum value set");
            }
            let allowed = shape.allowed.join(", ");
            self.add(&quoted(), path, &format!("satisfy enum value set: [{allowed}]"));
        }
        if let Some(pattern) = shape.pattern.as_ref().filter(|p| !p.is_match(text)) {
            if pattern.source() == NAME_PATTERN && !text.is_empty() {
                self.invalid_names.push(path.to_owned());
            } else {
                let constraint =
                    format!("satisfy regular expression pattern: {}", pattern.source());
                self.add(&quoted(), path, &constraint);
            }
        }
    }

    /// Returns a `ValidationError` if any constraint was violated.
    pub(super) fn finish(self) -> Result<(), AwsError> {
        let message = match (self.messages.as_slice(), self.invalid_names.first()) {
            ([], None) => return Ok(()),
            ([], Some(path)) => format!(
                "The specified value for {path} is invalid. It must contain only alphanumeric \
                 characters and/or the following: +=,.@_-"
            ),
            ([one], _) => format!("1 validation error detected: {one}"),
            (all, _) => format!("{} validation errors detected: {}", all.len(), all.join("; ")),
        };
        Err(AwsError::new(Code::ValidationError, message))
    }
}
