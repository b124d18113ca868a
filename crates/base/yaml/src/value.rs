//! A document of any shape. Unlike `serde_json::Value`, it keeps the order of keys and rejects
//! duplicates.

mod deserialize;

use std::hash::{Hash, Hasher};

use indexmap::{Equivalent, IndexMap};
use serde::Serialize;
use serde_json::Number;

pub(crate) use deserialize::{Child, ValueVisitor};

/// A mapping in the order of the document. Its keys are scalars, and `&str` can look one up.
pub type Mapping = IndexMap<Value, Value>;

/// A YAML or JSON value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Sequence(Vec<Value>),
    Mapping(Mapping),
}

impl Value {
    /// Returns the member `key`, if this is a mapping that has it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        self.as_mapping()?.get(key)
    }

    /// Like [`Self::get`], for changing the member.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.as_mapping_mut()?.get_mut(key)
    }

    /// Returns `true` for `null`, `~` or an empty value.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns `true` for a mapping.
    pub fn is_mapping(&self) -> bool {
        matches!(self, Self::Mapping(_))
    }

    /// Returns the value, if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// Returns the value, if it is a number.
    pub fn as_f64(&self) -> Option<f64> {
        if let Self::Number(number) = self { number.as_f64() } else { None }
    }

    /// Returns the value, if it is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// Returns the items, if this is a list.
    pub fn as_sequence(&self) -> Option<&Vec<Self>> {
        if let Self::Sequence(items) = self { Some(items) } else { None }
    }

    /// Returns the members, if this is a mapping.
    pub fn as_mapping(&self) -> Option<&Mapping> {
        if let Self::Mapping(members) = self { Some(members) } else { None }
    }

    /// Like [`Self::as_mapping`], for changing the members.
    pub fn as_mapping_mut(&mut self) -> Option<&mut Mapping> {
        if let Self::Mapping(members) = self { Some(members) } else { None }
    }
}

/// A string has the same hash as its text, as [`Equivalent`] requires.
impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Bool(value) => value.hash(state),
            Self::Number(number) => number.hash(state),
            Self::String(text) => text.hash(state),
            Self::Null | Self::Sequence(_) | Self::Mapping(_) => {}
        }
    }
}

impl Equivalent<Value> for str {
    fn equivalent(&self, key: &Value) -> bool {
        key == self
    }
}

impl PartialEq<str> for Value {
    fn eq(&self, text: &str) -> bool {
        self.as_str() == Some(text)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::String(text)
    }
}

impl From<Mapping> for Value {
    fn from(members: Mapping) -> Self {
        Self::Mapping(members)
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Sequence(items.into_iter().map(Into::into).collect())
    }
}
