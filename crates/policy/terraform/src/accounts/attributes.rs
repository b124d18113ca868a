//! Reads and compares the attributes of resources.

use serde_json::Value;
use tidegate_policy::{PolicyDocument, PolicyKind};
use tidegate_policy_analysis::review::{Placeholders, UnexaminedChange};

use crate::resource::Resource;

/// Returns a string attribute, which is empty if it is not set. The attributes of an unknown block
/// are all that block's placeholder.
pub(super) fn text<'a>(values: &'a Value, name: &str) -> &'a str {
    values.get(name).unwrap_or(values).as_str().unwrap_or_default()
}

/// Returns the first of these attributes that is set.
pub(super) fn first<'a>(values: &'a Value, names: &[&str]) -> Option<&'a str> {
    names.iter().map(|name| text(values, name)).find(|text| !text.is_empty())
}

/// Returns the elements of a list. Any other value, such as a placeholder, is a single element.
pub(super) fn list<'a>(values: &'a Value, name: &str) -> &'a [Value] {
    match values.get(name).or(values.is_string().then_some(values)) {
        None | Some(Value::Null) => &[],
        Some(Value::Array(items)) => items,
        Some(other) => std::slice::from_ref(other),
    }
}

pub(super) fn strings<'a>(values: &'a Value, name: &str) -> Vec<&'a str> {
    list(values, name).iter().filter_map(Value::as_str).filter(|s| !s.is_empty()).collect()
}

/// Iterates over a resource's attributes before and after the change.
pub(super) fn sides(resource: &Resource) -> impl Iterator<Item = &Value> {
    resource.before.iter().chain(&resource.after)
}

/// Returns the type without the prefix of the `aws` provider.
pub(super) fn short_type(resource: &Resource) -> &str {
    resource.kind.strip_prefix("aws_").unwrap_or(&resource.kind)
}

/// Returns `true` if the plan writes an attribute that otherwise mirrors what other resources set.
pub(super) fn is_written(resource: &Resource, name: &str) -> bool {
    let [old, new] = [&resource.before, &resource.after].map(|side| side.as_ref()?.get(name));
    new.is_some_and(|new| !new.is_null()) && (old != new || resource.is_replaced)
}

/// Returns JSON in a form that ignores spacing, order, and brackets around a single value.
pub(super) fn canonical(text: &str) -> String {
    fn normalize(value: &mut Value) {
        match value {
            Value::Object(members) => members.values_mut().for_each(normalize),
            Value::Array(items) => {
                items.iter_mut().for_each(normalize);
                items.sort_by_cached_key(Value::to_string);
                if let [only] = items.as_mut_slice() {
                    *value = only.take();
                }
            }
            _ => {}
        }
    }
    let Ok(mut value) = serde_json::from_str(text) else { return text.to_owned() };
    normalize(&mut value);
    value.sort_all_objects();
    value.to_string()
}

pub(super) fn is_equivalent(a: &str, b: &str) -> bool {
    a == b || canonical(a) == canonical(b)
}

pub(super) fn is_valid(policy: &str, kind: PolicyKind) -> bool {
    PolicyDocument::parse(policy, kind).is_ok()
}

pub(super) fn has_deny(policy: &str) -> bool {
    canonical(policy).to_ascii_lowercase().contains(r#""effect":"deny""#)
}

/// Returns a gap, which can be accepted only if `content` is known.
pub(super) fn gap(resource: &Resource, reason: &str, content: Option<String>) -> UnexaminedChange {
    let content = content.filter(|content| !Placeholders::is_arbitrary(content));
    UnexaminedChange { address: resource.address.clone(), reason: reason.to_owned(), content }
}
