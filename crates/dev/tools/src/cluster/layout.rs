//! The on-disk layout of a development cluster: configs, keys and the profile.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use rand::RngExt;
use rcgen::KeyPair;
use tidegate_cli::{
    BoxError,
    ports::free_ports,
    profile::{ACCESS_LOG_FILE, AdminEndpoint, Endpoint, Profile},
    redact,
};
use tidegate_cluster::config::{
    BOOTSTRAP_PERMIT, BootstrapConfig, FederationConfig, GossipConfig, LimitsConfig, LinkConfig,
    ListenConfig, NodeConfig, PeerConfig, ProxyConfig, RaftConfig, StoreConfig, TelemetryConfig,
    Tls, console::ConsoleConfig,
};

use super::{
    data_dir::{self, Claim, DataDirError, io_error, read, write},
    pki::{CLUSTER, DevCa, PermittedNames, PkiError},
};

/// The regions and their nodes. The first region hosts the directory and all account Raft groups.
pub(crate) const REGIONS: [(&str, &[u64]); 3] =
    [("eu-central-1", &[1, 2, 3]), ("us-east-1", &[4]), ("ap-southeast-2", &[5])];

/// The nodes of a development cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Topology {
    /// One voter, for tests that do not depend on replication
    #[value(name = "1")]
    SingleNode,
    /// Three voters, and a read replica in each of two other regions
    #[value(name = "5")]
    ThreeRegions,
}

impl Topology {
    fn regions(self) -> &'static [(&'static str, &'static [u64])] {
        const FIRST_NODE: [(&str, &[u64]); 1] = [(REGIONS[0].0, &[1])];
        match self {
            Self::SingleNode => &FIRST_NODE,
            Self::ThreeRegions => &REGIONS,
        }
    }

    /// Returns the IDs of all nodes.
    pub(crate) fn nodes(self) -> Vec<u64> {
        self.regions().iter().flat_map(|(_, nodes)| nodes.iter().copied()).collect()
    }
}

/// Number of account Raft groups. Kept low because each adds heartbeat traffic.
pub(crate) const GROUPS: u32 = 4;

/// The operator account's ID.
pub(crate) const OPERATOR_ACCOUNT: &str = "000000000001";
/// Email address of the operator account's root user.
pub(crate) const OPERATOR_EMAIL: &str = "operator@dev.tidegate";

/// Failure to read or write a layout.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LayoutError {
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("failed to serialize a config")]
    Toml(#[from] toml::ser::Error),
    #[error("invalid config `{path}`")]
    Config { path: String, source: BoxError },
    /// A node's data directory has an incompatible format.
    #[error(transparent)]
    Format(#[from] tidegate_store::StoreError),
    /// The requested addresses differ from those of the existing cluster.
    #[error(
        "`{path}` contains a cluster whose first node listens on {actual}, not {requested}: omit \
         the address options, or choose another directory with --data"
    )]
    AddressMismatch { path: String, actual: String, requested: String },
    #[error(
        "`{path}` contains a cluster that was created with --nodes {actual}: omit --nodes, or \
         choose another directory with --data"
    )]
    TopologyMismatch { path: PathBuf, actual: usize },
}

/// The default first port.
const BASE_PORT: u16 = 7400;

/// The cluster's nodes and client-facing addresses. `None` means the default for a new cluster and
/// the current value for an existing one.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkOptions {
    /// Defaults to three regions.
    pub(crate) topology: Option<Topology>,
    /// The first port, or 0 for any free ports.
    pub(crate) base_port: Option<u16>,
    /// Bind address of the client listeners. Defaults to loopback.
    pub(crate) listen: Option<IpAddr>,
    /// Host name or address that clients connect to. Included in certificates.
    pub(crate) host: Option<String>,
}

impl NetworkOptions {
    /// Returns options for free ports on loopback.
    pub(crate) fn any_port() -> Self {
        Self { base_port: Some(0), ..Self::default() }
    }

    fn base_port(&self) -> u16 {
        self.base_port.unwrap_or(BASE_PORT)
    }

    fn listen(&self) -> IpAddr {
        self.listen.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Returns the host to use in the profile's URLs.
    fn host(&self) -> String {
        match (&self.host, self.listen()) {
            (Some(host), _) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]"),
            (Some(host), _) => host.clone(),
            (None, address) if address.is_unspecified() => Ipv4Addr::LOCALHOST.to_string(),
            (None, IpAddr::V6(address)) => format!("[{address}]"),
            (None, address) => address.to_string(),
        }
    }
}

/// A development cluster's data directory.
#[derive(Debug)]
pub(crate) struct DevLayout {
    dir: PathBuf,
}

/// File name of the client profile.
const PROFILE_FILE: &str = "profile.toml";
/// File name of the public recovery key, which every node reads.
const RECOVERY_PUBLIC_KEY_FILE: &str = "recovery.pub.pem";

/// Generates the key pair that signs recovery plans, and returns the private key's path.
fn create_recovery_key(dir: &Path) -> Result<PathBuf, LayoutError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).map_err(PkiError::from)?;
    write(dir, "recovery.pem", &key.serialize_pem())?;
    write(dir, RECOVERY_PUBLIC_KEY_FILE, &key.public_key_pem())?;
    Ok(dir.join("recovery.pem"))
}

fn config_name(node: u64) -> String {
    format!("n{node}.toml")
}

fn random_access_key_id() -> String {
    tidegate_model::ids::access_key_id(1, &rand::rng().random::<[u8; 16]>())
}

fn random_secret() -> String {
    use rand::distr::{Alphanumeric, SampleString};
    Alphanumeric.sample_string(&mut rand::rng(), 40)
}

fn allocate_ports<const N: usize>() -> io::Result<[u16; N]> {
    <[u16; N]>::try_from(free_ports(N)?).map_err(|_| io::Error::other("too few free ports"))
}

/// Configures the admin endpoint on the base port, which no node uses.
fn new_admin_endpoint(network: &NetworkOptions) -> io::Result<AdminEndpoint> {
    let [port] = if network.base_port() == 0 { allocate_ports()? } else { [network.base_port()] };
    let token: [u8; 16] = rand::rng().random();
    let listen = network.listen.map(|address| SocketAddr::new(address, port));
    let address = format!("{}:{port}", network.host());
    Ok(AdminEndpoint { address, listen, token: hex::encode(token) })
}

impl DevLayout {
    /// Returns the layout for a directory, which need not exist yet.
    pub(crate) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_path_buf() }
    }

    /// Returns `true` if the directory already contains a cluster.
    pub(crate) fn exists(&self) -> bool {
        self.profile_path().exists()
    }

    /// Rejects a cluster that contains links, or that an incompatible build created, without
    /// changing it. Gives any other cluster a `.gitignore` if it has none.
    pub(crate) fn prepare(&self) -> Result<(), LayoutError> {
        if self.exists() {
            data_dir::reject_links(&self.dir)?;
        }
        for node in Topology::ThreeRegions.nodes() {
            tidegate_store::check_data_directory(&self.dir.join(format!("n{node}/store")))?;
        }
        if self.exists() {
            self.config(1)?;
            data_dir::ignore_in_git(&self.dir)?;
        }
        Ok(())
    }

    /// Returns the path of the client profile.
    pub(crate) fn profile_path(&self) -> PathBuf {
        self.dir.join(PROFILE_FILE)
    }

    /// Returns the data directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the path of the gateways' access log.
    pub(crate) fn access_log_path(&self) -> PathBuf {
        self.dir.join(ACCESS_LOG_FILE)
    }

    /// Stores the gateway URLs of `current` in the profile, and removes all others.
    pub(crate) fn update_gateways(
        &self,
        profile: &mut Profile,
        current: &[&Endpoint],
    ) -> Result<(), LayoutError> {
        let before = toml::to_string(profile)?;
        for endpoint in profile.endpoints.iter_mut().chain(&mut profile.delayed) {
            let found = current.iter().find(|other| other.node == endpoint.node);
            (endpoint.gateway, endpoint.gateway_http) =
                found.map_or_default(|e| (e.gateway.clone(), e.gateway_http.clone()));
        }
        let after = toml::to_string(profile)?;
        if after != before {
            write(&self.dir, PROFILE_FILE, &after)?;
        }
        Ok(())
    }

    /// Returns the initial password of the operator's root user, generating it on first use.
    pub(crate) fn root_password(&self) -> Result<String, LayoutError> {
        let name = "root.password";
        if !self.dir.join(name).exists() {
            write(&self.dir, name, &format!("{:.20}", random_secret()))?;
        }
        Ok(read(&self.dir, name)?)
    }

    /// Returns the topology that the cluster was created with.
    pub(crate) fn topology(&self) -> Result<Topology, LayoutError> {
        let is_alone = self.config(1)?.peers.is_empty();
        Ok(if is_alone { Topology::SingleNode } else { Topology::ThreeRegions })
    }

    /// Returns the config path of node `number`.
    pub(crate) fn config_path(&self, number: u64) -> PathBuf {
        self.dir.join(config_name(number))
    }

    /// Reads the configuration of node `number`.
    pub(crate) fn config(&self, number: u64) -> Result<NodeConfig, LayoutError> {
        let path = self.config_path(number);
        let text = read(&self.dir, &config_name(number))?;
        let parse = || -> Result<NodeConfig, BoxError> {
            let config: NodeConfig = redact::parse_toml(&text)?;
            config.check()?;
            Ok(config)
        };
        parse().map_err(|source| LayoutError::Config { path: path.display().to_string(), source })
    }

    /// Claims the directory for a cluster that another process creates, so that the process that
    /// allocates the ports is the one that listens on them.
    pub(crate) fn claim(&self, network: &NetworkOptions) -> Result<(), LayoutError> {
        PermittedNames::new(&network.host(), &[])?;
        Ok(Claim::new(&self.dir).map(drop)?)
    }

    /// Creates a cluster with the requested [`Topology`].
    pub(crate) fn create(&self, network: &NetworkOptions) -> Result<(), LayoutError> {
        let regions = network.topology.unwrap_or(Topology::ThreeRegions).regions();
        let regions: Vec<_> =
            regions.iter().map(|(region, nodes)| ((*region).to_owned(), nodes.to_vec())).collect();
        let voters = regions.first().map_or_default(|(_, nodes)| nodes.clone());
        self.create_regions(&regions, &voters, &[], network)
    }

    /// Fails if the requested nodes or addresses differ from those of the existing cluster.
    pub(crate) fn check_network(&self, network: &NetworkOptions) -> Result<(), LayoutError> {
        let topology = self.topology()?;
        if network.topology.is_some_and(|requested| requested != topology) {
            let (path, actual) = (self.dir.clone(), topology.nodes().len());
            return Err(LayoutError::TopologyMismatch { path, actual });
        }
        let actual = self.config(1)?.listen.grpc;
        let Ok(first) = actual.parse::<SocketAddr>() else { return Ok(()) };
        let port =
            network.base_port.filter(|port| *port != 0).map_or(first.port(), |port| port + 1);
        let requested = SocketAddr::new(network.listen.unwrap_or(first.ip()), port);
        if requested == first {
            return Ok(());
        }
        let (path, requested) = (self.dir.display().to_string(), requested.to_string());
        Err(LayoutError::AddressMismatch { path, actual, requested })
    }

    /// Writes the keys, certificates, configs and profile of a new cluster. Every node starts with
    /// the faults in `links`. The profile is written last, so its presence means that the layout is
    /// complete.
    pub(crate) fn create_regions(
        &self,
        regions: &[(String, Vec<u64>)],
        voters: &[u64],
        links: &[LinkConfig],
        network: &NetworkOptions,
    ) -> Result<(), LayoutError> {
        let names = PermittedNames::new(&network.host(), &[])?;
        let claim = Claim::new(&self.dir)?;
        let dir = self.dir.canonicalize().map_err(io_error(&self.dir))?;
        let ca = DevCa::create(&dir, &names)?;
        self.rotate_cluster_key()?;
        let recovery = create_recovery_key(&dir)?;
        let (key_id, random_secret) = (random_access_key_id(), random_secret());
        write(&dir, "operator.secret", &random_secret)?;
        let nodes = regions.iter().map(|(_, nodes)| nodes.len()).sum();
        let ports = Self::ports(nodes, network.base_port()).map_err(io_error(&dir))?;
        let peers = peers(regions, &ports);
        for (peer, ports) in peers.iter().zip(&ports) {
            ca.issue(peer.node, &peer.region, Some(&network.host()))?;
            let mut config = node_config(&dir, peer, *ports, &peers, (&key_id, voters));
            config.links = links.to_vec();
            if let Some(address) = network.listen {
                let [grpc, _, _, aws, console] = ports;
                config.listen.advertised_grpc = Some(format!("{}:{grpc}", network.host()));
                config.listen.grpc = SocketAddr::new(address, *grpc).to_string();
                config.listen.aws = SocketAddr::new(address, *aws).to_string();
                config.listen.console = SocketAddr::new(address, *console).to_string();
            }
            write(&dir, &config_name(peer.node), &config.to_toml()?)?;
            // The nodes may be run as separate processes, which need a permit.
            if voters.iter().min() == Some(&peer.node) {
                write(&dir, &format!("n{}/store/{BOOTSTRAP_PERMIT}", peer.node), "")?;
            }
        }
        let host = network.host();
        let endpoints: Vec<Endpoint> = peers
            .iter()
            .zip(&ports)
            .map(|(p, [grpc, _, _, aws, console])| Endpoint {
                region: p.region.clone(),
                node: format!("n{}", p.node),
                address: format!("https://{host}:{grpc}"),
                aws: format!("https://{host}:{aws}"),
                console: format!("http://localhost:{console}"),
                ..Endpoint::default()
            })
            .collect();
        let home = endpoints.first().map(|e| e.region.clone());
        let delayed = endpoints.last().filter(|e| Some(&e.region) != home.as_ref()).cloned();
        let profile = Profile {
            access_key_id: key_id,
            secret_access_key: random_secret,
            session_token: None,
            login: None,
            ca: Some(dir.join("ca.pem")),
            endpoints,
            recovery_key: Some(recovery),
            admin: Some(new_admin_endpoint(network).map_err(io_error(&dir))?),
            delayed,
            memory: None,
        };
        write(&dir, PROFILE_FILE, &toml::to_string(&profile)?)?;
        Ok(claim.finish()?)
    }

    /// Adds a node's certificate and config to an existing layout.
    pub(crate) fn add_node(&self, number: u64, region: &str) -> Result<(), LayoutError> {
        let dir = self.dir.canonicalize().map_err(io_error(&self.dir))?;
        let first = self.config(1)?;
        DevCa::open(&dir)?.issue(number, region, None)?;
        let ports = allocate_ports().map_err(io_error(&dir))?;
        let peer = peer_config(number, region, ports);
        let mut peers = first.peers.clone();
        peers.push(PeerConfig {
            node: 1,
            region: first.region.clone(),
            address: first.listen.peer.clone(),
            grpc: first.listen.grpc.clone(),
            untrusted: false,
        });
        let config = node_config(&dir, &peer, ports, &peers, ("", &[]));
        write(&dir, &config_name(number), &config.to_toml()?)?;
        Ok(())
    }

    /// Generates a new cluster key, which invalidates everything sealed or signed with the old one.
    pub(crate) fn rotate_cluster_key(&self) -> Result<(), LayoutError> {
        let key: [u8; 32] = rand::rng().random();
        Ok(write(&self.dir, "cluster.key", &hex::encode(key))?)
    }

    fn ports(nodes: usize, base_port: u16) -> io::Result<Vec<[u16; 5]>> {
        if base_port != 0 {
            return Ok((1u16..)
                .take(nodes)
                .map(|n| [0, 100, 200, 300, 400].map(|offset| base_port + offset + n))
                .collect());
        }
        let ports = free_ports(nodes * 5)?;
        Ok(ports.as_chunks::<5>().0.to_vec())
    }
}

fn peers(regions: &[(String, Vec<u64>)], ports: &[[u16; 5]]) -> Vec<PeerConfig> {
    let nodes = regions.iter().flat_map(|(region, nodes)| nodes.iter().map(move |n| (region, *n)));
    nodes.zip(ports).map(|((region, node), ports)| peer_config(node, region, *ports)).collect()
}

fn peer_config(node: u64, region: &str, [grpc, peer, ..]: [u16; 5]) -> PeerConfig {
    PeerConfig {
        node,
        region: region.to_owned(),
        address: format!("127.0.0.1:{peer}"),
        grpc: format!("127.0.0.1:{grpc}"),
        untrusted: false,
    }
}

fn node_config(
    dir: &Path,
    this_node: &PeerConfig,
    [_, _, metrics, aws, console]: [u16; 5],
    peers: &[PeerConfig],
    (key_id, voters): (&str, &[u64]),
) -> NodeConfig {
    let node_dir = dir.join(format!("n{}", this_node.node));
    let bootstrap = voters.contains(&this_node.node).then(|| BootstrapConfig {
        homes: Vec::new(),
        development: true,
        groups: GROUPS,
        voters: voters.to_vec(),
        operator_account: OPERATOR_ACCOUNT.to_owned(),
        operator_email: OPERATOR_EMAIL.to_owned(),
        operator_access_key_id: key_id.to_owned(),
        operator_secret_file: dir.join("operator.secret"),
        is_permitted: false,
    });
    NodeConfig {
        cluster: CLUSTER.to_owned(),
        node: this_node.node,
        region: this_node.region.clone(),
        data: node_dir.join("store"),
        listen: ListenConfig {
            proxies: Vec::new(),
            trusted_proxies: String::new(),
            grpc: this_node.grpc.clone(),
            peer: this_node.address.clone(),
            aws: format!("127.0.0.1:{aws}"),
            console: format!("127.0.0.1:{console}"),
            metrics: format!("127.0.0.1:{metrics}"),
            advertised_grpc: None,
            advertised_peer: None,
        },
        tls: Tls {
            ca: dir.join("ca.pem"),
            certificate: node_dir.join("node.pem"),
            key: node_dir.join("node.key"),
            ..Tls::default()
        },
        cluster_key: dir.join("cluster.key"),
        sealing_key: None,
        standby: false,
        allow_unknown_actions: false,
        recovery_key: Some(dir.join(RECOVERY_PUBLIC_KEY_FILE)),
        peers: peers.iter().filter(|p| p.node != this_node.node).cloned().collect(),
        bootstrap,
        store: StoreConfig::default(),
        raft: RaftConfig::default(),
        gossip: GossipConfig::default(),
        limits: LimitsConfig::default(),
        telemetry: TelemetryConfig::default(),
        federation: FederationConfig::default(),
        proxy: ProxyConfig::default(),
        links: Vec::new(),
        audit: tidegate_cluster::config::audit::AuditConfig::default(),
        console: ConsoleConfig {
            url: format!("http://localhost:{console}"),
            ..ConsoleConfig::default()
        },
        serve: None,
        resync: false,
        revoke_node: None,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn rejects_cluster_with_any_obsolete_store() {
        let dir = tempfile::tempdir().unwrap();
        let layout = DevLayout::new(dir.path());
        layout.prepare().unwrap();
        let store = layout.dir.join("n5/store");
        fs::create_dir_all(&store).unwrap();
        fs::write(store.join("db"), "data").unwrap();
        let error = layout.prepare().unwrap_err().to_string();
        assert!(error.contains("n5/store") && error.contains("`FORMAT` file"), "{error}");
    }
}
