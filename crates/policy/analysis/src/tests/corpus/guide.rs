//! Checks that the policy testing guide's examples pass and that it documents every field.

use std::{fs, path::Path};

use crate::cases;

use super::load;

fn guide() -> String {
    fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/guides/policy-tests.md"),
    )
    .unwrap()
}

#[test]
fn guide_examples_pass() {
    let guide = guide();
    let mut ran = 0;
    for block in guide.split("```yaml file=").skip(1) {
        let (_, text) = block.split("```").next().unwrap().split_once('\n').unwrap();
        let report = cases::run("docs/guides/policy-tests.md", text, &load).unwrap();
        let failed: Vec<String> = report.failed().map(ToString::to_string).collect();
        assert!(failed.is_empty(), "{}", failed.join("\n"));
        ran += report.results.len();
    }
    assert!(ran >= 6, "only {ran} cases on the page");
}

/// Extracts the list of valid fields from the parser's unknown-field error.
fn fields(text: &str) -> Vec<String> {
    let error = cases::run("f", text, &load).unwrap_err().to_string();
    let (_, list) = error.split_once("expected one of ").unwrap();
    list.split(", ").map(|field| field.trim_matches('`').to_owned()).collect()
}

#[test]
fn guide_documents_every_field() {
    let guide = guide();
    for text in ["nothing: 1", "cases: [{nothing: 1}]", "principals: {a: {nothing: 1}}"] {
        let fields = fields(text);
        assert!(fields.len() > 5, "{fields:?}");
        for field in fields {
            assert!(
                guide.contains(&format!("`{field}`")),
                "docs/guides/policy-tests.md does not mention `{field}`"
            );
        }
    }
}
