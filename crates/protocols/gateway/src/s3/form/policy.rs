//! The conditions in a form's policy.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html>.

use std::{collections::BTreeSet, ops::RangeInclusive};

use serde_json::Value;

use crate::{
    Error, ErrorKind,
    s3::{error::bad_request, uri::Fields},
    signed_string::parse_decimal,
};

/// Maximum number of conditions.
const CONDITIONS_MAX: usize = 512;
/// Maximum length of a `Content-Type` that a prefix is tested on. Every such condition reads all of
/// it, before the form's signature has been verified.
const CONTENT_TYPE_BYTES_MAX: usize = 256;
/// The fields that need no condition, besides those that start with `x-ignore-`.
const EXEMPT_FIELDS: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

enum Condition {
    /// A field, by its lowercase name, equals a text or starts with it.
    Field {
        name: String,
        text: String,
        is_prefix: bool,
    },
    Size {
        min: u64,
        max: u64,
    },
}

pub(super) fn violation(problem: &str) -> Error {
    Error::new(ErrorKind::AccessDenied, format!("Invalid according to Policy: {problem}"))
}

impl Condition {
    fn parse(condition: &Value) -> Option<Self> {
        let field = |name: &str, value: &Value, is_prefix| {
            let text = match value {
                Value::String(text) => text.clone(),
                Value::Number(_) | Value::Bool(_) => value.to_string(),
                _ => return None,
            };
            Some(Self::Field { name: name.to_ascii_lowercase(), text, is_prefix })
        };
        if let Some(object) = condition.as_object().filter(|object| object.len() == 1) {
            return object.iter().next().and_then(|(name, value)| field(name, value, false));
        }
        let [operator, first, second] = condition.as_array()?.as_slice() else { return None };
        let size = |value: &Value| value.as_u64().or_else(|| parse_decimal(value.as_str()?));
        let name = || first.as_str()?.strip_prefix('$');
        match operator.as_str()?.to_ascii_lowercase().as_str() {
            "eq" => field(name()?, second, false),
            "starts-with" => field(name()?, second, true),
            "content-length-range" => Some(Self::Size { min: size(first)?, max: size(second)? }),
            _ => None,
        }
    }
}

/// Checks that the fields satisfy every condition, and that every field has one. Returns the sizes
/// that the file may have. An absent field is empty.
pub(super) fn check(conditions: &[Value], fields: &Fields) -> Result<RangeInclusive<u64>, Error> {
    let invalid =
        |problem: &str| bad_request("InvalidPolicyDocument", format!("Invalid Policy: {problem}"));
    if conditions.len() > CONDITIONS_MAX {
        return Err(invalid(&format!("it has more than {CONDITIONS_MAX} conditions")));
    }
    let (mut covered, mut sizes) = (BTreeSet::new(), 0..=u64::MAX);
    for (number, condition) in (1..).zip(conditions) {
        let parsed = Condition::parse(condition);
        match parsed.ok_or_else(|| invalid(&format!("condition {number} is malformed")))? {
            Condition::Size { min, max } => sizes = min.max(*sizes.start())..=max.min(*sizes.end()),
            Condition::Field { name, text, is_prefix } => {
                let value = fields.get(&name).map_or("", String::as_str);
                let holds = match (is_prefix, name.as_str()) {
                    (false, _) => value == text,
                    // A browser uses the last type of a list.
                    (true, "content-type") => {
                        let has_prefix = |item: &str| item.trim_ascii_start().starts_with(&text);
                        value.len() <= CONTENT_TYPE_BYTES_MAX && value.split(',').all(has_prefix)
                    }
                    (true, _) => value.starts_with(&text),
                };
                if !holds {
                    // The message is logged, so it omits a token or an encryption key.
                    let is_secret = name.ends_with("-token") || name.ends_with("-customer-key");
                    let operator = if is_prefix { "starts-with" } else { "eq" };
                    let text = if is_secret { "..." } else { &text };
                    return Err(violation(&format!(
                        "Policy Condition failed: [\"{operator}\", \"${name}\", {text:?}]"
                    )));
                }
                covered.insert(name);
            }
        }
    }
    let is_exempt = |name: &str| EXEMPT_FIELDS.contains(&name) || name.starts_with("x-ignore-");
    match fields.keys().find(|name| !covered.contains(*name) && !is_exempt(name)) {
        Some(name) => Err(violation(&format!("Extra input fields: {name}"))),
        None => Ok(sizes),
    }
}
