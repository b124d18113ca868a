//! Escaping of text for XML and HTML documents.
//!
//! XML 1.0 cannot represent most control characters, even as references, so they become U+FFFD. A
//! carriage return is always written as a reference, because parsers turn a literal one into a line
//! feed.

use std::borrow::Cow;

/// Returns whether XML 1.0 (section 2.2) can represent the character.
pub fn is_char(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..)
}

/// Escapes markup and quotes.
pub fn escape(text: &str) -> Cow<'_, str> {
    quick_xml::escape::escape(representable(text))
}

/// Escapes markup but not quotes. The result is valid only as the content of an element.
pub fn escape_content(text: &str) -> Cow<'_, str> {
    quick_xml::escape::partial_escape(representable(text))
}

/// Like [`escape`], but also escapes the tabs and line feeds that a parser would turn into spaces
/// in an attribute.
pub fn escape_attribute(text: &str) -> String {
    escape(text).replace('\t', "&#9;").replace('\n', "&#10;")
}

fn representable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_char) {
        text.into()
    } else {
        text.replace(|c| !is_char(c), "\u{fffd}").into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_markup_and_replaces_control_characters() {
        let text = "<&>\r\0\u{ffff}|\"'|\t\n";
        let markup = "&lt;&amp;&gt;&#13;\u{fffd}\u{fffd}";
        assert_eq!(escape_content(text), format!("{markup}|\"'|\t\n"));
        assert_eq!(escape(text), format!("{markup}|&quot;&apos;|\t\n"));
        assert_eq!(escape_attribute(text), format!("{markup}|&quot;&apos;|&#9;&#10;"));
    }
}
