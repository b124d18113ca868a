//! `tidegate dev`: runs a local development cluster.

mod banner;
mod control;
mod coverage;
mod detached;
mod gateway;
mod isolation;
mod job;
mod policies;
mod races;
mod report;
mod run;
mod server;
mod suite;
mod terraform;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use rustix::fs::Mode;
use tidegate_cli::{
    BoxError,
    commands::{CommandFuture, GlobalOptions, output, report::UsageError, shutdown_signal},
};
use tokio::sync::watch;

use self::server::{ClusterArgs, Server};
use crate::cluster::{
    gateway::DevGateways,
    layout::{DevLayout, NetworkOptions},
};

const DEFAULT_DATA: &str = "data";
/// The options that apply only if this process runs the cluster.
const RUNTIME_OPTIONS: [&str; 4] = ["import", "allow_unknown_actions", "upstream", "mock"];

/// Arguments of `tidegate dev`.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
#[command(group = clap::ArgGroup::new("source").args(["seed", "import"]).multiple(true))]
#[command(group = clap::ArgGroup::new("backend").args(["mock", "upstream"]))]
pub struct DevArgs {
    /// Data directory; an existing cluster in it is resumed
    #[arg(long, default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// First port to use, or 0 for any free ports [default: 7400]
    ///
    /// An existing cluster keeps its ports.
    #[arg(long, env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    /// Write the nodes' configs, keys and certificates, then exit
    ///
    /// Run each node with `tidegate node`.
    #[arg(long, conflicts_with_all = RUNTIME_OPTIONS)]
    write_configs_only: bool,
    /// Add the config of one more node (`NUMBER:REGION`), then exit
    #[arg(long, conflicts_with_all = RUNTIME_OPTIONS)]
    add_node: Option<String>,
    /// Run in the background until `tidegate dev stop`
    ///
    /// Returns once the cluster is ready. `dev.log` in the data directory lists all addresses.
    #[arg(long)]
    detach: bool,
    /// Print `ready` once the cluster is ready
    #[arg(long)]
    print_ready: bool,
    /// Print the summary for the parent process of --detach
    #[arg(long, hide = true)]
    print_summary: bool,
    /// Stop when standard input closes, so that the cluster cannot outlive its parent process
    #[arg(long, conflicts_with = "detach")]
    stop_on_eof: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(subcommand)]
    command: Option<DevCommand>,
}

/// Subcommands of `tidegate dev`.
#[derive(Debug, clap::Subcommand)]
enum DevCommand {
    /// Run a command with a temporary cluster and moto, then report what was checked
    ///
    /// The command's AWS clients call the cluster as the root user, and do not see your AWS
    /// profiles. Terraform gets a temporary workspace. Exits with the command's exit code. See
    /// docs/guides/application-testing.md.
    Run(Box<run::RunArgs>),
    /// Find the calls of a script or test suite that race an IAM write
    ///
    /// Runs the command once to find each call that depends on an earlier write. Then runs it again
    /// for each, and answers that call as if the write had not propagated. Every run has a new
    /// cluster, moto and copy of the project. Exits with 5 for a call that is not retried, and
    /// with 6 if a result is unknown. See docs/guides/races.md.
    Races(Box<races::RacesArgs>),
    /// Make all earlier writes take effect everywhere, so that no later call races them
    Settle,
    /// Show the cluster's addresses and mode; exits with 1 if it is not running
    Status,
    /// List the permissions that were denied since the last reset
    Denials,
    /// Print environment variables for AWS clients
    ///
    /// Usage: eval "$(tidegate dev env)". Use --at to choose a node or region.
    Env(control::DevEnvArgs),
    /// List the references between resources that would not work on AWS
    ///
    /// An example is a subscription to a queue whose policy does not allow the topic. Exits with 5
    /// if there are findings. See docs/guides/application-testing.md.
    Findings {
        /// Exit with 6 if there are no findings, but something was not checked
        #[arg(long)]
        strict: bool,
    },
    /// Reset an in-memory cluster and reload its import and seed file, if any
    ///
    /// With --upstream, this also clears the access log, and deletes all data in the upstream if
    /// that is moto. Any other upstream keeps its data, and its buckets are inaccessible until
    /// `tidegate gateway adopt` registers them.
    Reset {
        /// Delete only moto's data and its resource policies; keep IAM, the log and the findings
        #[arg(long)]
        mock_only: bool,
    },
    /// Stop the cluster and wait for its process to exit
    Stop,
    /// Run Terraform for `dev run`, unless it would use a project's real state
    #[command(hide = true)]
    GuardTerraform(terraform::GuardArgs),
}

impl DevCommand {
    /// Runs the subcommand. `umask` is the user's, for the programs that it starts.
    async fn run(self, globals: &GlobalOptions, umask: Mode) -> Result<ExitCode, BoxError> {
        match self {
            Self::Run(args) => {
                reject_options_before("run")?;
                Box::pin(run::run(*args, &globals.at, umask)).await
            }
            Self::Races(args) => {
                reject_options_before("races")?;
                Box::pin(races::run(*args, globals, umask)).await
            }
            Self::Settle => control::settle(globals).await,
            Self::Status => control::status(globals).await,
            Self::Denials => control::denials(globals).await,
            Self::Env(args) => control::env(&args, globals).await,
            Self::Findings { strict } => control::findings(strict, globals).await,
            Self::Reset { mock_only: false } => control::reset(globals).await,
            Self::Reset { mock_only: true } => control::reset_mock(globals).await,
            Self::Stop => control::stop(globals).await,
            Self::GuardTerraform(args) => {
                rustix::process::umask(umask);
                match terraform::exec(args)? {}
            }
        }
    }
}

/// Rejects the options of `dev` before `subcommand`. clap accepts them, but they have no effect.
fn reject_options_before(subcommand: &str) -> Result<(), UsageError> {
    let next = std::env::args_os().skip_while(|arg| arg != "dev").nth(1);
    if next.is_some_and(|arg| arg != subcommand) {
        return Err(UsageError(format!("put the options after `dev {subcommand}`")));
    }
    Ok(())
}

/// Runs `tidegate dev` or one of its subcommands.
pub fn run(args: DevArgs, globals: &GlobalOptions) -> CommandFuture<'_> {
    Box::pin(async move {
        // The files contain keys, so make them private to the user.
        let umask = rustix::process::umask(Mode::from_raw_mode(0o077));
        if globals.dry_run {
            let plans = args.cluster.imports()?.plans;
            let describe = plans.iter().map(|(source, plan)| {
                serde_json::json!({ "source": source, "report": plan.report.to_string() })
            });
            let json = serde_json::json!({ "imports": describe.collect::<Vec<_>>() });
            if !output::print_structured(globals.output, &globals.mark_dry_run(json))? {
                for (source, plan) in plans {
                    output::print(&format!("Would import {source}\n{}", plan.report))?;
                }
            }
            return Ok(ExitCode::SUCCESS);
        }
        // These two have their own cluster options.
        if !matches!(args.command, Some(DevCommand::Run(_) | DevCommand::Races(_))) {
            args.cluster.timeout_factor.install();
        }
        if let Some(command) = args.command {
            return Box::pin(command.run(globals, umask)).await;
        }
        // The user did not choose this name, so a repository could have supplied the link.
        if args.data == Path::new(DEFAULT_DATA) && args.data.is_symlink() {
            return Err("`data` is a symbolic link: to use its target, pass that as --data".into());
        }
        let layout = DevLayout::new(&args.data);
        layout.prepare()?;
        if let Some(node) = &args.add_node {
            let (number, region) = node
                .split_once(':')
                .ok_or("--add-node expects NUMBER:REGION, such as 6:us-east-1")?;
            layout.add_node(number.parse()?, region)?;
            return Ok(ExitCode::SUCCESS);
        }
        let network = args.cluster.network(&layout, args.base_port)?;
        if args.write_configs_only {
            if layout.exists() {
                return Err(format!("`{}` already contains a cluster", args.data.display()).into());
            }
            layout.create(&network)?;
            return Ok(ExitCode::SUCCESS);
        }
        eprint!("{}", banner::warning(network.listen));
        if args.detach {
            // The log is in the data directory, which must belong to a cluster first.
            if !layout.exists() {
                layout.claim(&network)?;
            }
            detached::start(&args.data)?;
        } else {
            Box::pin(serve(&args, &layout, &network)).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Runs the cluster until it is stopped.
async fn serve(
    args: &DevArgs,
    layout: &DevLayout,
    network: &NetworkOptions,
) -> Result<(), BoxError> {
    let (stop, mut stopped) = watch::channel(false);
    if args.stop_on_eof {
        let stop = stop.clone();
        // The runtime would wait for a blocking task at exit, but not for a thread.
        std::thread::spawn(move || {
            let _closed = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            stop.send_replace(true);
        });
    }
    let mut server = Server::start(&args.cluster, layout, network, Some(stop), None).await?;
    let Server { profile, import_summary, .. } = &server;
    let (path, model) = (layout.profile_path(), args.cluster.propagation);
    let cluster = server.cluster.lock().await;
    let gateway_text = cluster.gateways().map(|gateways| {
        banner::gateway_summary(gateways, &layout.access_log_path(), args.cluster.is_in_memory())
    });
    let statement = cluster.gateways().map_or_default(DevGateways::statement);
    drop(cluster);
    let password = layout.root_password()?;
    let text = banner::startup_banner(profile, &path, model, gateway_text.as_deref())
        + &banner::console_instructions(profile, &password);
    output::eprint(&format!("{text}{import_summary}"));
    if args.print_summary {
        let summary = banner::summary(profile, &path, model, &statement, &password);
        output::print(&format!("{summary}{import_summary}"))?;
    }
    if args.print_ready {
        println!("ready");
    }
    let result = tokio::select! {
        biased;
        error = server.failed() => Err(error),
        signal = shutdown_signal() => signal,
        Ok(_) = stopped.wait_for(|stop| *stop) => Ok(()),
    };
    server.stop().await;
    result
}
