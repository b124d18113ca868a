//! The parsed and validated form of a policy document.

use std::sync::Arc;

use crate::{Operator, PolicyError, parse, print};

/// The kind of a policy, which determines its grammar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyKind {
    /// Attached to a user, group or role. No `Principal`.
    Identity,
    /// Attached to a resource. `Principal` is required.
    Resource,
    /// A role trust policy. `Principal` is required and `Resource` is prohibited.
    Trust,
    /// A permissions boundary.
    Boundary,
    /// A session policy, passed when creating a session.
    Session,
    /// A service control policy (SCP). No `Principal`. All other elements are valid with either
    /// effect, as in AWS since 2025.
    ServiceControl,
    /// A resource control policy (RCP). Only `Deny` with `"Principal": "*"` and explicit actions is
    /// valid, apart from AWS's default allow-all policy.
    ResourceControl,
}

impl PolicyKind {
    /// Returns `true` if statements of this kind have a `Principal` element.
    pub fn has_principals(self) -> bool {
        matches!(self, Self::Resource | Self::Trust | Self::ResourceControl)
    }
}

/// A byte range in the source text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// Inclusive start offset.
    pub start: usize,
    /// Exclusive end offset.
    pub end: usize,
}

/// The policy language version. Defaults to 2008-10-17, which has no policy variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Version {
    /// `2008-10-17`: `${...}` is literal text.
    #[default]
    V2008,
    /// `2012-10-17`: supports policy variables.
    V2012,
}

/// A statement's `Effect` element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StatementEffect {
    Allow,
    Deny,
}

/// `Action` or `NotAction`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionBlock {
    Action(Vec<Box<str>>),
    NotAction(Vec<Box<str>>),
}

impl ActionBlock {
    /// Returns the listed patterns, whether or not the element is negated.
    pub fn listed(&self) -> &[Box<str>] {
        match self {
            Self::Action(list) | Self::NotAction(list) => list,
        }
    }
}

/// `Resource` or `NotResource`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResourceBlock {
    Resource(Vec<Box<str>>),
    NotResource(Vec<Box<str>>),
    /// Omitted: the statement applies to the resource that the policy is attached to.
    None,
}

impl ResourceBlock {
    /// Returns the listed patterns, whether or not the element is negated.
    pub fn listed(&self) -> &[Box<str>] {
        match self {
            Self::Resource(list) | Self::NotResource(list) => list,
            Self::None => &[],
        }
    }
}

/// A principal type (`AWS`, `Service`, `Federated`, `CanonicalUser` or `*`) and its value.
pub type PrincipalPair = (Box<str>, Box<str>);

/// `Principal` or `NotPrincipal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrincipalBlock {
    Principal(Vec<PrincipalPair>),
    NotPrincipal(Vec<PrincipalPair>),
    /// Omitted: the statement applies to the identity that the policy is attached to.
    None,
}

impl PrincipalBlock {
    /// Returns the listed principals, whether or not the element is negated.
    pub fn listed(&self) -> &[PrincipalPair] {
        match self {
            Self::Principal(list) | Self::NotPrincipal(list) => list,
            Self::None => &[],
        }
    }
}

/// One condition: an operator, a key and its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionEntry {
    /// The operator with its qualifier and suffix.
    pub operator: Operator,
    /// The condition key as written.
    pub key: Box<str>,
    /// The values as written. Numbers and booleans are stored as text.
    pub values: Vec<Box<str>>,
}

/// A policy statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    pub sid: Option<Box<str>>,
    pub effect: StatementEffect,
    pub principals: PrincipalBlock,
    pub actions: ActionBlock,
    pub resources: ResourceBlock,
    /// The conditions, all of which must be true.
    pub conditions: Vec<ConditionEntry>,
    /// The statement's location in the source text.
    pub span: Span,
}

impl Statement {
    /// Formats the statement like [`PolicyDocument::to_json`], without leading indentation.
    pub fn to_json(&self) -> String {
        print::one_statement(self)
    }

    /// Compares two statements, ignoring their source locations.
    pub fn eq_ignoring_span(&self, other: &Self) -> bool {
        *self == Self { span: self.span, ..other.clone() }
    }
}

/// A parsed policy and its source text.
#[derive(Clone, Debug)]
pub struct PolicyDocument {
    pub(crate) source: Arc<str>,
    pub(crate) kind: PolicyKind,
    pub(crate) version: Version,
    pub(crate) id: Option<Box<str>>,
    pub(crate) statements: Vec<Statement>,
}

impl PolicyDocument {
    /// Parses and validates a policy of the given kind. Errors include the line, the column, and
    /// what was expected and found.
    ///
    /// This accepts more than AWS does. Use [`crate::aws::check`] to validate a policy in a
    /// request.
    pub fn parse(text: &str, kind: PolicyKind) -> Result<Self, PolicyError> {
        parse::document(text, kind)
    }

    /// Returns the source text.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns the kind that the policy was parsed as.
    pub fn kind(&self) -> PolicyKind {
        self.kind
    }

    /// Returns the policy language version.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Returns the `Id` element, if any.
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns the statements in document order.
    pub fn statements(&self) -> &[Statement] {
        &self.statements
    }

    /// Formats the policy as canonical JSON. Parsing the result yields an equivalent policy.
    pub fn to_json(&self) -> String {
        print::document(self)
    }

    /// Converts a byte offset to a one-based line and column. Columns count characters.
    pub fn position(&self, offset: usize) -> (usize, usize) {
        line_and_column(&self.source, offset)
    }

    /// Returns the number of non-whitespace characters, which count toward AWS's size quotas. For
    /// SCPs, whitespace counts too, so use the source length instead.
    pub fn counted_size(&self) -> usize {
        if self.source.is_ascii() {
            return self
                .source
                .bytes()
                .filter(|byte| !matches!(byte, b'\t'..=b'\r' | b' '))
                .count();
        }
        self.source.chars().filter(|c| !c.is_whitespace()).count()
    }
}

/// Converts a byte offset in `text` to a one-based line and column. Columns count characters.
pub fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let column = before.get(line_start..).unwrap_or_default().chars().count() + 1;
    (before.matches('\n').count() + 1, column)
}
