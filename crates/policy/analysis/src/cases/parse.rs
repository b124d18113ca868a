//! Parses and validates a test file. Errors include the line and the case.

use core::fmt;
use std::collections::BTreeSet;

use serde::Deserialize;

use super::{
    Loader,
    check::run_case,
    expansion::{EXPANDED_BYTES_MAX, check_aliases},
    report::{CaseResult, Report},
    resolve::{ResolveError, ResolvedCase},
    schema::{CaseSpec, FileSpec},
};
use crate::names::NameValidator;

/// Maximum file size in bytes.
const FILE_MAX: usize = 4 << 20;

/// Error for a malformed test file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct CaseFileError {
    file: String,
    line: Option<usize>,
    case: Option<String>,
    message: String,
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
    /// The 1-based line of each case, or 0 if it could not be located.
    lines: Vec<usize>,
}

impl CaseFile {
    /// Parses a test file.
    ///
    /// # Errors
    ///
    /// Fails if the file is too large, is not valid YAML or JSON, has unknown or conflicting
    /// fields, or has a missing or duplicate case name.
    pub fn parse(file: &str, text: &str) -> Result<Self, CaseFileError> {
        let error = |line, case, message: &str| CaseFileError {
            file: file.to_owned(),
            line,
            case,
            message: message.to_owned(),
        };
        if text.len() > FILE_MAX {
            return Err(error(None, None, &format!("the file is larger than {FILE_MAX} bytes")));
        }
        // Try JSON first, since YAML does not support surrogate pair escapes such as
        // `"\ud83d\ude00"`.
        let json =
            || serde_json::from_str(text).ok().filter(|_| text.trim_start().starts_with('{'));
        let mut spec: FileSpec = if let Some(spec) = json() {
            spec
        } else {
            check_aliases(text).map_err(|e| error(None, None, &e.to_string()))?;
            serde_yaml_ng::from_str(text).map_err(|e| from_yaml_error(file, text, &e))?
        };
        // Each case gets a copy of the defaults, which is about as large as their debug output.
        if format!("{:?}", spec.defaults).len().saturating_mul(spec.cases.len())
            > EXPANDED_BYTES_MAX
        {
            return Err(error(
                None,
                None,
                "`defaults` is too large for this many cases; split the file",
            ));
        }
        if spec.defaults.name.is_some() {
            return Err(error(None, None, "`defaults` must not have a `name`"));
        }
        let mut seen = BTreeSet::new();
        let mut lines = Vec::with_capacity(spec.cases.len());
        for (n, case) in spec.cases.iter_mut().enumerate() {
            *case = core::mem::take(case).with_defaults(&spec.defaults);
            let Some(name) = case.name.as_ref().filter(|name| !name.is_empty()) else {
                return Err(error(None, None, &format!("case {} has no name", n + 1)));
            };
            let line = line_of(text, name);
            if !seen.insert(name.clone()) {
                return Err(error(line, Some(name.clone()), "duplicate case name"));
            }
            if let Some(message) = find_conflict(case) {
                return Err(error(line, Some(name.clone()), message));
            }
            lines.push(line.unwrap_or_default());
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
            let mut actions = case.action.iter().flat_map(|actions| &actions.0);
            actions.try_for_each(|action| names.action(action)).map_err(|error| CaseFileError {
                file: self.file.clone(),
                line: Some(*line).filter(|line| *line > 0),
                case: case.name.clone(),
                message: error.to_string(),
            })?;
        }
        Ok(())
    }

    /// Runs every case.
    pub fn run(&self, loader: Loader<'_>) -> Report {
        let results = self.spec.cases.iter().zip(&self.lines).map(|(case, line)| CaseResult {
            name: case.name.clone().unwrap_or_default(),
            line: *line,
            source: case.source.clone().or_else(|| self.spec.source.clone()),
            covers: case.covers.clone().unwrap_or_default().0,
            verdict: run_case(&self.spec, case, loader),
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
        request_cases.map(move |case| {
            (case.name.as_deref().unwrap_or_default(), ResolvedCase::new(&self.spec, case, loader))
        })
    }
}

/// Returns an error message if a case's fields are missing or conflict.
fn find_conflict(case: &CaseSpec) -> Option<&'static str> {
    use super::schema::Expected::{Malformed, WellFormed};
    let has_document_fields =
        case.error.is_some() || case.finds.is_some() || case.does_not_find.is_some();
    match (&case.document, case.expect) {
        (_, None) => Some("missing `expect`"),
        (Some(_), Some(Malformed | WellFormed)) => {
            let is_malformed = case.expect == Some(Malformed);
            match (is_malformed, &case.error, &case.finds, &case.does_not_find) {
                (false, Some(_), ..) => Some("`error` requires `expect: malformed`"),
                (true, _, Some(_), _) | (true, _, _, Some(_)) => {
                    Some("`finds` and `does_not_find` require `expect: wellFormed`")
                }
                _ => None,
            }
        }
        (Some(_), Some(_)) => Some("a `document` case must expect `malformed` or `wellFormed`"),
        (None, Some(Malformed | WellFormed)) => {
            Some("`malformed` and `wellFormed` require a `document`")
        }
        (None, Some(_)) if has_document_fields => {
            Some("`error`, `finds` and `does_not_find` require a `document`")
        }
        (None, Some(_)) => None,
    }
}

/// Converts a YAML error, adding the name of the case that it occurred in.
fn from_yaml_error(file: &str, text: &str, error: &serde_yaml_ng::Error) -> CaseFileError {
    /// A lenient schema that reads only the case names.
    #[derive(Deserialize)]
    struct Names {
        cases: Vec<Name>,
    }
    #[derive(Deserialize)]
    struct Name {
        name: Option<String>,
    }
    let text_of_error = error.to_string();
    let message = text_of_error.split(" at line ").next().unwrap_or(&text_of_error);
    // `cases[3].principal: unknown field …`
    let (path, message) = match message.split_once(": ") {
        Some((path, message)) if !path.contains(' ') => (path, message),
        _ => ("", message),
    };
    let number = path.strip_prefix("cases[").and_then(|rest| rest.split(']').next()?.parse().ok());
    let case = number.and_then(|number: usize| {
        let names: Names = serde_yaml_ng::from_str(text).ok()?;
        Some(names.cases.get(number)?.name.clone().unwrap_or_else(|| (number + 1).to_string()))
    });
    let prefix =
        if case.is_none() && !path.is_empty() { format!("{path}: ") } else { String::new() };
    CaseFileError {
        file: file.to_owned(),
        line: error.location().map(|l| l.line()),
        case,
        message: format!("{prefix}{message}"),
    }
}

/// Finds the line that declares the case `name`.
fn line_of(text: &str, name: &str) -> Option<usize> {
    let declares_name = |line: &str| {
        let start = line.trim_start().trim_start_matches(['-', ' ', '{']);
        start.strip_prefix("name:").is_some_and(|rest| rest.contains(name))
    };
    text.lines().position(declares_name).map(|n| n + 1)
}

impl CaseSpec {
    /// Fills in missing fields from `defaults`. Fields are replaced whole, never merged.
    fn with_defaults(self, defaults: &Self) -> Self {
        let d = defaults.clone();
        // A document case ignores the request defaults, which would conflict with it.
        let request_defaults = if self.document.is_some() { Self::default() } else { d.clone() };
        Self {
            name: self.name,
            source: self.source.or(d.source),
            covers: self.covers.or(d.covers),
            known: self.known.or(d.known),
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
            document: self.document.or(d.document),
            kind: self.kind.or(d.kind),
            error: self.error.or(d.error),
            finds: self.finds.or(d.finds),
            does_not_find: self.does_not_find.or(d.does_not_find),
        }
    }
}
