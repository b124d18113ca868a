//! The description of a cluster: its nodes, their roles and their addresses.

mod existing;

use std::{collections::BTreeSet, fmt, io, net::IpAddr, str::FromStr};

use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};
use tidegate_replica::RegionName;
use url::Url;

pub(super) use self::existing::is_node_name;
use super::homes::VoterLayout;

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_BASE_PORT: u16 = 7400;
/// The distance between the port ranges of two listeners, which limits the nodes on one host.
const PORT_STEP: u16 = 100;

/// Returns the given number of unused ports.
pub(crate) type FreePorts<'a> = &'a mut dyn FnMut(usize) -> io::Result<Vec<u16>>;

/// An invalid topology.
#[derive(Debug, thiserror::Error)]
#[error("invalid topology: {0}")]
pub(crate) struct TopologyError(String);

fn invalid<T>(reason: impl Into<String>) -> Result<T, TopologyError> {
    Err(TopologyError(reason.into()))
}

/// The role for which a node's files are written.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Voter,
    Standby,
    Spare,
    Replica,
}

impl Role {
    pub(crate) fn has_sealing_key(self) -> bool {
        self != Self::Replica
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Voter => "voter",
            Self::Standby => "standby",
            Self::Spare => "spare",
            Self::Replica => "read replica",
        })
    }
}

/// The location of a node, written as `REGION` or `REGION=HOST`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct NodeSpec {
    region: String,
    host: String,
}

impl NodeSpec {
    pub(crate) fn region(&self) -> &str {
        &self.region
    }
}

fn is_dns_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}

/// Returns whether TLS clients can match `name` in a certificate.
fn is_certificate_name(name: &str) -> bool {
    DnsName::try_from(name).is_ok() && !name.ends_with('.')
}

fn check_location(region: &str, host: &str) -> Result<(), String> {
    if RegionName::new(region).is_err() {
        return Err("a region must consist of letters, digits and hyphens".to_owned());
    }
    let is_valid = match host.parse::<IpAddr>() {
        Ok(address) => !address.is_unspecified(),
        Err(_) => {
            host.split('.').all(is_dns_label)
                && !host.bytes().all(|b| b.is_ascii_digit() || b == b'.')
        }
    };
    if !is_valid {
        return Err("a host must be a reachable DNS name or IP address, without a port".to_owned());
    }
    Ok(())
}

impl FromStr for NodeSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (region, host) = text.split_once('=').unwrap_or((text, DEFAULT_HOST));
        let host = host.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
        check_location(region, &host)?;
        if host.parse::<IpAddr>().is_err() && !is_certificate_name(&host) {
            return Err(format!("`{host}` is neither a valid DNS name nor an IP address"));
        }
        Ok(Self { region: region.to_owned(), host })
    }
}

impl TryFrom<String> for NodeSpec {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// The operator's description of a new cluster, from flags or a file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Description {
    pub(crate) cluster: Option<String>,
    pub(crate) voters: Vec<NodeSpec>,
    /// The regions that accounts can have as their home.
    pub(crate) homes: Vec<String>,
    pub(crate) standbys: Vec<NodeSpec>,
    pub(crate) replicas: Vec<NodeSpec>,
    pub(crate) base_port: Option<u16>,
    pub(crate) operator_account: Option<String>,
    pub(crate) operator_email: Option<String>,
    pub(crate) console_url: Option<String>,
    pub(crate) issuer_url: Option<String>,
}

/// The ports of a node's listeners.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ports {
    pub(crate) grpc: u16,
    pub(crate) peer: u16,
    pub(crate) metrics: u16,
    pub(crate) aws: u16,
    pub(crate) console: u16,
}

/// A node with its assigned ID and ports.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) role: Role,
    pub(crate) region: String,
    pub(crate) host: String,
    pub(crate) ports: Ports,
    /// The key that the node's machine printed, if the node was invited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) machine_key: Option<String>,
}

impl Node {
    /// Returns the `host:port` that others connect to.
    pub(crate) fn address(&self, port: u16) -> String {
        let host = &self.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    pub(crate) fn is_at(&self, spec: &NodeSpec) -> bool {
        self.region == spec.region && self.host == spec.host
    }

    pub(crate) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|a| a.is_loopback())
    }
}

/// A validated cluster description. It is stored with the layout, for later changes.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Topology {
    pub(crate) cluster: String,
    pub(crate) operator_account: String,
    pub(crate) operator_email: String,
    /// The console's origin. If unset, all nodes are on loopback and each has its own.
    console_url: Option<String>,
    pub(crate) issuer_url: String,
    /// Names that all nodes serve, through a load balancer or DNS.
    shared_names: Vec<String>,
    /// The port below the first gRPC port, or 0 for any free ports.
    base_port: u16,
    /// The home regions that the cluster was created with, if any were chosen.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    homes: Vec<String>,
    pub(crate) nodes: Vec<Node>,
    /// Removed nodes, whose IDs and ports are not assigned again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removed: Vec<Node>,
}

/// Returns the host of an HTTPS origin with a DNS name.
fn origin_host(setting: &str, text: &str) -> Result<String, TopologyError> {
    let url = Url::parse(text).ok();
    let url = url.filter(|u| u.scheme() == "https" && u.origin().ascii_serialization() == text);
    match url.as_ref().and_then(Url::domain) {
        Some(host) if is_certificate_name(host) => Ok(host.to_owned()),
        Some(host) => invalid(format!(
            "a certificate cannot contain the host `{host}` of the {setting}: use a name such as \
             iam.example.com"
        )),
        None => invalid(format!(
            "the {setting} must look like https://iam.example.com, without a path or IP address"
        )),
    }
}

impl Description {
    /// Returns true if it names any node.
    pub(crate) fn has_nodes(&self) -> bool {
        !(self.voters.is_empty() && self.standbys.is_empty() && self.replicas.is_empty())
    }

    /// Makes a read replica the standby if all voters are in one region and no standby is given.
    /// Returns whether it did.
    fn promote_standby(&mut self) -> Result<bool, TopologyError> {
        let Some((NodeSpec { region: home, .. }, others)) = self.voters.split_first() else {
            return Ok(false);
        };
        if others.iter().any(|voter| voter.region != *home) {
            return Ok(false);
        }
        if self.standbys.iter().any(|standby| standby.region == *home) {
            return invalid(format!("a standby must be outside the home region, {home}"));
        }
        let remote = self.replicas.iter().position(|replica| replica.region != *home);
        let promoted = remote.filter(|_| self.standbys.is_empty());
        self.standbys.extend(promoted.map(|index| self.replicas.remove(index)));
        Ok(promoted.is_some())
    }

    /// Assigns IDs and ports. Also returns whether a read replica was made the standby.
    pub(crate) fn resolve(
        mut self,
        default_name: &str,
        free_ports: FreePorts<'_>,
    ) -> Result<(Topology, bool), TopologyError> {
        if self.voters.is_empty() && self.standbys.is_empty() && self.replicas.is_empty() {
            self.voters.push(NodeSpec { region: "us-east-1".into(), host: DEFAULT_HOST.into() });
        }
        let has_promoted = self.promote_standby()?;

        let mut shared_names = Vec::new();
        for (setting, url) in [("console URL", &self.console_url), ("issuer URL", &self.issuer_url)]
        {
            shared_names.extend(url.as_ref().map(|url| origin_host(setting, url)).transpose()?);
        }
        let default_name = if is_dns_label(default_name) { default_name } else { "prod" };
        let cluster = self.cluster.unwrap_or_else(|| default_name.to_owned());
        let mut topology = Topology {
            operator_account: self.operator_account.unwrap_or_else(|| "000000000001".to_owned()),
            operator_email: self
                .operator_email
                .unwrap_or_else(|| format!("operator@{cluster}.tidegate")),
            cluster,
            console_url: self.console_url,
            issuer_url: self.issuer_url.unwrap_or_default(),
            shared_names,
            base_port: self.base_port.unwrap_or(DEFAULT_BASE_PORT),
            homes: self.homes,
            nodes: Vec::new(),
            removed: Vec::new(),
        };
        for (role, specs) in [
            (Role::Voter, self.voters),
            (Role::Standby, self.standbys),
            (Role::Replica, self.replicas),
        ] {
            for spec in specs {
                topology.add(role, spec, free_ports)?;
            }
        }
        topology.default_urls();
        topology.voter_layout()?;
        topology.check()?;
        Ok((topology, has_promoted))
    }
}

impl Topology {
    /// Returns the voters of each Raft group of a new cluster.
    pub(super) fn voter_layout(&self) -> Result<VoterLayout, TopologyError> {
        let voters: Vec<&Node> = self.nodes.iter().filter(|n| n.role == Role::Voter).collect();
        VoterLayout::new(&voters, &self.homes).map_err(TopologyError)
    }

    /// Points the URLs that must be the same on every node at the first voter, unless they are set.
    fn default_urls(&mut self) {
        let Some(first) = self.nodes.first() else { return };
        if self.issuer_url.is_empty() {
            self.issuer_url = format!("https://{}", first.address(first.ports.aws));
        }
        if self.console_url.is_none() && !first.is_loopback() {
            // Passkeys cannot be bound to an IP address.
            let is_address = first.host.parse::<IpAddr>().is_ok();
            let host = if is_address { self.node_name(first) } else { first.host.clone() };
            self.console_url = Some(format!("https://{host}:{}", first.ports.console));
        }
    }

    /// Adds a node with the next unused ID.
    pub(super) fn add(
        &mut self,
        role: Role,
        spec: NodeSpec,
        free_ports: FreePorts<'_>,
    ) -> Result<Node, TopologyError> {
        let NodeSpec { region, host } = spec;
        let id = self.nodes.iter().chain(&self.removed).map(|n| n.id).max().unwrap_or(0) + 1;
        let ports = if self.base_port == 0 {
            free_ports(5).map_err(|error| TopologyError(error.to_string()))?
        } else {
            self.next_ports(&host)
        };
        let &[grpc, peer, metrics, aws, console] = ports.as_slice() else {
            return invalid(format!("no ports are left for n{id} above {}", self.base_port));
        };
        let ports = Ports { grpc, peer, metrics, aws, console };
        let node = Node { id, role, region, host, ports, machine_key: None };
        self.nodes.push(node.clone());
        Ok(node)
    }

    /// Adds an invited node. Its ID is above `highest_id`, the highest that the cluster has used.
    pub(super) fn add_invited(
        &mut self,
        role: Role,
        spec: NodeSpec,
        machine_key: &str,
        highest_id: u64,
    ) -> Result<Node, TopologyError> {
        let mut node = self.add(role, spec, &mut crate::ports::free_ports)?;
        node.id = node.id.max(highest_id.saturating_add(1));
        node.machine_key = Some(machine_key.to_owned());
        self.nodes.pop();
        self.nodes.push(node.clone());
        self.check()?;
        Ok(node)
    }

    /// Returns the next five ports on `host`, or fewer if the ranges are exhausted.
    fn next_ports(&self, host: &str) -> Vec<u16> {
        let is_default = |host: &str| host == "localhost" || host == DEFAULT_HOST;
        let shares_host = |n: &&Node| n.host == host || (is_default(&n.host) && is_default(host));
        let used = self.nodes.iter().chain(&self.removed).filter(shares_host).count();
        let Some(index) = (1..PORT_STEP).nth(used) else { return Vec::new() };
        (0..5).filter_map(|range| self.base_port.checked_add(range * PORT_STEP + index)).collect()
    }

    /// Changes the host of the only node.
    pub(super) fn set_host(&mut self, host: &str) -> Result<Node, TopologyError> {
        let [node] = self.nodes.as_mut_slice() else {
            return invalid("--set-host needs a cluster with one node");
        };
        let spec: NodeSpec = format!("{}={host}", node.region).parse().map_err(TopologyError)?;
        node.host = spec.host;
        Ok(node.clone())
    }

    /// Changes the console's origin for the nodes and certificates that are written from now on.
    pub(super) fn set_console_url(&mut self, url: &str) -> Result<(), TopologyError> {
        self.shared_names.push(origin_host("console URL", url)?);
        self.console_url = Some(url.to_owned());
        Ok(())
    }

    pub(super) fn has_removed(&self, id: u64) -> bool {
        self.removed.iter().any(|node| node.id == id)
    }

    /// Removes a node, unless it was removed before.
    pub(super) fn remove(&mut self, id: u64) -> Result<(), TopologyError> {
        if self.has_removed(id) {
            return Ok(());
        }
        let Some(index) = self.nodes.iter().position(|node| node.id == id) else {
            return invalid(format!("there is no node n{id}"));
        };
        self.removed.push(self.nodes.remove(index));
        self.check()
    }

    /// Validates the conditions that hold for the whole life of a cluster.
    pub(super) fn check(&self) -> Result<(), TopologyError> {
        if !is_dns_label(&self.cluster) {
            return invalid("the cluster name must consist of a-z, digits and hyphens");
        }
        let account = &self.operator_account;
        if account.len() != 12 || !account.bytes().all(|b| b.is_ascii_digit()) {
            return invalid("the operator account must be a 12-digit account ID");
        }
        let email = &self.operator_email;
        let has_parts = email.split_once('@').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
        if !has_parts || !email.bytes().all(|b| b.is_ascii_graphic()) {
            return invalid("the operator email must be an address such as ops@example.com");
        }
        if !self.nodes.iter().any(|node| node.role.has_sealing_key()) {
            return invalid("a cluster needs a voter");
        }
        let mut ids = BTreeSet::new();
        for node in &self.nodes {
            check_location(&node.region, &node.host).map_err(TopologyError)?;
            if !ids.insert(node.id) {
                return invalid(format!("n{} is listed twice", node.id));
            }
        }
        let (local, remote): (Vec<&Node>, _) = self.nodes.iter().partition(|n| n.is_loopback());
        if let (Some(local), Some(remote)) = (local.first(), remote.first()) {
            return invalid(format!(
                "n{} on {} cannot reach n{} on loopback: give every node a host, as in {}=HOST",
                remote.id, remote.host, local.id, local.region
            ));
        }
        Ok(())
    }

    fn node_name(&self, node: &Node) -> String {
        tidegate_net::tls::node_name(&self.cluster, tidegate_replica::NodeId(node.id))
    }

    /// Returns the DNS names and IP addresses in a node's certificate.
    pub(super) fn certificate_names(&self, node: &Node) -> Vec<String> {
        let mut others = BTreeSet::from(["localhost", DEFAULT_HOST, node.host.as_str()]);
        others.extend(self.shared_names.iter().map(String::as_str));
        std::iter::once(self.node_name(node)).chain(others.into_iter().map(str::to_owned)).collect()
    }

    /// Returns the origin under which a node serves the console.
    pub(crate) fn console_url(&self, node: &Node) -> String {
        let own = || format!("https://localhost:{}", node.ports.console);
        self.console_url.clone().unwrap_or_else(own)
    }
}
