//! Paths to nested attributes, for data files.

use serde::Deserialize;

use super::json;
use crate::value::Value;

/// The names of nested blocks and of an attribute, written with dots as in `target.role_arn`.
#[derive(Deserialize)]
#[serde(from = "String")]
pub(crate) struct AttributePath(Vec<String>);

impl From<String> for AttributePath {
    fn from(dotted: String) -> Self {
        Self(dotted.split('.').map(str::to_owned).collect())
    }
}

impl AttributePath {
    /// Returns the name of the attribute if it is not nested.
    pub(crate) fn top_level(&self) -> Option<&str> {
        match self.0.as_slice() {
            [name] => Some(name),
            _ => None,
        }
    }

    /// Returns the values at the path, from every block that is repeated on the way. The path can
    /// continue into a string that holds JSON. An unknown block yields its unknown value.
    pub(crate) fn select(&self, attributes: &Value) -> Vec<Value> {
        let mut found = Vec::new();
        collect(attributes, &self.0, &mut found);
        found
    }
}

fn collect(value: &Value, path: &[String], found: &mut Vec<Value>) {
    for item in value.items() {
        let Some((name, rest)) = path.split_first() else {
            found.push(item.clone());
            continue;
        };
        let Value::String(text) = item else {
            collect(item.get(name), rest, found);
            continue;
        };
        match json::parse(text) {
            Some(document) => collect(document.get(name), rest, found),
            None => found.extend(text.unknowns().next().cloned().map(Value::from)),
        }
    }
}
