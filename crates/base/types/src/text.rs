//! Escapes untrusted text, so that a terminal or a log shows it instead of interpreting it.
//!
//! A character is escaped as in JSON (`\u001b`). Escaping serialized JSON therefore leaves it valid
//! and does not change its value. Escaping text a second time has no effect.
//!
//! This module also trims credentials that come from files.

use core::fmt::Write as _;
use std::borrow::Cow;

/// Returns true if `c` can control a terminal, break a line, reorder the text around it, or is
/// invisible. Zero-width joiners are not included, because several scripts need them.
///
/// The digest of an access review depends on this set.
pub fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61c}'
                | '\u{200b}'
                | '\u{200e}'
                | '\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
        )
}

/// Escapes every [unprintable](is_unprintable) character. The result is a single line.
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_except(text, |_| false)
}

/// Like [`escape`], but keeps tabs and line endings (LF or CRLF).
pub fn escape_multiline(text: &str) -> Cow<'_, str> {
    escape_except(text, |rest| rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n"))
}

/// Escapes the unprintable characters, unless `is_kept` accepts the text that starts with one.
fn escape_except(text: &str, is_kept: fn(&str) -> bool) -> Cow<'_, str> {
    let is_escaped =
        |(at, c): (usize, char)| is_unprintable(c) && !text.get(at..).is_some_and(is_kept);
    if !text.char_indices().any(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            _ if !is_escaped((at, c)) => escaped.push(c),
            '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            _ => {
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            }
        }
    }
    Cow::Owned(escaped)
}

/// Removes what shells and editors put around a token, secret or key in a file: a byte order mark,
/// and whitespace such as the final line ending.
pub fn trim_credential(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_only_the_ends_of_a_credential() {
        for text in ["a b", "a b\n", "a b\r\n", " a b \t\n\n", "\u{feff}a b \r\n"] {
            assert_eq!(trim_credential(text), "a b", "{text:?}");
        }
    }

    #[test]
    fn escapes_controls_and_bidirectional_overrides() {
        let text = "é\u{1b}[2J\u{9b}\u{202e}\r\t\r\n";
        assert_eq!(escape(text), r"é\u001b[2J\u009b\u202e\r\t\r\n");
        assert_eq!(escape_multiline(text), "é\\u001b[2J\\u009b\\u202e\\r\t\r\n");
        assert_eq!(escape(&escape(text)), escape(text));
    }
}
