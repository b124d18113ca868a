//! `tidegate policy review`: reports what a Terraform plan grants and takes away.

mod report;
mod second_plan;
mod source_code;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_base::text::escape_multiline;
use tidegate_policy_analysis::review::{
    Acceptance, Change, Finding, Kind, Options, Review, Trusted, UNKNOWN_ACCOUNT, review,
};
use tidegate_terraform::{Base, Plan};

use self::{
    report::{Report, Row},
    second_plan::{Changes, ResolveArgs},
};
use super::{
    account::{AccountContextArgs, require_organization},
    files::{display_name, pluralize},
    progress::Progress,
    trail::TrailArgs,
};
use crate::{
    clock,
    commands::{
        BoxError,
        output::{OutputFormat, notice, print, print_result},
        report::usage_error,
    },
    export::is_export,
    files,
};

const PATHS: &str = "a path to administrator uses only the documented escalation steps, and stays \
                     within the accounts in the input";

const LAPSED: &str = "a similar finding was accepted, but its statements, limits or code differ";

/// Arguments of `tidegate policy review`.
#[derive(Debug, clap::Args)]
pub(super) struct ReviewArgs {
    /// Output of `terraform show -json PLAN`, or - for stdin
    plan: PathBuf,
    /// Account export, organization export or policy directory (also named --export)
    ///
    /// The plan is applied on top of it, so that paths through existing roles are found. An account
    /// export is the output of `aws iam get-account-authorization-details`.
    #[arg(long, alias = "export", value_name = "PATH")]
    account: Option<PathBuf>,
    #[command(flatten)]
    resolve: ResolveArgs,
    /// File that declares your own accounts and identity providers
    ///
    /// New access for them does not fail the review. Public access, a dropped condition, a wider
    /// subject and a new path to administrator still do.
    #[arg(long, value_name = "FILE")]
    trusted: Option<PathBuf>,
    /// File of accepted findings; if it is missing, none is accepted
    #[arg(long, value_name = "FILE")]
    accepted: Option<PathBuf>,
    /// Add the failing findings to the --accepted file
    #[arg(long, requires = "accepted")]
    update_accepted: bool,
    /// Kinds of findings that fail the review, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    #[arg(default_value = "public,external,administrator,indirect,guardrail,unknown")]
    fail_on: Vec<FailOn>,
    /// Print a comment for a pull request
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    trail: TrailArgs,
    #[command(flatten)]
    context: AccountContextArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// Markdown of at most 32,000 bytes
    Markdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// New access for anyone
    Public,
    /// New access for another account, a federated identity or anyone
    External,
    /// A new administrator, or a new path to becoming one
    Administrator,
    /// New access for a role that outsiders can assume
    Indirect,
    /// A loosened SCP or RCP, or a Block Public Access setting that is switched off
    Guardrail,
    /// A change that is unknown, not examined or attached from outside the input, or a guardrail
    Unknown,
    /// Any new access
    Access,
    /// Any lost access
    Lost,
    /// A call from --trail that would be denied
    Broken,
}

impl ReviewArgs {
    /// Determines the effect of a finding on the result.
    fn row(&self, mut finding: Finding, entries: &[Acceptance]) -> Row {
        let accepted = entries.iter().any(|entry| entry.accepts(&finding));
        let fails = self.fails_on(finding.kind) && !accepted;
        if fails && entries.iter().any(|entry| entry.is_about(&finding)) {
            finding.details.push(LAPSED.to_owned());
        }
        Row { finding, fails, accepted }
    }
    fn fails_on(&self, kind: Kind) -> bool {
        self.fail_on.iter().any(|choice| match choice {
            FailOn::Public => kind == Kind::Public,
            FailOn::External => kind <= Kind::External,
            FailOn::Administrator => kind == Kind::Administrator,
            FailOn::Indirect => kind == Kind::Indirect,
            FailOn::Guardrail => kind == Kind::Guardrail,
            // The input never has all the policies that a guardrail limits.
            FailOn::Unknown => matches!(kind, Kind::Unknown | Kind::Guardrail),
            FailOn::Access => kind <= Kind::Access,
            FailOn::Lost => kind == Kind::Lost,
            FailOn::Broken => false,
        })
    }
}

/// Reviews the plan, and prints the report.
pub(super) async fn run(args: &ReviewArgs, format: OutputFormat) -> Result<ExitCode, BoxError> {
    if args.format.is_some() && format != OutputFormat::Table {
        return Err(usage_error("--format cannot be combined with --output"));
    }
    let fails_on_broken = args.fail_on.contains(&FailOn::Broken);
    if fails_on_broken && !args.trail.is_given() {
        return Err(usage_error("--fail-on broken requires --trail"));
    }
    let mut accepted = args.accepted.as_deref().map(read_accepted).transpose()?.unwrap_or_default();
    let trusted = args.trusted.as_deref().map(read_trusted).transpose()?.unwrap_or_default();
    let Changes { resolved: change, rebuilt } = read_change(args).await?;
    let mut replay = args.trail.replay([&change.before, &change.after], change.is_complete())?;
    let mut review = review_with_progress(args, &change, &trusted)?;
    if let Some(rebuilt) = &rebuilt {
        second_plan::unite(&mut review, review_with_progress(args, rebuilt, &trusted)?);
    }

    if let Some(path) = &args.accepted
        && args.update_accepted
    {
        let failing = review.findings.iter().filter(|finding| args.fails_on(finding.kind));
        update_accepted(path, &mut accepted, failing)?;
    }
    if let Some(replay) = &mut replay {
        replay.redact(|text| review.redactor.prose(text));
    }
    let rows = review.findings.into_iter().map(|finding| args.row(finding, &accepted));
    let report = Report {
        rows: rows.collect(),
        assumptions: review.assumptions.into_iter().chain([PATHS.to_owned()]).collect(),
        trusted,
        replay,
        fails_on_broken,
        is_resolved: args.resolve.dir().is_some(),
    };
    match args.format {
        Some(Format::Markdown) => print(&report.to_markdown())?,
        None => print_result(format, &report.to_json(), || report.to_text())?,
    }
    Ok(report.status().exit_code())
}

fn review_with_progress(
    args: &ReviewArgs,
    change: &Change,
    trusted: &Trusted,
) -> Result<Review, String> {
    let source_code = args.resolve.dir().map(source_code::read).transpose()?;
    let progress = Progress::start();
    let options = Options {
        now: clock::now(),
        trusted,
        source_code: source_code.as_deref(),
        on_progress: &|status| progress.report(|| status.to_string()),
    };
    Ok(review(change, options))
}

/// Reads the plan, and applies it to the export.
async fn read_change(args: &ReviewArgs) -> Result<Changes, BoxError> {
    let context = &args.context;
    let (base, id) = match args.account.as_deref() {
        Some(path) if is_export(path) => {
            if context.describes_organization() {
                return Err(usage_error(
                    "--org, --scp and --rcp do not apply to an organization export",
                ));
            }
            (Base::Organization(crate::export::read(path)?), context.account_id)
        }
        Some(path) => {
            let (details, _) = context.read_details(path)?;
            let account = context.compile(&details)?;
            require_organization(&account)?;
            let id = account.id;
            (Base::Account { details: Some(details), context: account.into() }, Some(id))
        }
        None => {
            let account = context.empty(context.account_id.unwrap_or(UNKNOWN_ACCOUNT.parse()?))?;
            require_organization(&account)?;
            (Base::Account { details: None, context: account.into() }, context.account_id)
        }
    };
    let text = files::read_input(&args.plan)
        .map_err(|error| format!("{error}; expected the output of `terraform show -json PLAN`"))?;
    let mut plan = Plan::parse(&text, id)
        .map_err(|error| format!("cannot review `{}`: {error}", display_name(&args.plan)))?;
    read_code(args, &mut plan);
    args.resolve.apply(plan, base).await
}

/// Gives `plan` its project's code, from the first directory that has it.
fn read_code(args: &ReviewArgs, plan: &mut Plan) {
    let beside_plan = args.plan.parent().filter(|dir| !dir.as_os_str().is_empty());
    for dir in [args.resolve.dir(), beside_plan, Some(Path::new("."))].into_iter().flatten() {
        if source_code::read_modules(dir).is_some_and(|files| plan.read_code(&files)) {
            return;
        }
    }
}

fn read_trusted(path: &Path) -> Result<Trusted, String> {
    Trusted::parse(&files::read(path)?).map_err(|error| {
        format!("`{}` does not declare trusted accounts and providers: {error}", path.display())
    })
}

fn read_accepted(path: &Path) -> Result<Vec<Acceptance>, String> {
    let text = if files::exists(path) { files::read(path)? } else { String::new() };
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    serde_json::from_str(&text).map_err(|error| {
        format!("`{}` is not a list of accepted findings: {error}", path.display())
    })
}

/// Adds entries for `findings`. It keeps the others, because several plans can share one file.
fn update_accepted<'a>(
    path: &Path,
    accepted: &mut Vec<Acceptance>,
    findings: impl Iterator<Item = &'a Finding>,
) -> Result<(), BoxError> {
    let count = accepted.len();
    for finding in findings {
        if !accepted.iter().any(|entry| entry.accepts(finding)) {
            accepted.extend(finding.acceptance.clone());
        }
    }
    files::write(path, &escape_multiline(&(serde_json::to_string_pretty(accepted)? + "\n")))?;
    let added = pluralize(accepted.len() - count, "finding", "findings");
    notice!("added {added} to `{}`", path.display());
    Ok(())
}
