//! Topologies whose nodes and URLs come from an earlier cluster.

use url::Url;

use super::{Description, FreePorts, Node, NodeSpec, PORT_STEP, Topology, TopologyError, invalid};

/// Returns true for a name that identifies a node to its peers.
pub(crate) fn is_node_name(host: &str) -> bool {
    host.ends_with(".tidegate")
}

/// Returns a base port that leaves the ports of `nodes` to them when another node is added.
fn base_port_after(nodes: &[Node]) -> u16 {
    let base_port = |node: &Node| {
        if node.ports.grpc.checked_add(PORT_STEP) != Some(node.ports.peer) {
            return None;
        }
        let neighbors = nodes.iter().filter(|other| other.host == node.host).count();
        node.ports.grpc.checked_sub(u16::try_from(neighbors).ok()?)
    };
    nodes.iter().filter_map(base_port).max().unwrap_or(0)
}

impl Description {
    /// Like [`Self::resolve`], but for `nodes`, which keep their IDs. They also keep their ports,
    /// unless the description has a base port.
    pub(crate) fn resolve_existing(
        self,
        nodes: Vec<Node>,
        free_ports: FreePorts<'_>,
    ) -> Result<Topology, TopologyError> {
        let has_new_ports = self.base_port.is_some();
        let console_url = self.console_url.clone();
        let issuer_url = self.issuer_url.clone().unwrap_or_default();
        let (defaults, _) = self.resolve("prod", free_ports)?;
        let mut topology = Topology { console_url, issuer_url, nodes: Vec::new(), ..defaults };
        for mut node in nodes {
            if is_node_name(&node.host) {
                return invalid(format!("the host of n{} is a reserved name", node.id));
            }
            if has_new_ports {
                let spec = NodeSpec { region: node.region.clone(), host: node.host.clone() };
                node.ports = topology.add(node.role, spec, free_ports)?.ports;
                topology.nodes.pop();
            }
            topology.nodes.push(node);
        }
        if !has_new_ports {
            topology.base_port = base_port_after(&topology.nodes);
        }
        topology.default_urls();
        topology.check()?;
        Ok(topology)
    }
}

impl Topology {
    /// Keeps the console's origin of an earlier cluster.
    pub(crate) fn keep_console_url(&mut self, url: &str) {
        self.share_name_of(url);
        self.console_url = Some(url.to_owned());
    }

    /// Keeps the issuer URL of an earlier cluster.
    pub(crate) fn keep_issuer_url(&mut self, url: &str) {
        self.share_name_of(url);
        url.clone_into(&mut self.issuer_url);
    }

    /// Adds a URL's host to every certificate, unless it is the name of a single node.
    fn share_name_of(&mut self, url: &str) {
        let Ok(url) = Url::parse(url) else { return };
        let Some(name) = url.domain() else { return };
        if !is_node_name(name) && self.nodes.iter().all(|node| node.host != name) {
            self.shared_names.push(name.to_owned());
        }
    }
}
