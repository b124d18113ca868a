//! `tidegate policy test`: runs test case files against the policy engine.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_policy_analysis::cases::{self, Report};

use super::{
    super::{
        BoxError,
        output::{OutputFormat, print_result},
    },
    files,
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
}

/// Returns `true` for a YAML file with a top-level `cases` key.
fn is_case_file(path: &Path, text: &str) -> bool {
    let yaml = path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml");
    yaml && text.lines().any(|line| line.starts_with("cases:"))
}

/// Runs all cases. Exits with 1 if any fails.
pub(crate) fn run(args: &PolicyTestArgs, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let mut reports = Vec::new();
    for (path, text) in files::find(&args.paths, "test case", is_case_file)? {
        let dir = path.parent().map(Path::to_owned).unwrap_or_default();
        reports.push(cases::run(&path.display().to_string(), &text, &files::loader(dir))?);
    }
    if let Some(path) = &args.junit {
        crate::files::write(path, &cases::junit(&reports))?;
    }
    print_result(format, &serde_json::to_value(&reports)?, || to_text(&reports, args.all))?;
    let passed = reports.iter().all(Report::passed);
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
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
            text.insert_str(before, &format!("{}\n", report.file));
        }
        ran += report.results.len();
        failed += report.failed().count();
        known += report.known().count();
    }
    let (cases, files) =
        (files::pluralize(ran, "case", "cases"), files::pluralize(reports.len(), "file", "files"));
    text + &format!(
        "{cases} in {files}: {failed} failed, {known} known to fail
"
    )
}
