//! Service models: a service's operations, their inputs and outputs, and the constraints on values.
//!
//! The models are parsed once from `data/`. Shapes refer to each other by index, so parsing a
//! request needs no lookups by shape name.

mod parse;

use std::{collections::BTreeMap, sync::LazyLock};

use crate::pattern::Pattern;

/// A service that uses the Query protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Service {
    /// Identity and Access Management.
    Iam,
    /// Security Token Service.
    Sts,
}

impl Service {
    /// All services.
    pub const ALL: [Self; 2] = [Self::Iam, Self::Sts];

    /// Returns the service name used in a signature's credential scope.
    pub fn scope(self) -> &'static str {
        match self {
            Self::Iam => "iam",
            Self::Sts => "sts",
        }
    }

    /// Returns the service's model.
    pub fn api(self) -> &'static Api {
        static IAM: LazyLock<Api> =
            LazyLock::new(|| Api::bundled(include_str!("../data/iam.json")));
        static STS: LazyLock<Api> =
            LazyLock::new(|| Api::bundled(include_str!("../data/sts.json")));
        match self {
            Self::Iam => &IAM,
            Self::Sts => &STS,
        }
    }
}

/// The parsed model of one service.
#[derive(Debug, Default)]
pub struct Api {
    /// The API version, such as `2010-05-08`.
    pub version: String,
    /// The XML namespace of responses.
    pub namespace: String,
    pub(crate) operations: BTreeMap<String, Operation>,
    pub(crate) shapes: Vec<Shape>,
}

/// An operation in a service model.
#[derive(Debug)]
pub struct Operation {
    /// The operation's name, such as `CreateUser`.
    pub name: String,
    pub(crate) method: String,
    /// The HTTP path, in which a segment such as `{id}` is a parameter.
    pub(crate) path: String,
    /// Index of the input shape, if any.
    pub(crate) input: Option<usize>,
    /// Index of the output shape, if any.
    pub(crate) output: Option<usize>,
    /// The errors that AWS documents for the operation.
    pub errors: Vec<DocumentedError>,
    /// True if AWS accepts the request without a signature.
    pub is_unsigned: bool,
}

/// An error listed in a service model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentedError {
    /// The error code, such as `NoSuchEntity`.
    pub code: String,
    /// HTTP status.
    pub status: u16,
    /// True for a client error.
    pub is_sender_fault: bool,
}

/// The type and constraints of a value.
#[derive(Debug)]
pub(crate) struct Shape {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// Minimum length of a string, list, map or blob, or minimum value of an integer.
    pub(crate) min: Option<i64>,
    /// Maximum length or value.
    pub(crate) max: Option<i64>,
    pub(crate) pattern: Option<Pattern>,
    /// The allowed values of a string enum; empty if any value is allowed.
    pub(crate) allowed: Vec<String>,
    /// True if values must never be echoed, even in errors.
    pub(crate) is_sensitive: bool,
}

impl Shape {
    /// Returns the members of a structure. Other shapes have none.
    pub(crate) fn members(&self) -> &[Member] {
        match &self.kind {
            Kind::Structure(members) => members.as_slice(),
            _ => &[],
        }
    }

    pub(crate) fn member(&self, name: &str) -> Option<&Member> {
        self.members().iter().find(|member| member.name == name)
    }
}

/// The type of a shape. The numbers are shape indices.
#[derive(Debug)]
pub(crate) enum Kind {
    Structure(Vec<Member>),
    List(usize),
    Map(usize, usize),
    Text,
    Integer,
    Boolean,
    Timestamp,
    Blob,
}

/// A member of a structure.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) shape: usize,
    pub(crate) required: bool,
    /// True if a REST request has the member in its query string instead of its body.
    pub(crate) is_in_query: bool,
}

impl Api {
    /// Parses a bundled service model. An invalid model yields no operations; a test checks that
    /// all are valid.
    pub(crate) fn bundled(text: &str) -> Self {
        parse::api(text).unwrap_or_default()
    }

    /// Looks up an operation by name.
    pub fn operation(&self, name: &str) -> Option<&Operation> {
        self.operations.get(name)
    }

    /// Returns all operations, ordered by name.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.operations.values()
    }

    /// Returns true if `path` leads from a structure through its members, skipping lists.
    pub(crate) fn has_member(&self, shape: usize, path: &[&str]) -> bool {
        let Some((name, rest)) = path.split_first() else { return true };
        match self.shape(shape).map(|shape| &shape.kind) {
            Some(Kind::List(item)) => self.has_member(*item, path),
            Some(Kind::Structure(members)) => {
                members.iter().any(|m| m.name == *name && self.has_member(m.shape, rest))
            }
            _ => false,
        }
    }

    /// Returns the members of an operation's input, which are none if it takes no input.
    pub(crate) fn input_members(&self, operation: &Operation) -> &[Member] {
        operation.input.and_then(|index| self.shape(index)).map_or_default(Shape::members)
    }

    pub(crate) fn shape(&self, index: usize) -> Option<&Shape> {
        self.shapes.get(index)
    }
}

#[cfg(test)]
mod tests;
