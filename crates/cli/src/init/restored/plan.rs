//! Chooses the nodes of a restored cluster and the voters of its Raft groups, from the backup's
//! directory or from the operator's description.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_cluster::config::BackupSettings;
use tidegate_controllers::backup::GroupVoters;
use tidegate_model::{DirectoryState, record};
use url::Url;

use crate::{
    BoxError,
    init::topology::{Description, FreePorts, Node, Ports, Role, Topology, is_node_name},
};

/// The Raft group that has the operator's account in a new cluster.
const OPERATOR_GROUP: u32 = 1;

/// The layout of a restored cluster.
pub(super) struct Plan {
    pub(super) topology: Topology,
    pub(super) groups: BTreeMap<u32, GroupVoters>,
    pub(super) spares: BTreeMap<u64, record::Spare>,
    /// The directory voter that gets the restored store.
    pub(super) first_node: u64,
}

fn split_address(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_ascii_lowercase(), port.parse().ok()?))
}

/// Returns a node's ports. The directory lacks those for metrics and the console, so they are
/// numbered as `init` does, except on the node whose settings the backup has.
fn ports_of(node: &record::Node, settings: Option<&BackupSettings>) -> Option<Ports> {
    let port = |address: &str| split_address(address).map(|(_, port)| port);
    let grpc = port(&node.client_address)?;
    let peer = port(&node.peer_address)?;
    // Free ports are normally consecutive.
    let step = if peer.abs_diff(grpc) < 100 { 1 } else { 100 };
    let announced = u16::try_from(node.aws_port).ok().filter(|port| *port != 0);
    let aws = announced.or(peer.checked_add(2 * step))?;
    let metrics = peer.checked_add(step)?;
    let mut ports = Ports { grpc, peer, metrics, aws, console: aws.checked_add(step)? };
    if let Some(own) = settings.filter(|settings| settings.node.node == node.id) {
        ports.metrics = port(&own.node.listen.metrics).unwrap_or(ports.metrics);
        // `serve` has its own flag for the console's address.
        if own.serve.is_none() {
            ports.console = port(&own.node.listen.console).unwrap_or(ports.console);
        }
    }
    Some(ports)
}

/// Returns the nodes of a backup, except for revoked ones.
fn existing_nodes(
    directory: &DirectoryState,
    settings: Option<&BackupSettings>,
) -> Result<Vec<Node>, String> {
    let revoked: BTreeSet<u64> = directory.revoked_nodes().collect();
    let mut nodes = Vec::new();
    for node in directory.nodes().filter(|node| !revoked.contains(&node.id)) {
        let id = node.id;
        let role = if directory.placements().any(|placement| placement.voters.contains(&id)) {
            Role::Voter
        } else if node.spare.is_some() {
            Role::Spare
        } else if node.standby {
            Role::Standby
        } else {
            Role::Replica
        };
        let location = split_address(&node.peer_address).zip(ports_of(node, settings));
        let ((host, _), ports) = location.ok_or(format!("the address of n{id} is unknown"))?;
        nodes.push(Node { id, role, region: node.region.clone(), host, ports, machine_key: None });
    }
    Ok(nodes)
}

/// Returns each Raft group's voters as of the backup.
fn existing_groups(
    directory: &DirectoryState,
    topology: &Topology,
) -> Result<BTreeMap<u32, GroupVoters>, String> {
    let mut groups = BTreeMap::new();
    for record::Placement { group, region, voters, .. } in directory.placements() {
        let is_restored = |id: &u64| topology.nodes.iter().any(|node| node.id == *id);
        if !voters.iter().all(is_restored) {
            return Err(format!("a voter of g{group} was revoked"));
        }
        groups.insert(*group, GroupVoters { region: region.clone(), voters: voters.clone() });
    }
    Ok(groups)
}

/// Assigns the Raft groups, given by ID and former home region, to the voters of a new topology. A
/// group keeps its home region if it can.
fn assign_groups(
    old: &[(u32, &str)],
    topology: &Topology,
) -> Result<BTreeMap<u32, GroupVoters>, BoxError> {
    let layout = topology.voter_layout()?;
    let region_of = |id: &u64| {
        let node = topology.nodes.iter().find(|node| node.id == *id);
        node.map(|node| node.region.as_str())
    };
    let home_of = |voters: &[u64]| voters.first().and_then(region_of).unwrap_or_default();
    let mut next_home = layout.homes.iter().cycle();
    let mut groups = BTreeMap::new();
    for &(group, region) in old {
        let same_home = layout.homes.iter().find(|voters| home_of(voters) == region);
        let own_voters =
            if group > OPERATOR_GROUP { same_home.or_else(|| next_home.next()) } else { None };
        let region = match own_voters {
            Some(voters) => home_of(voters),
            None if layout.directory.iter().any(|id| region_of(id) == Some(region)) => region,
            None => home_of(&layout.directory),
        };
        let voters = own_voters.unwrap_or(&layout.directory).clone();
        groups.insert(group, GroupVoters { region: region.to_owned(), voters });
    }
    Ok(groups)
}

/// Returns true if a URL names one of the backup's machines, and not a name that they share.
fn names_a_machine(url: &str, directory: &DirectoryState) -> bool {
    let Ok(url) = Url::parse(url) else { return true };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let mut nodes = directory.nodes().filter_map(|node| split_address(&node.peer_address));
    host == "localhost" || is_node_name(host) || nodes.any(|(own, _)| own == host)
}

impl Plan {
    /// Uses the nodes of `description`, or those of the backup if it has none.
    pub(super) fn new(
        directory: &DirectoryState,
        settings: Option<&BackupSettings>,
        mut description: Description,
        free_ports: FreePorts<'_>,
    ) -> Result<Self, BoxError> {
        let cluster = directory.cluster().ok_or("the backup has no cluster")?;
        let operator = directory.accounts().find(|account| account.account == cluster.operator);
        description.cluster.get_or_insert_with(|| cluster.name.clone());
        description.operator_account = Some(format!("{:012}", cluster.operator));
        description.operator_email = operator.map(|account| account.email.clone());
        let has_nodes = description.has_nodes();
        let is_moved = has_nodes || description.base_port.is_some();
        let has_console_url = description.console_url.is_some();
        let has_issuer_url = description.issuer_url.is_some();

        let (mut topology, groups) = if has_nodes {
            let (topology, _) = description.resolve("prod", free_ports)?;
            let old: Vec<_> = directory.placements().map(|p| (p.group, &*p.region)).collect();
            let groups = assign_groups(&old, &topology)?;
            (topology, groups)
        } else {
            let unusable = |reason: String| {
                format!("cannot use the backup's nodes: {reason}; pass --voter or --topology")
            };
            let nodes = existing_nodes(directory, settings).map_err(unusable)?;
            let topology = description.resolve_existing(nodes, free_ports);
            let topology = topology.map_err(|error| unusable(error.to_string()))?;
            let groups = existing_groups(directory, &topology).map_err(unusable)?;
            (topology, groups)
        };

        if let Some(BackupSettings { node: old, serve, .. }) = settings {
            let is_kept =
                |url: &str| !url.is_empty() && (!is_moved || !names_a_machine(url, directory));
            // On loopback, each node has its own console.
            let is_shared = old.console.host() != "localhost" && is_kept(&old.console.url);
            if !has_console_url && (is_shared || serve.is_some()) {
                topology.keep_console_url(&old.console.url);
            }
            if !has_issuer_url && is_kept(&old.federation.issuer_url) {
                topology.keep_issuer_url(&old.federation.issuer_url);
            }
        }
        let mut spares = BTreeMap::new();
        for (old, spare) in directory.spares() {
            if topology.nodes.iter().any(|node| node.id == old.id && node.role == Role::Spare) {
                spares.insert(old.id, record::Spare { replaces: 0, ..spare });
            }
        }
        let first_node = groups.get(&0).and_then(|group| group.voters.iter().min().copied());
        let first_node = first_node.ok_or("the directory has no voter")?;
        Ok(Self { topology, groups, spares, first_node })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assigns groups whose former homes are the letters of `old` to voters in `regions`.
    fn check(old: &str, regions: &str, homes: &str) -> String {
        let voters = regions.chars().map(|region| region.to_string().parse().unwrap()).collect();
        let homes = homes.chars().map(String::from).collect();
        let description = Description { voters, homes, ..Description::default() };
        let (topology, _) = description.resolve("prod", &mut |_| Ok(Vec::new())).unwrap();
        let old: Vec<_> = (0..).zip(old.split_inclusive(char::is_alphabetic)).collect();
        let groups = assign_groups(&old, &topology).unwrap();
        let groups = groups.values().map(|group| format!("{}{:?}", group.region, group.voters));
        groups.collect::<Vec<_>>().join(" ").replace(", ", "")
    }

    #[test]
    fn groups_keep_their_home_region_if_they_can() {
        assert_eq!(check("aab", "c", ""), "c[1] c[1] c[1]");
        assert_eq!(check("bbd", "abc", ""), "b[123] b[123] a[123]");
        assert_eq!(check("aaba", "aaabbbc", "ab"), "a[147] a[147] b[456] a[123]");
        assert_eq!(check("dddd", "aaabbbc", "ab"), "a[147] a[147] a[123] b[456]");
    }

    #[test]
    fn missing_ports_are_numbered_as_by_init() {
        let node = record::Node {
            client_address: "[::1]:7402".to_owned(),
            peer_address: "[::1]:7502".to_owned(),
            ..record::Node::default()
        };
        let Ports { metrics, aws, console, .. } = ports_of(&node, None).unwrap();
        assert_eq!([metrics, aws, console], [7602, 7702, 7802]);
    }
}
