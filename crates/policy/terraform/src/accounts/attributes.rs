//! Reads the attributes of resources.

use serde::Deserialize;
use tidegate_policy::wildcard_matches;

pub(super) use self::path::AttributePath;
use crate::{
    resource::Resource,
    value::{Text, Value},
};

pub(super) mod json;
mod path;
pub(super) mod policy;
pub(super) mod text;

/// The time at which attributes are read, relative to the plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Before,
    After,
}

impl Phase {
    /// Returns the attributes of a resource, if it exists at this time.
    pub(super) fn attributes(self, resource: &Resource) -> Option<&Value> {
        match self {
            Self::Before => resource.before.as_ref(),
            Self::After => resource.after.as_ref(),
        }
    }
}

/// Names of types or attributes in a data file, in which `*` matches any text.
#[derive(Deserialize)]
pub(super) struct Patterns(Vec<String>);

impl Patterns {
    pub(super) fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| wildcard_matches(pattern, name))
    }
}

/// Returns a string attribute, which is empty if it is not set.
pub(super) fn string(attributes: &Value, name: &str) -> Text {
    attributes.get(name).text().unwrap_or_default()
}

/// Returns the first of these string attributes that is not empty.
pub(super) fn first_string(attributes: &Value, names: &[impl AsRef<str>]) -> Option<Text> {
    names.iter().map(|name| string(attributes, name.as_ref())).find(|text| !text.is_empty())
}

/// Returns the strings in an attribute that is a list or a single string, except empty ones.
pub(super) fn strings(attributes: &Value, name: &str) -> Vec<Text> {
    let items = attributes.get(name).items();
    items.iter().filter_map(Value::text).filter(|text| !text.is_empty()).collect()
}

/// Iterates over a resource's attributes before the plan and after it, where it exists.
pub(super) fn versions(resource: &Resource) -> impl Iterator<Item = &Value> {
    resource.before.iter().chain(&resource.after)
}

/// Returns `true` if the plan creates the resource, for the first time or as a replacement.
pub(super) fn is_created(resource: &Resource) -> bool {
    resource.before.is_none() || resource.is_replaced
}

/// Returns `true` if the plan writes an attribute that otherwise mirrors what other resources set,
/// such as the `policy` of a bucket.
pub(super) fn is_written(resource: &Resource, name: &str) -> bool {
    let Some(new) = resource.after.as_ref().map(|after| after.get(name)) else { return false };
    let old = resource.before.as_ref().map(|before| before.get(name));
    !new.is_null() && (old != Some(new) || resource.is_replaced)
}

/// Returns `true` if destroying the resource leaves its object in AWS.
pub(super) fn skips_destroy(resource: &Resource) -> bool {
    resource.before.as_ref().is_some_and(|old| old.get("skip_destroy").known_bool() == Some(true))
}
