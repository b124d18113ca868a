//! Renders policy documents and audit records as colored JSON, with highlighted lines.

use askama::Template;
use similar::{Algorithm, DiffTag};

use crate::html::Html;

/// Limit on the product of the line counts of two texts to diff.
const MAX_DIFF_CELLS: usize = 1 << 20;

#[derive(Template)]
#[template(path = "parts/code.html")]
struct CodeListing {
    lines: Vec<(Html, bool)>,
}

#[derive(Template)]
#[template(path = "parts/json.html")]
struct ColoredJson<'a> {
    tokens: Vec<(&'static str, &'a str)>,
}

/// Renders JSON with colors. It accepts any text, such as one line of a document.
pub(crate) fn colored(json: &str) -> Html {
    Html::render(&ColoredJson { tokens: tokenize(json) })
}

/// Splits text into tokens, each with its CSS class. Punctuation and white space have none.
fn tokenize(mut text: &str) -> Vec<(&'static str, &str)> {
    let is_plain = |c: char| c.is_ascii_whitespace() || "{}[]:,".contains(c);
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let (class, end) = if first == '"' {
            let mut chars = text.chars();
            chars.next();
            copy_string(&mut chars, &mut String::new());
            let is_key = chars.as_str().trim_ascii_start().starts_with(':');
            (if is_key { "key" } else { "string" }, Some(text.len() - chars.as_str().len()))
        } else if is_plain(first) {
            ("", text.find(|c| !is_plain(c)))
        } else {
            ("literal", text.find(|c| is_plain(c) || c == '"'))
        };
        let (token, rest) = text.split_at(end.unwrap_or(text.len()));
        tokens.push((class, token));
        text = rest;
    }
    tokens
}

/// Renders `text` with line numbers. `is_marked` receives one-based line numbers.
pub(crate) fn listing(text: &str, is_marked: impl Fn(usize) -> bool) -> Html {
    let lines = text.lines().map(colored).zip((1..).map(is_marked));
    Html::render(&CodeListing { lines: lines.collect() })
}

/// Indents single-line JSON. Multi-line JSON keeps its author's formatting.
pub(crate) fn indent_if_minified(json: &str) -> String {
    if json.trim().contains('\n') { json.to_owned() } else { indent_json(json) }
}

/// Indents JSON. Changes only whitespace outside of strings, so member order is preserved.
pub(crate) fn indent_json(json: &str) -> String {
    let (mut text, mut depth) = (String::new(), 0_usize);
    let new_line = |depth| format!("\n{}", "  ".repeat(depth));
    let mut chars = json.chars();
    while let Some(c) = chars.next() {
        // An empty object or array stays on one line.
        if matches!(c, '{' | '[') && chars.as_str().trim_ascii_start().starts_with(['}', ']']) {
            text.push(c);
            text.extend(chars.find(|c| !c.is_ascii_whitespace()));
            continue;
        }
        if matches!(c, '}' | ']') {
            depth = depth.saturating_sub(1);
            text += &new_line(depth);
        }
        if !c.is_ascii_whitespace() {
            text.push(c);
        }
        match c {
            '"' => copy_string(&mut chars, &mut text),
            '{' | '[' => {
                depth += 1;
                text += &new_line(depth);
            }
            ',' => text += &new_line(depth),
            ':' => text.push(' '),
            _ => {}
        }
    }
    text
}

fn copy_string(chars: &mut core::str::Chars<'_>, text: &mut String) {
    while let Some(c) = chars.next() {
        text.push(c);
        match c {
            '\\' => text.extend(chars.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// Returns the numbers of the lines found only in `left` and only in `right`, or `None` if the
/// texts are too long to diff.
pub(crate) fn diff_lines(left: &str, right: &str) -> Option<[Vec<usize>; 2]> {
    let [left, right] = [left, right]
        .map(|text| text.lines().map(|line| line.trim().trim_end_matches(',')).collect::<Vec<_>>());
    if left.len() * right.len() > MAX_DIFF_CELLS {
        return None;
    }
    let (mut removed, mut added) = (Vec::new(), Vec::new());
    for op in similar::capture_diff_slices(Algorithm::Myers, &left, &right) {
        if op.tag() != DiffTag::Equal {
            removed.extend(op.old_range().map(|index| index + 1));
            added.extend(op.new_range().map(|index| index + 1));
        }
    }
    Some([removed, added])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indent_preserves_order_and_strings() {
        assert_eq!(
            indent_json(r#"{"b":"\", {","a": [1.0,{ }]}"#),
            "{\n  \"b\": \"\\\", {\",\n  \"a\": [\n    1.0,\n    {}\n  ]\n}"
        );
    }

    #[test]
    fn tokens_cover_any_text() {
        let tokens = tokenize(r#"{"a\":" : ["é", 1], "open\"#);
        let classes: Vec<_> = tokens.iter().map(|(class, _)| *class).collect();
        assert_eq!(classes, ["", "key", "", "string", "", "literal", "", "string"]);
        assert_eq!(tokens[1].1, r#""a\":""#);
        assert_eq!(colored("1 ").to_string(), r#"<span class="literal">1</span> "#);
    }

    #[test]
    fn diff_reports_only_changed_lines() {
        assert_eq!(diff_lines("a\nb\nc", "a\nc,\nd"), Some([vec![2], vec![3]]));
        assert_eq!(diff_lines("a", ""), Some([vec![1], vec![]]));
        assert_eq!(diff_lines("", "a"), Some([vec![], vec![1]]));
    }
}
