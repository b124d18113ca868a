//! `tidegate dev`: runs a local development cluster.

mod banner;
mod control;
mod detached;
mod gateway;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use rustix::fs::Mode;
use tidegate_base::TimeoutFactor;
use tidegate_cli::{
    BoxError,
    commands::{CommandFuture, GlobalOptions, output, shutdown_signal},
    profile,
};
use tidegate_cluster::propagation_delay::PropagationModel;
use tokio::sync::{Mutex, watch};

use crate::cluster::{
    DevCluster, DevError, StorageMode, admin,
    gateway::DevGateways,
    import::Imports,
    layout::{DevLayout, NetworkOptions, Topology},
};

const DEFAULT_DATA: &str = "data";

/// Arguments of `tidegate dev`.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a command-line flag")]
#[command(group = clap::ArgGroup::new("source").args(["seed", "import"]).multiple(true))]
pub struct DevArgs {
    /// Data directory; an existing cluster in it is resumed
    #[arg(long, default_value = DEFAULT_DATA)]
    data: PathBuf,
    /// Number of nodes [default: 5]
    ///
    /// An existing cluster keeps its nodes.
    #[arg(long, value_name = "NUMBER")]
    nodes: Option<Topology>,
    /// First port to use, or 0 for any free ports [default: 7400]
    ///
    /// An existing cluster keeps its ports.
    #[arg(long, env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    /// Address to serve clients on [default: 127.0.0.1]
    ///
    /// Use 0.0.0.0 in a container.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<IpAddr>,
    /// Host name for remote clients, used in certificates and the profile
    #[arg(long, value_name = "NAME", requires = "listen")]
    host: Option<String>,
    /// Write the nodes' configs, keys and certificates, then exit
    ///
    /// Run each node with `tidegate node`.
    #[arg(long)]
    write_configs_only: bool,
    /// Add the config of one more node (`NUMBER:REGION`), then exit
    #[arg(long)]
    add_node: Option<String>,
    /// Propagation delay model for nodes outside the home region
    ///
    /// One of: none (a write returns once every node has it), instant, fixed:500ms, aws-like,
    /// google-like, worst-legal-order.
    #[arg(long, default_value = "instant", value_name = "MODEL")]
    propagation: PropagationModel,
    /// Seed for the propagation model's random delays
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    propagation_seed: u64,
    /// Wait this many times as long for work or a peer, from 1 to 20
    ///
    /// Use it on a busy machine. Expiry, staleness limits, clock tolerance and rate limits do not
    /// change.
    #[arg(long, default_value = "1", value_name = "NUMBER", env = "TIDEGATE_TIMEOUT_FACTOR")]
    timeout_factor: TimeoutFactor,
    /// TOML file of initial accounts, users, keys, policies and roles
    ///
    /// Implies --in-memory. See docs/guides/testing.md.
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Run a copy of the organization that was exported to this directory
    ///
    /// Implies --in-memory. See docs/guides/organization-export.md.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["write_configs_only", "add_node"])]
    import: Option<PathBuf>,
    /// Keep all data in memory
    ///
    /// Data is discarded on restart and by `tidegate dev reset`.
    #[arg(long)]
    in_memory: bool,
    /// Let analyses and resource policies name actions that are newer than the built-in catalog
    #[arg(long, conflicts_with_all = ["write_configs_only", "add_node"])]
    allow_unknown_actions: bool,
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
    #[command(flatten)]
    gateway: gateway::DevGatewayArgs,
    #[command(subcommand)]
    command: Option<DevCommand>,
}

/// Subcommands that act on a running cluster.
#[derive(Debug, clap::Subcommand)]
enum DevCommand {
    /// Print environment variables for AWS clients
    ///
    /// Usage: eval "$(tidegate dev env)". Use --at to choose a node or region.
    Env(control::DevEnvArgs),
    /// List the references between resources that would not work on AWS
    ///
    /// An example is a subscription to a queue whose policy does not allow the topic. Exits with 5
    /// if there are findings. See docs/guides/application-testing.md.
    Findings,
    /// Reset an in-memory cluster and reload its import and seed file, if any
    ///
    /// With --upstream, this also clears the access log, and deletes all data in the upstream if
    /// that is moto. Any other upstream keeps its data, and its buckets are inaccessible until
    /// `tidegate gateway adopt` registers them.
    Reset,
    /// Stop the cluster and wait for its process to exit
    Stop,
}

/// Runs `tidegate dev` or one of its subcommands.
pub fn run(args: DevArgs, globals: &GlobalOptions) -> CommandFuture<'_> {
    Box::pin(async move {
        // The files contain keys, so make them private to the user.
        rustix::process::umask(Mode::from_raw_mode(0o077));
        if globals.dry_run {
            for (source, plan) in Imports::read(args.import.as_deref(), args.seed.as_deref())?.plans
            {
                output::print(&format!("Would import {source}\n{}", plan.report))?;
            }
            return Ok(ExitCode::SUCCESS);
        }
        args.timeout_factor.install();
        match &args.command {
            Some(DevCommand::Env(env_args)) => return control::env(env_args, globals).await,
            Some(DevCommand::Findings) => return control::findings(globals).await,
            Some(DevCommand::Reset) => return control::reset(globals).await,
            Some(DevCommand::Stop) => return control::stop(globals).await,
            None => {}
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
        // Checked before the layout is written, so that the corrected command can still create it.
        if args.nodes == Some(Topology::SingleNode) && args.propagation.has_delay() {
            return Err(DevError::NothingToDelay(args.propagation).into());
        }
        let network = NetworkOptions {
            topology: args.nodes,
            base_port: args.base_port,
            listen: args.listen,
            host: args.host.clone(),
        };
        if args.write_configs_only {
            if layout.exists() {
                return Err(format!("`{}` already contains a cluster", args.data.display()).into());
            }
            layout.create(&network)?;
            return Ok(ExitCode::SUCCESS);
        }
        eprint!("{}", banner::warning(args.listen));
        if args.detach {
            // The log is in the data directory, which must belong to a cluster first.
            if !layout.exists() {
                layout.claim(&network)?;
            }
            detached::start(&args.data)?;
        } else {
            Box::pin(serve(&args, &network)).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Runs the cluster until it is stopped.
async fn serve(args: &DevArgs, network: &NetworkOptions) -> Result<(), BoxError> {
    let imports = Arc::new(Imports::read(args.import.as_deref(), args.seed.as_deref())?);
    let import_summary = imports.summary.clone();
    let is_in_memory = args.in_memory || !imports.plans.is_empty();
    let storage = if is_in_memory { StorageMode::Memory { imports } } else { StorageMode::Disk };
    let gateway = args.gateway.options()?;
    let mut cluster =
        DevCluster::start(&args.data, network, storage, args.allow_unknown_actions).await?;
    let started = match gateway {
        Some(options) => cluster.start_gateways(options).await,
        None => Ok(()),
    };
    let (model, model_seed) = (args.propagation, args.propagation_seed);
    if let Err(error) = started.and_then(|()| cluster.set_propagation(model, model_seed)) {
        cluster.stop().await;
        return Err(error.into());
    }
    let path = cluster.layout().profile_path();
    let mut profile = profile::read(&path)?;
    let gateways: Vec<_> =
        cluster.gateways().into_iter().flat_map(DevGateways::endpoints).collect();
    cluster.layout().update_gateways(&mut profile, &gateways)?;
    let gateway_text = cluster.gateways().map(|gateways| {
        banner::gateway_summary(gateways, &cluster.layout().access_log_path(), is_in_memory)
    });
    let password = cluster.layout().root_password()?;
    let statement = cluster.gateways().map(DevGateways::statement).unwrap_or_default();
    let summary = banner::summary(&profile, &path, args.propagation, &statement, &password);
    let text = banner::startup_banner(&profile, &path, args.propagation, gateway_text.as_deref())
        + &banner::console_instructions(&profile, &password);
    let failed = cluster.failed();
    let cluster = Arc::new(Mutex::new(cluster));
    let (stop, mut stopped) = watch::channel(false);
    let admin = profile.admin.clone().ok_or("the profile has no `admin` section")?;
    let state = admin::AdminState { cluster: Arc::clone(&cluster), profile, stop };
    // Bind before printing `ready`, because a client may connect immediately.
    let admin_server = admin::serve(admin::bind(&admin).await?, state, &admin);
    tokio::pin!(admin_server);
    output::eprint(&format!("{text}{import_summary}"));
    if args.print_summary {
        output::print(&format!("{summary}{import_summary}"))?;
    }
    if args.print_ready {
        println!("ready");
    }
    let mut result = Ok(());
    tokio::select! {
        biased;
        error = failed => result = Err(error.into()),
        signal = shutdown_signal() => signal?,
        Ok(_) = stopped.wait_for(|stop| *stop) => {}
        () = &mut admin_server => {}
    }
    // Keep the admin endpoint open until exit: `tidegate dev stop` waits for it to close.
    let mut cluster = cluster.lock().await;
    tokio::select! {
        () = cluster.stop() => {}
        () = admin_server => {}
    }
    result
}
