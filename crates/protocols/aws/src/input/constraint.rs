//! Checks the published constraints on values and formats violations as AWS does.

use tidegate_authn::normalize_password;

use crate::{
    AwsError, Code, Service, Value,
    api::{Api, Kind, Shape},
};

/// Maximum number of characters of a value that an error echoes.
const VALUE_CHARS_MAX: usize = 1_024;
/// Maximum number of violations listed in one error.
const VIOLATIONS_MAX: usize = 16;
/// The pattern for entity names, for which IAM has a dedicated error message.
const NAME_PATTERN: &str = r"[\w+=,.@-]+";
/// The shapes of paths, for which IAM also has a dedicated error message.
const PATH_SHAPES: [&str; 2] = ["pathType", "policyPathType"];
/// The only list for which IAM is known to add that an element must not be null.
const TAG_KEYS_SHAPE: &str = "tagKeyListType";

/// The constraint violations of an input, in the order they were found.
#[derive(Debug, Default)]
pub(super) struct Violations {
    messages: Vec<String>,
    /// The `Reason` that AWS Organizations reports for the first violation.
    pub(super) first_reason: Option<&'static str>,
    /// The message for the first invalid name or path. It is reported if nothing else is wrong.
    dedicated_message: Option<String>,
    /// True for IAM, which never repeats the invalid value. STS does.
    hides_values: bool,
    /// True if enum errors omit the allowed values.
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

/// A published constraint on a value.
#[derive(Clone, Copy)]
enum Constraint<'a> {
    Max(&'static str, i64),
    Min(&'static str, i64),
    Enum(&'a [String]),
    Pattern(&'a str),
}

impl Constraint<'_> {
    fn reason(self) -> &'static str {
        match self {
            Self::Max("value", _) => "MAX_VALUE_EXCEEDED",
            Self::Min("value", _) => "MIN_VALUE_EXCEEDED",
            Self::Max(..) => "MAX_LENGTH_EXCEEDED",
            Self::Min(..) => "MIN_LENGTH_EXCEEDED",
            Self::Enum(_) => "INVALID_ENUM",
            Self::Pattern(_) => "INVALID_PATTERN",
        }
    }
}

impl core::fmt::Display for Constraint<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Max(dimension, max) => write!(f, "have {dimension} less than or equal to {max}"),
            Self::Min(dimension, min) => {
                write!(f, "have {dimension} greater than or equal to {min}")
            }
            Self::Enum(allowed) => write!(f, "satisfy enum value set: [{}]", allowed.join(", ")),
            Self::Pattern(source) => write!(f, "satisfy regular expression pattern: {source}"),
        }
    }
}

/// Iterates over the constraints of `shape`, and whether `value` satisfies each.
fn constraints<'a>(
    shape: &'a Shape,
    value: &Value,
) -> impl Iterator<Item = (Constraint<'a>, bool)> {
    let size = measure(value);
    let text = if let Value::Text(text) = value { Some(text) } else { None };
    let allowed = text.filter(|_| !shape.allowed.is_empty());
    let pattern = text.zip(shape.pattern.as_ref());
    [
        size.zip(shape.max).map(|((name, n), max)| (Constraint::Max(name, max), n <= max)),
        size.zip(shape.min).map(|((name, n), min)| (Constraint::Min(name, min), n >= min)),
        allowed.map(|text| (Constraint::Enum(&shape.allowed), shape.allowed.contains(text))),
        pattern.map(|(text, p)| (Constraint::Pattern(p.source()), p.is_match(text))),
    ]
    .into_iter()
    .flatten()
}

/// Returns IAM's message for a name or path that does not match its pattern.
fn dedicated_message(shape: &Shape, pattern: &str, path: &str) -> Option<String> {
    let rule = if pattern == NAME_PATTERN {
        "contain only alphanumeric characters and/or the following: +=,.@_-"
    } else if PATH_SHAPES.contains(&shape.name.as_str()) {
        "begin and end with / and contain only alphanumeric characters and/or / characters."
    } else {
        return None;
    };
    Some(format!("The specified value for {path} is invalid. It must {rule}"))
}

impl Violations {
    /// Creates an empty list for a request to `operation`.
    pub(super) fn new(api: &Api, operation: &str) -> Self {
        Self {
            hides_values: api.version == Service::Iam.api().version,
            hides_enums: operation == "UpdateServiceSpecificCredential",
            ..Self::default()
        }
    }

    fn add(&mut self, value: &str, path: &str, constraint: &str) {
        if self.messages.len() < VIOLATIONS_MAX {
            let value = if self.hides_values { "" } else { value };
            let space = if value.is_empty() { "" } else { " " };
            self.messages.push(format!(
                "Value{space}{value} at '{path}' failed to satisfy constraint: Member must \
                 {constraint}"
            ));
        }
    }

    /// Records a missing required member.
    pub(super) fn missing(&mut self, path: &str) {
        self.first_reason.get_or_insert("INPUT_REQUIRED");
        self.add("null", path, "not be null");
    }

    /// Checks a value against its shape, including the elements of a list of strings. Other nested
    /// values are checked separately. A password is checked in its normalized form.
    pub(super) fn check(&mut self, api: &Api, shape: &Shape, value: &Value, path: &str) {
        let normalized = match value {
            Value::Text(text) if shape.name == "passwordType" => {
                Some(Value::Text(normalize_password(text).expose().to_owned()))
            }
            _ => None,
        };
        let value = normalized.as_ref().unwrap_or(value);
        let element = if let Kind::List(item) = shape.kind { api.shape(item) } else { None };
        // AWS omits sensitive and empty values.
        let quoted = || {
            let text = display_value(element.filter(|e| e.is_sensitive).unwrap_or(shape), value);
            if text.is_empty() { text } else { format!("'{text}'") }
        };
        let is_empty = matches!(value, Value::Text(text) if text.is_empty());
        for (constraint, _) in constraints(shape, value).filter(|(_, holds)| !holds) {
            self.first_reason.get_or_insert(constraint.reason());
            let dedicated = match constraint {
                Constraint::Pattern(source) if !is_empty => dedicated_message(shape, source, path),
                _ => None,
            };
            if let Some(message) = dedicated {
                self.dedicated_message.get_or_insert(message);
            } else if self.hides_enums && matches!(constraint, Constraint::Enum(_)) {
                self.add("", path, "satisfy enum value set");
            } else {
                self.add(&quoted(), path, &constraint.to_string());
            }
        }
        if let (Some(element), Value::List(items)) = (element, value)
            && matches!(element.kind, Kind::Text)
            && let Some(item) =
                items.iter().find(|item| constraints(element, item).any(|(_, holds)| !holds))
        {
            self.first_reason.get_or_insert("INVALID_LIST_MEMBER");
            // AWS does not say which element or constraint it is.
            let mut all: Vec<String> =
                constraints(element, item).map(|(c, _)| format!("Member must {c}")).collect();
            if shape.name == TAG_KEYS_SHAPE {
                all.push("Member must not be null".to_owned());
            }
            self.add(&quoted(), path, &format!("satisfy constraint: [{}]", all.join(", ")));
        }
    }

    /// Returns a `ValidationError` if any constraint was violated.
    pub(super) fn finish(mut self) -> Result<(), AwsError> {
        // IAM reports this member of a password policy last, unlike the order in its model.
        let last = "Value at 'maxPasswordAge'";
        self.messages.sort_by_key(|message| message.starts_with(last));
        let message = match (self.messages.as_slice(), self.dedicated_message) {
            ([], None) => return Ok(()),
            ([], Some(message)) => message,
            ([one], _) => format!("1 validation error detected: {one}"),
            (all, _) => format!("{} validation errors detected: {}", all.len(), all.join("; ")),
        };
        Err(AwsError::new(Code::ValidationError, message))
    }
}
