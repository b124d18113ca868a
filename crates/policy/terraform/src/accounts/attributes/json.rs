//! Reads and writes JSON in string attributes, whose strings can have unknown segments.
//!
//! `serde_json` needs plain text. These functions therefore render the unknown segments for it, and
//! restore them in its result.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use tidegate_policy_analysis::review::Placeholders;

use crate::value::{Text, Unknown, Value};

/// Parses JSON. Returns `None` if it is invalid, or if an unknown segment is outside of a string.
pub(crate) fn parse(text: &Text) -> Option<Value> {
    let json: Json = serde_json::from_str(&text.render()).ok()?;
    let mut value = Value::from(&json);
    let words = Words::new(text.unknowns());
    edit_strings(&mut value, &|string| string.known().map(|rendered| words.restore(rendered)));
    Some(value)
}

/// Formats a value as compact JSON.
pub(crate) fn to_text(value: &Value) -> Text {
    Words::new(value.unknowns()).restore(&value.render().to_string())
}

/// Returns JSON in a form that ignores spacing, order, and brackets around a single value. Other
/// text is returned as it is.
pub(crate) fn canonical(text: &Text) -> Text {
    let Ok(mut json) = serde_json::from_str(&text.render()) else { return text.clone() };
    normalize(&mut json);
    json.sort_all_objects();
    Words::new(text.unknowns()).restore(&json.to_string())
}

/// Returns `true` if both have the same [`canonical`] form.
pub(crate) fn is_equivalent(left: &Text, right: &Text) -> bool {
    left == right || canonical(left) == canonical(right)
}

/// Returns an object with these fields.
pub(crate) fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
    Value::Object(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

/// Returns a list of strings.
pub(crate) fn list(items: impl IntoIterator<Item = Text>) -> Value {
    Value::List(items.into_iter().map(Value::from).collect())
}

/// Returns the keys of the objects at all depths.
pub(crate) fn keys(value: &Value) -> Vec<&str> {
    match value {
        Value::List(items) => items.iter().flat_map(keys).collect(),
        Value::Object(fields) => {
            let nested = fields.values().flat_map(keys);
            fields.keys().map(String::as_str).chain(nested).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the strings at all depths, without the keys.
pub(crate) fn nested_strings(value: &Value) -> Vec<Text> {
    value.leaves().into_iter().filter_map(Value::text).collect()
}

/// Replaces each string, at any depth, for which `edit` returns another one.
pub(crate) fn edit_strings(value: &mut Value, edit: &impl Fn(&Text) -> Option<Text>) {
    match value {
        Value::String(text) => {
            if let Some(edited) = edit(text) {
                *text = edited;
            }
        }
        Value::List(items) => items.iter_mut().for_each(|item| edit_strings(item, edit)),
        Value::Object(fields) => fields.values_mut().for_each(|field| edit_strings(field, edit)),
        _ => {}
    }
}

fn normalize(json: &mut Json) {
    match json {
        Json::Object(fields) => fields.values_mut().for_each(normalize),
        Json::Array(items) => {
            items.iter_mut().for_each(normalize);
            items.sort_by_cached_key(Json::to_string);
            if let [only] = items.as_mut_slice() {
                *json = only.take();
            }
        }
        _ => {}
    }
}

/// The unknown segments of one value, by the words that they render as.
struct Words<'a>(BTreeMap<String, &'a Unknown>);

impl<'a> Words<'a> {
    fn new(unknowns: impl IntoIterator<Item = &'a Unknown>) -> Self {
        let word = |unknown: &Unknown| Text::from(unknown.clone()).render();
        Self(unknowns.into_iter().map(|unknown| (word(unknown), unknown)).collect())
    }

    /// Reverses [`Text::render`].
    fn restore(&self, rendered: &str) -> Text {
        let mut text = Text::default();
        let mut rest = rendered;
        for (word, _) in Placeholders::find(rendered) {
            if let Some(unknown) = self.0.get(word)
                && let Some((known, tail)) = rest.split_once(word)
            {
                text.push_str(known);
                text.push(&Text::from((*unknown).clone()));
                rest = tail;
            }
        }
        text.push_str(rest);
        text
    }
}
