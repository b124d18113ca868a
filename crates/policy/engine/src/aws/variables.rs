//! Validates policy variable syntax.

use crate::{
    LintCode,
    json::Located,
    parse::{SyntaxError, invalid_value},
};

/// Rejects a string that contains a malformed variable.
pub(super) fn check(text: &str, node: Located<'_, '_>) -> Result<(), SyntaxError> {
    if are_well_formed(text) {
        return Ok(());
    }
    let expected = "variables as `${key}` or `${key, 'default'}`";
    invalid_value(LintCode::MissingBraceInVariable, node, expected, text)
}

/// Returns `true` if every `${` starts a well-formed variable.
pub(super) fn are_well_formed(text: &str) -> bool {
    // Most strings have no variable, and searching for one byte is faster than for two.
    if !text.contains('$') {
        return true;
    }
    let mut rest = text;
    while let Some((_, tail)) = rest.split_once("${") {
        let Some(after) = after_variable(tail) else { return false };
        rest = after;
    }
    true
}

/// Returns `true` for the characters that AWS trims around names.
fn is_blank(c: char) -> bool {
    c <= ' '
}

/// Returns the text after a variable. `text` starts just after the `${`.
fn after_variable(text: &str) -> Option<&str> {
    let (name, rest) = text.split_at_checked(text.find(['}', ',', '\''])?)?;
    if name.trim_matches(is_blank).is_empty() {
        return None;
    }
    if let Some(after) = rest.strip_prefix('}') {
        return Some(after);
    }
    let default = rest.strip_prefix(',')?.trim_start_matches(is_blank).strip_prefix('\'')?;
    after_quote(default)?.trim_start_matches(is_blank).strip_prefix('}')
}

/// Returns the text after the closing quote of a default value. A doubled quote is an escape.
fn after_quote(text: &str) -> Option<&str> {
    let mut rest = text;
    loop {
        let (_, tail) = rest.split_once('\'')?;
        match tail.strip_prefix('\'') {
            Some(more) => rest = more,
            None => return Some(tail),
        }
    }
}
