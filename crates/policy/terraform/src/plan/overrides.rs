//! Chooses the values that stand in for a provider's results in the second plan.

use serde_json::{Map, Value, json};
use tidegate_policy_analysis::review::Placeholders;

use super::config::without_keys;
use super::fill::Filler;
use super::instance::{DOCUMENT, Instance};
use super::parse::Plan;
use super::value::{Json, UNKNOWN};
use super::{document, identifiers};

/// Returns the values of an instance, or `None` to let its provider plan it.
///
/// Terraform uses them only for computed attributes that are not set. For those that are omitted,
/// it generates a random string, 0, `false` or an empty collection. A referenced attribute that
/// is not an identifier is therefore [`UNKNOWN`], which gets a different value in each run.
pub(super) fn values<'a>(
    plan: &Plan,
    filler: &mut Filler<'a>,
    instance: &'a Instance,
) -> Option<Value> {
    let (resource, after) = (&instance.resource, instance.resource.after.as_ref()?);
    if resource.kind == DOCUMENT {
        if document::ARGUMENTS.iter().any(|name| after.at(name).has_unknown()) {
            return None;
        }
        let text = filler.attribute(instance, "json");
        let minified = serde_json::from_str::<Value>(text.text()).ok()?.to_string();
        return Some(json!({"json": text, "minified_json": minified}));
    }
    if after.has_unknown() && !identifiers::has_identifiers(instance) {
        return None;
    }
    let referenced = plan.referenced.get(&without_keys(&resource.address));
    let mut values = Map::new();
    for (name, value) in after.fields().filter(|(_, value)| !value.is_null()) {
        let label = format!("{}.{name}", resource.address);
        let paths = referenced.into_iter().flatten().filter_map(|path| path.items().split_first());
        let path = paths
            .filter(|(first, _)| *first == name)
            .map(|(_, rest)| rest)
            .max_by_key(|rest| rest.len());
        // The mask of sensitive values is the only sign of an unknown value's type.
        let mask = instance.marks.first()?.at(name);
        let is_collection = mask.is_array() || mask.is_object();
        let first_block = value.items().first().filter(|item| item.is_object());
        let chosen = if instance.block.at("expressions").at(name).is_array() {
            // Terraform takes one object for all the nested blocks of a type.
            let fields = first_block.filter(|_| value.items().len() == 1).into_iter();
            let known =
                fields.flat_map(Json::fields).filter(|(_, v)| v.is_string() && *v != UNKNOWN);
            Some(known.map(|(key, value)| (key, value.clone())).collect())
        } else if first_block.is_some() && resource.is_data {
            return None;
        } else if !value.has_unknown() {
            // A list of objects may come from a `dynamic` block, for which a list is an error.
            (first_block.is_none() || path.is_some()).then(|| value.clone())
        } else if is_collection {
            match path.filter(|_| !instance.is_hidden(name) && name != "tags_all") {
                // An empty collection could drop statements, so it has to stay unknown.
                Some(path) => Some(nested_identifier(filler, instance, path, &label)?),
                None => None,
            }
        } else if identifiers::format(instance, name).is_some() {
            Some(filler.attribute(instance, name)).filter(|v| !Placeholders::is_arbitrary(v.text()))
        } else if matches!(name.as_str(), "policy" | "access_policies") {
            // This comes back if the attribute's expression is null.
            Some(filler.hidden(&label))
        } else {
            (path.is_some() && !instance.is_hidden(name)).then(|| Value::from(UNKNOWN))
        };
        values.extend(chosen.map(|value| (name.clone(), value)));
    }
    Some(values.into())
}

/// Builds a value that has an identifier at a path such as `[0].secret_arn`.
fn nested_identifier<'a>(
    filler: &mut Filler<'a>,
    instance: &'a Instance,
    path: &[Value],
    label: &str,
) -> Option<Value> {
    let name = path.last()?.as_str()?;
    let format = identifiers::generic_format(name)?;
    let leaf = filler.identifier(instance, &format, &format!("{label}.{name}"));
    path.iter().try_rfold(leaf.into(), |inner: Value, step| match step.as_str() {
        Some(key) => Some(json!({ key: inner })),
        None => (*step == 0).then(|| json!([inner])),
    })
}
