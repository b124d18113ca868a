//! The two shapes of a subject's property.
//!
//! An attribute is a tag, which has one value. `AuthZEN` therefore sends a scalar as `NAME=VALUE`,
//! and each element of an array as `NAME.ELEMENT=true`. It repeats the property in the context, as
//! `aws:PrincipalTag/NAME`, so that policies can also see it in the shape that was not sent. Such
//! an entry is ignored unless the attributes say the same.

use std::{cell::LazyCell, collections::BTreeMap};

use tidegate_model::{ResolvedCaller, record::Tag};
use tidegate_policy::{Budget, Context, Value, global_keys};

use super::{AuthorizationRequest, ExternalSubject, asserted::ASSERT_SUBJECT, invalid};
use crate::{Caller, ServiceError, authenticate::principal_permission};

/// The value of the tag that stands for an element.
const IS_ELEMENT: &str = "true";
/// The cost of comparing one value with the attributes, in steps of a [`Budget`].
const VALUE_STEPS: usize = 1_000;

/// The principal tags for the shapes in which a subject's properties were not sent.
#[derive(Debug, Default)]
pub(super) struct OtherShapes {
    tags: Vec<(String, Value)>,
    /// True if the caller could have asserted these tags too. Otherwise they are unknown: they can
    /// trigger a deny, but do not satisfy an allow.
    is_permitted: bool,
}

impl OtherShapes {
    /// Derives the tags of a subject that has been validated. `entity` is its user or role.
    ///
    /// # Errors
    /// `ValidationError` if one contradicts another tag; `LimitExceeded` if `budget` runs out.
    pub(super) fn new(
        caller: &Caller,
        entity: &ResolvedCaller,
        request: &AuthorizationRequest<'_>,
        budget: Budget<'_>,
    ) -> Result<Self, ServiceError> {
        let Some(subject) = request.subject else { return Ok(Self::default()) };
        let attributes = LazyCell::new(|| Attributes::new(subject));
        let mut tags = Vec::new();
        for key in request.context.keys() {
            let name = global_keys::tag_name(key, global_keys::PRINCIPAL_TAG);
            let Some(name) = name else { continue };
            let Some(value) = request.context.get(key) else { continue };
            budget.spend(VALUE_STEPS * value.as_slice().len().min(subject.attributes.len()));
            budget.check()?;
            let Some((other, value)) = other_shape(&attributes, name, value) else { continue };
            match entity.principal.tag(&other).or_else(|| attributes.get(&other)) {
                None => tags.push((other, value)),
                Some(existing) if value.as_slice() == [existing] => {}
                Some(_) => {
                    return Err(invalid(format!(
                        "the property `{name}` conflicts with the tag `{other}` of {} or of the \
                         subject: remove one of them",
                        entity.principal.principal_arn
                    )));
                }
            }
        }
        if tags.is_empty() {
            return Ok(Self::default());
        }
        let tag = |key: &String, value: &String| Tag { key: key.clone(), value: value.clone() };
        let mut asserted: Vec<Tag> =
            subject.attributes.iter().map(|(key, value)| tag(key, value)).collect();
        for (key, value) in &tags {
            asserted.extend(value.as_slice().iter().map(|value| tag(key, value)));
        }
        let permission =
            principal_permission(ASSERT_SUBJECT, entity).with_request_tags(&asserted, &[]);
        Ok(Self { tags, is_permitted: caller.is_allowed(&permission, budget)? })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tags.is_empty()
    }

    /// Makes the tags visible to the policies that are evaluated with `context`.
    pub(super) fn add_to(&self, context: &mut Context) {
        for (name, value) in &self.tags {
            if self.is_permitted {
                context.add_principal_tag(name, value.clone());
                continue;
            }
            let key = global_keys::tag_key(global_keys::PRINCIPAL_TAG, name);
            for possible in value.as_slice() {
                context.add_possible_tag_value(&key, possible);
            }
        }
    }
}

/// A subject's attributes by their lowercase names.
struct Attributes<'s>(BTreeMap<String, &'s str>);

impl<'s> Attributes<'s> {
    fn new(subject: &'s ExternalSubject) -> Self {
        let all = subject.attributes.iter();
        Self(all.map(|(name, value)| (name.to_ascii_lowercase(), value.as_str())).collect())
    }

    fn get(&self, name: &str) -> Option<&'s str> {
        self.0.get(&name.to_ascii_lowercase()).copied()
    }
}

/// Returns the tag for the other shape of a property, if the attributes contain it in one shape.
fn other_shape(attributes: &Attributes<'_>, name: &str, value: &Value) -> Option<(String, Value)> {
    let element_tag = |element: &str| format!("{name}.{element}");
    let has_element = |element: &String| attributes.get(&element_tag(element)) == Some(IS_ELEMENT);
    match value.as_slice() {
        [scalar] if attributes.get(name) == Some(scalar.as_str()) => {
            Some((element_tag(scalar), Value::from(IS_ELEMENT)))
        }
        elements => {
            let is_asserted = (1..=attributes.0.len()).contains(&elements.len())
                && elements.iter().all(has_element);
            is_asserted.then(|| (name.to_owned(), value.clone()))
        }
    }
}
