//! Command-line parsing, dispatch and exit codes.

mod agent;
mod audit;
mod backup;
mod call;
mod check;
mod client;
mod compliance;
mod credentials;
mod demo;
mod dev;
mod doctor;
mod document;
mod faults;
mod gateway;
mod health;
mod help;
mod human;
mod init;
mod join;
mod login;
mod metadata;
mod node;
mod output;
mod plan;
mod policy;
mod quarantine;
mod recover;
mod report;
mod service;
mod settings;
mod sim;
mod verbs;

use std::{ffi::OsString, io::Write, path::PathBuf, process::ExitCode};

use crate::BoxError;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tidegate_cluster::config::TelemetryConfig;
use tidegate_net::telemetry::trace::Telemetry;

/// Options shared by all client commands.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Client options")]
pub(crate) struct GlobalOptions {
    /// Profile file with the endpoints, CA and access key
    ///
    /// `tidegate init` and `tidegate dev` write one.
    #[arg(long, global = true, env = "TIDEGATE_PROFILE", default_value = "data/profile.toml")]
    profile: PathBuf,
    /// Node or region to connect to; any node if empty
    #[arg(long, global = true, env = "TIDEGATE_AT", default_value = "")]
    at: String,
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
    output: output::OutputFormat,
    /// Read consistency: eventual, strong, bounded:2s or at-least-as-fresh:TOKEN
    #[arg(long, global = true, default_value = "eventual", value_parser = call::parse_consistency)]
    consistency: call::ConsistencyArg,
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
    /// Request timeout, including retries; applies separately to --wait
    #[arg(long, global = true, default_value = "30s")]
    timeout: humantime::Duration,
    /// Validate the change without applying it
    #[arg(long, global = true)]
    dry_run: bool,
    /// Idempotency key; retries of the change take effect once
    #[arg(long, global = true, value_name = "NAME")]
    request_id: Option<String>,
    /// Save returned credentials to a new profile instead of printing them
    #[arg(long, global = true, value_name = "FILE")]
    save_profile: Option<PathBuf>,
    /// Maximum number of items to list
    #[arg(long, global = true, default_value_t = 100_000)]
    max_items: usize,
    /// Log filter, in `RUST_LOG` syntax
    #[arg(long, global = true, env = "TIDEGATE_LOG", default_value = "warn,openraft=off")]
    log: String,
}

/// Self-hosted, AWS-compatible IAM and STS with observable, bounded propagation
#[derive(Debug, Parser)]
#[command(
    name = "tidegate",
    version,
    after_help = "Exit codes:\n  \
        0 success or allowed, 1 error or failed policy check, 2 denied, 3 not yet propagated,\n  \
        4 too stale, 5 guarantee or requirement violated or cluster unhealthy,\n  \
        6 compliance status unknown, 64 invalid usage"
)]
struct Cli {
    #[command(flatten)]
    globals: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create the keys, certificates and settings of a production cluster
    ///
    /// Writes a directory for each node, an admin profile, and the secrets that belong in a safe.
    /// Never overwrites a secret.
    Init(Box<init::InitArgs>),
    /// Print the environment variables that point AWS clients at the cluster
    ///
    /// Use it as: eval "$(tidegate env)"
    Env(dev::environment::EnvArgs),
    /// Run a node
    ///
    /// Settings come from a TOML file, environment variables and flags.
    Node(node::NodeArgs),
    /// Run a local development cluster
    ///
    /// Starts five nodes in three regions in a single process.
    Dev(dev::DevArgs),
    /// Enforce policies in front of an S3 store or an AWS mock
    ///
    /// The profile supplies the nodes, the CA and the gateway's own access key.
    Gateway(Box<gateway::GatewayArgs>),
    /// Serve decisions to a local application from a copy of an account
    ///
    /// The profile supplies the nodes, the CA and the agent's own access key, which needs
    /// `tidegate:Follow`. SIGHUP reloads the key.
    Agent(agent::AgentArgs),
    /// Watch a change propagate across regions
    Demo(demo::DemoArgs),
    /// Test a cluster's consistency guarantees
    ///
    /// Runs a mixed workload, optionally with injected faults, and reports which guarantees held.
    /// Exits with 0 if all did.
    Check(check::CheckArgs),
    /// Diagnose cluster problems and suggest fixes
    ///
    /// Checks each node's health and its view of its peers. Exits with 5 if a check fails.
    Doctor(doctor::DoctorArgs),
    /// Search, follow and verify the audit log
    #[command(subcommand)]
    Audit(audit::AuditCommand),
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
    /// Requires the recovery key. The reset takes effect after 24 hours.
    RecoverRoot(login::RecoverRootArgs),
    /// Create and manage backups of a running cluster
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Create a new cluster from a backup
    ///
    /// The original cluster is not affected if it is still running.
    Restore(backup::RestoreArgs),
    /// Serve instance role credentials to local applications
    #[command(subcommand)]
    Metadata(metadata::MetadataCommand),
    /// Check that a node is alive, ready or safe to stop
    ///
    /// Exits with 0 if the check passes. Otherwise prints the reasons and exits with 1.
    Health(health::HealthArgs),
    /// Run the deterministic fault simulator
    ///
    /// Simulates clusters under faults and checks every guarantee, for one seed or thousands.
    Sim(sim::SimArgs),
    #[command(flatten)]
    Client(client::ClientCommand),
    /// Print the gRPC API as a protobuf descriptor set
    ///
    /// For code generators and other tools: tidegate protocol >tidegate.binpb
    Protocol,
    /// Print a shell completion script
    Completions {
        /// Shell to generate completions for
        shell: clap_complete::Shell,
    },
}

/// Builds the full command tree, including the commands generated from the API.
fn command() -> clap::Command {
    let extend = |noun: clap::Command| {
        if noun.get_name() == "policy" { policy::add_subcommands(noun) } else { noun }
    };
    Cli::command().subcommands(verbs::commands().into_iter().map(extend))
}

/// Parses `args`, runs the command and returns its exit code.
pub(crate) async fn run(args: impl Iterator<Item = OsString>) -> ExitCode {
    let parsed = help::layout(command()).try_get_matches_from(args);
    let (matches, globals) =
        match parsed.and_then(|m| GlobalOptions::from_arg_matches(&m).map(|g| (m, g))) {
            Ok(parsed) => parsed,
            Err(error) => return print_usage(&error),
        };
    match Box::pin(dispatch(&matches, &globals)).await {
        Ok(code) => code,
        Err(error) => report::report(&error),
    }
}

/// Prints the requested help or the usage error, and returns the exit code.
fn print_usage(error: &clap::Error) -> ExitCode {
    let is_usage_error = error.use_stderr();
    // clap quotes unexpected arguments, and its help shows the values of environment variables.
    let text = error.to_string();
    let scrubbed = crate::redact::scrub_process_inputs(&text);
    if scrubbed == text {
        let _printed = error.print();
    } else if is_usage_error {
        eprint!("{scrubbed}");
    } else {
        let _printed = output::print(&scrubbed);
    }
    if is_usage_error { ExitCode::from(report::exit_code::USAGE) } else { ExitCode::SUCCESS }
}

async fn connect(globals: &GlobalOptions) -> Result<tidegate_client::Client, BoxError> {
    let profile = crate::profile::read(&globals.profile)?;
    let client = crate::profile::connect(&profile, &globals.at).await?;
    Ok(client.with_retries(tidegate_client::Retries {
        total_timeout: *globals.timeout,
        ..tidegate_client::Retries::default()
    }))
}

/// Initializes logging and tracing. Traces are exported to `OTEL_EXPORTER_OTLP_ENDPOINT` if set,
/// otherwise to `endpoint`. An empty endpoint disables export.
fn init_telemetry(globals: &GlobalOptions, json: bool, config: &TelemetryConfig) -> Telemetry {
    let env_var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let endpoint =
        env_var("OTEL_EXPORTER_OTLP_ENDPOINT").unwrap_or_else(|| config.otlp_endpoint.clone());
    let service = env_var("OTEL_SERVICE_NAME").unwrap_or_else(|| "tidegate".to_owned());
    let ratio = env_var("OTEL_TRACES_SAMPLER_ARG").and_then(|text| text.parse::<f64>().ok());
    let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio)).unwrap_or(config.sample_ratio);
    tidegate_net::telemetry::trace::install(&globals.log, json, &endpoint, &service, ratio)
}

async fn dispatch(
    matches: &clap::ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    // `tidegate node` initializes telemetry from its own settings.
    let is_node = matches.subcommand_name() == Some("node");
    let _telemetry =
        (!is_node).then(|| init_telemetry(globals, false, &TelemetryConfig::default()));
    if let Some((verb, sub_matches)) = verbs::selected(matches) {
        if faults::handles(verb) {
            return faults::run(verb, sub_matches, globals).await;
        }
        if recover::handles(verb) {
            return recover::run(verb, sub_matches, globals).await;
        }
        let client = connect(globals).await?;
        let token = call::run(&client, verb, sub_matches, globals).await?;
        return match (&globals.wait, token) {
            (Some(scope), Some(token)) => client::wait(&client, &token, scope, globals).await,
            _ => Ok(ExitCode::SUCCESS),
        };
    }
    if let Some(sub_matches) = policy::offline_matches(matches) {
        return policy::run(sub_matches, globals).await;
    }
    match Cli::from_arg_matches(matches)?.command {
        Command::Init(args) => init::run(*args, globals),
        Command::Env(args) => dev::environment::print(&args, globals).await,
        Command::Node(args) => node::run(args, globals).await,
        Command::Dev(args) => dev::run(args, globals).await,
        Command::Gateway(args) => gateway::run(*args, globals).await,
        Command::Agent(args) => agent::run(args, globals).await,
        Command::Demo(args) => demo::run(args).await,
        Command::Check(args) => check::run(args, globals).await,
        Command::Doctor(args) => doctor::run(args, globals).await,
        Command::Audit(command) => audit::run(command, globals).await,
        Command::Compliance(command) => compliance::run(command, globals).await,
        Command::Service(command) => service::run(command, globals).await,
        Command::Login(args) => login::run(args, globals).await,
        Command::RecoverRoot(args) => login::recover_root(args, globals).await,
        Command::Backup(command) => backup::run(command, globals).await,
        Command::Restore(args) => backup::restore(args, globals).await,
        Command::Metadata(command) => metadata::run(command, globals).await,
        Command::Health(args) => health::run(args).await,
        Command::Sim(args) => sim::run(args).await,
        Command::Client(command) => client::run(command, globals).await,
        Command::Protocol => {
            std::io::stdout().write_all(tidegate_proto::FILE_DESCRIPTORS)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "tidegate", &mut script);
            output::print(&String::from_utf8(script)?)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

#[cfg(test)]
mod tests;
