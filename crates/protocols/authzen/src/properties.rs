//! Flattens `properties` and `context` objects into named strings.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_service::{Reason, ServiceError};

use crate::{invalid, json::Object, quote};

/// The size of a request once every item has its own copy of the defaults.
const EXPANDED_BYTES_MAX: usize = 4 << 20;
/// Added to the size of every name and value, so that empty ones are not free.
const OVERHEAD_BYTES: usize = 16;
/// The length of a name, including those of the objects around it.
const NAME_BYTES_MAX: usize = 256;
/// Doubles of this magnitude (2^53) and above no longer represent every integer.
const EXACT_FLOAT_LIMIT: f64 = 9_007_199_254_740_992.0;

/// Tracks a request against [`EXPANDED_BYTES_MAX`].
#[derive(Debug, Default)]
pub(crate) struct SizeLimit {
    bytes: usize,
}

impl SizeLimit {
    pub(crate) fn charge(&mut self, text: &str) -> Result<(), ServiceError> {
        self.bytes += text.len() + OVERHEAD_BYTES;
        self.check()
    }

    pub(crate) fn check(&self) -> Result<(), ServiceError> {
        if self.bytes <= EXPANDED_BYTES_MAX {
            return Ok(());
        }
        let message = format!(
            "with the defaults copied into each item, the request exceeds {} MiB: send smaller \
             batches",
            EXPANDED_BYTES_MAX >> 20
        );
        Err(ServiceError::new(Reason::TooLarge, message))
    }
}

/// A member's value.
#[derive(Debug)]
pub(crate) enum Property {
    Scalar(String),
    List(Vec<String>),
}

impl Property {
    pub(crate) fn into_values(self) -> Vec<String> {
        match self {
            Self::Scalar(value) => vec![value],
            Self::List(values) => values,
        }
    }
}

/// Returns the members of `object` that are not null. Nested names are joined with dots.
pub(crate) fn flatten(
    object: Option<&Object>,
    limit: &mut SizeLimit,
) -> Result<Vec<(String, Property)>, ServiceError> {
    let mut properties = Vec::new();
    if let Some(object) = object {
        flatten_into(&mut properties, "", object, limit)?;
    }
    Ok(properties)
}

fn flatten_into(
    properties: &mut Vec<(String, Property)>,
    prefix: &str,
    object: &Object,
    limit: &mut SizeLimit,
) -> Result<(), ServiceError> {
    for (name, value) in object {
        let name = format!("{prefix}{name}");
        limit.charge(&name)?;
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            let name = quote(&name);
            return Err(invalid(format!("the name {name} must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        let property = match value {
            Value::Null => continue,
            Value::Object(nested) => {
                flatten_into(properties, &format!("{name}."), nested, limit)?;
                continue;
            }
            Value::Array(items) => {
                let values = items.iter().map(|item| scalar(&name, item, limit));
                Property::List(values.collect::<Result<_, _>>()?)
            }
            _ => Property::Scalar(scalar(&name, value, limit)?),
        };
        properties.push((name, property));
    }
    Ok(())
}

fn scalar(name: &str, value: &Value, limit: &mut SizeLimit) -> Result<String, ServiceError> {
    let error = |problem: &str| Err(invalid(format!("{} {problem}", quote(name))));
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Bool(flag) => flag.to_string(),
        Value::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
            None => number.to_string(),
            // Unlike JSON, this never uses an exponent, and writes 5.0 as 5.
            Some(float) if float.abs() < EXACT_FLOAT_LIMIT => float.to_string(),
            Some(_) => return error("is too large to be exact as a number: send it as a string"),
        },
        Value::Null | Value::Array(_) | Value::Object(_) => {
            return error("may contain only strings, numbers and booleans");
        }
    };
    limit.charge(&text)?;
    Ok(text)
}

/// Rejects names that policies cannot tell apart, because one value would hide the other.
pub(crate) fn check_distinct<T>(entries: &[(String, T)]) -> Result<(), ServiceError> {
    let mut seen = BTreeSet::new();
    match entries.iter().find(|(name, _)| !seen.insert(name.to_lowercase())) {
        None => Ok(()),
        Some((name, _)) => {
            Err(invalid(format!("{} is set twice; names are not case-sensitive", quote(name))))
        }
    }
}
