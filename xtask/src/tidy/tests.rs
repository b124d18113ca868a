//! Checks that the repository is tidy and that each check detects its violation.

use super::*;

fn source(path: &str, text: &str) -> Source {
    Source { path: path.into(), text: text.into() }
}

#[test]
fn repository_is_tidy() {
    let found = violations(&crate::root()).unwrap();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn reports_missing_header_and_long_file() {
    let long = format!("//! Long.\n{}", "\n".repeat(LINES_MAX));
    let tree =
        [source("crates/a/src/lib.rs", "fn main() {}"), source("crates/a/src/long.rs", &long)];
    let found = file_headers_and_length(&tree);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("first line") && found[1].contains("split"), "{found:?}");
}

#[test]
fn reports_slow_tests_that_no_step_runs() {
    let text = "#[ignore = \"soak test\"]";
    let tree = ["crates/tidegate/tests/cluster/a.rs", "crates/iam/model/src/a.rs"];
    let found = unselected_tests(&tree.map(|path| source(path, text)));
    assert_eq!(
        found,
        ["crates/iam/model/src/a.rs: no step in xtask/src/tiers.rs runs this soak test"]
    );
}

#[test]
fn reports_leftover_markers() {
    let tree = [source("a.rs", concat!("//! A.\n// TO", "DO: later"))];
    assert_eq!(leftover_markers(&tree), [concat!("a.rs:2: leftover `TO", "DO`")]);
}

#[test]
fn task_locals_are_reported() {
    let name = concat!("task", "_local");
    let text = format!("// No {name}! here.\ntokio::{name}! {{}}\nuse tokio::{name} as hidden;");
    let found = task_locals(&[source("a.rs", &text)]);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].starts_with("a.rs:2:") && found[1].starts_with("a.rs:3:"), "{found:?}");
}

#[test]
fn reports_undeclared_files() {
    let tree = [
        source("crates/a/src/lib.rs", "mod kept;\npub mod folder;"),
        source("crates/a/src/kept.rs", "#[cfg(test)]\nmod tests;"),
        source("crates/a/src/kept/tests.rs", ""),
        source("crates/a/src/folder/mod.rs", ""),
        source("crates/a/src/lost.rs", ""),
    ];
    assert_eq!(dead_files(&tree), ["crates/a/src/lost.rs: not declared as a module"]);
}

#[test]
fn parses_crate_table() {
    let rows = parse_crate_table(
        "| crate | kind |\n|---|---|\n| `a` | pure | words | none |\n| `b` | shell | words | a, \
         c |",
    );
    assert_eq!(rows.len(), 2);
    assert_eq!(rows[1], ("b".to_owned(), "shell".to_owned(), "a, c".to_owned()));
}

#[test]
fn reports_undocumented_metrics_and_settings() {
    let tree = [
        source("docs/guides/monitoring.md", "`tidegate_known_total`"),
        source("docs/guides/operations.md", "`node`"),
        source(
            "crates/net/src/telemetry/metrics.rs",
            "\nmetric_set! { a: Counter => \"known\", b: Gauge\n=> \"new\", }",
        ),
        source(
            "crates/replication/cluster/src/config.rs",
            "    pub node: u64,\n    pub fresh: u64,\n    pub fn check(&self: x) {}",
        ),
    ];
    let found = undocumented_metrics_and_settings(&tree);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("tidegate_new") && found[1].contains("`fresh`"), "{found:?}");
}

#[test]
fn tests_in_a_target_that_disables_them_are_reported() {
    let manifest = "[package]\n[lib]\ndoctest = false\n\
                    [[bin]]\npath = \"src/main.rs\"\ntest = false\n";
    let tree = [
        source("a/Cargo.toml", manifest),
        source("a/src/lib.rs", "//! ```text\n//! a diagram\n//! ```\n#[test]\nfn runs() {}"),
        source("a/src/example.rs", "/// ```\n/// run();\n/// ```"),
        source("a/src/main.rs", "#[tokio::test]\nasync fn never_runs() {}"),
        source("b/src/lib.rs", "/// ```\n/// run();\n/// ```"),
    ];
    assert_eq!(
        disabled_tests(&tree),
        [
            "a/src/example.rs: examples never run; remove `doctest = false`",
            "a/src/main.rs: tests never run; remove `test = false`",
        ]
    );
}

#[test]
fn an_outdated_excerpt_is_reported() {
    let page = |code: &str| source("a.md", &format!("```rust\n// crates/a.rs\n{code}\n```\n"));
    let file = || source("crates/a.rs", "fn a() {\n    b();\n    c();\n}\n");
    assert!(excerpts(&[page("b();\nc();"), file()]).is_empty());
    assert_eq!(excerpts(&[page("b();\nd();"), file()]).len(), 1);
    assert_eq!(excerpts(&[page("b();")]).len(), 1);
}
