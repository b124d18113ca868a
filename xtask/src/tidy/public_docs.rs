//! Checks that public items are documented.

use super::{Source, rust_sources};

/// Requires a doc comment on public types, traits, functions and constants.
///
/// This replaces the `missing_docs` lint, which also demands one on every field and variant, where
/// it would often only repeat the name.
pub(super) fn undocumented_items(sources: &[Source]) -> Vec<String> {
    const KEYWORDS: [&str; 8] =
        ["async", "const", "enum", "fn", "static", "struct", "trait", "type"];
    let mut violations = Vec::new();
    let is_library = |source: &&Source| {
        ["crates", "tests/golden", "tests/sim"].iter().any(|dir| source.path.starts_with(dir))
    };
    for source in rust_sources(sources).filter(is_library) {
        let mut is_documented = false;
        let mut in_attribute = false;
        for (number, line) in (1..).zip(source.text.lines().map(str::trim)) {
            if in_attribute || line.starts_with("#[") {
                in_attribute = !line.ends_with(']');
                is_documented |= line.starts_with("#[doc");
                continue;
            }
            let keyword = line.strip_prefix("pub ").and_then(|rest| rest.split(' ').next());
            // A macro definition gets its docs from the invocation.
            if keyword.is_some_and(|k| KEYWORDS.contains(&k))
                && !is_documented
                && !line.contains('$')
            {
                let path = source.path.display();
                violations.push(format!("{path}:{number}: add a doc comment to this public item"));
            }
            is_documented = line.starts_with("///") || is_documented && line.starts_with("//");
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_undocumented_public_items() {
        for (text, expected) in [
            ("pub fn f() {}", 1),
            ("/// Docs.\nfn f() {}\n#[derive(Debug)]\npub struct S;", 1),
            ("/// Docs.\n#[derive(\nDebug,\n)]\npub struct S {\npub field: u8,\n}", 0),
            ("pub(crate) fn f() {}", 0),
        ] {
            let source = Source { path: "crates/a.rs".into(), text: text.into() };
            assert_eq!(undocumented_items(&[source]).len(), expected, "{text}");
        }
    }
}
