//! Requires the analysis crates to take global condition keys from `tidegate_policy::global_keys`.

use super::{Source, rust_sources};

/// The file with the constant of each key.
const NAMES: &str = "crates/policy/engine/src/global_keys/names.rs";

/// The code that must not spell out a key.
const CHECKED: [&str; 3] =
    ["crates/policy/analysis/src", "crates/policy/terraform/src", "crates/protocols/mock/src"];

/// Returns one violation for each string literal that starts with a global key. A literal with
/// the prefix `AWS:` passes, because it reproduces a policy that an AWS service generates.
pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let Some(names) = sources.iter().find(|source| source.path.as_os_str() == NAMES) else {
        return vec![format!("{NAMES}: the file is missing")];
    };
    let keys = names.text.split('"').filter(|text| text.starts_with("aws:"));
    let literals: Vec<String> = keys.map(|key| format!("\"{}", key.to_lowercase())).collect();

    let mut violations = Vec::new();
    for source in rust_sources(sources) {
        let path = source.path.to_string_lossy();
        let is_test = path.contains("/tests/") || path.ends_with("tests.rs");
        if is_test || !CHECKED.iter().any(|folder| source.path.starts_with(folder)) {
            continue;
        }
        let code = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (index, line) in code.lines().enumerate() {
            let is_comment = line.trim_start().starts_with("//");
            if is_comment || !line.contains("\"aws:") {
                continue;
            }
            let line = line.to_lowercase();
            if literals.iter().any(|literal| line.contains(literal)) {
                violations.push(format!("{path}:{}: use a constant of `global_keys`", index + 1));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_keys_in_product_code() {
        for (path, text, count) in [
            ("crates/policy/analysis/src/a.rs", r#"key == "aws:sourceip""#, 1),
            ("crates/policy/analysis/src/a.rs", r#"/// {"aws:SourceIp": "::1"}"#, 0),
            ("crates/policy/analysis/src/a/tests.rs", r#""aws:SourceIp""#, 0),
            ("crates/protocols/mock/src/a.rs", r#""aws:sqs:arn""#, 0),
            ("crates/protocols/mock/src/a.rs", r#""AWS:SourceIp""#, 0),
        ] {
            let names = Source { path: NAMES.into(), text: r#"= "aws:SourceIp";"#.to_owned() };
            let source = Source { path: path.into(), text: text.to_owned() };
            assert_eq!(check(&[names, source]).len(), count, "{path}: {text}");
        }
    }
}
