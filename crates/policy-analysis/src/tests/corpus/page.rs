//! The page on tests of policies: its examples run, and it names every field that there is.

use std::{fs, path::Path};

use crate::cases;

use super::load;

fn page() -> String {
    fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides/policy-tests.md"),
    )
    .unwrap()
}

#[test]
fn the_examples_of_the_page_pass() {
    let page = page();
    let mut ran = 0;
    for block in page.split("```yaml file=").skip(1) {
        let (_, text) = block.split("```").next().unwrap().split_once('\n').unwrap();
        let report = cases::run("docs/guides/policy-tests.md", text, &load).unwrap();
        let failed: Vec<String> = report.failed().map(ToString::to_string).collect();
        assert!(failed.is_empty(), "{}", failed.join("\n"));
        ran += report.results.len();
    }
    assert!(ran >= 6, "only {ran} cases on the page");
}

/// The reader's own list of fields, from its error about one that there is not.
fn fields(text: &str) -> Vec<String> {
    let error = cases::run("f", text, &load).unwrap_err().to_string();
    let (_, list) = error.split_once("expected one of ").unwrap();
    list.split(", ").map(|field| field.trim_matches('`').to_owned()).collect()
}

#[test]
fn the_page_names_every_field() {
    let page = page();
    for text in ["nothing: 1", "cases: [{nothing: 1}]", "principals: {a: {nothing: 1}}"] {
        let fields = fields(text);
        assert!(fields.len() > 5, "{fields:?}");
        for field in fields {
            assert!(
                page.contains(&format!("`{field}`")),
                "docs/guides/policy-tests.md has no `{field}`"
            );
        }
    }
}
