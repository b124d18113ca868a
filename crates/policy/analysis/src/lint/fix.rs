//! Suggested fixes, expressed as text edits.

use super::view::member;
use tidegate_policy::{Span, internals::json::Located};

/// A single edit to a policy's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fix {
    /// The byte range to replace.
    pub span: Span,
    pub replacement: Box<str>,
}

impl Fix {
    /// Returns `text` with the edit applied, or unchanged if the span is out of range.
    pub fn apply(&self, text: &str) -> String {
        match (text.get(..self.span.start), text.get(self.span.end..)) {
            (Some(before), Some(after)) => format!("{before}{}{after}", self.replacement),
            _ => text.to_owned(),
        }
    }

    /// Replaces `span` with a quoted JSON string.
    pub(super) fn replace_string(span: Span, text: &str) -> Self {
        let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
        Self { span, replacement: format!("\"{escaped}\"").into() }
    }

    /// Removes a list item with its trailing comma, or its leading comma if it is last. Returns
    /// `None` for the only item.
    pub(super) fn remove_item(items: &[Span], index: usize) -> Option<Self> {
        let item = items.get(index)?;
        let before = index.checked_sub(1).and_then(|index| items.get(index));
        let span = match (items.get(index + 1), before) {
            (Some(next), _) => Span { start: item.start, end: next.start },
            (None, Some(before)) => Span { start: before.end, end: item.end },
            (None, None) => return None,
        };
        Some(Self { span, replacement: "".into() })
    }
}

/// Returns the span to report and a fix that sets the latest `Version`. An inserted member follows
/// the existing indentation.
pub(super) fn version_fix(text: &str, root: Located<'_, '_>) -> (Span, Option<Fix>) {
    const LATEST: &str = "2012-10-17";
    if let Some(version) = member(root, "Version") {
        return (version.span(), Some(Fix::replace_string(version.span(), LATEST)));
    }
    let start = root.span().start + 1;
    let first = root.children().next().map_or(start, |member| member.key_span().start);
    let indent = text.get(start..first).unwrap_or_default();
    let separator = if indent.is_empty() { " " } else { "" };
    let replacement = format!("{indent}\"Version\": \"{LATEST}\",{separator}").into();
    (root.span(), Some(Fix { span: Span { start, end: start }, replacement }))
}
