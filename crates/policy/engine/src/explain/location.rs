//! Locates statement elements in a policy's source text.

use crate::{
    CompiledPolicy, PolicyDocument, Statement, Version,
    document::{Span, line_and_column},
    json::{self, Located},
};

/// A range in a policy's text, as one-based line and column pairs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceRange {
    /// Position of the first character.
    pub start: (usize, usize),
    /// Position just after the last character.
    pub end: (usize, usize),
}

/// A reparsed policy. Compiled policies omit source values and locations, so that only explanations
/// pay for them.
pub(crate) struct ReparsedPolicy<'a> {
    text: &'a str,
    document: Option<PolicyDocument>,
    json: Option<json::Document<'a>>,
}

impl<'a> ReparsedPolicy<'a> {
    pub(crate) fn new(policy: &'a CompiledPolicy) -> Self {
        let text = policy.text();
        Self { text, document: policy.document(), json: json::parse(text).ok() }
    }

    /// Returns the steps that parsing or compiling `policy` takes.
    pub(crate) fn cost(policy: &CompiledPolicy) -> usize {
        64 * policy.text().len()
    }

    pub(crate) fn version(&self) -> Version {
        self.document.as_ref().map_or_default(PolicyDocument::version)
    }

    /// Returns the statement at `index` as written.
    pub(crate) fn statement(&self, index: usize) -> Option<&Statement> {
        self.document.as_ref()?.statements().get(index)
    }

    /// Returns the location of an element's key and value. Also finds the `Not` form of `name`.
    pub(crate) fn element(&self, index: usize, name: &str) -> SourceRange {
        let found = self.member(index, name);
        self.node_range(found.or_else(|| self.statement_node(index)))
    }

    /// Returns the location of a condition's key and values. Conditions are numbered across
    /// operators.
    pub(crate) fn condition(&self, index: usize, number: usize) -> SourceRange {
        let block = self.member(index, "Condition");
        let keys = block.and_then(|b| b.children().flat_map(Located::children).nth(number));
        self.node_range(keys.or(block))
    }

    fn statement_node(&self, index: usize) -> Option<Located<'_, 'a>> {
        let mut members = self.json.as_ref()?.root()?.children();
        members.find(|member| member.key() == "Statement")?.one_or_many().nth(index)
    }

    fn member(&self, index: usize, name: &str) -> Option<Located<'_, 'a>> {
        let is_match = |key: &str| key == name || key.strip_prefix("Not") == Some(name);
        self.statement_node(index)?.children().find(|member| is_match(member.key()))
    }

    fn node_range(&self, node: Option<Located<'_, 'a>>) -> SourceRange {
        let Some(node) = node else { return SourceRange::default() };
        // Array items have no key.
        let start = if node.key().is_empty() { node.span().start } else { node.key_span().start };
        self.span_range(Span { start, end: node.span().end })
    }

    fn span_range(&self, span: Span) -> SourceRange {
        let locate = |offset| line_and_column(self.text, offset);
        SourceRange { start: locate(span.start), end: locate(span.end) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PolicyKind, PolicySource};

    #[test]
    fn locates_elements_and_conditions() {
        let text = r#"{
  "Statement": [
    {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
    {"Effect": "Deny", "NotAction": "s3:*", "Resource": "*",
     "Condition": {"Bool": {"a:b": "true", "a:c": true},
                   "StringLike": {"a:d": ["x",
                                          "y"]}}}
  ]
}"#;
        let document = PolicyDocument::parse(text, PolicyKind::Identity).unwrap();
        let policy = CompiledPolicy::compile(PolicySource::Session(0), &document);
        let parsed = ReparsedPolicy::new(&policy);
        assert_eq!(parsed.element(0, "Resource"), SourceRange { start: (3, 43), end: (3, 58) });
        assert_eq!(parsed.element(1, "Action").start, (4, 24));
        assert_eq!(parsed.condition(1, 1).start, (5, 44));
        assert_eq!(parsed.condition(1, 2), SourceRange { start: (6, 35), end: (7, 47) });
        // An omitted element resolves to its statement; an unknown statement to the default.
        assert_eq!(parsed.element(0, "Principal").start, (3, 5));
        assert_eq!(parsed.element(2, "Action"), SourceRange::default());
        assert!(parsed.statement(2).is_none());
    }
}
