//! Parses and validates a test file. Errors include the line and the case.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use tidegate_yaml::Value as Yaml;

use super::{
    Loader,
    cache::{Cache, PolicyCache},
    check::run_case,
    document::scalar,
    report::{CaseResult, Report},
    resolve::{ResolveError, ResolvedCase},
    schema::{CaseSpec, Expected, FileSpec},
};
use crate::names::NameValidator;

/// Maximum file size in bytes.
const FILE_MAX: usize = 4 << 20;
/// The largest size of a file after its defaults are copied to each case.
const EXPANDED_BYTES_MAX: usize = 64 << 20;

/// Error for a malformed test file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct CaseFileError {
    file: String,
    line: Option<usize>,
    case: Option<String>,
    message: String,
}

impl CaseFileError {
    /// Creates an error about the file as a whole.
    fn new(file: &str, message: impl Into<String>) -> Self {
        Self { file: file.to_owned(), line: None, case: None, message: message.into() }
    }
}

impl fmt::Display for CaseFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        if let Some(case) = &self.case {
            write!(f, ": case `{case}`")?;
        }
        write!(f, ": {}", self.message)
    }
}

/// A parsed and validated test file.
#[derive(Clone, Debug)]
pub struct CaseFile {
    file: String,
    spec: FileSpec,
    /// The 1-based line of each case, if it could be located.
    lines: Vec<Option<usize>>,
}

impl CaseFile {
    /// Parses a test file.
    ///
    /// # Errors
    ///
    /// Fails if the file is too large, is not valid YAML or JSON, has unknown or conflicting
    /// fields, or has a missing or duplicate case name.
    pub fn parse(file: &str, text: &str) -> Result<Self, CaseFileError> {
        let mut spec = parse_spec(file, text)?;
        check_defaults(&spec).map_err(|message| CaseFileError::new(file, message))?;

        let lines_by_name = lines_by_name(text);
        let mut seen = BTreeSet::new();
        let mut lines = Vec::with_capacity(spec.cases.len());
        for (index, case) in spec.cases.iter_mut().enumerate() {
            *case = core::mem::take(case).with_defaults(&spec.defaults);
            let Some(name) = case.name.as_ref().filter(|name| !name.is_empty()) else {
                return Err(CaseFileError::new(file, format!("case {} has no name", index + 1)));
            };

            let line = lines_by_name.get(name.as_str()).copied();
            let is_duplicate = !seen.insert(name.clone());
            let problem =
                if is_duplicate { Some("duplicate case name") } else { find_conflict(case) };
            if let Some(message) = problem {
                return Err(CaseFileError {
                    line,
                    case: Some(name.clone()),
                    ..CaseFileError::new(file, message)
                });
            }
            lines.push(line);
        }
        Ok(Self { file: file.to_owned(), spec, lines })
    }

    /// Validates the actions of every case. A misspelled one would be denied by any policy.
    ///
    /// # Errors
    ///
    /// Fails on the first action that `names` rejects.
    pub fn validate_actions(&self, names: NameValidator<'_>) -> Result<(), CaseFileError> {
        for (case, line) in self.spec.cases.iter().zip(&self.lines) {
            for action in case.action.iter().flat_map(|actions| &actions.0) {
                if let Err(error) = names.action(action) {
                    let error = CaseFileError::new(&self.file, error.to_string());
                    return Err(CaseFileError { line: *line, case: case.name.clone(), ..error });
                }
            }
        }
        Ok(())
    }

    /// Runs every case.
    pub fn run(&self, loader: Loader<'_>) -> Report {
        let files = Cache::new();
        let load_once = |name: &str| files.get_or_compute(name.to_owned(), |_| loader(name));
        let policies = PolicyCache::new();
        let results = self.spec.cases.iter().zip(&self.lines).map(|(case, line)| CaseResult {
            name: case.name.clone().unwrap_or_default(),
            line: line.unwrap_or_default(),
            source: case.source.clone().or_else(|| self.spec.source.clone()),
            covers: case.covers.clone().unwrap_or_default().0,
            verdict: run_case(&self.spec, case, &load_once, &policies),
        });
        Report { file: self.file.clone(), results: results.collect() }
    }

    /// Returns the name and resolved inputs of each authorization case, for evaluation by other
    /// means.
    pub fn resolved_cases<'a>(
        &'a self,
        loader: Loader<'a>,
    ) -> impl Iterator<Item = (&'a str, Result<ResolvedCase, ResolveError>)> {
        let request_cases = self.spec.cases.iter().filter(|case| case.document.is_none());
        let policies = PolicyCache::new();
        request_cases.map(move |case| {
            let resolved = ResolvedCase::new(&self.spec, case, loader, &policies);
            (case.name.as_deref().unwrap_or_default(), resolved)
        })
    }
}

/// Deserializes a test file from JSON or YAML.
fn parse_spec(file: &str, text: &str) -> Result<FileSpec, CaseFileError> {
    if text.len() > FILE_MAX {
        return Err(CaseFileError::new(file, format!("the file is larger than {FILE_MAX} bytes")));
    }
    // Try JSON first, since YAML does not allow every character that JSON does.
    if text.trim_start().starts_with('{')
        && let Ok(spec) = serde_json::from_str(text)
    {
        return Ok(spec);
    }
    tidegate_yaml::from_str_with_path(text).map_err(|error| from_yaml_error(file, text, &error))
}

fn check_defaults(spec: &FileSpec) -> Result<(), &'static str> {
    // Each case gets a copy of the defaults, which is about as large as their debug output.
    let copy_bytes = format!("{:?}", spec.defaults).len();
    if copy_bytes.saturating_mul(spec.cases.len()) > EXPANDED_BYTES_MAX {
        return Err("`defaults` is too large for this many cases; split the file");
    }
    if spec.defaults.name.is_some() {
        return Err("`defaults` must not have a `name`");
    }
    Ok(())
}

/// Returns an error message if a case's fields are missing or conflict.
fn find_conflict(case: &CaseSpec) -> Option<&'static str> {
    let Some(expected) = case.expect else { return Some("missing `expect`") };
    let has_lint_fields = case.finds.is_some() || case.does_not_find.is_some();

    if case.document.is_none() {
        if matches!(expected, Expected::Malformed | Expected::WellFormed) {
            return Some("`malformed` and `wellFormed` require a `document`");
        }
        if case.error.is_some() || has_lint_fields {
            return Some("`error`, `finds` and `does_not_find` require a `document`");
        }
        return None;
    }

    match expected {
        Expected::WellFormed if case.error.is_some() => {
            Some("`error` requires `expect: malformed`")
        }
        Expected::Malformed if has_lint_fields => {
            Some("`finds` and `does_not_find` require `expect: wellFormed`")
        }
        Expected::WellFormed | Expected::Malformed => None,
        Expected::Allowed | Expected::ImplicitDeny | Expected::ExplicitDeny => {
            Some("a `document` case must expect `malformed` or `wellFormed`")
        }
    }
}

/// Converts a YAML error, adding the name of the case that it occurred in.
fn from_yaml_error(file: &str, text: &str, error: &tidegate_yaml::Error) -> CaseFileError {
    // The path of an error in a key ends with that key, or with `?`.
    let is_in_key = error.message.starts_with("unknown field") || error.path.ends_with('?');
    let parent = error.path.rsplit_once('.').map_or("", |(parent, _)| parent);
    let path = if is_in_key { parent } else { error.path.trim_start_matches('.') };

    // The case's name replaces the path.
    let case = case_name(text, path);
    let message = if case.is_some() || path.is_empty() {
        error.message.clone()
    } else {
        format!("{path}: {}", error.message)
    };
    let line = error.position.and_then(|(line, _)| usize::try_from(line).ok());
    CaseFileError { line, case, ..CaseFileError::new(file, message) }
}

/// Returns the name, or else the number, of the case at a path such as `cases[3].principal`.
fn case_name(text: &str, path: &str) -> Option<String> {
    let index: usize = path.strip_prefix("cases[")?.split(']').next()?.parse().ok()?;
    let file: Yaml = tidegate_yaml::from_str(text).ok()?;
    let name = file.get("cases")?.as_sequence()?.get(index)?.get("name").and_then(scalar);
    Some(name.unwrap_or_else(|| (index + 1).to_string()))
}

/// Returns the first line that declares each name.
fn lines_by_name(text: &str) -> BTreeMap<&str, usize> {
    let mut lines = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        if let Some(name) = declared_name(line) {
            lines.entry(name).or_insert(index + 1);
        }
    }
    lines
}

/// Returns the name that a line such as `- name: first` or `- {name: first, …}` declares.
fn declared_name(line: &str) -> Option<&str> {
    let start = line.trim_start().trim_start_matches(['-', ' ']);
    let value = start.trim_start_matches(['{', ' ']).strip_prefix("name:")?.trim_start();
    for quote in ['"', '\''] {
        if let Some(quoted) = value.strip_prefix(quote) {
            return quoted.split(quote).next();
        }
    }
    let value = value.split(" #").next()?.trim_end();
    if start.starts_with('{') {
        value.split([',', '}']).next().map(str::trim_end)
    } else {
        Some(value.trim_end_matches(','))
    }
}

impl CaseSpec {
    /// Fills in missing fields from `defaults`. Fields are replaced whole, never merged.
    fn with_defaults(self, defaults: &Self) -> Self {
        let defaults = defaults.clone();
        // A document case ignores the request defaults, which would conflict with it.
        let request_defaults =
            if self.document.is_some() { Self::default() } else { defaults.clone() };
        Self {
            name: self.name,
            source: self.source.or(defaults.source),
            covers: self.covers.or(defaults.covers),
            known: self.known.or(defaults.known),
            principal: self.principal.or(request_defaults.principal),
            identity: self.identity.or(request_defaults.identity),
            groups: self.groups.or(request_defaults.groups),
            boundary: self.boundary.or(request_defaults.boundary),
            session_policies: self.session_policies.or(request_defaults.session_policies),
            resource_policy: self.resource_policy.or(request_defaults.resource_policy),
            trust_policy: self.trust_policy.or(request_defaults.trust_policy),
            scp: self.scp.or(request_defaults.scp),
            endpoint_policy: self.endpoint_policy.or(request_defaults.endpoint_policy),
            rcp: self.rcp.or(request_defaults.rcp),
            action: self.action.or(request_defaults.action),
            resource: self.resource.or(request_defaults.resource),
            resource_account: self.resource_account.or(request_defaults.resource_account),
            resource_tags: self.resource_tags.or(request_defaults.resource_tags),
            resource_org: self.resource_org.or(request_defaults.resource_org),
            resource_policy_must_allow: self
                .resource_policy_must_allow
                .or(request_defaults.resource_policy_must_allow),
            context: self.context.or(request_defaults.context),
            expect: self.expect.or(request_defaults.expect),
            decided_by: self.decided_by.or(request_defaults.decided_by),
            sids: self.sids.or(request_defaults.sids),
            document: self.document.or(defaults.document),
            kind: self.kind.or(defaults.kind),
            error: self.error.or(defaults.error),
            finds: self.finds.or(defaults.finds),
            does_not_find: self.does_not_find.or(defaults.does_not_find),
        }
    }
}
