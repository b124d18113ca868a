//! `tidegate restore`: creates a new cluster from a backup.

use std::{
    fmt::Write as _,
    io::BufReader,
    path::{Path, PathBuf},
    process::ExitCode,
};

use futures::future::join_all;
use rustix::fs::Mode;
use serde_json::{Value, json};
use tidegate_authn::ClusterKey;
use tidegate_base::{
    Timeout,
    shell::{self, Command},
};
use tidegate_cluster::{config::NodeConfig, read_keys};
use tidegate_controllers::backup::{
    self, Backup, BackupHeader, RestoreError, RestoreOptions, WorkingKey,
};
use tidegate_net::platform::TokioPlatform;

use super::{
    format_millis, location,
    newest::Selection,
    note_if_restored,
    revoked::{AuditLogArgs, Revoked},
    warn_if_unconfirmed,
};
use crate::{
    BoxError,
    commands::{
        GlobalOptions, bootstrap,
        output::{notice, print_result},
        settings,
    },
    files,
    init::{
        Layout,
        ca::Ca,
        restored::{self, ProfileKey, Report, Request, Safe},
        topology::{Description, Node, NodeSpec, Topology},
    },
    redact,
};

/// The time to find out whether an old node is still listening.
const PROBE_TIMEOUT: Timeout = Timeout::from_secs(1);
/// The file in a node's data directory that gets a working key of the operator.
const OPERATOR_KEY: &str = "operator-key.toml";

/// Arguments of `tidegate restore`.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    selection: Selection,
    /// The `safe` directory of the original cluster
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    safe: Option<PathBuf>,
    /// Directory for the new cluster's files, as `init` or `serve` would write them
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    to: Option<PathBuf>,
    #[command(flatten)]
    changes: Changes,
    /// Number the nodes' ports from here; 0 picks free ports [default: the backup's ports]
    #[arg(long, value_name = "PORT", env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    /// Write only the store of the node that has this config file, as the only voter
    ///
    /// Its `data` directory must be empty or not exist.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["safe", "to", "changes"])]
    config: Option<PathBuf>,
    /// Restore even if the sealing keys don't decrypt every secret
    ///
    /// The affected access keys, MFA devices and sinks won't work.
    #[arg(long)]
    allow_unreadable_secrets: bool,
    #[command(flatten)]
    audit_log: AuditLogArgs,
}

/// Flags for a cluster that differs from the original.
#[derive(Debug, clap::Args)]
#[group(id = "changes", multiple = true)]
struct Changes {
    /// Add a voter, as for `init` [default: the backup's nodes]
    #[arg(long, value_name = "REGION[=HOST]")]
    voter: Vec<NodeSpec>,
    /// Add a home region for accounts, as for `init`
    #[arg(long, value_name = "REGION", requires = "voter")]
    home: Vec<String>,
    /// Add a standby, which can take over if the home region is lost
    #[arg(long, value_name = "REGION[=HOST]", requires = "voter")]
    standby: Vec<NodeSpec>,
    /// Add a read replica
    #[arg(long, value_name = "REGION[=HOST]", requires = "voter")]
    replica: Vec<NodeSpec>,
    /// Read the nodes and other options from a TOML file
    #[arg(long, value_name = "FILE", conflicts_with = "voter")]
    topology: Option<PathBuf>,
    /// Cluster name [default: the backup's]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Public URL of the console [default: the backup's, unless its machine has changed]
    #[arg(long, value_name = "URL")]
    console_url: Option<String>,
    /// Public URL of the AWS API [default: the backup's, unless its machine has changed]
    #[arg(long, value_name = "URL")]
    issuer_url: Option<String>,
    /// Issue certificates from this CA (PEM) instead of the safe's
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Private key of that CA; it is not copied
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
}

impl Changes {
    /// Combines the topology file with the flags, which take precedence.
    fn describe(self, base_port: Option<u16>) -> Result<Description, BoxError> {
        let file = match &self.topology {
            Some(path) => redact::parse_toml(&files::read(path)?)
                .map_err(|error| format!("invalid topology `{}`: {error}", path.display()))?,
            None => Description {
                voters: self.voter,
                homes: self.home,
                standbys: self.standby,
                replicas: self.replica,
                ..Description::default()
            },
        };
        Ok(Description {
            cluster: self.cluster.or(file.cluster),
            base_port: base_port.or(file.base_port),
            console_url: self.console_url.or(file.console_url),
            issuer_url: self.issuer_url.or(file.issuer_url),
            ..file
        })
    }
}

/// The result of either form of the command.
struct Restored {
    /// The backup's path or URL.
    address: String,
    header: BackupHeader,
    revoked: Option<Revoked>,
    /// The fields of the structured output that are specific to the form.
    json: Value,
    /// The operator's next steps.
    text: String,
}

/// Adds advice for a node that was started before the restore, and so has created a store.
fn restore_error(error: RestoreError) -> BoxError {
    if matches!(error, RestoreError::StoreExists(_)) {
        let advice = "If this node was only waiting for a cluster, empty that directory and its \
                      `audit.directory`, if any, and try again. If its store is damaged, move \
                      them away instead";
        return format!("{error}. {advice}").into();
    }
    error.into()
}

/// Returns a working key of the operator's root user, if the blocks can cover the operator's key.
fn spare_key(
    backup: &Backup,
    options: &RestoreOptions,
    key: &ClusterKey,
) -> Result<Option<WorkingKey>, BoxError> {
    let operator = backup.directory()?.cluster().map_or(0, |cluster| cluster.operator);
    if !options.blocks.has_quarantine_in(operator) {
        return Ok(None);
    }
    let account = backup.account(operator)?.ok_or("the backup lacks the operator's account")?;
    Ok(Some(WorkingKey::of(&account, "", &options.blocks, key, &TokioPlatform::new())?))
}

/// Writes the store of a node that is already configured.
async fn restore_store(config: &NodeConfig, args: &RestoreArgs) -> Result<Restored, BoxError> {
    let key = read_keys(config)?;
    let address = args.selection.find(&key).await?;
    let mut reader = BufReader::new(location::open(&address).await?);
    let backup = Backup::read(&mut reader, &key)?;
    note_if_restored(&backup)?;
    let revoked = args.audit_log.find(&backup, &key).await?;
    let mut options = RestoreOptions {
        allow_unreadable: args.allow_unreadable_secrets,
        blocks: revoked.as_ref().map_or_default(|revoked| revoked.to_store.clone()),
        ..RestoreOptions::default()
    };
    let spare = spare_key(&backup, &options, &key)?;
    options.new_keys.extend(spare.as_ref().and_then(|spare| spare.new.clone()));
    let header = backup.header().clone();
    backup::restore(config, backup, reader, &options).await.map_err(restore_error)?;
    let mut text = format!("Start n{} now; the other nodes will replicate from it.\n", config.node);
    let mut keys = Vec::new();
    if let Some(WorkingKey { id, secret, new, .. }) = spare {
        let path = config.data.join(OPERATOR_KEY);
        let secret = secret.expose();
        let lines = format!("access_key_id = \"{id}\"\nsecret_access_key = {}\n", json!(secret));
        files::write_private(&path, &lines)?;
        let profile = path.display().to_string();
        let _ = writeln!(
            text,
            "{profile} has the working key {id} of the operator's root user. Move it into the \
             admin profile."
        );
        keys.push(ProfileKey { profile, access_key_id: id, created: new.is_some() });
    }
    let json = json!({ "data": config.data, "keys": keys });
    Ok(Restored { address, header, revoked, json, text })
}

/// Warns if the original cluster may still have the nodes' addresses. A new node could join it.
async fn warn_of_running_nodes(topology: &Topology) {
    let probes = topology.nodes.iter().map(async |node| {
        let address = node.address(node.ports.peer);
        let connected = tokio::time::timeout(PROBE_TIMEOUT.get(), tidegate_dial::connect(&address));
        matches!(connected.await, Ok(Ok(_))).then_some(address)
    });
    let running: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
    if !running.is_empty() {
        notice!(
            "warning: a node is still running at {}. Stop all old nodes before you start a new \
             one. For a drill, restore to another directory with --voter or --base-port",
            running.join(", ")
        );
    }
}

fn next_steps(layout: &Layout, topology: &Topology, report: &Report) -> String {
    let path = |name: &str| layout.path(name).display().to_string();
    let mut text = "\n".to_owned();
    for ProfileKey { profile, access_key_id, created } in &report.keys {
        let origin = if *created {
            "which is new, because the backup has no usable one. This raises an alarm"
        } else {
            "from the backup"
        };
        let _ = writeln!(text, "{} has the key {access_key_id}, {origin}.", path(profile));
    }
    for note in &report.notes {
        let _ = writeln!(text, "{note}");
    }
    text += "\n";
    if !topology.nodes.iter().all(Node::is_loopback) {
        let _ = writeln!(
            text,
            "Stop the old nodes. Copy each node's directory to its machine, in place of the old \
             files and\ndata. That of n{} contains the restored data.",
            report.first_node
        );
    }
    text += "Start the cluster:\n";
    for node in &topology.nodes {
        let command = if report.is_serve && node.id == 1 {
            Command::new("tidegate serve").arg(path("").trim_end_matches('/'))
        } else {
            let config = path(&format!("n{}/node.toml", node.id));
            Command::new("tidegate node").option("--config", &config)
        };
        let place = if node.is_loopback() { "&".into() } else { format!(" # on {}", node.host) };
        let _ = writeln!(text, "  {command} {place}  # {} in {}", node.role, node.region);
    }
    let profile = shell::quote(&path("admin/profile.toml"));
    let _ = writeln!(text, "\nCheck it:\n  export TIDEGATE_PROFILE={profile}\n  tidegate doctor\n");
    let exception = if report.is_serve { ", except for ca.key" } else { "" };
    let _ = writeln!(text, "Move {} away from the nodes{exception}.", path("safe"));
    text
}

/// Writes the whole directory of a cluster.
async fn restore_directory(
    safe: &Path,
    dir: PathBuf,
    args: RestoreArgs,
) -> Result<Restored, BoxError> {
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let ca = args.changes.ca_cert.as_ref().zip(args.changes.ca_key.as_ref());
    let safe = Safe::read(safe, ca.map(|(cert, key)| Ca::load(cert, key)).transpose()?)?;
    let description = args.changes.describe(args.base_port)?;
    let address = args.selection.find(&safe.keys).await?;
    let file = location::open(&address).await?;
    let backup = Backup::read(BufReader::new(&file), &safe.keys)?;
    note_if_restored(&backup)?;
    let contents = backup.contents(&safe.keys)?;
    let allow_unreadable = args.allow_unreadable_secrets;
    if contents.unreadable_secrets > 0 && !allow_unreadable {
        return Err(format!(
            "{} of the backup's {} secrets cannot be decrypted: add the keys that were in use at \
             the time of the backup to the safe's sealing.key. Nothing was written",
            contents.unreadable_secrets, contents.secrets
        )
        .into());
    }
    let header = backup.header().clone();
    let layout = Layout::new(dir);
    let revoked = args.audit_log.find(&backup, &safe.keys).await?;
    let request = Request {
        backup,
        file,
        safe,
        description,
        allow_unreadable,
        blocks: revoked.as_ref().map_or_default(|revoked| revoked.to_store.clone()),
        blocks_fingerprint: revoked.as_ref().map_or_default(Revoked::fingerprint),
    };
    let (report, is_new) = Box::pin(restored::restore(&layout, request)).await?;
    let topology = layout.topology()?;
    if is_new {
        warn_of_running_nodes(&topology).await;
    } else {
        notice!("this backup had already been restored there, so the directory is unchanged");
    }
    let json = json!({
        "data": layout.path(format!("n{}/data", report.first_node)),
        "nodes": topology.nodes,
        "keys": report.keys,
        "notes": report.notes,
    });
    Ok(Restored { address, header, revoked, json, text: next_steps(&layout, &topology, &report) })
}

/// Runs the command.
pub(crate) async fn restore(
    mut args: RestoreArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let config = args.config.as_deref().map(|path| settings::load(Some(path), &[])).transpose()?;
    if let Some(config) = &config {
        // The node must not create an empty cluster if it is started after a failed restore.
        bootstrap::remove_permit(config)?;
    }
    let Restored { address, header, revoked, mut json, text } = if let Some(config) = &config {
        Box::pin(restore_store(config, &args)).await?
    } else {
        let (safe, dir) = args.safe.take().zip(args.to.take()).ok_or("pass --safe and --to")?;
        Box::pin(restore_directory(&safe, dir, args)).await?
    };
    warn_if_unconfirmed(&header);
    if revoked.is_none() {
        notice!(
            "warning: credentials and principals that were revoked since the backup work again; to \
             block them, restore with --audit-log"
        );
    }
    let taken = format_millis(header.created_at);
    if let Some(fields) = json.as_object_mut() {
        fields.insert("file".to_owned(), json!(address));
        fields.insert("from".to_owned(), json!(header.cluster_id));
        fields.insert("taken".to_owned(), json!(taken));
        fields.insert("revoked_since".to_owned(), json!(revoked));
    }
    let heading = "These were revoked since the backup, and are blocked:";
    print_result(globals.output, &json, || {
        format!(
            "restored `{}` as of {taken} into a new cluster.\n{text}Audit sinks are paused. \
             Unless this is a drill, run `tidegate sink resume`.\n{}",
            header.cluster_name,
            revoked.as_ref().map_or_default(|revoked| revoked.describe(heading))
        )
    })?;
    Ok(ExitCode::SUCCESS)
}
