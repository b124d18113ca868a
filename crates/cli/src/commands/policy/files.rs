//! Reading and discovering policy and test case files, and inferring a policy's type.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tidegate_files::{Entry, InputDir};
use tidegate_policy::{PolicyDocument, PolicyError, PolicyKind};
use tidegate_policy_analysis::cases;

use crate::{
    commands::output::notice,
    files::{read_error, read_input},
};

/// Maximum directory depth.
const DEPTH_MAX: usize = 32;

/// Writes a `JUnit` report. `path` can be stdout, where `##` would start a command to a CI runner.
pub(super) fn write_junit(path: &Path, xml: &str) -> Result<(), String> {
    crate::files::write(path, &xml.replace("##", "&#35;&#35;"))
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
    to_policy(path, &read_input(path)?)
}

/// Converts the contents of a policy file to JSON text.
pub(super) fn to_policy(path: &Path, text: &str) -> Result<String, String> {
    cases::policy_text(text)
        .map_err(|e| format!("`{}` does not contain a policy: {e}", path.display()))
}

/// Loads a policy file that is named on the command line.
pub(crate) fn load_named(name: &str) -> Result<String, String> {
    read_policy(Path::new(name))
}

/// A file and the result of reading it.
pub(crate) struct FoundFile {
    pub(crate) path: PathBuf,
    /// The path without links, unless the user named the file.
    pub(crate) resolved: PathBuf,
    /// The directory that was searched, or the one that contains a file that the user named.
    pub(crate) root: PathBuf,
    pub(crate) text: Result<String, String>,
}

/// Reads the given files, and the matching files under the given directories in sorted order. Files
/// that are named explicitly are not filtered. An unreadable file counts as a match.
pub(crate) fn find_each(
    paths: &[PathBuf],
    kind: &str,
    is_match: impl Fn(&Path, &str) -> bool,
) -> Result<Vec<FoundFile>, String> {
    let mut found = Vec::new();
    for path in paths {
        if !path.is_dir() {
            let root = path.parent().map_or_default(Path::to_owned);
            let text = read_input(path);
            found.push(FoundFile { path: path.clone(), resolved: path.clone(), root, text });
            continue;
        }
        let mut search =
            Search { root: path, is_match: &is_match, seen: BTreeSet::new(), found: Vec::new() };
        if let Err(error) = InputDir::open(path).and_then(|input| search.visit(&input, path, 0)) {
            search.add(path, path.clone(), Err(error));
        }
        if search.found.is_empty() {
            return Err(format!("no {kind} files found in `{}`", path.display()));
        }
        found.append(&mut search.found);
    }
    Ok(found)
}

/// Returns `true` if the file name has the extension of a policy.
pub(super) fn is_policy_file(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["json", "yaml", "yml"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// A recursive search for JSON and YAML files.
struct Search<'a> {
    root: &'a Path,
    is_match: &'a dyn Fn(&Path, &str) -> bool,
    /// The resolved paths of the directories and matches so far.
    seen: BTreeSet<PathBuf>,
    found: Vec<FoundFile>,
}

impl Search<'_> {
    fn add(&mut self, path: &Path, resolved: PathBuf, text: io::Result<String>) {
        let text = text.map_err(read_error(path));
        self.found.push(FoundFile { path: path.into(), resolved, root: self.root.into(), text });
    }

    fn visit(&mut self, input: &InputDir, path: &Path, depth: usize) -> io::Result<()> {
        let resolved = input.resolve(path)?;
        if !resolved.is_dir() {
            let text = input.read_text(path)?;
            let mut names = path.iter().skip(self.root.iter().count());
            let is_volume_data = names.any(|name| name.as_encoded_bytes().starts_with(b".."));
            if (self.is_match)(path, &text)
                && (self.seen.insert(resolved.clone()) || !is_volume_data)
            {
                self.add(path, resolved, Ok(text));
            }
        } else if depth > DEPTH_MAX {
            return Err(io::Error::other("the directory is nested too deeply"));
        } else if self.seen.insert(resolved) {
            let mut entries = input.entries(path)?;
            entries.retain(|entry| is_policy_file(&entry.path) || entry.path.is_dir());
            // A Kubernetes volume has each file in `..data` too. Report only its visible name.
            entries.sort_by_key(|entry| entry.name.starts_with(".."));
            for Entry { path, file_type, .. } in entries {
                // Build tools leave such links, for example `result` and `bazel-out`.
                if file_type.is_symlink() && path.is_dir() && input.resolve(&path).is_err() {
                    let link = path.display();
                    notice!("skipped `{link}`: it links to an outside or hidden directory");
                } else if let Err(error) = self.visit(input, &path, depth + 1) {
                    self.add(&path, path.clone(), Err(error));
                }
            }
        }
        Ok(())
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
    let actions = statements.iter().flat_map(|s| one_or_many(s.get("Action")));
    let assumes = actions.filter_map(Value::as_str).any(assumes_role);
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
fn assumes_role(action: &str) -> bool {
    let action = action.to_ascii_lowercase();
    action.starts_with("sts:assumerole")
        || matches!(action.as_str(), "sts:tagsession" | "sts:setsourceidentity" | "sts:setcontext")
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
