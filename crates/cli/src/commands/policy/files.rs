//! Reading and discovering policy and test case files, and inferring a policy's type.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tidegate_policy::{PolicyDocument, PolicyError, PolicyKind};
use tidegate_policy_analysis::cases;

/// Maximum directory depth. Also bounds symlink cycles.
const DEPTH_MAX: usize = 32;

/// Failure to read a file.
#[derive(Debug, thiserror::Error)]
#[error("failed to read `{}`", path.display())]
pub(crate) struct ReadFileError {
    path: PathBuf,
    source: io::Error,
}

/// A directory contains no files of the expected kind.
#[derive(Debug, thiserror::Error)]
#[error("no {kind} files found in `{}`", path.display())]
pub(crate) struct NoFilesFound {
    kind: &'static str,
    path: PathBuf,
}

/// Reads a file, or stdin if `path` is `-`.
pub(crate) fn read(path: &Path) -> Result<String, ReadFileError> {
    let text = if path == Path::new("-") {
        io::read_to_string(io::stdin())
    } else {
        fs::read_to_string(path)
    };
    text.map_err(|source| ReadFileError { path: path.to_owned(), source })
}

/// Returns the name to show for `path` in output.
pub(crate) fn display_name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Formats a count with the singular or plural noun.
pub(crate) fn pluralize(number: usize, singular: &str, plural: &str) -> String {
    format!("{number} {}", if number == 1 { singular } else { plural })
}

/// Reads a JSON or YAML policy file and returns the policy as JSON text.
pub(crate) fn read_policy(path: &Path) -> Result<String, String> {
    let text = read(path).map_err(|e| format!("{e}: {}", e.source))?;
    cases::policy_text(&text)
        .map_err(|e| format!("`{}` does not contain a policy: {e}", path.display()))
}

/// Returns a function that loads policy files relative to a directory.
pub(crate) fn loader(dir: PathBuf) -> impl Fn(&str) -> Result<String, String> {
    move |display_name| match display_name {
        "-" => read_policy(Path::new(display_name)),
        display_name => read_policy(&dir.join(display_name)),
    }
}

/// A path and the result of reading it.
pub(crate) type FoundFile = (PathBuf, Result<String, ReadFileError>);

/// Reads the given files, and the matching files under the given directories in sorted order. Files
/// that are named explicitly are not filtered.
pub(crate) fn find(
    paths: &[PathBuf],
    kind: &'static str,
    is_match: impl Fn(&Path, &str) -> bool,
) -> Result<Vec<(PathBuf, String)>, super::BoxError> {
    let found = find_each(paths, kind, is_match)?;
    found.into_iter().map(|(path, text)| Ok((path, text?))).collect()
}

/// Like [`find`], but returns read errors per file instead of failing. An unreadable file counts as
/// a match.
pub(crate) fn find_each(
    paths: &[PathBuf],
    kind: &'static str,
    is_match: impl Fn(&Path, &str) -> bool,
) -> Result<Vec<FoundFile>, NoFilesFound> {
    let mut found = Vec::new();
    for path in paths {
        if !path.is_dir() {
            found.push((path.clone(), read(path)));
            continue;
        }
        let before = found.len();
        let mut files = Vec::new();
        walk(path, 0, &mut files);
        files.sort_by(|(one, _), (other, _)| one.cmp(other));
        for (file, walked) in files {
            match walked.and_then(|()| read(&file)) {
                Ok(text) if !is_match(&file, &text) => {}
                text => found.push((file, text)),
            }
        }
        if found.len() == before {
            return Err(NoFilesFound { kind, path: path.clone() });
        }
    }
    Ok(found)
}

/// Returns `true` if the file name has the extension of a policy.
pub(super) fn is_policy_file(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["json", "yaml", "yml"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// Recursively collects JSON and YAML files, along with any errors from traversal.
fn walk(dir: &Path, depth: usize, files: &mut Vec<(PathBuf, Result<(), ReadFileError>)>) {
    let mut push_error = |path: &Path, source| {
        let path = path.to_owned();
        files.push((path.clone(), Err(ReadFileError { path, source })));
    };
    if depth > DEPTH_MAX {
        return push_error(dir, io::Error::other("the directory is nested too deeply"));
    }
    let entries = match fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(source) => return push_error(dir, source),
    };
    for path in entries.into_iter().map(|entry| entry.path()) {
        if path.is_dir() {
            walk(&path, depth + 1, files);
        } else if is_policy_file(&path) {
            files.push((path, Ok(())));
        }
    }
}

/// Parses a policy as `kind`, or as its inferred type.
pub(crate) fn parse(text: &str, kind: Option<PolicyKind>) -> Result<PolicyDocument, PolicyError> {
    PolicyDocument::parse(text, kind.unwrap_or_else(|| infer_kind(text)))
}

/// Infers a policy's type. It is a trust policy if it has role assumption actions and no resources,
/// a resource policy if it has principals, and an identity policy otherwise.
pub(crate) fn infer_kind(text: &str) -> PolicyKind {
    let Ok(document) = serde_json::from_str::<Value>(text) else {
        return if text.contains("Principal\"") {
            PolicyKind::Resource
        } else {
            PolicyKind::Identity
        };
    };
    let statements = one_or_many(document.get("Statement"));
    let has_element = |elements: [&str; 2]| {
        statements.iter().any(|s| elements.iter().any(|element| s.get(element).is_some()))
    };
    let assumes = statements.iter().flat_map(|s| one_or_many(s.get("Action"))).any(assumes_role);
    match (has_element(["Principal", "NotPrincipal"]), has_element(["Resource", "NotResource"])) {
        (_, false) if assumes => PolicyKind::Trust,
        (true, _) => PolicyKind::Resource,
        (false, _) => PolicyKind::Identity,
    }
}

fn one_or_many(value: Option<&Value>) -> Vec<&Value> {
    match value {
        Some(Value::Array(items)) => items.iter().collect(),
        one => one.into_iter().collect(),
    }
}

/// Returns `true` if `action` is one that trust policies control.
fn assumes_role(action: &Value) -> bool {
    let action = action.as_str().unwrap_or_default().to_ascii_lowercase();
    let display_name = action.strip_prefix("sts:").unwrap_or_default();
    display_name.starts_with("assumerole")
        || matches!(display_name, "tagsession" | "setsourceidentity" | "setcontext")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn infers_kind_from_policy_elements() {
        let with_statement = |statement: &str| format!(r#"{{"Statement": {statement}}}"#);
        for (statement, kind) in [
            (r#"{"Principal": "*", "Action": "sts:AssumeRole"}"#, PolicyKind::Trust),
            (r#"[{"Principal": "*", "Action": ["STS:TagSession"]}]"#, PolicyKind::Trust),
            (r#"{"Action": "sts:AssumeRoleWithSAML"}"#, PolicyKind::Trust),
            (
                r#"{"Principal": "*", "Action": "sts:AssumeRole", "Resource": "*"}"#,
                PolicyKind::Resource,
            ),
            (r#"{"NotPrincipal": "*", "Action": "s3:Get*"}"#, PolicyKind::Resource),
            (r#"{"Action": "sts:AssumeRole", "Resource": "*"}"#, PolicyKind::Identity),
            (r#"{"Action": "sts:*", "NotResource": "*"}"#, PolicyKind::Identity),
            ("[]", PolicyKind::Identity),
            ("1", PolicyKind::Identity),
        ] {
            assert_eq!(infer_kind(&with_statement(statement)), kind, "{statement}");
        }
        assert_eq!(infer_kind(r#"{"Statement": {"Principal": "*","#), PolicyKind::Resource);
        assert_eq!(infer_kind("{"), PolicyKind::Identity);
        let trust = with_statement(
            r#"{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}"#,
        );
        assert_eq!(parse(&trust, None).unwrap().kind(), PolicyKind::Trust);
        assert!(parse(&trust, Some(PolicyKind::Identity)).is_err());
    }
}
