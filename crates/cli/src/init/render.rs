//! Renders a node's settings and its entry in the admin profile.
//!
//! Settings that have a default are left out, so that a new release can improve the default.

use std::{fmt::Write as _, net::Ipv4Addr};

use super::{
    homes::VoterLayout,
    topology::{Node, Role, Topology},
};
use crate::profile::Endpoint;

fn quote(text: &str) -> toml::Value {
    toml::Value::from(text)
}

/// Returns a node's `node.toml`. `operator_key_id` is given for the directory's first voters.
pub(super) fn node_config(
    topology: &Topology,
    node: &Node,
    operator_key_id: Option<&str>,
) -> String {
    let Node { id, role, region, .. } = node;
    let mut text = format!(
        "# Tidegate {role}. Relative paths start at this file's directory.\n\
         cluster = \"{}\"\n\
         node = {id}\n\
         region = \"{region}\"\n\
         data = \"data\"\n\
         cluster_key = \"cluster.key\"\n\
         recovery_key = \"recovery.pub.pem\"\n",
        topology.cluster
    );
    if role.has_sealing_key() {
        text += "sealing_key = \"sealing.key\"\n";
    }
    if *role == Role::Standby {
        text += "standby = true\n";
    }
    text += "\n[tls]\nca = \"ca.pem\"\ncertificate = \"node.pem\"\nkey = \"node.key\"\n";
    text += &listen_section(node);
    let _ = writeln!(text, "\n[console]\nurl = {}", quote(&topology.console_url(node)));
    let _ = writeln!(text, "\n[federation]\nissuer_url = {}", quote(&topology.issuer_url));
    if *role == Role::Replica {
        text += "\n[audit]\nkeep = \"window\"\n";
    }
    if let Some(key_id) = operator_key_id {
        text += &bootstrap_section(topology, key_id);
    }
    // Bootstrap registers the initial voters' peers, so they list all nodes. The others need
    // only the peers that they can trust for the directory.
    let is_peer = |p: &&Node| p.id != *id && (operator_key_id.is_some() || p.role != Role::Replica);
    for peer in topology.nodes.iter().filter(is_peer) {
        let _ = writeln!(
            text,
            "\n[[peers]]\nnode = {}\nregion = \"{}\"\naddress = \"{}\"\ngrpc = \"{}\"",
            peer.id,
            peer.region,
            peer.address(peer.ports.peer),
            peer.address(peer.ports.grpc)
        );
        if peer.role == Role::Replica {
            text += "untrusted = true\n";
        }
    }
    text
}

pub(super) fn listen_section(node: &Node) -> String {
    let ports = node.ports;
    let mut text = "\n[listen]\n".to_owned();
    for (name, port) in [
        ("grpc", ports.grpc),
        ("peer", ports.peer),
        ("metrics", ports.metrics),
        ("aws", ports.aws),
        ("console", ports.console),
    ] {
        // Behind NAT, the host's address is not on a local interface. A name can have addresses of
        // either family, and `[::]` covers both.
        let any = if node.host.parse::<Ipv4Addr>().is_ok() { "0.0.0.0" } else { "[::]" };
        let address = if node.is_loopback() { node.address(port) } else { format!("{any}:{port}") };
        let _ = writeln!(text, "{name} = \"{address}\"");
    }
    if !node.is_loopback() {
        let _ = writeln!(text, "advertised_grpc = \"{}\"", node.address(ports.grpc));
        let _ = writeln!(text, "advertised_peer = \"{}\"", node.address(ports.peer));
    }
    text
}

fn bootstrap_section(topology: &Topology, key_id: &str) -> String {
    // The layout was validated when the topology was resolved.
    let VoterLayout { directory: voters, homes } = topology.voter_layout().unwrap_or_default();
    let homes = if homes.is_empty() { String::new() } else { format!("homes = {homes:?}\n") };
    format!(
        "\n[bootstrap]\n\
         groups = 4\n\
         voters = {voters:?}\n\
         {homes}\
         operator_account = \"{}\"\n\
         operator_email = {}\n\
         operator_access_key_id = \"{key_id}\"\n\
         operator_secret_file = \"operator.secret\"\n",
        topology.operator_account,
        quote(&topology.operator_email)
    )
}

pub(super) fn endpoint(topology: &Topology, node: &Node) -> Endpoint {
    Endpoint {
        region: node.region.clone(),
        node: format!("n{}", node.id),
        address: format!("https://{}", node.address(node.ports.grpc)),
        untrusted: node.role == Role::Replica,
        aws: format!("https://{}", node.address(node.ports.aws)),
        console: topology.console_url(node),
        ..Endpoint::default()
    }
}

/// Returns the nodes' metrics addresses for Prometheus's file-based service discovery.
pub(super) fn prometheus_targets(topology: &Topology) -> String {
    let targets: Vec<_> = topology.nodes.iter().map(|n| n.address(n.ports.metrics)).collect();
    let group =
        serde_json::json!({ "labels": { "cluster": topology.cluster }, "targets": targets });
    format!("{:#}\n", serde_json::json!([group]))
}
