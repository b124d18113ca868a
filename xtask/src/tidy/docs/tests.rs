//! Tests of the link and table of contents checks.

use super::*;

fn page(path: &str, text: &str) -> Source {
    Source { path: path.into(), text: text.into() }
}

#[test]
fn reports_broken_links() {
    let root = tempfile::tempdir().unwrap();
    let cases = [
        ("[x](../b.md#the-dev-command)", None),
        ("[x](#intro)", None),
        ("[x](https://example.org/a.md)", None),
        ("```\n[x](missing.md)\n```", None),
        ("[x](missing.md)", Some("missing file")),
        ("[x](../../../README.md)", Some("missing file")),
        ("[x](#missing)", Some("missing heading")),
        ("[x](../b.md#comment)", Some("missing heading")),
        ("[x](../../README.md)", Some("outside the book")),
    ];
    for (text, expected) in cases {
        let tree = [
            page("README.md", "[x](docs/b.md)"),
            page("docs/b.md", "## The `dev` command\n```sh\n# comment\n```"),
            page("docs/guides/a.md", &format!("# Intro\n{text}")),
        ];
        let violations = links(root.path(), &tree);
        assert_eq!(violations.len(), usize::from(expected.is_some()), "{text}: {violations:?}");
        assert!(violations.concat().contains(expected.unwrap_or_default()), "{violations:?}");
    }
}

#[test]
fn reports_pages_missing_from_summary() {
    let tree = [
        page("docs/SUMMARY.md", "- [a](a.md)\n- [c](adr/c.md)"),
        page("docs/a.md", ""),
        page("docs/b.md", ""),
        page("docs/adr/c.md", ""),
        page("deploy/README.md", ""),
    ];
    assert_eq!(summary(&tree), ["docs/SUMMARY.md: `b.md` is not listed"]);
}
