//! Requires product code to write files and list directories through `tidegate-files`.

use super::{Source, rust_sources};

/// Names that write a file or list a directory, and follow links while doing so.
const FORBIDDEN: [&str; 11] = [
    "fs::write",
    "fs::copy",
    "fs::open",
    "fs::openat",
    "fs::hard_link",
    "File::create",
    "File::create_new",
    "File::options",
    "OpenOptions",
    "OFlags",
    "read_dir",
];

/// Names that read without limits.
const UNBOUNDED: [&str; 2] = ["fs::read", "fs::read_to_string"];

/// The code that handles files from a repository, in which [`UNBOUNDED`] is forbidden too.
const INPUT_READERS: [&str; 2] = ["crates/cli/src/commands/policy", "crates/cli/src/export"];

fn is_product(path: &str) -> bool {
    let is_test =
        path.contains("/tests/") || path.ends_with("tests.rs") || path.ends_with("conformance.rs");
    path.starts_with("crates/") && path.contains("/src/") && !is_test
}

/// Returns true if `code` mentions `name`, also in a list such as `fs::{self, write}`.
fn mentions(code: &str, name: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let has = |text: &str, name: &str| {
        text.match_indices(name).any(|(at, _)| {
            !text[..at].ends_with(is_word) && !text[at + name.len()..].starts_with(is_word)
        })
    };
    let mut lists = code.split("fs::{").skip(1).filter_map(|rest| rest.split('}').next());
    has(code, name) || name.strip_prefix("fs::").is_some_and(|item| lists.any(|l| has(l, item)))
}

/// Returns one violation for each file and forbidden name.
pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in rust_sources(sources).filter(|s| !s.path.starts_with("crates/base/files")) {
        let path = source.path.to_string_lossy();
        let code = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let reads_input = INPUT_READERS.iter().any(|prefix| path.starts_with(prefix));
        for name in FORBIDDEN.iter().chain(UNBOUNDED.iter().filter(|_| reads_input)) {
            if is_product(&path) && mentions(code, name) {
                violations.push(format!("{path}: use `tidegate_files` instead of `{name}`"));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_direct_access_in_product_code() {
        for (path, text, count) in [
            ("crates/a/src/a.rs", "tokio::fs::write(path, text)", 1),
            ("crates/a/src/a.rs", "use std::fs::{self, copy};\npath.read_dir()", 2),
            ("crates/a/src/a.rs", "fs::read(path); read_directory()", 0),
            ("crates/cli/src/export.rs", "fs::read(path)", 1),
            ("crates/a/src/a.rs", "#[cfg(test)]\nmod tests { fs::write }", 0),
            ("crates/a/src/a/tests.rs", "fs::write", 0),
        ] {
            let source = Source { path: path.into(), text: text.to_owned() };
            assert_eq!(check(&[source]).len(), count, "{path}: {text}");
        }
    }
}
