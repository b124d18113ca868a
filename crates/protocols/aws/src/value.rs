//! Typed values in requests and responses.

mod json;

use std::collections::BTreeMap;

use tidegate_base::UnixMillis;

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

/// The members of a structure that are present.
///
/// A structure can also hold *extensions*: values that AWS's shape lacks but Tidegate's gRPC
/// messages have. Only [`Self::extension`] returns them, so they never reach an AWS response, and
/// an AWS request cannot set them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    members: BTreeMap<String, Value>,
    extensions: Vec<(&'static str, Value)>,
}

impl Fields {
    /// Creates an empty structure.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the member `name`.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.members.get(name)
    }

    /// Returns the members, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.members.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Returns a string member, if present.
    pub fn text(&self, name: &str) -> Option<&str> {
        match self.get(name) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns a string member, or an empty string if it is absent.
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
        let text = |v: &Value| if let Value::Text(t) = v { Some(t.clone()) } else { None };
        self.list(name).iter().filter_map(text).collect()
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
