//! `tidegate policy compare`: finds requests that two versions of a policy, account or
//! organization decide differently.

use std::{path::PathBuf, process::ExitCode};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{Principal, catalog::ServiceDefinitions};
use tidegate_policy_analysis::{
    cases::PrincipalSpec,
    reachability::{AccessChange, Comparison, Outcome},
    trail::Report,
};

use super::{
    PolicyKindArg,
    account::{AccountContextArgs, is_account},
    assumptions::Assumptions,
    trail::{self, TrailArgs},
};
use crate::{
    commands::{
        BoxError,
        output::{OutputFormat, print, print_structured},
        report::{CheckStatus, UsageError, usage_error},
    },
    export::is_export,
    names::Name,
};

mod accounts;
mod losses;
mod organizations;
mod policies;
mod report;

pub(crate) use report::{truncated_list, witness_json};

/// Arguments of `tidegate policy compare`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompareArgs {
    /// Old version: a policy file, account export, organization export or policy directory
    old: PathBuf,
    /// New version
    new: PathBuf,
    /// Policy type [default: every type that both files could be]
    #[arg(long, value_enum)]
    kind: Option<PolicyKindArg>,
    /// Principal to compare for: a name, an ARN, a service or `anonymous`
    ///
    /// For a role outside the input, name one of its sessions. Defaults to every principal.
    #[arg(long)]
    principal: Option<Name>,
    /// Account that owns the resources of a resource policy
    #[arg(long, value_name = "ACCOUNT")]
    resource_account: Option<AccountId>,
    /// Exit with 5 on this kind of difference, and with 6 if it cannot be ruled out
    #[arg(long, value_enum, default_value = "widened", value_name = "DIFFERENCE")]
    fail_on: FailOn,
    #[command(flatten)]
    trail: TrailArgs,
    #[command(flatten)]
    context: AccountContextArgs,
}

/// The differences that make the command fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FailOn {
    /// Fail only if a result is unknown
    Never,
    /// A request is newly allowed
    Widened,
    /// A request is newly denied
    Narrowed,
    /// Any difference
    Different,
    /// A call in the --trail files is newly denied
    Broken,
}

/// The result of comparing two policies or accounts.
struct Compared {
    comparison: Comparison,
    assumptions: Assumptions,
    /// The result of `--trail`.
    replay: Option<Report>,
}

/// The results that determine the exit code.
struct Outcomes {
    /// The result for the claim that no request is newly allowed.
    widened: Outcome,
    /// The result for the claim that no request is newly denied.
    narrowed: Outcome,
    /// True if some requests are undecided, even if others have a difference.
    has_unknown: bool,
    /// The result of `--trail`.
    replay: Option<Report>,
}

impl Outcomes {
    fn status(&self, fail_on: FailOn) -> CheckStatus {
        let checked = match fail_on {
            FailOn::Never => {
                return CheckStatus { has_finding: false, has_unknown: self.has_unknown };
            }
            FailOn::Widened => vec![self.widened],
            FailOn::Narrowed => vec![self.narrowed],
            FailOn::Different => vec![self.widened, self.narrowed],
            FailOn::Broken => vec![self.broken_calls()],
        };
        CheckStatus {
            has_finding: checked.contains(&Outcome::Refuted),
            has_unknown: checked.contains(&Outcome::Unknown),
        }
    }

    /// Returns the result for the claim that no logged call is newly denied.
    fn broken_calls(&self) -> Outcome {
        match &self.replay {
            Some(report) if report.has_broken_calls() => Outcome::Refuted,
            Some(report) if !report.has_unknown() => Outcome::Proved,
            _ => Outcome::Unknown,
        }
    }
}

/// Runs the comparison.
pub(crate) fn run(
    args: &CompareArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    if args.fail_on == FailOn::Broken && !args.trail.is_given() {
        return Err(usage_error("--fail-on broken requires --trail"));
    }
    let outcomes = if is_export(&args.old) || is_export(&args.new) {
        organizations::run(args, services, format)?
    } else {
        compare_and_print(args, services, format)?
    };
    Ok(outcomes.status(args.fail_on).exit_code())
}

/// Compares two policies or accounts.
fn compare_and_print(
    args: &CompareArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<Outcomes, BoxError> {
    let Compared { comparison, assumptions, replay } =
        match (is_account(&args.old)?, is_account(&args.new)?) {
            (true, true) => accounts::compare(args, services)?,
            (false, false) => policies::compare(args, services)?,
            _ => return Err(usage_error("cannot compare an account with a policy")),
        };
    let assumptions = assumptions.and_all(comparison.assumptions.iter().copied());

    let json = trail::add_to(report::to_json(&comparison), replay.as_ref());
    if !print_structured(format, &assumptions.add_to(json))? {
        print(&(report::to_text(&comparison)? + &assumptions.to_text()))?;
        print(&trail::to_text(replay.as_ref()))?;
    }
    Ok(Outcomes {
        widened: comparison.outcome(AccessChange::Widened),
        narrowed: comparison.outcome(AccessChange::Narrowed),
        has_unknown: comparison.has_unknown(),
        replay,
    })
}

fn reject_policy_flags(args: &CompareArgs) -> Result<(), BoxError> {
    if args.kind.is_some() || args.resource_account.is_some() {
        return Err(usage_error("--kind and --resource-account apply only to policy files"));
    }
    Ok(())
}

/// Parses a `--principal` that the input does not describe.
fn parse_principal(arn: &str) -> Result<Principal, UsageError> {
    let principal = PrincipalSpec::new(arn).principal().map_err(|e| UsageError(e.to_string()))?;
    Ok(principal.in_partition(ArnRef::parse(arn).map_or("aws", |arn| arn.partition)))
}
