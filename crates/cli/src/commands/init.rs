//! `tidegate init`: writes the keys, certificates and settings of a production cluster.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_base::shell::{self, Command};

use super::{
    BoxError, GlobalOptions,
    human::{new_table, render_table},
    output::print_result,
    report::UsageError,
};
use crate::{
    files,
    init::{
        Layout,
        ca::{Ca, NODE_DAYS},
        topology::{Description, Node, NodeSpec, Role, Topology},
    },
    ports::free_ports,
    redact,
};

/// Arguments of `tidegate init`.
#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Directory for the cluster's files
    #[arg(default_value = "prod")]
    dir: PathBuf,
    #[command(flatten)]
    new: NewCluster,
    /// Number a new cluster's ports from here; 0 picks free ports [default: 7400]
    #[arg(long, value_name = "PORT", env = "TIDEGATE_BASE_PORT")]
    base_port: Option<u16>,
    /// Issue certificates from this existing CA (PEM)
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Private key of that CA; it is not copied
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
    #[command(flatten)]
    change: Change,
}

/// Flags that describe a new cluster.
#[derive(Debug, clap::Args)]
#[group(id = "new_cluster", multiple = true, conflicts_with = "change")]
struct NewCluster {
    /// Add a voter: 1, 3, 5 or 7, in any regions [default: one on 127.0.0.1]
    #[arg(long, value_name = "REGION[=HOST]")]
    voter: Vec<NodeSpec>,
    /// Add a home region for accounts [default: the first voter's region]
    ///
    /// A home region with 3, 5 or 7 voters keeps its accounts' writes to them. The directory then
    /// takes one voter from each of 3, 5 or 7 regions.
    #[arg(long, value_name = "REGION")]
    home: Vec<String>,
    /// Add a standby, which can take over if the home region is lost
    #[arg(long, value_name = "REGION[=HOST]")]
    standby: Vec<NodeSpec>,
    /// Add a read replica
    #[arg(long, value_name = "REGION[=HOST]")]
    replica: Vec<NodeSpec>,
    /// Read the nodes and other options from a TOML file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["voter", "home", "standby", "replica"])]
    topology: Option<PathBuf>,
    /// Cluster name [default: the directory's name]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// ID of the operator's account [default: 000000000001]
    #[arg(long, value_name = "ID")]
    operator_account: Option<String>,
    /// Email address that the operator's root user signs in with
    #[arg(long, value_name = "EMAIL")]
    operator_email: Option<String>,
    /// Public URL of the console [default: the first voter's]
    #[arg(long, value_name = "URL")]
    console_url: Option<String>,
    /// Public URL of the AWS API, for the tokens it issues [default: the first voter's]
    #[arg(long, value_name = "URL")]
    issuer_url: Option<String>,
}

/// Flags that change an existing directory.
#[derive(Debug, clap::Args)]
#[group(id = "change", multiple = false)]
struct Change {
    /// Write the files of one more read replica, for Kubernetes
    #[arg(long, value_name = "REGION[=HOST]")]
    add_replica: Option<NodeSpec>,
    /// Give a cluster's only node a host that other nodes can reach
    #[arg(long, value_name = "HOST")]
    set_host: Option<String>,
    /// Reissue all node certificates
    #[arg(long)]
    renew: bool,
}

impl NewCluster {
    /// Combines the topology file with the flags, which take precedence.
    fn describe(self, base_port: Option<u16>) -> Result<Description, BoxError> {
        let file = match &self.topology {
            Some(path) => {
                let name = path.display();
                let text = files::read(path)?;
                redact::parse_toml(&text).map_err(|e| format!("invalid topology `{name}`: {e}"))?
            }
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
            operator_account: self.operator_account.or(file.operator_account),
            operator_email: self.operator_email.or(file.operator_email),
            console_url: self.console_url.or(file.console_url),
            issuer_url: self.issuer_url.or(file.issuer_url),
            ..file
        })
    }
}

/// Runs the command.
pub fn run(args: InitArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let InitArgs { dir, new, base_port, ca_cert, ca_key, change } = args;
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
    let layout = Layout::new(dir);
    let ca = ca_cert.zip(ca_key).map(|(certificate, key)| Ca::load(&certificate, &key));
    let ca = ca.transpose()?;
    let text = if let Some(spec) = change.add_replica {
        let node = layout.add_replica(spec, &ca.map_or_else(|| layout.ca(), Ok)?)?;
        added_message(&layout, &node)
    } else if let Some(host) = &change.set_host {
        let node = layout.set_host(host, &ca.map_or_else(|| layout.ca(), Ok)?)?;
        format!("Moved n{} to {}. Restart it, and then invite other nodes.\n", node.id, node.host)
    } else if change.renew {
        let count = layout.renew(&ca.map_or_else(|| layout.ca(), Ok)?)?.nodes.len();
        format!(
            "Reissued {count} certificates for {NODE_DAYS} days. Copy node.pem from each node's \
             directory to its\nmachine, with node.key if it is there. Running nodes reload them.\n"
        )
    } else {
        let resolved = new.describe(base_port)?.resolve(&name, &mut free_ports);
        let (topology, has_promoted) = resolved.map_err(|e| UsageError(e.to_string()))?;
        layout.create(&topology, ca)?;
        created_message(&layout, &topology, has_promoted)
    };
    print_result(globals.output, &serde_json::to_value(layout.topology()?)?, || text)?;
    Ok(ExitCode::SUCCESS)
}

/// Formats a path for a command that the operator will copy.
fn shell_path(path: &Path) -> String {
    shell::quote(&path.display().to_string())
}

fn node_command(program: &'static str, layout: &Layout, node: &Node) -> String {
    let config = layout.path(format!("n{}/node.toml", node.id));
    let command = Command::new(program).option("--config", &config.display().to_string());
    let suffix = if node.is_loopback() { " &".to_owned() } else { format!("  # on {}", node.host) };
    format!("  {command}{suffix}\n")
}

fn created_message(layout: &Layout, topology: &Topology, has_promoted: bool) -> String {
    let path = |name: &str| shell_path(&layout.path(name));
    let nodes = &topology.nodes;
    let mut table = new_table(&["node", "role", "region", "AWS API", "metrics"]);
    for node in nodes {
        table.add_row([
            format!("n{}", node.id),
            node.role.to_string(),
            node.region.clone(),
            format!("https://{}", node.address(node.ports.aws)),
            node.address(node.ports.metrics),
        ]);
    }
    let mut text = format!("Created cluster {}.\n\n{}\n", topology.cluster, render_table(&table));
    if let Some(Node { id, .. }) = nodes.iter().find(|n| has_promoted && n.role == Role::Standby) {
        let _ = writeln!(
            text,
            "n{id} is a standby, so that the cluster survives the loss of its home region. It has \
             the sealing\nkey: protect it like a voter.\n"
        );
    }
    if !nodes.iter().all(Node::is_loopback) {
        text += "Copy each node's directory to its machine, and to no other.\n";
    }
    text += match nodes.len() {
        1 => "Start the node:\n",
        _ => "Start the nodes. A new cluster needs all of them:\n",
    };
    text.extend(nodes.iter().map(|node| node_command("tidegate node", layout, node)));
    if let Some(first) = nodes.first().filter(|node| !node.is_loopback()) {
        text += "\nBootstrap the cluster. Do not repeat this for a new disk or machine:\n";
        text += &node_command("tidegate bootstrap", layout, first);
    }
    let console = nodes.first().map_or_default(|node| topology.console_url(node));
    let _ = write!(
        text,
        "\nCheck the cluster:\n  export TIDEGATE_PROFILE={}\n  tidegate doctor\n\n\
         To use AWS clients, run `eval \"$(tidegate env)\"`. To use the console, set a password \
         with\n`tidegate sign-in root-password -` and sign in at {console} as {}.\n\n\
         Move {} to a safe, away from the nodes. Its files cannot be recreated:\n",
        path("admin/profile.toml"),
        topology.operator_email,
        path("safe"),
    );
    for (name, purpose) in [
        ("ca.key", "issues certificates for new nodes and renewals"),
        ("cluster.key", "decrypts backups"),
        ("sealing.key", "decrypts the secrets in backups"),
        ("recovery.pem", "authorizes disaster recovery and resets of root passwords"),
        ("operator.secret", "the operator's secret access key, also in the admin profile"),
    ] {
        if layout.path("safe").join(name).exists() {
            let _ = writeln!(text, "  {name:17}{purpose}");
        }
    }
    text
}

fn register_command(node: &Node) -> String {
    Command::new("tidegate cluster register-node")
        .arg(&node.id.to_string())
        .arg(&node.region)
        .arg(&node.address(node.ports.peer))
        .arg(&node.address(node.ports.grpc))
        .to_string()
}

fn added_message(layout: &Layout, node: &Node) -> String {
    let (Node { id, role, .. }, register) = (node, register_command(node));
    format!(
        "Wrote {} for a new {role}, and added n{id} to the admin profile. Register and start \
         it:\n  {register}\n{}",
        shell_path(&layout.path(format!("n{id}"))),
        node_command("tidegate node", layout, node)
    )
}
