//! Service model patterns: Java regular expressions that must match the entire value.

use core::fmt;
use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};

/// Size limit of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// A lazily compiled pattern.
pub(crate) struct Pattern {
    source: String,
    compiled: OnceLock<Option<Regex>>,
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pattern({})", self.source)
    }
}

/// The account alias pattern. It is the only one that uses lookahead (to forbid consecutive
/// hyphens), which the regex engine does not support.
const ALIAS: &str = "^[a-z0-9]([a-z0-9]|-(?!-)){1,61}[a-z0-9]$";

/// Translates a Java pattern to this engine's syntax. Java's `\w`, `\d` and `\s` are ASCII-only,
/// and the models write supplementary code points with five or more digits.
fn translate(source: &str) -> String {
    let text = source
        .replace("[\\w]", "[A-Za-z0-9_]")
        .replace("\\w", "A-Za-z0-9_")
        .replace("[\\d]", "[0-9]")
        .replace("\\d", "[0-9]")
        .replace("\\s", "[[:space:]]")
        .replace("\\S", "[[:^space:]]")
        .replace("\\u10000-\\u10FFFF", "\\u{10000}-\\u{10FFFF}");
    format!("\\A(?:{})\\z", text.replace("\\/", "/"))
}

impl Pattern {
    pub(crate) fn new(source: &str) -> Self {
        Self { source: source.to_owned(), compiled: OnceLock::new() }
    }

    /// Returns the pattern as AWS publishes it.
    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    fn compiled(&self) -> Option<&Regex> {
        let compile = || {
            RegexBuilder::new(&translate(&self.source)).size_limit(COMPILED_BYTES_MAX).build().ok()
        };
        self.compiled.get_or_init(compile).as_ref()
    }

    /// Returns true if all of `text` matches. A pattern that fails to compile matches nothing; a
    /// test compiles every pattern.
    pub(crate) fn is_match(&self, text: &str) -> bool {
        if self.source == ALIAS {
            return is_alias(text);
        }
        self.compiled().is_some_and(|r| r.is_match(text))
    }

    /// Returns true if the pattern compiles in the shipped binary. Test dependencies enable more
    /// Unicode tables, so this also rejects the syntax that could need one of them.
    #[cfg(test)]
    pub(crate) fn is_valid(&self) -> bool {
        let needs_table = Regex::new(r"\\[bBdDsSwW]|\\[pP]\{[^}]{3}|\(\?[a-z]*i").unwrap();
        self.source == ALIAS
            || (self.compiled().is_some() && !needs_table.is_match(&translate(&self.source)))
    }
}

fn is_alias(text: &str) -> bool {
    let is_alphanumeric = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    (3..=63).contains(&text.len())
        && text.bytes().all(|b| is_alphanumeric(b) || b == b'-')
        && text.bytes().next().is_some_and(is_alphanumeric)
        && text.bytes().next_back().is_some_and(is_alphanumeric)
        && !text.contains("--")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_values_in_ascii() {
        let check = |pattern: &str, good: &[&str], bad: &[&str]| {
            let pattern = Pattern::new(pattern);
            for text in good {
                assert!(pattern.is_match(text), "{pattern:?} should match {text}");
            }
            for text in bad {
                assert!(!pattern.is_match(text), "{pattern:?} should not match {text:?}");
            }
        };
        check(r"[\w+=,.@-]+", &["ada", "a.b@c-d_1"], &["", "a b", "ä", "a\n", "٣"]);
        check(r"[\w]+", &["AKIA1"], &["a-b"]);
        check(r"\d{12}", &["123456789012"], &["12345678901", "1234567890123", "a23456789012"]);
        check(r"(\u002F)|(\u002F[\u0021-\u007E]+\u002F)", &["/", "/a/b/"], &["", "a", "/a", "/ /"]);
        check(r"[\s\S]*", &["", "a\n ä"], &[]);
        check(r"[^\s@]+", &["ada", "a\u{a0}b"], &["a b", "a\tb", "a@b"]);
        check(ALIAS, &["abc", "a-b", "a1-2b"], &["ab", "-ab", "ab-", "a--b", "Abc"]);
        check(r"[\p{L}\p{Z}\p{N}_.:/=+\-@]*", &["", "Größe 1", "a:b"], &["a\u{7}", "{}"]);
        check(r"[\u0009\u000A\u000D\u0020-\u00FF]+", &["{ }\n", "ÿ"], &["Ā", "\u{1}"]);
    }
}
