//! `tidegate compliance`: controls, exceptions, access reviews and the evidence report.

mod controls;
mod exceptions;
mod inactive;
mod report;
mod review;

use std::process::ExitCode;

use clap::Subcommand;

use super::{BoxError, GlobalOptions, output::proto_to_json};

/// Subcommands of `tidegate compliance`.
#[derive(Debug, Subcommand)]
pub enum ComplianceCommand {
    /// Show and change the controls that are enforced on users and access keys
    #[command(subcommand)]
    Controls(controls::ControlsCommand),
    /// Exempt users from controls for a limited time
    #[command(subcommand)]
    Exception(exceptions::ExceptionCommand),
    /// List the unused users and access keys that are about to be disabled
    Inactive,
    /// Review who has access, and revoke access that is no longer needed
    #[command(subcommand)]
    Review(review::ReviewCommand),
    /// Evaluate the account against a standard, as evidence for an assessor
    ///
    /// Exits with 5 if a requirement fails, and otherwise with 6 if one is unknown.
    Report(report::ReportArgs),
}

pub(crate) async fn run(
    command: ComplianceCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {
        ComplianceCommand::Controls(command) => controls::run(command, globals).await,
        ComplianceCommand::Exception(command) => exceptions::run(command, globals).await,
        ComplianceCommand::Review(command) => Box::pin(review::run(command, globals)).await,
        ComplianceCommand::Inactive => inactive::run(globals).await,
        ComplianceCommand::Report(args) => report::run(args, globals).await,
    }
}

fn to_json(name: &str, message: &impl prost::Message) -> Result<serde_json::Value, BoxError> {
    proto_to_json(&format!("tidegate.compliance.v1.{name}"), message)
}
