//! Shows the text of a policy or a record, with some lines marked.

use askama::Template;

use crate::html::Html;

/// Two versions are compared line by line up to so many pairs of lines.
const LINE_PAIRS_MAX: usize = 1 << 20;

#[derive(Template)]
#[template(path = "parts/code.html")]
struct Code<'a> {
    lines: Vec<(&'a str, bool)>,
}

/// Draws a text. `is_marked` takes the number of a line, from 1.
pub(crate) fn listing(text: &str, is_marked: impl Fn(usize) -> bool) -> Html {
    Html::of(&Code { lines: text.lines().zip((1..).map(is_marked)).collect() })
}

/// Indents JSON that a program has written on one line. A person's own layout stays.
pub(crate) fn readable(json: &str) -> String {
    if json.trim().contains('\n') { json.to_owned() } else { indented(json) }
}

/// Indents JSON. Only white space outside of strings changes, so members keep their order.
pub(crate) fn indented(json: &str) -> String {
    let (mut text, mut depth) = (String::new(), 0_usize);
    let new_line = |depth| format!("\n{}", "  ".repeat(depth));
    let mut letters = json.chars();
    while let Some(letter) = letters.next() {
        if matches!(letter, '}' | ']') {
            depth = depth.saturating_sub(1);
            text += &new_line(depth);
        }
        if !letter.is_ascii_whitespace() {
            text.push(letter);
        }
        match letter {
            '"' => copy_string(&mut letters, &mut text),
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

fn copy_string(letters: &mut core::str::Chars<'_>, text: &mut String) {
    while let Some(letter) = letters.next() {
        text.push(letter);
        match letter {
            '\\' => text.extend(letters.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// The numbers of the lines that only the left text has, and those that only the right one has.
/// `None`: the texts are too long.
pub(crate) fn differing(left: &str, right: &str) -> Option<[Vec<usize>; 2]> {
    let [left, right] = [left, right]
        .map(|text| text.lines().map(|line| line.trim().trim_end_matches(',')).collect::<Vec<_>>());
    if left.len() * right.len() > LINE_PAIRS_MAX {
        return None;
    }
    // The lengths of the longest common subsequences of all prefixes, row by row.
    let mut table = Vec::with_capacity(left.len() * right.len());
    let common = |table: &[u32], l: usize, r: usize| match (l, r) {
        (0, _) | (_, 0) => 0,
        _ => table.get((l - 1) * right.len() + r - 1).copied().unwrap_or(0),
    };
    for (l, a) in left.iter().enumerate() {
        for (r, b) in right.iter().enumerate() {
            let skipping = common(&table, l, r + 1).max(common(&table, l + 1, r));
            table.push(if a == b { common(&table, l, r) + 1 } else { skipping });
        }
    }
    let (mut l, mut r, mut removed, mut added) = (left.len(), right.len(), Vec::new(), Vec::new());
    while l + r > 0 {
        if r > 0 && common(&table, l, r - 1) == common(&table, l, r) {
            added.push(r);
            r -= 1;
        } else if common(&table, l - 1, r) == common(&table, l, r) {
            removed.push(l);
            l -= 1;
        } else {
            (l, r) = (l - 1, r - 1);
        }
    }
    Some([removed, added])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_keeps_order_and_strings() {
        assert_eq!(
            indented(r#"{"b":"\", {","a": [1]}"#),
            "{\n  \"b\": \"\\\", {\",\n  \"a\": [\n    1\n  ]\n}"
        );
    }

    #[test]
    fn only_changed_lines_differ() {
        assert_eq!(differing("a\nb\nc", "a\nc,\nd"), Some([vec![2], vec![3]]));
        assert_eq!(differing("a", ""), Some([vec![1], vec![]]));
        assert_eq!(differing("", "a"), Some([vec![], vec![1]]));
    }
}
