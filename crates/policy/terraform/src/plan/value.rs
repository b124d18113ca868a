//! Operations on the JSON values in a plan.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_policy_analysis::review::Placeholders;

/// The marker for an unknown value. It has the form of a placeholder for any text.
pub(super) const UNKNOWN: &str = "tgzqa0000000000";

/// Accessors that treat a missing value as null or empty.
pub(super) trait Json {
    fn at(&self, key: &str) -> &Value;
    fn text(&self) -> &str;
    fn items(&self) -> &[Value];
    fn fields(&self) -> impl Iterator<Item = (&String, &Value)>;
    /// Returns the strings at all depths, without the keys.
    fn strings(&self) -> Vec<&str>;

    fn has_unknown(&self) -> bool {
        self.strings().contains(&UNKNOWN)
    }
}

impl Json for Value {
    fn at(&self, key: &str) -> &Value {
        self.get(key).unwrap_or(&Value::Null)
    }

    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn fields(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.as_object().into_iter().flatten()
    }

    fn strings(&self) -> Vec<&str> {
        let children = self.items().iter().chain(self.fields().map(|(_, value)| value));
        children.flat_map(Json::strings).chain(self.as_str()).collect()
    }
}

/// Returns the item if there is exactly one.
pub(super) fn only<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    items.next().filter(|_| items.next().is_none())
}

/// Returns the `after` of a change, with [`UNKNOWN`] for each unknown value.
pub(super) fn after(change: &Value) -> Value {
    fn mark(value: &mut Value, unknown: &Value) {
        match value {
            _ if *unknown == true => *value = UNKNOWN.into(),
            Value::Array(items) => {
                items.iter_mut().zip(unknown.items()).for_each(|(item, mask)| mark(item, mask));
            }
            Value::Object(fields) => {
                for (key, mask) in unknown.fields() {
                    mark(fields.entry(key).or_insert(Value::Null), mask);
                }
            }
            _ => {}
        }
    }
    let mut value = change.at("after").clone();
    mark(&mut value, change.at("after_unknown"));
    value
}

/// Applies `edit` to every string and key.
pub(super) fn map_text(value: &Value, edit: &impl Fn(&str) -> String) -> Value {
    match value {
        Value::String(text) => edit(text).into(),
        Value::Array(items) => items.iter().map(|item| map_text(item, edit)).collect(),
        Value::Object(fields) => fields.iter().map(|(k, v)| (edit(k), map_text(v, edit))).collect(),
        _ => value.clone(),
    }
}

/// Returns the parts that two values have in common, with [`UNKNOWN`] for the others.
pub(super) fn agreement(a: &Value, b: &Value) -> Value {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            a.iter().zip(b).map(|(a, b)| agreement(a, b)).collect()
        }
        (Value::Object(fields), Value::Object(other)) if fields.keys().eq(other.keys()) => {
            fields.iter().map(|(key, a)| (key, agreement(a, b.at(key)))).collect()
        }
        _ if a == b => a.clone(),
        _ => UNKNOWN.into(),
    }
}

/// Parses a string that holds JSON. Any other string stands for itself.
pub(super) fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

/// Returns `true` if `value` has a placeholder, even in uppercase or behind a policy's escapes.
pub(super) fn has_placeholder(value: &Value) -> bool {
    let has = |value: &Value| !Placeholders::is_known(&value.to_string().to_lowercase());
    has(value) || value.strings().iter().any(|text| text.contains("\\u") && has(&parsed(text)))
}

/// Returns `true` if an unknown part of `value` is `true` in `marks`.
pub(super) fn has_marked_unknown(value: &Value, marks: &Value) -> bool {
    (*marks == true && value.has_unknown())
        || value.items().iter().zip(marks.items()).any(|(v, mask)| has_marked_unknown(v, mask))
        || value.fields().any(|(key, field)| has_marked_unknown(field, marks.at(key)))
}

/// Collects the parts of `value` that are `true` in `marks`.
pub(super) fn collect_marked(value: &Value, marks: &Value, found: &mut BTreeSet<String>) {
    let is_marked = *marks == true;
    match value {
        Value::String(text) if is_marked && !text.is_empty() && text != UNKNOWN => {
            // A policy document turns `&{` into `${`.
            found.extend([text.clone(), text.replace("&{", "${")]);
        }
        Value::Number(number) if is_marked => {
            found.insert(number.to_string());
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_marked(item, marks.get(index).unwrap_or(marks), found);
            }
        }
        Value::Object(fields) => {
            // A mark on one value spreads to its whole set of conditions or principals. Hiding
            // keywords such as `StringEquals` would hide unrelated statements.
            let is_block = ["variable", "identifiers"].iter().any(|key| fields.contains_key(*key));
            for (key, field) in fields {
                // The author chooses the end of a key such as `aws:PrincipalTag/team`.
                let is_keyword = matches!(key.as_str(), "test" | "variable" | "type")
                    && !field.text().contains('/');
                if !(is_marked && is_block && is_keyword) {
                    collect_marked(field, if is_marked { marks } else { marks.at(key) }, found);
                }
            }
        }
        _ => {}
    }
}
