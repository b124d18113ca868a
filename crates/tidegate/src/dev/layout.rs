//! What a development cluster looks like on disk: three regions, five nodes, their configurations, keys and profile.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use rand::Rng;
use rcgen::KeyPair;

use tidegate_cluster::config::{
    Federation, Founding, Gossip, Limits, Listen, NodeConfig, Peer, Raft, Store, Telemetry, Tls,
    console::Console,
};

use super::{
    pki::{Authority, PkiError, write_private},
    ports::free_ports,
};
use crate::profile::{Admin, Endpoint, Profile};

/// The regions of a development cluster and the nodes in each: the first holds the directory and all account groups.
pub(crate) const REGIONS: [(&str, &[u64]); 3] =
    [("eu-central-1", &[1, 2, 3]), ("us-east-1", &[4]), ("ap-southeast-2", &[5])];

/// Account groups of a development cluster: few, since each costs heartbeats.
pub(crate) const GROUPS: u32 = 4;

/// The operator's account in a development cluster.
pub(crate) const OPERATOR_ACCOUNT: &str = "000000000001";
/// The e-mail address of its root user.
pub(crate) const OPERATOR_EMAIL: &str = "operator@dev.tidegate";

/// Why a layout could not be written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LayoutError {
    /// A certificate.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// A file or folder.
    #[error("`{path}` can't be used")]
    Io {
        /// Which.
        path: String,
        /// Why.
        source: io::Error,
    },
    /// A configuration that does not serialize.
    #[error("a configuration can't be written")]
    Toml(#[from] toml::ser::Error),
    /// A configuration that can't be read.
    #[error("`{path}` can't be used")]
    Config {
        /// Which.
        path: String,
        /// Why.
        source: tidegate_cluster::config::ConfigError,
    },
    /// A node's data directory has another format.
    #[error(transparent)]
    Format(#[from] tidegate_store::StoreError),
    /// Addresses that differ from those of the cluster that is there.
    #[error(
        "`{path}` holds a cluster whose first node listens on {there}, not on {asked}: leave the \
         addresses out, or name another folder with --data"
    )]
    Elsewhere {
        /// The folder.
        path: String,
        /// Where its first node listens.
        there: String,
        /// Where it was asked to.
        asked: String,
    },
}

/// The first port of a cluster that is asked for none.
const BASE_PORT: u16 = 7400;

/// Where clients find a cluster. What is `None` is as usual in a new folder, and as it is in one
/// that holds a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Place {
    /// The first port; 0 takes whatever is free.
    pub(crate) base_port: Option<u16>,
    /// The address that listeners for clients are bound to; loopback by default.
    pub(crate) listen: Option<IpAddr>,
    /// The name or address by which clients call, which certificates have to say.
    pub(crate) host: Option<String>,
}

impl Place {
    /// Whatever ports are free, on loopback.
    pub(crate) fn free() -> Self {
        Self { base_port: Some(0), ..Self::default() }
    }

    fn base_port(&self) -> u16 {
        self.base_port.unwrap_or(BASE_PORT)
    }

    fn listen(&self) -> IpAddr {
        self.listen.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// The name that certificates have beside those for loopback.
    fn certified(&self) -> Option<String> {
        let address = self.listen.filter(|a| !a.is_unspecified() && !a.is_loopback());
        self.host.clone().or_else(|| address.map(|a| a.to_string()))
    }

    /// The name in the addresses of the profile.
    fn host(&self) -> String {
        match (&self.host, self.listen()) {
            (Some(host), _) => host.clone(),
            (None, address) if address.is_unspecified() => Ipv4Addr::LOCALHOST.to_string(),
            (None, IpAddr::V6(address)) => format!("[{address}]"),
            (None, address) => address.to_string(),
        }
    }
}

/// A development cluster's folder.
#[derive(Debug)]
pub(crate) struct Layout {
    folder: PathBuf,
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
    let path = path.display().to_string();
    move |source| LayoutError::Io { path, source }
}

/// The public half of the recovery key, which every node has.
const RECOVERY_KEY: &str = "recovery.pub.pem";

/// Makes the key that operators sign recoveries with, and gives the path of its private half.
fn recovery_key(folder: &Path) -> Result<PathBuf, LayoutError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).map_err(PkiError::from)?;
    let private = folder.join("recovery.pem");
    write_private(&private, &key.serialize_pem())?;
    write_private(&folder.join(RECOVERY_KEY), &key.public_key_pem())?;
    Ok(private)
}

fn access_key_id() -> String {
    tidegate_model::ids::access_key_id(1, &rand::rng().random::<[u8; 16]>())
}

fn secret() -> String {
    use rand::distr::{Alphanumeric, SampleString};
    Alphanumeric.sample_string(&mut rand::rng(), 40)
}

/// An admin endpoint at the first port, which no node has.
fn admin(place: &Place) -> io::Result<Admin> {
    let free = || free_ports(1).map(|ports| ports.first().copied().unwrap_or_default());
    let port = if place.base_port() == 0 { free()? } else { place.base_port() };
    let token: [u8; 16] = rand::rng().random();
    let listen = place.listen.map(|address| SocketAddr::new(address, port));
    let address = format!("{}:{port}", place.host());
    Ok(Admin { address, listen, token: hex::encode(token) })
}

impl Layout {
    /// The layout in `folder`, which may not exist yet.
    pub(crate) fn at(folder: &Path) -> Self {
        Self { folder: folder.to_path_buf() }
    }

    /// Whether a cluster was laid out here before.
    pub(crate) fn exists(&self) -> bool {
        self.profile_path().exists()
    }

    /// Rejects a cluster that an incompatible build created here. Writes nothing.
    pub(crate) fn check_format(&self) -> Result<(), LayoutError> {
        for node in Self::nodes() {
            tidegate_store::check_data_directory(&self.folder.join(format!("n{node}/store")))?;
        }
        if self.exists() {
            self.config(1)?;
        }
        Ok(())
    }

    /// Where the profile stands.
    pub(crate) fn profile_path(&self) -> PathBuf {
        self.folder.join("profile.toml")
    }

    /// The first password of the operator's root user. It is drawn when it is first asked for.
    pub(crate) fn root_password(&self) -> Result<String, LayoutError> {
        let path = self.folder.join("root.password");
        if !path.exists() {
            write_private(&path, &format!("{:.20}", secret()))?;
        }
        fs::read_to_string(&path).map_err(io_error(&path))
    }

    /// Numbers of all nodes.
    pub(crate) fn nodes() -> Vec<u64> {
        REGIONS.iter().flat_map(|(_, nodes)| nodes.iter().copied()).collect()
    }

    /// Where the configuration of node `number` stands.
    pub(crate) fn config_path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("n{number}.toml"))
    }

    /// Reads the configuration of node `number`.
    pub(crate) fn config(&self, number: u64) -> Result<NodeConfig, LayoutError> {
        let path = self.config_path(number);
        let text = fs::read_to_string(&path).map_err(io_error(&path))?;
        NodeConfig::from_toml(&text)
            .map_err(|source| LayoutError::Config { path: path.display().to_string(), source })
    }

    /// A new cluster of [`REGIONS`].
    pub(crate) fn create(&self, place: &Place) -> Result<(), LayoutError> {
        let regions: Vec<_> =
            REGIONS.iter().map(|(region, nodes)| ((*region).to_owned(), nodes.to_vec())).collect();
        self.create_regions(&regions, place)
    }

    /// Refuses a place that is not the one of the cluster that is here.
    pub(crate) fn check_place(&self, place: &Place) -> Result<(), LayoutError> {
        let there = self.config(1)?.listen.grpc;
        let Ok(first) = there.parse::<SocketAddr>() else { return Ok(()) };
        let port = place.base_port.filter(|port| *port != 0).map_or(first.port(), |port| port + 1);
        let asked = SocketAddr::new(place.listen.unwrap_or(first.ip()), port);
        if asked == first {
            return Ok(());
        }
        let (path, asked) = (self.folder.display().to_string(), asked.to_string());
        Err(LayoutError::Elsewhere { path, there, asked })
    }

    /// Writes keys, certificates, configurations and the profile of a new cluster: regions with the numbers of their nodes, those of the
    /// first vote. The profile comes last: once it is there, the layout is whole.
    pub(crate) fn create_regions(
        &self,
        regions: &[(String, Vec<u64>)],
        place: &Place,
    ) -> Result<(), LayoutError> {
        fs::create_dir_all(&self.folder).map_err(io_error(&self.folder))?;
        let folder = self.folder.canonicalize().map_err(io_error(&self.folder))?;
        let authority = Authority::create(&folder, "dev")?;
        self.new_cluster_key()?;
        let recovery = recovery_key(&folder)?;
        let (key_id, secret) = (access_key_id(), secret());
        write_private(&folder.join("operator.secret"), &secret)?;
        let nodes = regions.iter().map(|(_, nodes)| nodes.len()).sum();
        let ports = Self::ports(nodes, place.base_port()).map_err(io_error(&folder))?;
        let peers = peers(regions, &ports);
        let voters = regions.first().map_or(&[][..], |(_, nodes)| nodes.as_slice());
        for (peer, ports) in peers.iter().zip(&ports) {
            let home = folder.join(format!("n{}", peer.node));
            fs::create_dir_all(&home).map_err(io_error(&home))?;
            authority.issue(&home, peer.node, &peer.region, place.certified().as_deref())?;
            let mut config = node_config(&folder, peer, *ports, &peers, (&key_id, voters));
            if let Some(address) = place.listen {
                let [grpc, _, _, aws, console] = ports;
                config.listen.advertised_grpc = Some(format!("{}:{grpc}", place.host()));
                config.listen.grpc = SocketAddr::new(address, *grpc).to_string();
                config.listen.aws = SocketAddr::new(address, *aws).to_string();
                config.listen.console = SocketAddr::new(address, *console).to_string();
            }
            write_private(&self.config_path(peer.node), &config.to_toml()?)?;
        }
        let host = place.host();
        let endpoints: Vec<Endpoint> = peers
            .iter()
            .zip(&ports)
            .map(|(p, [grpc, _, _, aws, console])| Endpoint {
                region: p.region.clone(),
                node: format!("n{}", p.node),
                address: format!("https://{host}:{grpc}"),
                aws: format!("https://{host}:{aws}"),
                console: format!("http://localhost:{console}"),
            })
            .collect();
        let home = endpoints.first().map(|e| e.region.clone());
        let delayed = endpoints.last().filter(|e| Some(&e.region) != home.as_ref()).cloned();
        let profile = Profile {
            access_key_id: key_id,
            secret_access_key: secret,
            session_token: None,
            login: None,
            ca: folder.join("ca.pem"),
            endpoints,
            recovery_key: Some(recovery),
            admin: Some(admin(place).map_err(io_error(&folder))?),
            delayed,
        };
        write_private(&self.profile_path(), &toml::to_string(&profile)?)?;
        Ok(())
    }

    /// Adds the certificate and configuration of a sixth or later node to a layout that exists, with node 1 as its peer.
    pub(crate) fn add_node(&self, number: u64, region: &str) -> Result<(), LayoutError> {
        let folder = self.folder.canonicalize().map_err(io_error(&self.folder))?;
        let first = self.config(1)?;
        let home = folder.join(format!("n{number}"));
        fs::create_dir_all(&home).map_err(io_error(&home))?;
        Authority::open(&folder, "dev")?.issue(&home, number, region, None)?;
        let mut ports = free_ports(5).map_err(io_error(&folder))?.into_iter();
        let mut port = || ports.next().unwrap_or_default();
        let ports = [port(), port(), port(), port(), port()];
        let peer = Peer {
            node: number,
            region: region.to_owned(),
            address: format!("127.0.0.1:{}", ports[1]),
            grpc: format!("127.0.0.1:{}", ports[0]),
        };
        let mut peers = first.peers.clone();
        peers.push(Peer {
            node: 1,
            region: first.region.clone(),
            address: first.listen.peer.clone(),
            grpc: first.listen.grpc.clone(),
        });
        let config = node_config(&folder, &peer, ports, &peers, ("", &[]));
        write_private(&self.config_path(number), &config.to_toml()?)?;
        Ok(())
    }

    /// Draws another cluster key: nothing that was sealed or signed under the one before is good any more.
    pub(crate) fn new_cluster_key(&self) -> Result<(), LayoutError> {
        let key: [u8; 32] = rand::rng().random();
        Ok(write_private(&self.folder.join("cluster.key"), &hex::encode(key))?)
    }

    fn ports(nodes: usize, base_port: u16) -> io::Result<Vec<[u16; 5]>> {
        if base_port != 0 {
            return Ok((1u16..)
                .take(nodes)
                .map(|n| [0, 100, 200, 300, 400].map(|of| base_port + of + n))
                .collect());
        }
        let ports = free_ports(nodes * 5)?;
        Ok(ports.chunks_exact(5).filter_map(|c| <[u16; 5]>::try_from(c).ok()).collect())
    }
}

fn peers(regions: &[(String, Vec<u64>)], ports: &[[u16; 5]]) -> Vec<Peer> {
    let nodes = regions.iter().flat_map(|(region, nodes)| nodes.iter().map(move |n| (region, *n)));
    nodes
        .zip(ports)
        .map(|((region, node), [grpc, peer, ..])| Peer {
            node,
            region: region.clone(),
            address: format!("127.0.0.1:{peer}"),
            grpc: format!("127.0.0.1:{grpc}"),
        })
        .collect()
}

fn node_config(
    folder: &Path,
    me: &Peer,
    ports: [u16; 5],
    peers: &[Peer],
    (key_id, voters): (&str, &[u64]),
) -> NodeConfig {
    let home = folder.join(format!("n{}", me.node));
    let founding = voters.contains(&me.node).then(|| Founding {
        development: true,
        groups: GROUPS,
        voters: voters.to_vec(),
        operator_account: OPERATOR_ACCOUNT.to_owned(),
        operator_email: OPERATOR_EMAIL.to_owned(),
        operator_access_key_id: key_id.to_owned(),
        operator_secret_file: folder.join("operator.secret"),
    });
    NodeConfig {
        cluster: "dev".to_owned(),
        node: me.node,
        region: me.region.clone(),
        data: home.join("store"),
        listen: Listen {
            proxies: Vec::new(),
            grpc: me.grpc.clone(),
            peer: me.address.clone(),
            aws: format!("127.0.0.1:{}", ports[3]),
            console: format!("127.0.0.1:{}", ports[4]),
            metrics: format!("127.0.0.1:{}", ports[2]),
            advertised_grpc: None,
            advertised_peer: None,
        },
        tls: Tls {
            ca: folder.join("ca.pem"),
            certificate: home.join("node.pem"),
            key: home.join("node.key"),
        },
        cluster_key: folder.join("cluster.key"),
        sealing_key: None,
        recovery_key: Some(folder.join(RECOVERY_KEY)),
        peers: peers.iter().filter(|p| p.node != me.node).cloned().collect(),
        founding,
        store: Store::default(),
        raft: Raft::default(),
        gossip: Gossip::default(),
        limits: Limits::default(),
        telemetry: Telemetry::default(),
        federation: Federation::default(),
        links: Vec::new(),
        audit: tidegate_cluster::config::audit::Audit::default(),
        console: Console { url: format!("http://localhost:{}", ports[4]), ..Console::default() },
        relearn: false,
        distrust: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_with_any_obsolete_store_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let layout = Layout::at(folder.path());
        layout.check_format().unwrap();
        let store = layout.folder.join("n5/store");
        fs::create_dir_all(&store).unwrap();
        fs::write(store.join("db"), "data").unwrap();
        let error = layout.check_format().unwrap_err().to_string();
        assert!(error.contains("n5/store") && error.contains("no longer supported"), "{error}");
    }
}
