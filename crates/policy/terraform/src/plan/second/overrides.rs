//! Chooses the values that stand in for a provider's results in the second plan.
//!
//! Terraform uses them only for computed attributes that are not set. For those that are omitted,
//! it generates a random string, 0, `false` or an empty collection. A referenced attribute that
//! is not an identifier is therefore a [`Value::Unknown`], which differs between the runs.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Raw;

use super::data_sources::must_not_read;
use crate::plan::address::without_keys;
use crate::plan::fill::Filler;
use crate::plan::instance::Instance;
use crate::plan::json::Json;
use crate::plan::parse::Plan;
use crate::plan::raw::RawExt;
use crate::plan::{document, identifiers};
use crate::value::{Unknown, Value};

/// An `override_resource` or `override_data` block of the test.
pub(super) struct Override<'a> {
    pub(super) instance: &'a Instance,
    /// An object of attributes.
    pub(super) values: Value,
}

/// The treatment of one attribute.
enum Choice {
    Set(Value),
    /// Leave the attribute to its expression, or let Terraform generate a value.
    Omit,
    /// No value is safe, so the provider has to plan the whole instance.
    UseProvider,
}

/// Returns the overrides of the `declared` instances. The others are left to their providers.
pub(super) fn choose<'a>(
    plan: &'a Plan,
    declared: &[&'a Instance],
    imported: &BTreeSet<String>,
) -> Vec<Override<'a>> {
    let mut filler = Filler::new(plan);
    let mut overrides = Vec::new();
    for &instance in declared {
        // A provider keeps unknown results unknown, which is better than a random value.
        let prefers_provider =
            instance.after().has_unknown_leaf() && !identifiers::has_plain_identifiers(instance);
        let needs_override =
            must_not_read(instance) || imported.contains(&instance.resource.address);

        let values = if instance.is_document() {
            document_values(&mut filler, instance)
        } else if prefers_provider && !needs_override {
            None
        } else {
            values(plan, &mut filler, instance)
        };
        overrides.extend(values.map(|values| Override { instance, values }));
    }
    overrides
}

/// Returns the values of an instance, or `None` if its provider has to plan it.
fn values<'a>(plan: &Plan, filler: &mut Filler<'a>, instance: &'a Instance) -> Option<Value> {
    let referenced = plan.referenced.get(&without_keys(&instance.resource.address));
    let mut values = BTreeMap::new();
    for (name, value) in instance.after().entries() {
        let path = referenced.and_then(|paths| longest_path_into(paths, name));
        let choice = if value.is_null() {
            Choice::Omit
        } else if instance.expression(name).is_array() {
            Choice::Set(nested_block_values(value))
        } else if instance.resource.is_data && has_objects(value) && !must_not_read(instance) {
            Choice::UseProvider
        } else if value.has_unknown_leaf() {
            choose_unknown(filler, instance, name, path)
        } else if has_objects(value) && path.is_none() {
            // The objects may come from a `dynamic` block, for which a list is an error.
            Choice::Omit
        } else {
            Choice::Set(value.clone())
        };

        match choice {
            Choice::Set(value) => values.insert(name.clone(), value),
            Choice::Omit => continue,
            Choice::UseProvider => return None,
        };
    }
    Some(Value::Object(values))
}

/// Returns the JSON of a policy document, once all of its arguments are known.
fn document_values<'a>(filler: &mut Filler<'a>, instance: &'a Instance) -> Option<Value> {
    if document::ARGUMENTS.iter().any(|name| instance.after().get(name).has_unknown_leaf()) {
        return None;
    }
    let text = filler.attribute(instance, "json").text()?;
    let minified = Json::parse(&text)?.to_minified_text();
    Some(Value::Object(BTreeMap::from([
        ("json".to_owned(), text.into()),
        ("minified_json".to_owned(), minified.into()),
    ])))
}

/// Returns the steps after `name` in the longest of the `paths` that start with that attribute.
fn longest_path_into<'p>(paths: &'p [Raw], name: &str) -> Option<&'p [Raw]> {
    let paths = paths.iter().filter_map(|path| path.items().split_first());
    let tails = paths.filter(|(first, _)| *first == name).map(|(_, tail)| tail);
    tails.max_by_key(|tail| tail.len())
}

fn has_objects(value: &Value) -> bool {
    matches!(value, Value::List(items) if matches!(items.first(), Some(Value::Object(_))))
}

/// Returns the known strings of a nested block. Terraform takes one object for all the blocks of a
/// type, so the object is empty if there are several.
fn nested_block_values(blocks: &Value) -> Value {
    let mut values = BTreeMap::new();
    if let Value::List(blocks) = blocks
        && let [block] = blocks.as_slice()
    {
        for (name, value) in block.entries() {
            if matches!(value, Value::String(_)) {
                values.insert(name.clone(), value.clone());
            }
        }
    }
    Value::Object(values)
}

/// Chooses for an unknown attribute. `path` leads to the part of it that is referenced, if any.
fn choose_unknown<'a>(
    filler: &mut Filler<'a>,
    instance: &'a Instance,
    name: &str,
    path: Option<&[Raw]>,
) -> Choice {
    // A hidden argument gets its value from its expression. In a data source, results count as
    // hidden too.
    let needs_value = path.is_some() && (instance.resource.is_data || !instance.is_hidden(name));
    let unknown = Unknown::any(instance.label(name));

    // The mask of sensitive values is the only sign of an unknown value's type.
    let mask = instance.sensitive_masks.first().map_or(&Raw::Null, |mask| mask.at(name));
    if mask.is_array() || mask.is_object() {
        if !needs_value || name == "tags_all" {
            return Choice::Omit;
        }
        // An empty collection could drop statements, so it needs an item or has to stay unknown.
        let path = path.unwrap_or_default();
        let value = if instance.resource.is_data {
            Some(varying_collection(unknown, mask, path))
        } else if identifiers::has_plain_identifiers(instance) {
            nested_identifier(filler, instance, name, path)
        } else {
            None
        };
        return value.map_or(Choice::UseProvider, Choice::Set);
    }

    if identifiers::format(instance, name).is_some() {
        let identifier = filler.attribute(instance, name);
        if identifier.is_arbitrary() { Choice::Omit } else { Choice::Set(identifier) }
    } else if matches!(name, "policy" | "access_policies") {
        // This word comes back if the attribute's expression is null.
        Choice::Set(Value::String(unknown.into()))
    } else if needs_value {
        Choice::Set(unknown.into())
    } else {
        Choice::Omit
    }
}

/// Builds a value for the attribute `name` with an identifier at a path such as `[0].secret_arn`.
fn nested_identifier<'a>(
    filler: &mut Filler<'a>,
    instance: &'a Instance,
    name: &str,
    path: &[Raw],
) -> Option<Value> {
    let field = path.last()?.as_str()?;
    let format = identifiers::nested_format(&instance.resource.kind, field)?;
    let label = format!("{}.{field}", instance.label(name));

    nest(filler.identifier(instance, &format, &label).into(), path)
}

/// Builds a collection with one item that differs between the runs. If the item has the wrong type,
/// the second plan fails.
fn varying_collection(item: Unknown, mask: &Raw, path: &[Raw]) -> Value {
    if !path.is_empty()
        && let Some(value) = nest(item.clone().into(), path)
    {
        return value;
    }
    if mask.is_array() {
        Value::List(vec![item.into()])
    } else {
        Value::Object(BTreeMap::from([("key".to_owned(), item.into())]))
    }
}

/// Returns a value that has `leaf` at `path`. Of the indexes, only 0 is supported.
fn nest(leaf: Value, path: &[Raw]) -> Option<Value> {
    let mut value = leaf;
    for step in path.iter().rev() {
        value = match step {
            Raw::String(key) => Value::Object(BTreeMap::from([(key.clone(), value)])),
            index if *index == 0 => Value::List(vec![value]),
            _ => return None,
        };
    }
    Some(value)
}
