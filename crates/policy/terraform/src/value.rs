//! The values in a plan, some of which are known only after apply.
//!
//! A [`Value`] is like JSON, but any part of it can be [`Unknown`]. A string is a [`Text`], which
//! can be partly known, like the ARN of a queue whose name is generated.

mod text;

use std::collections::BTreeMap;

pub use self::text::{Segment, Text};

/// The value of an attribute, or an object of all the attributes of a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(serde_json::Number),
    /// A string, which can have unknown segments.
    String(Text),
    /// A list, a set, or the nested blocks of one type.
    List(Vec<Value>),
    /// A map or a block.
    Object(BTreeMap<String, Value>),
    /// A value of any type about which nothing is known. In a list, it can stand for several items.
    Unknown(Unknown),
}

/// A value, or a segment of a string, that is known only after apply.
///
/// Two unknowns with the same label and kind stand for the same value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Unknown {
    /// The source of the value, such as `aws_kms_key.main.key_id`.
    pub label: String,
    pub kind: UnknownKind,
}

/// The values that an [`Unknown`] can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UnknownKind {
    /// Part of a name, ID or region. It has no wildcard, quote or policy variable.
    Name,
    /// Anything, including `*`.
    Any,
}

impl Unknown {
    /// Returns an unknown part of a name.
    pub fn name(label: impl Into<String>) -> Self {
        Self { label: label.into(), kind: UnknownKind::Name }
    }

    /// Returns an unknown that can be anything.
    pub fn any(label: impl Into<String>) -> Self {
        Self { label: label.into(), kind: UnknownKind::Any }
    }
}

impl Value {
    /// Returns a field of an object, which is null if it is absent.
    ///
    /// Every field of an unknown value is that same unknown value.
    pub fn get(&self, name: &str) -> &Self {
        match self {
            Self::Object(fields) => fields.get(name).unwrap_or(&Self::Null),
            Self::Unknown(_) => self,
            _ => &Self::Null,
        }
    }

    /// Returns the items of a list. Null has none, and any other value is a single item, so an
    /// unknown list is never mistaken for an empty one.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::Null => &[],
            Self::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    /// Returns the fields of an object, or `None` for any other value, including an unknown one.
    pub fn as_object(&self) -> Option<&BTreeMap<String, Self>> {
        match self {
            Self::Object(fields) => Some(fields),
            _ => None,
        }
    }

    /// Returns a string, or an unknown value as a string. Returns `None` for the other types.
    pub fn text(&self) -> Option<Text> {
        match self {
            Self::String(text) => Some(text.clone()),
            Self::Unknown(unknown) => Some(unknown.clone().into()),
            _ => None,
        }
    }

    /// Returns a string that is completely known.
    pub fn known_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => text.known(),
            _ => None,
        }
    }

    /// Returns a Boolean that is known.
    pub fn known_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns `true` for a value that is known to be null.
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns `true` if the value is unknown as a whole.
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Returns `true` if no part of the value is unknown.
    pub fn is_known(&self) -> bool {
        self.unknowns().is_empty()
    }

    /// Returns `true` if some part of the value is an unknown that can be anything.
    pub fn is_arbitrary(&self) -> bool {
        self.unknowns().iter().any(|unknown| unknown.kind == UnknownKind::Any)
    }

    /// Returns the unknown values and segments at all depths.
    pub fn unknowns(&self) -> Vec<&Unknown> {
        let mut unknowns = Vec::new();
        for leaf in self.leaves() {
            match leaf {
                Self::Unknown(unknown) => unknowns.push(unknown),
                Self::String(text) => unknowns.extend(text.unknowns()),
                _ => {}
            }
        }
        unknowns
    }

    /// Returns the values at all depths that are neither lists nor objects.
    pub fn leaves(&self) -> Vec<&Self> {
        match self {
            Self::List(items) => items.iter().flat_map(Self::leaves).collect(),
            Self::Object(fields) => fields.values().flat_map(Self::leaves).collect(),
            _ => vec![self],
        }
    }

    /// Returns the value as JSON for the analysis. Each unknown value becomes a string, as in
    /// [`Text::render`].
    pub fn render(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Number(number) => number.clone().into(),
            Self::String(text) => text.render().into(),
            Self::List(items) => items.iter().map(Self::render).collect(),
            Self::Object(fields) => {
                fields.iter().map(|(name, field)| (name, field.render())).collect()
            }
            Self::Unknown(unknown) => Text::from(unknown.clone()).render().into(),
        }
    }
}

/// Converts JSON in which everything is known.
impl From<&serde_json::Value> for Value {
    fn from(json: &serde_json::Value) -> Self {
        match json {
            serde_json::Value::Null => Self::Null,
            serde_json::Value::Bool(value) => Self::Bool(*value),
            serde_json::Value::Number(number) => Self::Number(number.clone()),
            serde_json::Value::String(text) => text.as_str().into(),
            serde_json::Value::Array(items) => Self::List(items.iter().map(Self::from).collect()),
            serde_json::Value::Object(fields) => Self::Object(
                fields.iter().map(|(name, field)| (name.clone(), field.into())).collect(),
            ),
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl From<Text> for Value {
    fn from(text: Text) -> Self {
        Self::String(text)
    }
}

impl From<Unknown> for Value {
    fn from(unknown: Unknown) -> Self {
        Self::Unknown(unknown)
    }
}
