//! `tidegate policy escalation`: finds the paths by which principals can become administrators, or
//! gain a given access.

mod baseline;
mod mermaid;
mod results;
mod source;
mod text;

use std::{path::PathBuf, process::ExitCode, time::Instant};

use tidegate_base::AccountId;
use tidegate_policy::catalog::{Catalog, ServiceDefinitions};
use tidegate_policy_analysis::{NameValidator, escalation::Goal};

use self::{baseline::Baseline, results::Results};
use super::{account::AccountContextArgs, services::CatalogArgs};
use crate::{
    commands::{
        BoxError, GlobalOptions,
        output::{OutputFormat, notice, print, print_structured},
        report::{UsageError, exit_code, usage_error},
    },
    names::Name,
};

/// Arguments of `tidegate policy escalation`.
#[derive(Debug, clap::Args)]
#[command(group(
    clap::ArgGroup::new("offline")
        .args(["account_id", "org", "scp", "rcp", "in_account", "work_limit", "deadline"])
        .multiple(true)
        .requires("account")
))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct EscalationArgs {
    /// Account export, organization export or policy directory (also named --export)
    ///
    /// An account export is the output of `aws iam get-account-authorization-details`. Defaults to
    /// your live account.
    #[arg(long, alias = "export", value_name = "PATH")]
    pub(super) account: Option<PathBuf>,
    /// Action or pattern to reach [default: administrator access]
    #[arg(long)]
    action: Option<String>,
    /// Resource ARN or pattern for --action
    #[arg(long, default_value = "*", requires = "action")]
    resource: String,
    /// Account of an export in which paths must end [default: any]
    #[arg(long, value_name = "ACCOUNT")]
    in_account: Option<AccountId>,
    /// Search only from this principal (repeatable)
    #[arg(long)]
    principal: Vec<Name>,
    /// Replay each path's IAM and STS calls on an in-memory copy
    #[arg(long)]
    verify: bool,
    /// Fail only on the escalation paths that are new or wider than in this file
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Write the current escalation paths to the --baseline file
    #[arg(long, requires = "baseline", conflicts_with = "principal")]
    update_baseline: bool,
    /// Also accept the unknown results, until their principals gain a step or a caller
    #[arg(long, requires = "update_baseline")]
    accept_unknown: bool,
    /// Print a graph instead of a list
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Also list principals without a path, and do not shorten any list
    #[arg(long)]
    all: bool,
    /// Policy evaluations allowed for each phase of one principal's search, on an export
    #[arg(long, value_name = "COUNT")]
    work_limit: Option<usize>,
    /// Stop searching an export after this long, such as 5m; unfinished principals are unknown
    #[arg(long, value_name = "DURATION", conflicts_with = "update_baseline")]
    deadline: Option<tidegate_base::HumanDuration>,
    #[command(flatten)]
    context: AccountContextArgs,
    #[command(flatten)]
    catalog: CatalogArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// A Mermaid flowchart
    Mermaid,
}

impl EscalationArgs {
    fn goal(&self) -> Goal {
        self.action.clone().map_or(Goal::Administrator, |action| Goal::Access {
            action,
            resource: self.resource.clone(),
        })
    }

    /// Returns the principals to search from. A baseline needs every privileged identity.
    fn starts<'a>(&self, principals: &'a [String]) -> &'a [String] {
        if self.baseline.is_some() { &[] } else { principals }
    }

    /// Describes the goal as a noun phrase.
    fn goal_name(&self) -> String {
        let access = |action| format!("{action} on {}", self.resource);
        self.action.as_ref().map_or_else(|| "administrator access".to_owned(), access)
    }

    fn validate(&self, services: &ServiceDefinitions) -> Result<(), UsageError> {
        let is_live = self.account.is_none();
        let allow_unknown = self.catalog.allow_unknown_actions;
        if is_live && allow_unknown {
            let message = "--allow-unknown-actions requires --account; for a live account, set \
                           `allow_unknown_actions` on the node";
            return Err(UsageError(message.to_owned()));
        }
        let Some(action) = &self.action else { return Ok(()) };
        // The node checks a live query against its own catalog and the account's definitions.
        NameValidator::new(&Catalog::new(services), is_live || allow_unknown)
            .access(&[action], &[&self.resource])
            .map_err(|error| UsageError(error.to_string()))
    }
}

/// Runs the search, and prints its results.
pub(super) async fn run(
    args: &EscalationArgs,
    services: &ServiceDefinitions,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    args.validate(services)?;
    let started = Instant::now();
    let baseline = args.baseline.as_ref().map(|path| Baseline::read(path, args)).transpose()?;
    let (mut results, principals) = match &args.account {
        Some(path) => source::search_files(args, path)?,
        None => source::search_live(args, globals).await?,
    };
    check_principals(&principals, &results)?;
    if let Some((mut baseline, path)) = baseline.zip(args.baseline.as_ref()) {
        let surface = results.surface.take().ok_or("the node's response is incomplete")?;
        if args.update_baseline {
            baseline.update(&results, &surface, args.accept_unknown, path)?;
            notice!("wrote `{}`", path.display());
        }
        let should_continue = || args.deadline.is_none_or(|limit| started.elapsed() < *limit);
        baseline.apply(&mut results, &surface, args, &principals, &should_continue);
    }
    match (args.format, globals.output) {
        (Some(Format::Mermaid), _) => print(&mermaid::render(&results))?,
        (None, OutputFormat::Table) => print(&text::render(&results, args.all))?,
        (None, format) => drop(print_structured(format, &results.to_json())?),
    }
    Ok(exit_code_for(&results))
}

/// Fails if a `--principal` has no result, so that a typo does not look like "no path".
fn check_principals(principals: &[String], results: &Results) -> Result<(), BoxError> {
    let is_missing = |arn: &&String| results.rows.iter().all(|row| row.principal != **arn);
    let Some(arn) = principals.iter().find(is_missing) else { return Ok(()) };
    if let Some(reason) = results.gaps.unread_reason(arn) {
        return Err(format!("`{arn}` is unknown because its account was not read: {reason}").into());
    }
    let expected = "the ARN, with its path, of a user, a role or a principal that a role trusts";
    Err(usage_error(format!("`{arn}` was not found; pass {expected}")))
}

fn exit_code_for(results: &Results) -> ExitCode {
    if results.has_finding() {
        ExitCode::from(exit_code::CHECK_FAILED)
    } else if results.has_unknown() {
        ExitCode::from(exit_code::CHECK_UNKNOWN)
    } else {
        ExitCode::SUCCESS
    }
}
