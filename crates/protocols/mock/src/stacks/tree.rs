//! Accessors for a parsed template. They treat a part of the wrong type as missing.

use tidegate_yaml::Value;

/// Returns the names and values in a top-level section, such as `Outputs`.
pub(super) fn section<'a>(
    template: &'a Value,
    name: &str,
) -> impl Iterator<Item = (&'a Value, &'a Value)> + use<'a> {
    template.get(name).and_then(Value::as_mapping).into_iter().flatten()
}

/// Returns the logical ID and the declaration of each resource.
pub(super) fn resources(template: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    section(template, "Resources")
}

/// Returns a resource's type, such as `AWS::IAM::Role`. It is empty if the resource has none.
pub(super) fn resource_type(resource: &Value) -> &str {
    resource.get("Type").and_then(Value::as_str).unwrap_or_default()
}

/// Returns the value at the end of a path of keys.
pub(super) fn get_path<'a>(value: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, key| value.get(key))
}

/// Returns the keys of a mapping that are strings.
pub(super) fn keys(value: &Value) -> impl Iterator<Item = &str> {
    value.as_mapping().into_iter().flatten().filter_map(|(key, _)| key.as_str())
}

/// Returns the items of a list. Any other value counts as a list of one item.
pub(super) fn as_list(value: &Value) -> &[Value] {
    match value.as_sequence() {
        Some(items) => items,
        None => std::slice::from_ref(value),
    }
}

/// Returns whether a key is the name of an intrinsic function.
pub(super) fn is_function_name(key: &str) -> bool {
    key == "Ref" || key.starts_with("Fn::")
}
