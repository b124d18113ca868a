//! The commands, their shared options, and their output.

mod audit;
mod backup;
mod bearer_token;
mod bootstrap;
mod call;
mod changes;
pub mod client;
mod compliance;
mod confirm;
mod credentials;
mod descriptors;
mod doctor;
mod document;
pub mod environment;
mod faults;
mod health;
pub mod human;
pub mod init;
mod invite;
pub mod join;
mod leave;
mod login;
mod metadata;
mod migration;
mod new_user;
mod offline_root;
pub mod output;
mod plan;
mod policy;
mod quarantine;
mod recover;
mod refresh;
pub mod report;
mod rpc;
mod service;
pub mod settings;
mod stream;
pub mod upstream;
mod verb_names;
mod verbs;
mod voter_change;

use std::{path::PathBuf, process::ExitCode};

use clap::{ArgMatches, Subcommand};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use self::report::UsageError;
pub use self::{backup::scheduled as scheduled_backup, policy::generate as policy_generator};
use crate::BoxError;

/// A running command, which ends with the process's exit code. It is boxed so that its code is
/// generated in the crate that defines it (ADR 37).
pub type CommandFuture<'a> = LocalBoxFuture<'a, Result<ExitCode, BoxError>>;

/// Options shared by all client commands.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Client options")]
pub struct GlobalOptions {
    /// Profile file with the endpoints, CA and access key
    ///
    /// `tidegate init` and `tidegate dev` write one.
    #[arg(long, global = true, env = "TIDEGATE_PROFILE", default_value = "data/profile.toml")]
    pub profile: PathBuf,
    /// Nodes or regions to connect to, separated by commas; any voter or standby if empty
    #[arg(long, global = true, env = "TIDEGATE_AT", default_value = "")]
    pub at: String,
    /// Output format
    ///
    /// Data goes to stdout and progress to stderr.
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        env = "TIDEGATE_OUTPUT",
        default_value = "table"
    )]
    pub output: output::OutputFormat,
    /// Read consistency: eventual, strong, bounded:2s or at-least-as-fresh:TOKEN
    #[arg(long, global = true, default_value = "eventual", value_parser = call::parse_consistency)]
    pub consistency: call::ConsistencyArg,
    /// Wait until the change has reached: all (default), followers, quorum, region:NAME or nodes:n4
    #[arg(
        long,
        global = true,
        value_name = "SCOPE",
        num_args = 0..=1,
        default_missing_value = "all",
        require_equals = true,
        value_parser = call::parse_wait_scope,
        conflicts_with = "dry_run"
    )]
    wait: Option<call::WaitScope>,
    /// Request timeout, including retries
    ///
    /// It applies separately to connecting and to --wait.
    #[arg(long, global = true, default_value = "30s")]
    pub timeout: tidegate_base::HumanDuration,
    /// Validate the change without applying it
    #[arg(long, global = true)]
    pub dry_run: bool,
    /// Idempotency key; retries of the change take effect once
    #[arg(long, global = true, value_name = "NAME")]
    request_id: Option<String>,
    /// Print the change's consistency token; JSON and YAML always do
    #[arg(long, global = true, conflicts_with = "dry_run")]
    show_token: bool,
    /// Save returned credentials to a new profile, without printing
    #[arg(long, global = true, value_name = "FILE")]
    save_profile: Option<PathBuf>,
    /// Maximum number of items to list
    #[arg(long, global = true, default_value_t = 100_000)]
    max_items: usize,
    /// Log filter, in `RUST_LOG` syntax. By default, warnings and status changes are logged
    #[arg(
        long,
        global = true,
        env = "TIDEGATE_LOG",
        hide_default_value = true,
        default_value = "warn,tidegate_commands::commands::node=info,\
                         tidegate_controllers::leaders=info,\
                         tidegate_controllers::status_log=info,openraft=off"
    )]
    pub log: String,
}

/// The global options that apply to a read.
const READ_OPTIONS: &[&str] = &["--consistency"];
/// The global options that apply to a write.
const WRITE_OPTIONS: &[&str] = &["--wait", "--dry-run", "--request-id", "--show-token"];

impl GlobalOptions {
    /// Returns the retry policy that `--timeout` selects.
    fn retries(&self) -> tidegate_client::Retries {
        tidegate_client::Retries { total_timeout: *self.timeout, ..Default::default() }
    }

    /// Returns the idempotency key for a write: the value of `--request-id`, or a new random one.
    fn request_id_or_random(&self) -> String {
        self.request_id.clone().unwrap_or_else(tidegate_client::request_id)
    }

    /// Fails if `--dry-run` is set.
    pub fn reject_dry_run(&self) -> Result<(), UsageError> {
        if self.dry_run {
            return Err(UsageError("this command does not support --dry-run".to_owned()));
        }
        Ok(())
    }

    /// Adds `"dry_run": true` to the JSON result of a dry run.
    pub fn mark_dry_run(&self, result: Value) -> Value {
        if self.dry_run { output::merge(result, json!({ "dry_run": true })) } else { result }
    }

    /// Returns an option that is set, that only some commands implement, and that is not in
    /// `supported`.
    fn unsupported_option(&self, supported: &[&str]) -> Option<&'static str> {
        let options = [
            (self.consistency.0.is_some(), "--consistency"),
            (self.wait.is_some(), "--wait"),
            (self.dry_run, "--dry-run"),
            (self.request_id.is_some(), "--request-id"),
            (self.show_token, "--show-token"),
            (self.save_profile.is_some(), "--save-profile"),
        ];
        let mut set = options.into_iter().filter_map(|(is_set, option)| is_set.then_some(option));
        set.find(|option| !supported.contains(option))
    }

    /// Rejects the options that only some commands implement, except for those in `supported`.
    fn allow_only(&self, supported: &[&str]) -> Result<(), UsageError> {
        let Some(option) = self.unsupported_option(supported) else { return Ok(()) };
        Err(UsageError(format!("this command does not support {option}")))
    }
}

/// Top-level commands for operators and account administrators.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Diagnose cluster problems and suggest fixes
    ///
    /// Checks each node's health and its view of its peers. Exits with 5 if a check fails.
    Doctor(doctor::DoctorArgs),
    /// Search, follow and verify the audit log
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Apply several writes atomically, and watch what changes
    #[command(subcommand)]
    Changes(changes::ChangesCommand),
    /// Enforce controls, review access and collect evidence for PCI DSS
    #[command(subcommand)]
    Compliance(compliance::ComplianceCommand),
    /// Declare the actions, resource types and condition keys of your own services
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Sign in with a browser
    ///
    /// Writes a profile that needs no access key to login.toml next to the current profile, or to
    /// --save-profile.
    Login(login::LoginArgs),
    /// Reset a locked-out root user's password
    ///
    /// Requires the recovery key. The reset takes effect after 24 hours or, with --offline, when
    /// the node next starts.
    RecoverRoot(login::RecoverRootArgs),
    /// Create and manage backups of a running cluster
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Permit the first voter to create a new, empty cluster
    ///
    /// Run it once, on that node's machine, after starting the node. Never run it to replace a disk
    /// or a machine: a node that lists no peers would create a second cluster.
    Bootstrap(bootstrap::BootstrapArgs),
    /// Prepare this machine to become a node, or accept its invitation
    ///
    /// Without an invitation, generates the machine's keys in DIR, and prints the machine key to
    /// pass to `tidegate invite`. With one, registers the node and writes its files to DIR. If DIR
    /// already is a node's directory, the invitation updates its `peers`.
    Join(join::JoinArgs),
    /// Write the invitation with which a machine joins the cluster
    ///
    /// Only the machine that printed KEY can decrypt it. It works once, and expires. Requires the
    /// `admin` and `safe` directories from `tidegate init`. Prints the file's name.
    Invite(Box<invite::InviteArgs>),
    /// Create a new cluster from a backup
    ///
    /// Writes the settings, keys, certificates, profiles and data. Then start the nodes, or run
    /// `tidegate serve DIR`. Never overwrites a cluster's files.
    Restore(backup::RestoreArgs),
    /// Serve instance role credentials to local applications
    #[command(subcommand)]
    Metadata(metadata::MetadataCommand),
    /// Check that a node is alive, ready or safe to stop
    ///
    /// Exits with 0 if the check passes. Otherwise prints the reasons and exits with 1.
    Health(health::HealthArgs),
}

/// Runs an administrative command.
pub fn run_admin(command: AdminCommand, globals: &GlobalOptions) -> CommandFuture<'_> {
    match command {
        AdminCommand::Doctor(args) => Box::pin(doctor::run(args, globals)),
        AdminCommand::Audit(command) => Box::pin(audit::run(command, globals)),
        AdminCommand::Changes(command) => Box::pin(changes::run(command, globals)),
        AdminCommand::Compliance(command) => Box::pin(compliance::run(command, globals)),
        AdminCommand::Service(command) => Box::pin(service::run(command, globals)),
        AdminCommand::Login(args) => Box::pin(login::run(args, globals)),
        AdminCommand::RecoverRoot(args) => Box::pin(login::recover_root(args, globals)),
        AdminCommand::Backup(command) => Box::pin(backup::run(command, globals)),
        AdminCommand::Bootstrap(args) => Box::pin(bootstrap::run(args, globals)),
        AdminCommand::Join(args) => Box::pin(join::run(args, globals)),
        AdminCommand::Invite(args) => Box::pin(invite::run(*args, globals)),
        AdminCommand::Restore(args) => Box::pin(backup::restore(args, globals)),
        AdminCommand::Metadata(command) => Box::pin(metadata::run(command, globals)),
        AdminCommand::Health(args) => Box::pin(health::run(args)),
    }
}

/// Returns the commands that are generated from the API, with the offline `policy` commands added.
pub fn generated_commands() -> Vec<clap::Command> {
    let extend = |noun: clap::Command| {
        if noun.get_name() == "policy" { policy::add_subcommands(noun) } else { noun }
    };
    verbs::commands().into_iter().map(extend).collect()
}

/// Runs one of the [`generated_commands`]. Returns `None` if `matches` selects another command.
pub fn run_generated<'a>(
    matches: &'a ArgMatches,
    globals: &'a GlobalOptions,
) -> Option<CommandFuture<'a>> {
    Some(match verbs::selected(matches) {
        Some((verb, args)) if faults::handles(verb) => Box::pin(faults::run(verb, args, globals)),
        Some((verb, args)) if recover::handles(verb) => Box::pin(recover::run(verb, args, globals)),
        Some((verb, args)) if confirm::handles(verb) => Box::pin(confirm::run(verb, args, globals)),
        Some((verb, args)) if leave::handles(verb) => Box::pin(leave::run(verb, args, globals)),
        Some((verb, args)) if bearer_token::handles(verb) => {
            Box::pin(bearer_token::run(args, globals))
        }
        Some((verb, args)) => Box::pin(call::run(verb, args, globals)),
        None => Box::pin(policy::run(matches.subcommand_matches("policy")?, globals)),
    })
}

async fn connect(globals: &GlobalOptions) -> Result<tidegate_client::Client, BoxError> {
    refresh::connect(crate::profile::read(&globals.profile)?, globals).await
}

/// Waits for SIGINT or SIGTERM.
pub async fn shutdown_signal() -> Result<(), BoxError> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminate.recv() => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests;
