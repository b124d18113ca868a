//! `tidegate compliance`: controls, exceptions, access reviews and the evidence report.

use std::process::ExitCode;

use clap::Subcommand;

use super::{BoxError, GlobalOptions};

/// Subcommands of `tidegate compliance`.
#[derive(Debug, Subcommand)]
pub(crate) enum ComplianceCommand {}

pub(crate) async fn run(
    command: ComplianceCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {}
}
