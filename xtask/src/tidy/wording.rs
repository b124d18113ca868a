//! Checks on how the repository is written: vocabulary and line length.

use std::{collections::BTreeSet, ffi::OsStr, path::Path};

use super::{GENERATED, Source};

/// Maximum line length, in characters.
const COLUMNS_MAX: usize = 100;

/// Retired words and phrases, one group per line: `word, other form => replacement`.
const RETIRED: &str = include_str!("retired-words.txt");

/// Returns whether a file is written for this project, as opposed to generated or third-party data.
fn is_handwritten(path: &Path) -> bool {
    const DATA_DIRECTORIES: [&str; 4] = ["data", "testdata", "seeds", "proptest-regressions"];
    const DATA_EXTENSIONS: [&str; 7] = ["json", "jsonl", "lock", "pem", "pyc", "txt", "LICENSE"];
    !path.starts_with(GENERATED)
        && path != Path::new("LICENSE")
        && !path.iter().any(|part| DATA_DIRECTORIES.iter().any(|name| part == *name))
        && !DATA_EXTENSIONS.contains(&extension(path))
}

fn extension(path: &Path) -> &str {
    path.extension().and_then(OsStr::to_str).unwrap_or_default()
}

/// Splits a line into lowercase words. `snake_case` and `CamelCase` names count as several words.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    // Long runs are keys, hashes or Base64, in which any short word can appear by chance.
    for run in line.split(|c: char| !c.is_alphanumeric()).filter(|run| run.len() < 40) {
        let mut word = String::new();
        let mut after_lowercase = false;
        for c in run.chars() {
            if c.is_uppercase() && after_lowercase {
                words.push(std::mem::take(&mut word));
            }
            after_lowercase = c.is_lowercase();
            word.extend(c.to_lowercase());
        }
        words.extend((!word.is_empty()).then_some(word));
    }
    words
}

/// Rejects the words in `retired-words.txt` in identifiers, comments, messages, docs and paths.
pub(super) fn retired_words(sources: &[Source]) -> Vec<String> {
    let retired: Vec<(Vec<String>, &str)> = RETIRED
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(" => "))
        .flat_map(|(forms, advice)| forms.split(", ").map(move |form| (words(form), advice)))
        .collect();
    let first_words: BTreeSet<&String> = retired.iter().filter_map(|(p, _)| p.first()).collect();

    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| is_handwritten(&source.path)) {
        let path = source.path.display().to_string();
        // The path is checked as line 0.
        for (number, line) in [path.as_str()].into_iter().chain(source.text.lines()).enumerate() {
            let words = words(line);
            if !words.iter().any(|word| first_words.contains(word)) {
                continue;
            }
            for (phrase, advice) in &retired {
                if words.windows(phrase.len()).any(|window| window == phrase) {
                    let phrase = phrase.join(" ");
                    violations.push(format!("{path}:{number}: replace `{phrase}` with {advice}"));
                }
            }
        }
    }
    violations
}

/// Rejects lines over [`COLUMNS_MAX`] in Rust, Protobuf, TOML and Markdown files. ruff checks
/// Python.
///
/// Lines that cannot be wrapped are exempt: those with a URL, and Markdown tables and code blocks.
pub(super) fn long_lines(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| is_handwritten(&source.path)) {
        let is_markdown = match extension(&source.path) {
            "md" => true,
            "rs" | "proto" | "toml" => false,
            _ => continue,
        };
        let mut in_code_block = false;
        for (number, line) in (1..).zip(source.text.lines()) {
            let text = line.trim_start();
            in_code_block ^= is_markdown && text.starts_with("```");
            let is_prose = is_markdown || text.starts_with("//");
            let text = text.trim_start_matches(['/', '!', ' ']);
            let is_exempt =
                in_code_block || is_prose && (text.starts_with('|') || text.contains("://"));
            let columns = line.chars().count();
            if columns > COLUMNS_MAX && !is_exempt {
                let path = source.path.display();
                violations
                    .push(format!("{path}:{number}: {columns} columns; wrap at {COLUMNS_MAX}"));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rule: fn(&[Source]) -> Vec<String>, path: &str, text: &str) -> Vec<String> {
        rule(&[Source { path: path.into(), text: text.into() }])
    }

    #[test]
    fn finds_retired_words_in_prose_identifiers_and_paths() {
        // Split so that this file passes the check.
        let word = concat!("do", "or");
        let camel_case = concat!("struct PeerDo", "orState;");
        for text in [&format!("// The {word}."), &format!("fn open_{word}()"), camel_case] {
            assert_eq!(check(retired_words, "a.rs", text).len(), 1, "{text}");
        }
        assert_eq!(check(retired_words, &format!("src/{word}.rs"), "").len(), 1);
        assert_eq!(check(retired_words, "a.md", concat!("A tak", "en node.")).len(), 1);
    }

    #[test]
    fn ignores_longer_words_and_data_files() {
        assert_eq!(check(retired_words, "a.rs", "// A backdoor in the control plane."), [""; 0]);
        assert_eq!(check(retired_words, "testdata/a.yaml", concat!("do", "or")), [""; 0]);
    }

    #[test]
    fn finds_long_lines_that_can_be_wrapped() {
        let full = "é".repeat(COLUMNS_MAX);
        for (path, text, expected) in [
            ("a.rs", full.clone(), 0),
            ("a.rs", format!("{full};"), 1),
            ("a.rs", format!("|x| {full}"), 1),
            ("a.rs", format!("let url = \"https://{full}\";"), 1),
            ("a.rs", format!("/// <https://{full}>"), 0),
            ("a.proto", format!("// {full}"), 1),
            ("a.md", format!("| {full} |"), 0),
            ("a.md", format!("```\n{full}.\n```\n{full}."), 1),
        ] {
            assert_eq!(check(long_lines, path, &text).len(), expected, "{path}: {text}");
        }
    }
}
