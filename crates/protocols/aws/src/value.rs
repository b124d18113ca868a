//! Typed values in requests and responses.

mod json;
mod schema;

use std::collections::BTreeMap;

use tidegate_base::UnixMillis;

use self::schema::Schema;

/// A value in a request or response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A string.
    Text(String),
    /// An integer.
    Integer(i64),
    /// A boolean.
    Boolean(bool),
    /// A timestamp.
    Time(UnixMillis),
    /// Binary data, base64-encoded on the wire.
    Blob(Vec<u8>),
    /// A list.
    List(Vec<Value>),
    /// A map, ordered by key.
    Map(BTreeMap<String, Value>),
    /// A structure.
    Structure(Fields),
}

impl Value {
    /// Returns the string, if the value is one.
    pub fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the integer, if the value is one that fits in a `u32`.
    pub fn as_unsigned(&self) -> Option<u32> {
        if let Self::Integer(number) = self { u32::try_from(*number).ok() } else { None }
    }
}

/// The members of a structure that are present.
///
/// With debug assertions, the structures in a request know their shapes in the service model. Their
/// accessors panic on a name that the shape lacks, so a misspelled member fails every test that
/// reaches it instead of reading as absent.
///
/// A structure can also hold *extensions*: values that AWS's shape lacks but Tidegate's gRPC
/// messages have. Only [`Self::extension`] returns them, so they never reach an AWS response, and
/// an AWS request cannot set them.
#[derive(Clone, Debug, Default)]
pub struct Fields {
    members: BTreeMap<String, Value>,
    extensions: Vec<(&'static str, Value)>,
    schema: Option<Schema>,
}

impl PartialEq for Fields {
    fn eq(&self, other: &Self) -> bool {
        self.members == other.members && self.extensions == other.extensions
    }
}

impl Eq for Fields {}

impl Fields {
    /// Creates an empty structure.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the member `name`.
    pub fn get(&self, name: &str) -> Option<&Value> {
        if let Some(schema) = self.schema {
            debug_assert!(schema.member(name).is_some(), "`{name}` is not a member of {schema:?}");
        }
        self.members.get(name)
    }

    /// Like [`Self::get`], for shared code that reads a member which only some of its operations
    /// have. The input of at least one operation of the service must have it.
    pub fn probe(&self, name: &str) -> Option<&Value> {
        if let Some(schema) = self.schema {
            debug_assert!(schema.service_has(name), "`{name}` is not a member of any input");
        }
        self.members.get(name)
    }

    /// Returns the members, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.members.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Returns a string member, if present.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_text()
    }

    /// Returns a string member that the service model requires. Validation has already rejected a
    /// request without it. With debug assertions, naming an optional member panics.
    pub fn required_text(&self, name: &str) -> String {
        if let Some(schema) = self.schema {
            debug_assert!(
                schema.member(name).is_some_and(|member| member.required),
                "`{name}` is not a required member of {schema:?}"
            );
        }
        self.text_or_empty(name)
    }

    /// Returns an optional string member, or an empty string if it is absent.
    pub fn text_or_empty(&self, name: &str) -> String {
        self.text(name).unwrap_or_default().to_owned()
    }

    /// Returns an integer member, if present.
    pub fn integer(&self, name: &str) -> Option<i64> {
        match self.get(name) {
            Some(Value::Integer(number)) => Some(*number),
            _ => None,
        }
    }

    /// Returns an integer member, if it is present and fits in a `u32`.
    pub fn unsigned(&self, name: &str) -> Option<u32> {
        self.get(name)?.as_unsigned()
    }

    /// Returns a boolean member, if present.
    pub fn boolean(&self, name: &str) -> Option<bool> {
        match self.get(name) {
            Some(Value::Boolean(flag)) => Some(*flag),
            _ => None,
        }
    }

    /// Returns the items of a list member, or an empty slice if it is absent.
    pub fn list(&self, name: &str) -> &[Value] {
        match self.get(name) {
            Some(Value::List(items)) => items,
            _ => &[],
        }
    }

    /// Returns the strings in a list member.
    pub fn texts(&self, name: &str) -> Vec<String> {
        self.list(name).iter().filter_map(Value::as_text).map(str::to_owned).collect()
    }

    /// Returns the structures in a list member.
    pub fn structures(&self, name: &str) -> impl Iterator<Item = &Self> {
        self.list(name)
            .iter()
            .filter_map(|v| if let Value::Structure(fields) = v { Some(fields) } else { None })
    }

    /// Adds a member.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.set(name, value);
        self
    }

    /// Adds a member if `value` is `Some`.
    #[must_use]
    pub fn with_some(mut self, name: &str, value: Option<impl Into<Value>>) -> Self {
        if let Some(value) = value {
            self.set(name, value);
        }
        self
    }

    /// Adds a string member unless it is empty.
    #[must_use]
    pub fn with_text(self, name: &str, text: &str) -> Self {
        self.with_some(name, (!text.is_empty()).then_some(text))
    }

    /// Sets a member.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.members.insert(name.to_owned(), value.into());
    }

    /// Adds an extension, which replaces any earlier one of the same name.
    #[must_use]
    pub fn with_extension(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.extensions.push((name, value.into()));
        self
    }

    /// Returns an extension.
    pub fn extension(&self, name: &str) -> Option<&Value> {
        self.extensions.iter().rfind(|(key, _)| *key == name).map(|(_, value)| value)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Self {
        Self::Integer(i64::from(number))
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Boolean(flag)
    }
}

impl From<UnixMillis> for Value {
    fn from(time: UnixMillis) -> Self {
        Self::Time(time)
    }
}

impl From<Fields> for Value {
    fn from(fields: Fields) -> Self {
        Self::Structure(fields)
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Blob(bytes)
    }
}

impl<T: Into<Self>> FromIterator<T> for Value {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::List(items.into_iter().map(Into::into).collect())
    }
}
