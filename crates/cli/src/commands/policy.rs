//! The offline `tidegate policy` commands. They work on local files and need no cluster or
//! credentials, except with `--registry` or `--online`, and for `escalation` on a live account.

mod account;
mod assumptions;
mod check;
mod compare;
mod decision;
mod escalation;
mod explain;
mod external;
mod files;
pub mod generate;
mod lint;
mod organization;
mod progress;
mod registry;
mod review;
mod scenario;
mod services;
mod simulate;
mod test;
mod trail;
mod what_can;
mod who_can;

use std::process::ExitCode;

use clap::{ArgMatches, FromArgMatches, Subcommand};
use tidegate_policy::{PolicyKind, catalog::ServiceDefinitions};

use self::{registry::Registry, services::ServiceArgs};
use super::{BoxError, GlobalOptions, output::print, report::usage_error};

/// Offline subcommands of `tidegate policy`.
#[derive(Debug, Subcommand)]
enum PolicyCommand {
    /// Check the syntax of policy files (offline)
    ///
    /// Exits with 5 if a policy is malformed.
    Check(check::PolicyCheckArgs),
    /// Find and fix problems in policies (offline)
    ///
    /// Accepts files, directories or a whole account. Exits with 5 if a policy fails.
    Lint(WithServices<lint::LintArgs>),
    /// Explain why policy files allow or deny a request (offline)
    ///
    /// Exits with 0 if allowed, 2 if denied, and 6 if an export lacks the data to decide.
    Explain(WithServices<explain::ExplainArgs>),
    /// Evaluate actions and resources against policy files (offline)
    ///
    /// Evaluates every combination, like the AWS policy simulator. Exits with 2 if any is denied.
    Simulate(WithServices<simulate::SimulateArgs>),
    /// List the condition keys that policy files use (offline)
    ContextKeys(simulate::ContextKeysArgs),
    /// Compare two versions of a policy, account or organization (offline)
    ///
    /// Shows an example request for each difference. Exits with 5 if access is widened, and with 6
    /// if that is unknown.
    Compare(WithServices<compare::CompareArgs>),
    /// List the principals that can perform an action (offline)
    ///
    /// Includes principals outside the account. Exits with 6 if any result is unknown.
    WhoCan(WithServices<who_can::WhoCanArgs>),
    /// List what a principal's own policies allow (offline)
    ///
    /// Exits with 6 if any result is unknown.
    WhatCan(WithServices<what_can::WhatCanArgs>),
    /// Find access from outside an account or organization (offline)
    ///
    /// Exits with 5 if an outsider has access, even through a service, and with 6 if that is
    /// unknown.
    External(WithServices<external::ExternalArgs>),
    /// Find privilege escalation paths in your account or in an export
    ///
    /// Prints a shortest path for each principal. Exits with 5 if there is a path, and otherwise
    /// with 6 if a result is unknown. Having the access already is not a finding. See
    /// docs/guides/escalation.md.
    Escalation(WithServices<escalation::EscalationArgs>),
    /// Review what a Terraform plan grants and takes away (offline)
    ///
    /// Exits with 5 if the plan gives access to outsiders, creates a path to administrator or
    /// loosens a guardrail, and with 6 if that cannot be ruled out. See
    /// docs/guides/pull-requests.md.
    Review(review::ReviewArgs),
    /// Print a read-only script that exports an AWS organization (offline)
    ///
    /// The script needs only bash and the AWS CLI. See docs/guides/organization-export.md.
    ExportScript,
    /// Write a least-privilege policy from gateway access logs (offline)
    ///
    /// The policy allows the principal's requests that were allowed, or that audit-only mode
    /// forwarded. It goes to stdout, and notes on its accuracy go to stderr.
    Generate(generate::GenerateArgs),
    /// Run policy test cases (offline)
    ///
    /// Exits with 5 if a case fails. See docs/guides/policy-tests.md.
    Test(WithServices<test::PolicyTestArgs>),
}

/// A command's own arguments, and the service definitions that it uses.
#[derive(Debug, clap::Args)]
struct WithServices<T: clap::Args> {
    #[command(flatten)]
    args: T,
    #[command(flatten)]
    services: ServiceArgs,
}

impl PolicyCommand {
    fn service_args(&self) -> Option<&ServiceArgs> {
        match self {
            Self::Lint(WithServices { services, .. })
            | Self::Explain(WithServices { services, .. })
            | Self::Simulate(WithServices { services, .. })
            | Self::Compare(WithServices { services, .. })
            | Self::WhoCan(WithServices { services, .. })
            | Self::WhatCan(WithServices { services, .. })
            | Self::Escalation(WithServices { services, .. })
            | Self::Test(WithServices { services, .. })
            | Self::External(WithServices { services, .. }) => Some(services),
            Self::Check(_)
            | Self::Review(_)
            | Self::ExportScript
            | Self::ContextKeys(_)
            | Self::Generate(_) => None,
        }
    }
}

/// A policy type, as named on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum PolicyKindArg {
    /// Identity policy of a user, group or role
    Identity,
    /// Resource policy
    Resource,
    /// Role trust policy
    Trust,
    /// Permissions boundary
    Boundary,
    /// Session policy
    Session,
    /// Service control policy
    Scp,
    /// Resource control policy
    Rcp,
}

impl From<PolicyKindArg> for PolicyKind {
    fn from(kind: PolicyKindArg) -> Self {
        match kind {
            PolicyKindArg::Identity => Self::Identity,
            PolicyKindArg::Resource => Self::Resource,
            PolicyKindArg::Trust => Self::Trust,
            PolicyKindArg::Boundary => Self::Boundary,
            PolicyKindArg::Session => Self::Session,
            PolicyKindArg::Scp => Self::ServiceControl,
            PolicyKindArg::Rcp => Self::ResourceControl,
        }
    }
}

/// Adds the offline commands to the generated `policy` command.
pub(crate) fn add_subcommands(command: clap::Command) -> clap::Command {
    let about = command.get_about().cloned().unwrap_or_default();
    PolicyCommand::augment_subcommands(command).about(about)
}

/// Runs an offline `tidegate policy` subcommand.
pub(crate) async fn run(
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let command = PolicyCommand::from_arg_matches(matches)?;
    // `--dry-run` only applies to commands that modify files.
    let supports_dry_run = matches!(&command, PolicyCommand::Lint(c) if c.args.fix);
    let uses_registry = match &command {
        PolicyCommand::WhoCan(c) => c.args.registry,
        PolicyCommand::WhatCan(c) => c.args.registry,
        PolicyCommand::External(c) => c.args.registry,
        _ => false,
    };
    let is_live = matches!(&command, PolicyCommand::Escalation(c) if c.args.account.is_none());
    let is_online =
        is_live || uses_registry || command.service_args().is_some_and(|args| args.online);
    let mut supported = Vec::from_iter(is_online.then_some("--consistency"));
    supported.extend(supports_dry_run.then_some("--dry-run"));
    let unused_target = (!globals.at.is_empty() && !is_online).then_some("--at");
    if let Some(option) = unused_target.or_else(|| globals.unsupported_option(&supported)) {
        let mode = if is_live { "only reads" } else { "runs offline" };
        return Err(usage_error(format!("this command {mode} and does not support {option}")));
    }
    let registry = if uses_registry { Some(Registry::connect(globals).await?) } else { None };
    let (registry, format) = (registry.as_ref(), globals.output);
    let services = &match command.service_args() {
        Some(args) => args.load(globals).await?,
        None => ServiceDefinitions::default(),
    };
    match command {
        PolicyCommand::Check(args) => check::run(&args, format),
        PolicyCommand::Lint(c) => lint::run(&c.args, services, globals),
        PolicyCommand::Explain(c) => explain::run(&c.args, services, format),
        PolicyCommand::Simulate(c) => simulate::run(&c.args, services, format),
        PolicyCommand::ContextKeys(args) => simulate::context_keys(&args, format),
        PolicyCommand::Compare(c) => compare::run(&c.args, services, format),
        PolicyCommand::WhoCan(c) => who_can::run(&c.args, services, registry, format).await,
        PolicyCommand::WhatCan(c) => what_can::run(&c.args, services, registry, format).await,
        PolicyCommand::External(c) => external::run(&c.args, services, registry, format).await,
        PolicyCommand::Escalation(c) => escalation::run(&c.args, services, globals).await,
        PolicyCommand::Review(args) => review::run(&args, format).await,
        PolicyCommand::ExportScript => print(crate::export::SCRIPT).map(|()| ExitCode::SUCCESS),
        PolicyCommand::Generate(args) => generate::run(args, globals),
        PolicyCommand::Test(c) => test::run(&c.args, services, format),
    }
}
