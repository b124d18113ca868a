//! `tidegate policy test`: runs test case files against the policy engine.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_base::text::escape;
use tidegate_files::InputDir;
use tidegate_policy::catalog::{Catalog, ServiceDefinitions};
use tidegate_policy_analysis::{
    NameValidator,
    cases::{self, CaseFile, Report},
};

use super::{files, services::CatalogArgs};
use crate::{
    commands::{
        BoxError,
        output::{OutputFormat, print_result},
        report::CheckStatus,
    },
    files::read_in,
};

/// Arguments of `tidegate policy test`.
#[derive(Debug, clap::Args)]
pub(crate) struct PolicyTestArgs {
    /// Test case files or directories
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Also write the results as `JUnit` XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Also list cases that passed
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    catalog: CatalogArgs,
}

/// Returns `true` for a YAML file with a top-level `cases` key.
fn is_case_file(path: &Path, text: &str) -> bool {
    let yaml = path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml");
    yaml && text.lines().any(|line| line.starts_with("cases:"))
}

/// Returns `true` if YAML or JSON text has a top-level `cases` key.
fn has_cases(text: &str) -> bool {
    text.lines().any(|line| line.starts_with("cases:"))
        || serde_json::from_str(text)
            .is_ok_and(|json: serde_json::Value| json.get("cases").is_some())
}

/// Reads a policy in the current Git working tree, or else in the working directory. Reports no
/// error, because other files must not be quoted.
fn read_from_working_tree(path: &Path) -> Option<String> {
    let current = std::env::current_dir().ok()?;
    let tree = current.ancestors().find(|dir| dir.join(".git").exists()).unwrap_or(&current);
    let text = files::to_policy(path, &read_in(tree, &current.join(path)).ok()?).ok()?;
    let json: serde_json::Value = serde_json::from_str(&text).ok()?;
    json.get("Statement").is_some().then_some(text)
}

/// Loads the policy that `case_file`, which was found in `root`, refers to as `name`.
fn load_policy(root: &Path, case_file: &Path, name: &Path) -> Result<String, String> {
    if name.iter().any(InputDir::is_hidden) {
        return Err(format!("a test cannot refer to the hidden file `{}`", name.display()));
    }
    let path = case_file.with_file_name(name);
    match read_in(root, &path).and_then(|text| files::to_policy(&path, &text)) {
        // Policies are often next to the directory of tests.
        Err(error) if name.starts_with("..") => read_from_working_tree(&path).ok_or_else(|| {
            format!(
                "{error}; check that the file is a policy, and run the command in a directory or \
                 Git working tree that contains it"
            )
        }),
        result => result,
    }
}

/// Runs all cases. A policy file that cannot be loaded fails its cases, and is also an error.
pub(crate) fn run(
    args: &PolicyTestArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let catalog = Catalog::new(services);
    let names = NameValidator::new(&catalog, args.catalog.allow_unknown_actions);
    let (mut reports, has_error) = (Vec::new(), Cell::new(false));
    for files::FoundFile { path, root, text, .. } in
        files::find_each(&args.paths, "test case", is_case_file)?
    {
        let loader = |name: &str| {
            load_policy(&root, &path, Path::new(name)).inspect_err(|_| has_error.set(true))
        };
        let (file, text) = (path.display().to_string(), text?);
        let parsed = CaseFile::parse(&file, &text);
        // The parser's error quotes the file, which can be a link to a secret.
        if parsed.is_err() && !has_cases(&text) {
            return Err(format!("{file}: expected YAML or JSON with a valid `cases` list").into());
        }
        let parsed = parsed?;
        parsed.validate_actions(names)?;
        reports.push(parsed.run(&loader));
    }
    if let Some(path) = &args.junit {
        files::write_junit(path, &cases::junit(&reports))?;
    }
    print_result(format, &serde_json::to_value(&reports)?, || to_text(&reports, args.all))?;
    if has_error.get() {
        return Ok(ExitCode::FAILURE);
    }
    let has_finding = !reports.iter().all(Report::passed);
    Ok(CheckStatus { has_finding, has_unknown: false }.exit_code())
}

/// Renders the failures and a summary line.
fn to_text(reports: &[Report], all: bool) -> String {
    let mut text = String::new();
    let (mut ran, mut failed, mut known) = (0, 0, 0);
    for report in reports {
        let before = text.len();
        for result in &report.results {
            let is_shown = all || !matches!(result.verdict, cases::Verdict::Passed);
            if is_shown {
                text.push_str(&result.to_string());
            }
        }
        if text.len() > before {
            text.insert_str(before, &format!("{}\n", escape(&report.file)));
        }
        ran += report.results.len();
        failed += report.failed().count();
        known += report.known().count();
    }
    let (cases, files) =
        (files::pluralize(ran, "case", "cases"), files::pluralize(reports.len(), "file", "files"));
    text + &format!("{cases} in {files}: {failed} failed, {known} known to fail\n")
}
