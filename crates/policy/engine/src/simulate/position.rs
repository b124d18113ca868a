//! Statement positions as reported by AWS's simulator.

use super::Position;
use crate::document::{Span, line_and_column};

/// Returns a statement's start and end. AWS starts a list item right after the previous token, and
/// a lone statement after its opening brace.
pub(super) fn statement_range(text: &str, span: Span) -> (Position, Position) {
    let before = text.get(..span.start).unwrap_or_default().trim_end();
    let start = match before.as_bytes().last() {
        Some(b'[') => before.len(),
        Some(b',') => before.trim_end_matches(',').trim_end().len(),
        _ => span.start + 1,
    };
    (position_at(text, start), position_at(text, span.end))
}

fn position_at(text: &str, offset: usize) -> Position {
    let (line, column) = line_and_column(text, offset);
    Position { line, column }
}
