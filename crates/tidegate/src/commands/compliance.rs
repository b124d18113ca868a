//! `tidegate compliance`: controls, exceptions, access reviews and the evidence report.

mod inactive;

use std::process::ExitCode;

use clap::Subcommand;

use super::{BoxError, GlobalOptions};

/// Subcommands of `tidegate compliance`.
#[derive(Debug, Subcommand)]
pub(crate) enum ComplianceCommand {
    /// List the unused users and access keys that are about to be disabled
    Inactive,
}

pub(crate) async fn run(
    command: ComplianceCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {
        ComplianceCommand::Inactive => inactive::run(globals).await,
    }
}
