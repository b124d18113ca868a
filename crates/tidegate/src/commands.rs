//! Command-line parsing, dispatch and exit codes.

mod agent;
mod env_failure;
mod gateway;
mod help;
mod node;
mod serve;
mod serve_settings;

use std::{ffi::OsString, io::Write, process::ExitCode};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tidegate_base::text::escape;
use tidegate_cli::{
    BoxError,
    commands::{self as cli, GlobalOptions, client, environment, init, output, report},
    redact,
};
use tidegate_cluster::config::TelemetryConfig;
use tidegate_dev::commands::{check, demo, dev};
use tidegate_net::telemetry::{stderr, trace::Telemetry};

/// Self-hosted, AWS-compatible IAM and STS with observable, bounded propagation
#[derive(Debug, Parser)]
#[command(
    name = "tidegate",
    version,
    after_help = "Exit codes:\n  \
        0 success or allowed, 1 error, 2 denied, 3 not yet propagated, 4 too stale,\n  \
        5 check failed, 6 result unknown, 64 invalid usage"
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
    Env(environment::EnvArgs),
    /// Run a node
    ///
    /// Settings come from a TOML file, environment variables and flags.
    Node(node::NodeArgs),
    /// Protect an S3 store with a node, a console and a gateway in one process
    ///
    /// The first start creates a production cluster of one node, and an account for the buckets.
    /// The console uses the same certificate and proxies as S3. A directory from `tidegate restore`
    /// needs no flags.
    Serve(Box<serve::ServeArgs>),
    /// Run a local development cluster
    ///
    /// Starts five nodes in three regions, or one node, in a single process.
    Dev(Box<dev::DevArgs>),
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
    /// Exits with 0 if all did, with 5 if one was violated, and with 6 if the result is unknown.
    Check(check::CheckArgs),
    #[command(flatten)]
    Admin(cli::AdminCommand),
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
    Cli::command().subcommands(cli::generated_commands())
}

/// The process's next step after its command has ended.
pub(crate) enum Outcome {
    Exit(ExitCode),
    /// Runs the same command in a new process image.
    Restart,
}

/// Parses `args` and runs the command.
pub(crate) async fn run(args: impl Iterator<Item = OsString>) -> Outcome {
    let args: Vec<_> = args.collect();
    let parsed = help::layout(command()).try_get_matches_from(&args);
    let (matches, globals) =
        match parsed.and_then(|m| GlobalOptions::from_arg_matches(&m).map(|g| (m, g))) {
            Ok(parsed) => parsed,
            Err(error) => {
                if error.use_stderr() && env_failure::may_be_env(command(), &args) {
                    environment::print_failure();
                }
                if error.kind() == clap::error::ErrorKind::MissingRequiredArgument
                    && let Err(error) = serve_settings::restart_with_saved(command())
                {
                    return Outcome::Exit(report::report(&error));
                }
                return Outcome::Exit(print_usage(&error));
            }
        };
    if is_server(&matches) {
        stderr::start_queue();
    }
    let mut result = Box::pin(dispatch(&matches, &globals)).await;
    if let Err(error) = &mut result
        && let Some(restart) = error.downcast_mut::<node::Restart>()
    {
        stderr::flush();
        let is_canceled = restart.is_canceled();
        return if is_canceled { Outcome::Exit(ExitCode::SUCCESS) } else { Outcome::Restart };
    }
    if result.is_err() && env_failure::is_env(&matches) {
        environment::print_failure();
    }
    let code = result.unwrap_or_else(|error| report::report_command(&error, &globals));
    stderr::flush();
    Outcome::Exit(code)
}

/// Returns true if the command must keep serving while nobody reads its standard error. The other
/// commands wait for the reader, and lose no output.
fn is_server(matches: &clap::ArgMatches) -> bool {
    matches!(
        matches.subcommand().map(|(name, args)| (name, args.subcommand_name())),
        Some(("node" | "serve" | "gateway" | "agent" | "dev", None))
    )
}

/// Prints the requested help or the usage error, and returns the exit code.
fn print_usage(error: &clap::Error) -> ExitCode {
    let is_usage_error = error.use_stderr();
    // clap quotes unexpected arguments, and its help shows the values of environment variables.
    let text = error.to_string();
    let mut scrubbed = redact::scrub_process_inputs(&text);
    // A shell pattern can turn any file name into an argument.
    let arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    // The error can also quote a part of an argument, such as the value in `-oVALUE`.
    let fragments = error.context().filter_map(|(_, value)| match value {
        clap::error::ContextValue::String(fragment) => Some(fragment.clone()),
        _ => None,
    });
    for argument in fragments.chain(arguments) {
        // clap quotes an option and its value separately, and drops escape sequences from both.
        let parts = std::iter::once(argument.as_str()).chain(argument.splitn(2, '='));
        for part in parts.filter(|part| !part.trim().is_empty()) {
            let quoted = clap::builder::StyledStr::from(part.to_owned()).to_string();
            scrubbed = scrubbed.replace(&quoted, &escape(&quoted));
        }
    }
    if scrubbed == text && output::sanitize(&text) == text {
        let _printed = error.print();
    } else if is_usage_error {
        output::eprint(&scrubbed);
    } else {
        let _printed = output::print(&scrubbed);
    }
    if is_usage_error { ExitCode::from(report::exit_code::USAGE) } else { ExitCode::SUCCESS }
}

/// Initializes logging and tracing. Traces are exported to `OTEL_EXPORTER_OTLP_ENDPOINT` if set,
/// otherwise to `endpoint`. An empty endpoint disables export.
fn init_telemetry(log_filter: &str, json: bool, config: &TelemetryConfig) -> Telemetry {
    let env_var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let endpoint =
        env_var("OTEL_EXPORTER_OTLP_ENDPOINT").unwrap_or_else(|| config.otlp_endpoint.clone());
    let service = env_var("OTEL_SERVICE_NAME").unwrap_or_else(|| "tidegate".to_owned());
    let ratio = env_var("OTEL_TRACES_SAMPLER_ARG").and_then(|text| text.parse::<f64>().ok());
    let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio)).unwrap_or(config.sample_ratio);
    tidegate_net::telemetry::trace::install(log_filter, json, &endpoint, &service, ratio)
}

/// Returns true if the selected [`Command`] implements `--dry-run`, or rejects it by subcommand.
fn handles_dry_run(matches: &clap::ArgMatches) -> bool {
    if let Some(("dev", args)) = matches.subcommand() {
        return args.subcommand().is_none() && args.contains_id("source");
    }
    matches!(
        matches.subcommand().map(|(name, args)| (name, args.subcommand_name())),
        Some(("changes" | "compliance" | "service", _) | ("gateway", Some("adopt" | "import")))
    )
}

async fn dispatch(
    matches: &clap::ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    // A node initializes telemetry from its own settings.
    let is_node = matches!(matches.subcommand_name(), Some("node" | "serve"));
    // `dev races` creates and resets many clusters, whose warnings would bury its progress.
    let is_quiet = matches.value_source("log") == Some(clap::parser::ValueSource::DefaultValue)
        && matches.subcommand_matches("dev").and_then(|dev| dev.subcommand_name()) == Some("races");
    let log_filter = if is_quiet { "error,openraft=off" } else { &globals.log };
    let _telemetry =
        (!is_node).then(|| init_telemetry(log_filter, false, &TelemetryConfig::default()));
    if let Some(command) = cli::run_generated(matches, globals) {
        return command.await;
    }
    if !handles_dry_run(matches) {
        globals.reject_dry_run()?;
    }
    match Cli::from_arg_matches(matches)?.command {
        Command::Init(args) => init::run(*args, globals),
        Command::Env(args) => environment::print(&args, globals).await,
        Command::Node(args) => node::run(args, globals).await,
        Command::Serve(args) => {
            Box::pin(serve::run(*args, serve_settings::capture(matches), globals)).await
        }
        Command::Dev(args) => dev::run(*args, globals).await,
        Command::Gateway(args) => gateway::run(*args, globals).await,
        Command::Agent(args) => agent::run(args, globals).await,
        Command::Demo(args) => demo::run(&args).await,
        Command::Check(args) => check::run(args, globals).await,
        Command::Admin(command) => cli::run_admin(command, globals).await,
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
