//! Reads the JSON that Terraform prints, and converts its planned values to [`Value`]s.

use std::collections::BTreeMap;

use serde_json::Value as Raw;
use tidegate_policy_analysis::review::Placeholders;

use crate::value::{Text, Unknown, Value};

/// Accessors that treat a missing value as null or empty, since Terraform omits those.
pub(super) trait RawExt {
    fn at(&self, key: &str) -> &Raw;
    fn text(&self) -> &str;
    fn items(&self) -> &[Raw];
    fn fields(&self) -> impl Iterator<Item = (&String, &Raw)>;
    /// Returns the strings at all depths, without the keys.
    fn strings(&self) -> Vec<&str>;
}

impl RawExt for Raw {
    fn at(&self, key: &str) -> &Raw {
        self.get(key).unwrap_or(&Raw::Null)
    }

    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn items(&self) -> &[Raw] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn fields(&self) -> impl Iterator<Item = (&String, &Raw)> {
        self.as_object().into_iter().flatten()
    }

    fn strings(&self) -> Vec<&str> {
        match self {
            Raw::String(text) => vec![text],
            Raw::Array(items) => items.iter().flat_map(Self::strings).collect(),
            Raw::Object(fields) => fields.values().flat_map(Self::strings).collect(),
            _ => Vec::new(),
        }
    }
}

/// Returns the attributes of the resource at `address` after a `change`.
///
/// `decode` converts each string. An unknown value is labeled with the address and its own path.
pub(super) fn planned_value(address: &str, change: &Raw, decode: &impl Fn(&str) -> Text) -> Value {
    convert(change.at("after"), change.at("after_unknown"), address, decode)
}

/// Converts `raw`. `mask` has the same shape, and is `true` where the value is unknown.
fn convert(raw: &Raw, mask: &Raw, label: &str, decode: &impl Fn(&str) -> Text) -> Value {
    if *mask == true {
        return Unknown::any(label).into();
    }
    match raw {
        Raw::String(text) => decode(text).into(),
        Raw::Array(items) => {
            let mut list = Vec::new();
            for (index, item) in items.iter().enumerate() {
                let mask = mask.get(index).unwrap_or(&Raw::Null);
                list.push(convert(item, mask, &format!("{label}[{index}]"), decode));
            }
            Value::List(list)
        }
        Raw::Object(fields) => {
            // An unknown field is only in the mask.
            let unknown_names = mask.fields().map(|(name, _)| name);
            let mut object = BTreeMap::new();
            for name in fields.keys().chain(unknown_names) {
                object.entry(name.clone()).or_insert_with(|| {
                    convert(raw.at(name), mask.at(name), &format!("{label}.{name}"), decode)
                });
            }
            Value::Object(object)
        }
        _ => raw.into(),
    }
}

/// Returns `true` if `raw` has a word that the analysis would mistake for an unknown value, even
/// in uppercase or behind the escapes of a policy.
pub(super) fn has_reserved_word(raw: &Raw) -> bool {
    let has_word = |json: &Raw| !Placeholders::is_known(&json.to_string().to_lowercase());
    if has_word(raw) {
        return true;
    }

    let escaped = raw.strings().into_iter().filter(|text| text.contains("\\u"));
    escaped.filter_map(|text| serde_json::from_str(text).ok()).any(|json| has_word(&json))
}

/// Returns the instances of all modules in the state that a plan starts from.
pub(super) fn state_entries(plan: &Raw) -> Vec<&Raw> {
    let mut entries = Vec::new();
    let mut modules = vec![plan.at("prior_state").at("values").at("root_module")];
    while let Some(module) = modules.pop() {
        modules.extend(module.at("child_modules").items());
        entries.extend(module.at("resources").items());
    }
    entries
}
