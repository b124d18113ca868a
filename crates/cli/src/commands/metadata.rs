//! `tidegate metadata serve`: serves role credentials to local applications at the endpoints that
//! AWS SDKs expect.

use std::{
    fs,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Subcommand;
use parking_lot::Mutex;
use tidegate_base::shell;
use tidegate_net::platform::age_clock_now;
use tokio::{net::TcpListener, sync::watch};

use super::{BoxError, GlobalOptions, output, report::usage_error, shutdown_signal};
use crate::{
    files, http,
    login::random_hex,
    metadata::{
        CONTAINER_CREDENTIALS_PATH, CredentialSource, CredentialState, MachineInfo, MetadataHandler,
    },
    profile,
};

/// Subcommands of `tidegate metadata`.
#[derive(Debug, Subcommand)]
pub enum MetadataCommand {
    /// Serve instance metadata and container credentials to local applications
    Serve(ServeArgs),
}

/// A secret argument that is hidden from `Debug` output.
#[derive(Clone)]
struct Redacted(String);

impl From<String> for Redacted {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl core::fmt::Debug for Redacted {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Redacted")
    }
}

/// Arguments of `tidegate metadata serve`.
#[derive(Debug, clap::Args)]
pub struct ServeArgs {
    /// Address to listen on
    ///
    /// Use a loopback address, or 169.254.169.254:80 if it is assigned to this machine. Port 0
    /// picks a free port.
    #[arg(long, default_value = "127.0.0.1:1338")]
    listen: SocketAddr,
    /// Allow listening on an address that other machines can reach
    ///
    /// Anyone who can reach the address can obtain the role's credentials.
    #[arg(long)]
    allow_remote: bool,
    /// Host name to accept in addition to `localhost` (repeatable)
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// File containing the secret from `tidegate instance register`
    #[arg(long, value_name = "FILE")]
    instance_secret_file: Option<PathBuf>,
    /// Instance secret (prefer --instance-secret-file)
    #[arg(
        long,
        env = "TIDEGATE_INSTANCE_SECRET",
        hide_env_values = true,
        conflicts_with = "instance_secret_file"
    )]
    instance_secret: Option<Redacted>,
    /// Node URL, `https://host:port` (repeatable) [default: from the profile]
    #[arg(long, value_name = "URL", requires = "ca")]
    endpoint: Vec<String>,
    /// Cluster CA certificate in PEM format [default: from the profile]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Availability zone to report [default: the first in the region]
    #[arg(long, default_value = "", hide_default_value = true)]
    availability_zone: String,
    /// Instance type to report
    #[arg(long, default_value = "other")]
    instance_type: String,
    /// Lifetime of the credentials, from 15 minutes to 6 hours
    #[arg(long, default_value = "1h")]
    duration: tidegate_base::HumanDuration,
    /// How often to refresh the credentials [default: half their lifetime]
    #[arg(long)]
    rotate_every: Option<tidegate_base::HumanDuration>,
    /// IP hop limit of responses; add one for each container bridge
    #[arg(long, default_value_t = 1)]
    hop_limit: u8,
    /// Enable the container endpoint and write its token to this file
    ///
    /// The file is readable only by its owner.
    #[arg(long, value_name = "FILE")]
    container_token_file: Option<PathBuf>,
    /// Print `ready` and the address once credentials are available
    #[arg(long)]
    print_ready: bool,
}

/// Returns the host name, or an empty string if it is unavailable.
fn hostname() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Returns the first network interface's MAC address, or an empty string if it is unavailable.
fn mac_address() -> String {
    let Ok(sys) = tidegate_files::InputDir::open("/sys".as_ref()) else { return String::new() };
    let interfaces = sys.entries("/sys/class/net".as_ref()).unwrap_or_default();
    let mut addresses = interfaces
        .iter()
        .filter_map(|interface| sys.read_text(&interface.path.join("address")).ok())
        .map(|text| text.trim().to_owned());
    addresses.find(|text| text.len() == 17 && text != "00:00:00:00:00:00").unwrap_or_default()
}

/// Returns the node addresses and the path of the CA certificate.
fn endpoints_and_ca(
    args: &ServeArgs,
    globals: &GlobalOptions,
) -> Result<(Vec<String>, Option<PathBuf>), BoxError> {
    if let (false, Some(ca)) = (args.endpoint.is_empty(), &args.ca) {
        return Ok((args.endpoint.clone(), Some(ca.clone())));
    }
    let profile = profile::read(&globals.profile)?;
    let endpoints = profile::endpoints(&profile, &globals.at)?;
    let addresses = endpoints.into_iter().map(|e| e.address.clone()).collect();
    Ok((addresses, args.ca.clone().or(profile.ca)))
}

fn read_secret(args: &ServeArgs) -> Result<String, BoxError> {
    let text = match (&args.instance_secret, &args.instance_secret_file) {
        (Some(Redacted(secret)), _) => secret.clone(),
        (None, Some(path)) => files::read(path)?,
        (None, None) => {
            let message = "--instance-secret-file or TIDEGATE_INSTANCE_SECRET is required";
            return Err(usage_error(message));
        }
    };
    Ok(text.trim().to_owned())
}

fn validate(args: &ServeArgs) -> Result<(Duration, Duration), BoxError> {
    let address = args.listen.ip();
    // Routers do not forward 169.254.0.0/16.
    let is_link_local = matches!(address, IpAddr::V4(v4) if v4.is_link_local());
    if !(address.is_loopback() || is_link_local || args.allow_remote) {
        let message = format!(
            "other machines may be able to reach {address} and obtain the role's credentials; \
             pass --allow-remote if this is intended"
        );
        return Err(usage_error(message));
    }
    let duration = *args.duration;
    let allowed = Duration::from_secs(900)..=Duration::from_secs(21_600);
    if !allowed.contains(&duration) {
        return Err(usage_error("--duration must be between 15 minutes and 6 hours"));
    }
    let interval = args.rotate_every.map_or(duration / 2, |interval| *interval);
    if interval < Duration::from_secs(1) || interval >= duration {
        return Err(usage_error(
            "--rotate-every must be at least 1 second and less than --duration",
        ));
    }
    if args.hop_limit == 0 {
        return Err(usage_error("--hop-limit must be at least 1"));
    }
    Ok((duration, interval))
}

fn print_instructions(args: &ServeArgs, address: SocketAddr) {
    output::notice!("For applications on this machine:");
    output::notice!("  AWS_EC2_METADATA_SERVICE_ENDPOINT=http://{address}");
    if let Some(path) = &args.container_token_file {
        output::notice!("For containers:");
        output::notice!(
            "  AWS_CONTAINER_CREDENTIALS_FULL_URI=http://{address}{CONTAINER_CREDENTIALS_PATH}"
        );
        let path = shell::quote(&path.display().to_string());
        output::notice!("  AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={path}");
    }
}

/// Serves until a shutdown signal arrives.
pub(crate) async fn run(
    command: MetadataCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let MetadataCommand::Serve(args) = command;
    let (duration, interval) = validate(&args)?;
    let secret = read_secret(&args)?;
    let (addresses, ca) = endpoints_and_ca(&args, globals)?;
    let ca = profile::read_ca(ca.as_deref())?;
    let source = CredentialSource::new(&addresses, &ca, secret, duration, interval)?;
    let listener = TcpListener::bind(args.listen)
        .await
        .map_err(|e| format!("failed to listen on `{}`: {e}", args.listen))?;
    let address = listener.local_addr()?;
    let container = args.container_token_file.as_ref().map(|path| (path, random_hex()));
    if let Some((path, token)) = &container {
        files::write_private(path, token)?;
    }
    let machine = MachineInfo {
        availability_zone: args.availability_zone.clone(),
        names: args.name.clone(),
        hostname: hostname(),
        mac: mac_address(),
        instance_type: args.instance_type.clone(),
    };
    let endpoints =
        Arc::new(Mutex::new(MetadataHandler::new(machine, container.map(|(_, token)| token))));
    let (sender, state) =
        watch::channel(CredentialState::Waiting("no node has responded yet".to_owned()));
    let mut ready = state.clone();
    let handler = move |request: http::HttpRequest| {
        let state = state.borrow().clone();
        let response = endpoints.lock().handle(&request, &state, age_clock_now(), &mut random_hex);
        async move { response }
    };
    print_instructions(&args, address);
    let announce = async {
        let has_credentials =
            ready.wait_for(|state| matches!(state, CredentialState::Available(_))).await.is_ok();
        if has_credentials && args.print_ready {
            output::print(&format!("ready http://{address}\n"))?;
        }
        core::future::pending::<Result<(), BoxError>>().await
    };
    tokio::select! {
        biased;
        stopped = shutdown_signal() => stopped?,
        failed = announce => failed?,
        () = source.run(sender) => {}
        () = http::serve(listener, Some(args.hop_limit), handler) => {}
    }
    Ok(ExitCode::SUCCESS)
}
