//! `tidegate policy lint`: reports and fixes problems in policy files, directories and account
//! exports.

mod account;
mod diff;
mod report;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_policy::{
    LintCode, LintLevel, PolicyKind,
    catalog::{Catalog, ServiceDefinitions},
};
use tidegate_policy_analysis::{
    AppliedFix, Finding, apply_fixes_with, cases, lint_text_with, snapshot::AccountDetails,
};

use super::{PolicyKindArg, files};
use crate::commands::{
    BoxError, GlobalOptions,
    output::{notice, print, print_structured},
    report::{CheckStatus, usage_error},
};

/// Arguments of `tidegate policy lint`.
#[derive(Debug, clap::Args)]
pub(crate) struct LintArgs {
    /// Policy files, directories or account exports, or - for stdin
    ///
    /// An account export is the output of `GetAccountAuthorizationDetails`.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Policy type [default: inferred]
    #[arg(long, value_enum)]
    kind: Option<PolicyKindArg>,
    /// Minimum severity that causes exit code 5
    #[arg(long, value_enum, default_value = "error", value_name = "LEVEL")]
    fail_on: LintLevelArg,
    /// Apply the suggested fixes to the files
    ///
    /// Reports which fixes change a policy's meaning. With --dry-run, prints a diff instead and
    /// exits with 5 if there are any fixes.
    #[arg(long)]
    pub(super) fix: bool,
    /// Also write the results as `JUnit` XML
    ///
    /// A policy fails if it has a finding at or above --fail-on.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// Severity of a finding, in the same order as `LintLevel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum LintLevelArg {
    /// The policy does not work as written
    Error,
    /// The policy grants more access than is usually intended
    SecurityWarning,
    /// Probably a mistake
    Warning,
    /// The policy could be shorter or clearer
    Suggestion,
}

impl From<LintLevelArg> for LintLevel {
    fn from(level: LintLevelArg) -> Self {
        match level {
            LintLevelArg::Error => Self::Error,
            LintLevelArg::SecurityWarning => Self::SecurityWarning,
            LintLevelArg::Warning => Self::Warning,
            LintLevelArg::Suggestion => Self::Suggestion,
        }
    }
}

/// The result of linting one policy, or a file that could not be linted.
#[derive(Debug, Default)]
struct LintResult {
    file: String,
    /// Name of the policy within an account export. Empty for a single-policy file.
    policy: String,
    findings: Vec<Finding>,
    amendments: Vec<AppliedFix>,
    /// The fixes as a diff, in a dry run.
    diff: String,
    /// The error that prevented linting or fixing.
    error: Option<String>,
    /// Whether `error` is about the syntax of a policy, which makes it a finding.
    is_malformed: bool,
    /// A principal whose policies could not all be linted, and the reason.
    unknown: Option<String>,
}

impl LintResult {
    fn failed(file: String, error: String) -> Self {
        Self { file, error: Some(error), ..Self::default() }
    }

    fn fails(&self, threshold: LintLevel) -> bool {
        self.error.is_some() || self.findings.iter().any(|f| f.code.level() <= threshold)
    }
}

/// Lints every policy. An unreadable file is an error, but does not stop the other files.
pub(crate) fn run(
    args: &LintArgs,
    services: &ServiceDefinitions,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    if args.fix && args.paths.iter().any(|path| path == Path::new("-")) {
        return Err(usage_error("--fix cannot be used with standard input"));
    }
    let contains_policies =
        |_: &Path, text: &str| text.contains("Statement") || account::looks_like_export(text);
    let catalog = &Catalog::new(services);
    let mut results = Vec::new();
    for files::FoundFile { path, resolved, text, .. } in
        files::find_each(&args.paths, "policy", contains_policies)?
    {
        let file = files::display_name(&path);
        let text = match text {
            Ok(text) => text,
            Err(error) => {
                results.push(LintResult::failed(file, error));
                continue;
            }
        };
        match account::parse(&text) {
            Some(Ok(details)) => results.extend(lint_account(&file, &details, catalog)),
            Some(Err(cause)) => {
                let message = format!("`{file}` is not a valid account export: {cause}");
                results.push(LintResult::failed(file, message));
            }
            None => results.push(lint_file(&resolved, file, &text, args, globals.dry_run, catalog)),
        }
    }
    if let Some(path) = &args.junit {
        files::write_junit(path, &report::junit(&results, args.fail_on.into()))?;
    }
    if !print_structured(globals.output, &globals.mark_dry_run(report::to_json(&results)))? {
        print(&report::to_text(&results))?;
        if globals.dry_run {
            notice!("dry run, nothing changed");
        }
        let mut findings = results.iter().flat_map(|result| &result.findings);
        if catalog.defined().is_empty() && findings.any(|f| f.code == LintCode::UnknownService) {
            notice!("note: to lint policies for your own services, pass --service or --online");
        }
    }
    if results.iter().any(|result| result.error.is_some() && !result.is_malformed) {
        return Ok(ExitCode::FAILURE);
    }
    let fails = |result: &LintResult| {
        result.fails(args.fail_on.into()) || globals.dry_run && !result.amendments.is_empty()
    };
    let has_unknown = results.iter().any(|result| result.unknown.is_some());
    Ok(CheckStatus { has_finding: results.iter().any(fails), has_unknown }.exit_code())
}

fn lint_account(file: &str, details: &AccountDetails, catalog: &Catalog<'_>) -> Vec<LintResult> {
    let blank = || LintResult { file: file.to_owned(), ..LintResult::default() };
    let linted = account::policies(details).into_iter().map(|entry| LintResult {
        findings: lint_text_with(&entry.text, entry.kind, catalog),
        policy: entry.name,
        ..blank()
    });
    let unknown = account::unknown_principals(details).into_iter();
    linted.chain(unknown.map(|reason| LintResult { unknown: Some(reason), ..blank() })).collect()
}

/// Lints one policy file, and fixes it if `--fix` is set.
fn lint_file(
    path: &Path,
    file: String,
    text: &str,
    args: &LintArgs,
    dry_run: bool,
    catalog: &Catalog<'_>,
) -> LintResult {
    let policy = match cases::policy_text(text) {
        Ok(policy) => policy,
        Err(cause) => {
            let message = format!("`{file}` does not contain a policy: {cause}");
            return LintResult { is_malformed: true, ..LintResult::failed(file, message) };
        }
    };
    let kind = args.kind.map_or_else(|| files::infer_kind(&policy), PolicyKind::from);
    // Never rewrite YAML, because finding positions refer to the converted JSON.
    if !args.fix || policy != text {
        let findings = lint_text_with(&policy, kind, catalog);
        return LintResult { file, findings, ..LintResult::default() };
    }
    let fixed = apply_fixes_with(text, kind, catalog);
    let findings = lint_text_with(&fixed.text, kind, catalog);
    let mut result =
        LintResult { file, findings, amendments: fixed.applied, ..LintResult::default() };
    if result.amendments.is_empty() {
        return result;
    }
    if dry_run {
        result.diff = diff::unified(&result.file, text, &fixed.text);
    } else if let Err(cause) = save_fixed(path, &fixed.text) {
        return LintResult::failed(result.file, cause);
    }
    result
}

fn save_fixed(path: &Path, text: &str) -> Result<(), String> {
    // Replacing the link would copy its target into the directory, and leave the target unfixed.
    if path.is_symlink() {
        return Err(format!("`{}` is a symbolic link: run --fix on its target", path.display()));
    }
    crate::files::write(path, text)
}
