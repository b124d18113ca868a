//! Values that an application supplies with its request for a decision.
//!
//! On AWS, each key is either single-valued or multivalued, and a condition without a set operator
//! never matches a multivalued one. An application's key is a list whenever it has several values,
//! so a second value would lift a deny. Such a list therefore follows the rule for
//! [claims](crate::ProviderClaims): a condition without a set operator that holds for one of its
//! values is unknown, and so is a variable that refers to it.

use std::collections::BTreeSet;

use super::{Context, Value};
use crate::{catalog::ConditionKey, global_keys, key::Key};

/// A context's facts about the values that the application supplied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Supplied {
    /// The lowercase keys of the lists.
    pub(super) lists: BTreeSet<Box<str>>,
    /// Tags that the principal has besides its own.
    pub(super) principal_tags: Vec<(Box<str>, Value)>,
}

impl Value {
    /// Converts the values that an application supplies. One value is a list only if `key`, the
    /// catalog's entry for it, is multivalued.
    pub fn from_supplied(key: Option<ConditionKey<'_>>, values: &[String]) -> Self {
        // AWS's own policies compare the keys of EventBridge without a set operator.
        let is_set = key.is_some_and(|key| key.multivalued && !key.name.starts_with("events:"));
        match values {
            [one] if !is_set => Self::One(one.clone()),
            many => Self::Many(many.to_vec()),
        }
    }
}

impl Context {
    /// Returns `true` if a key is multivalued. The fallback does not count.
    pub fn has_lists(&self) -> bool {
        self.entries.as_slice().iter().any(|(_, value)| matches!(value, Value::Many(_)))
    }

    /// Declares that an application supplied the lists whose lowercase key `is_supplied` accepts. A
    /// deny without a set operator then applies if it would for one of their values.
    pub fn mark_supplied_lists(&mut self, is_supplied: impl Fn(&str) -> bool) {
        for (key, value) in self.entries.as_slice() {
            if matches!(value, Value::Many(_)) && is_supplied(key) {
                self.supplied.get_or_insert_default().lists.insert(key.clone());
            }
        }
    }

    /// Gives the principal the tag `name`, which can have several values. The principal's own tag
    /// of that name takes precedence.
    pub fn add_principal_tag(&mut self, name: &str, value: Value) {
        self.supplied.get_or_insert_default().principal_tags.push((name.into(), value));
    }

    /// Adds a value that the tag with the condition key `key` may have in place of its actual one,
    /// or of none. A condition whose result depends on that triggers a deny and does not satisfy an
    /// allow.
    pub fn add_possible_tag_value(&mut self, key: &str, value: &str) {
        self.tag_variants.push((key.to_ascii_lowercase().into(), value.to_owned()));
    }

    /// Replaces each list of values for a resource tag with its first value, and keeps the others
    /// as [possible values](Self::add_possible_tag_value). A tag in
    /// [`ResourceFacts`](crate::ResourceFacts) cannot be a list.
    pub fn split_resource_tags(&mut self) {
        for (key, value) in self.entries.values_mut() {
            if let Value::Many(values) = value
                && global_keys::is(key, global_keys::RESOURCE_TAG)
                && let Some((first, others)) = values.split_first()
            {
                self.tag_variants
                    .extend(others.iter().map(|other| (Box::from(key), other.clone())));
                *value = Value::One(first.clone());
            }
        }
    }

    /// Returns the values of a tag from [`Self::add_principal_tag`].
    pub(crate) fn principal_tag(&self, name: &str) -> Option<&Value> {
        let mut tags = self.supplied.as_ref()?.principal_tags.iter();
        tags.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns `true` if [`Self::is_supplied_list`] can be true for some key.
    #[inline]
    pub(crate) fn has_supplied_values(&self) -> bool {
        self.supplied.is_some()
    }

    /// Returns `true` if an application supplied a list for `key`.
    pub(crate) fn is_supplied_list(&self, key: &Key) -> bool {
        let Some(supplied) = &self.supplied else { return false };
        match key {
            Key::PrincipalTag(name) => matches!(self.principal_tag(name), Some(Value::Many(_))),
            Key::Context(name)
            | Key::Session(name)
            | Key::ResourceTag(name)
            | Key::ResourceOrgId(name)
            | Key::ResourceOrgPaths(name)
            | Key::CalledViaFirst(name)
            | Key::CalledViaLast(name) => supplied.lists.contains(name),
            _ => false,
        }
    }
}
