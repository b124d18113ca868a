//! `tidegate dev`: a development cluster that stays up.

mod detached;
mod environment;
mod next;
mod orders;

use std::{net::IpAddr, path::PathBuf, process::ExitCode, sync::Arc};

use rustix::fs::Mode;
use tidegate_cluster::propagation_delay::Model;
use tokio::sync::{Mutex, watch};

pub(super) use self::environment::quoted;
use super::{Failure, Globals, node::told_to_stop};
use crate::dev::{
    DevCluster, Keeping, admin,
    layout::{Layout, Place},
    seed::Seed,
};

/// Where and how.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct Args {
    /// Folder for everything that the cluster keeps. An existing cluster goes on from there.
    #[arg(long, default_value = "data")]
    data: PathBuf,
    /// First port, 7400 by default; 0 takes whatever is free. An existing cluster keeps its ports.
    #[arg(long, env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    /// Address that clients are served at, such as 0.0.0.0 in a container; 127.0.0.1 by default.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<IpAddr>,
    /// Name by which clients call from elsewhere: for certificates and the profile.
    #[arg(long, value_name = "NAME", requires = "listen")]
    host: Option<String>,
    /// Writes certificates, keys and settings for five `tidegate node` processes, and ends.
    #[arg(long)]
    write_configs_only: bool,
    /// Adds the settings of one more node, as `NUMBER:REGION`, to those written before, and ends.
    #[arg(long)]
    add_node: Option<String>,
    /// How long changes take to decide outside the home region: none (a change is answered once
    /// every node has it), instant, fixed:500ms, aws-like, google-like or worst-legal-order.
    #[arg(long, default_value = "instant", value_name = "MODEL")]
    propagation: Model,
    /// What the delays of the model are drawn from.
    #[arg(long, default_value_t = 1, value_name = "NUMBER")]
    propagation_seed: u64,
    /// Accounts, users, keys, policies and roles to begin from, a TOML file (docs/guides/testing.md). The cluster keeps everything in memory.
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Keeps everything in memory: each start begins anew, and so does `tidegate dev reset`.
    #[arg(long)]
    in_memory: bool,
    /// Returns once the cluster serves, and leaves it running until `tidegate dev stop`.
    #[arg(long)]
    detach: bool,
    /// Prints the line `ready` once the cluster serves.
    #[arg(long)]
    print_ready: bool,
    #[command(subcommand)]
    about: Option<About>,
}

/// What is asked about a cluster that runs.
#[derive(Debug, clap::Subcommand)]
enum About {
    /// Prints what clients of AWS take from the environment: eval "$(tidegate dev env)". --at chooses the node or region.
    Env(environment::Args),
    /// Begins a running cluster in memory anew, from its seed file if it has one.
    Reset,
    /// Ends a running cluster. Returns once its process has ended.
    Stop,
}

/// Runs the cluster.
pub(crate) async fn run(args: Args, globals: &Globals) -> Result<ExitCode, Failure> {
    // What it writes is for nobody else on this machine.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    match &args.about {
        Some(About::Env(about)) => return environment::print(about, globals).await,
        Some(About::Reset) => return orders::reset(globals).await,
        Some(About::Stop) => return orders::stop(globals).await,
        None => {}
    }
    let layout = Layout::at(&args.data);
    layout.check_format()?;
    if let Some(node) = &args.add_node {
        let (number, region) =
            node.split_once(':').ok_or("--add-node takes NUMBER:REGION, such as 6:us-east-1")?;
        layout.add_node(number.parse()?, region)?;
        return Ok(ExitCode::SUCCESS);
    }
    let place = Place { base_port: args.base_port, listen: args.listen, host: args.host.clone() };
    if args.write_configs_only {
        if layout.exists() {
            return Err(format!("`{}` holds a cluster already", args.data.display()).into());
        }
        layout.create(&place)?;
        return Ok(ExitCode::SUCCESS);
    }
    if args.detach {
        detached::start(&args.data)?;
    } else {
        eprint!("{}", next::warning(args.listen));
        serve(&args, &place).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Serves until the process is told to stop.
async fn serve(args: &Args, place: &Place) -> Result<(), Failure> {
    let seed = args.seed.as_deref().map(Seed::read).transpose()?.map(Arc::new);
    let keeping =
        if args.in_memory || seed.is_some() { Keeping::Memory(seed) } else { Keeping::Disk };
    let mut cluster = DevCluster::start(&args.data, place, keeping).await?;
    cluster.set_propagation(args.propagation, args.propagation_seed);
    let path = cluster.layout().profile_path();
    let profile = crate::profile::read(&path)?;
    let text = next::text(&profile, &path, args.propagation)
        + &next::console(&profile, &cluster.layout().root_password()?);
    let failed = cluster.failed();
    let cluster = Arc::new(Mutex::new(cluster));
    let (stop, mut stopped) = watch::channel(false);
    let admin = profile.admin.clone().ok_or("the profile has no `admin` section")?;
    let served = admin::Served { cluster: Arc::clone(&cluster), profile, stop };
    // Bound before `ready` is printed, because a client may connect at once.
    let orders = admin::serve(admin::bind(&admin).await?, served, &admin);
    tokio::pin!(orders);
    eprint!("{text}");
    if args.print_ready {
        println!("ready");
    }
    let mut result = Ok(());
    tokio::select! {
        biased;
        error = failed => result = Err(error.into()),
        told = told_to_stop() => told?,
        Ok(_) = stopped.wait_for(|stop| *stop) => {}
        () = &mut orders => {}
    }
    // The endpoint stays open until the process ends: whoever asked for that waits for it.
    let mut cluster = cluster.lock().await;
    tokio::select! {
        () = cluster.stop() => {}
        () = orders => {}
    }
    result
}
