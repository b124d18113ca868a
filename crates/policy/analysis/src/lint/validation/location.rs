//! Converts byte ranges to the JSON paths and positions that AWS reports.

use tidegate_policy::{
    Span,
    internals::{
        json::{self, Json, Located},
        line_and_column,
    },
};

/// One step of a path through a JSON document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathElement {
    /// An item of an array.
    Index(usize),
    /// The key of an object's member. It ends the path.
    Key(String),
    /// The value of an object's member.
    Value(String),
}

/// A position between two characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The 1-based line.
    pub line: usize,
    /// The 0-based column, in characters.
    pub column: usize,
    /// The number of preceding characters.
    pub offset: usize,
}

/// A part of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// Empty for the whole policy, and if the policy is not valid JSON.
    pub path: Vec<PathElement>,
    /// Where the part starts.
    pub start: Position,
    /// Where the part ends, exclusively.
    pub end: Position,
}

/// Finds the locations of spans in one policy.
#[derive(Debug)]
pub struct Locator<'t> {
    text: &'t str,
    json: Option<json::Document<'t>>,
}

impl<'t> Locator<'t> {
    /// Creates a locator for `text`, which need not be valid JSON.
    pub fn new(text: &'t str) -> Self {
        Self { text, json: json::parse(text).ok() }
    }

    /// Returns the location of `span`. An empty span stands for the character that follows it.
    pub fn locate(&self, span: Span) -> Location {
        let next = self.text.get(span.start..).and_then(|rest| rest.chars().next());
        let end = span.end.max(span.start + next.map_or(0, char::len_utf8));
        let root = self.json.as_ref().and_then(json::Document::root);
        Location {
            path: root.map_or_default(|root| path(root, Span { start: span.start, end })),
            start: self.position(span.start),
            end: self.position(end),
        }
    }

    fn position(&self, byte: usize) -> Position {
        let (line, column) = line_and_column(self.text, byte);
        let offset = self.text.get(..byte).unwrap_or(self.text).chars().count();
        Position { line, column: column.saturating_sub(1), offset }
    }
}

/// Returns the path to the innermost key or value that contains `span`.
fn path(mut node: Located<'_, '_>, span: Span) -> Vec<PathElement> {
    let contains = |outer: Span| outer.start <= span.start && span.end <= outer.end;
    let mut path = Vec::new();
    loop {
        let is_object = matches!(node.value(), Json::Object);
        if is_object
            && let Some(member) = node.children().find(|member| contains(member.key_span()))
        {
            path.push(PathElement::Key(member.key().to_owned()));
            return path;
        }

        let mut children = node.children().enumerate();
        let Some((index, child)) = children.find(|(_, child)| contains(child.span())) else {
            return path;
        };
        path.push(if is_object {
            PathElement::Value(child.key().to_owned())
        } else {
            PathElement::Index(index)
        });
        node = child;
    }
}
