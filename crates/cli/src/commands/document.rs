//! Pretty-printing of policy documents that preserves key order.

/// Indents single-line JSON. Multi-line text and invalid JSON are returned unchanged.
pub(crate) fn pretty_print(text: &str) -> String {
    let is_json = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    if !is_json || text.contains('\n') {
        return text.to_owned();
    }
    let (mut out, mut depth, mut in_string, mut escaped) = (String::new(), 0_usize, false, false);
    for c in text.chars() {
        if in_string {
            out.push(c);
            in_string = escaped || c != '"';
            escaped = c == '\\' && !escaped;
            continue;
        }
        if c.is_whitespace() {
            continue;
        }
        let closes = matches!(c, '}' | ']');
        let empty = out.ends_with(['{', '[']);
        if closes {
            depth = depth.saturating_sub(1);
        }
        if empty != closes {
            new_line(&mut out, depth);
        }
        out.push(c);
        in_string = c == '"';
        match c {
            '{' | '[' => depth += 1,
            ',' => new_line(&mut out, depth),
            ':' => out.push(' '),
            _ => {}
        }
    }
    out
}

fn new_line(out: &mut String, depth: usize) {
    out.push('\n');
    out.push_str(&"  ".repeat(depth));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preserves_key_order_and_strings() {
        let compact = r#"{ "b":[ "x, \"y\\: {z}", 1], "a":{} ,"c":[ ], "d":[[1],{"e":null}]}"#;
        let lines = pretty_print(compact);
        let expected = r#"{
  "b": [
    "x, \"y\\: {z}",
    1
  ],
  "a": {},
  "c": [],
  "d": [
    [
      1
    ],
    {
      "e": null
    }
  ]
}"#;
        assert_eq!(lines, expected);
        assert_eq!(pretty_print(&lines), lines, "multi-line input is unchanged");
        let parse = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
        assert_eq!(parse(&lines), parse(compact), "only whitespace changes");
    }

    #[test]
    fn leaves_invalid_json_unchanged() {
        assert_eq!(pretty_print("{\"a\": }"), "{\"a\": }");
    }
}
