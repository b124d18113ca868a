//! `tidegate invite`: writes the file with which one machine joins the cluster (ADR 58).

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use tidegate_base::{UnixMillis, shell};
use tidegate_client::{Client, request_id};
use tidegate_cluster::{
    config::PeerConfig,
    join_token::{Assignment, JoinToken},
};
use tidegate_proto::{
    cluster::v1::{
        DescribeClusterRequest, DescribeClusterResponse, DescribeNodeRequest, RegisterNodeRequest,
    },
    membership::v1::{
        CreateJoinTokenRequest, CreateJoinTokenResponse, ListEndpointsRequest,
        ListEndpointsResponse,
    },
};

use super::{
    BoxError, GlobalOptions,
    call::wire_duration,
    join,
    leave::{self, cut_off},
    output::{notice, print_result},
    refresh,
    report::usage_error,
};
use crate::{
    clock,
    files::{self, exists},
    init::{
        Layout,
        ca::Ca,
        invitation::{Holder, Invitation, MachineKey, NewNode, Registration},
        members::{SafeKeys, node_files, node_settings},
        topology::{NodeSpec, Role, Topology},
    },
};

/// Arguments of `tidegate invite`.
#[derive(Debug, clap::Args)]
pub struct InviteArgs {
    /// Machine key that `tidegate join DIR` printed
    key: String,
    #[command(flatten)]
    role: RoleArgs,
    /// Take the place of this voter, which then leaves the cluster
    #[arg(long, value_name = "NODE", requires = "voter", value_parser = parse_node)]
    replace: Option<u64>,
    /// Time until the invitation expires; at least 15m
    #[arg(long, default_value = "15m")]
    lifetime: tidegate_base::HumanDuration,
    /// File to write [default: nNODE.invitation]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Directory with the cluster's keys [default: `safe`, beside the profile's `admin`]
    #[arg(long, value_name = "DIR")]
    safe: Option<PathBuf>,
    /// Issue the certificate from this CA (PEM), if its key is not in the safe
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// Private key of that CA
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
}

/// The role and location of a new node.
#[derive(Debug, clap::Args)]
#[group(id = "role", multiple = false)]
struct RoleArgs {
    /// Invite a voter; it votes after --replace or `cluster change-voters`
    #[arg(long, value_name = "REGION[=HOST]")]
    voter: Option<NodeSpec>,
    /// Invite a standby, which can take over if the home region is lost
    #[arg(long, value_name = "REGION[=HOST]")]
    standby: Option<NodeSpec>,
    /// Invite a spare, which the cluster swaps for a dead voter in its region
    #[arg(long, value_name = "REGION[=HOST]")]
    spare: Option<NodeSpec>,
    /// Invite a read replica
    #[arg(long, value_name = "REGION[=HOST]")]
    replica: Option<NodeSpec>,
}

impl RoleArgs {
    fn selected(&self) -> Option<(Role, NodeSpec)> {
        let flags = [
            (Role::Voter, &self.voter),
            (Role::Standby, &self.standby),
            (Role::Spare, &self.spare),
            (Role::Replica, &self.replica),
        ];
        flags.into_iter().find_map(|(role, spec)| Some((role, spec.clone()?)))
    }
}

pub(super) fn parse_node(text: &str) -> Result<u64, String> {
    let id = text.trim_start_matches('n').parse().ok().filter(|id| *id != 0);
    id.ok_or_else(|| "expected a node ID, such as 3".to_owned())
}

/// The running cluster.
struct Live {
    client: Client,
    description: DescribeClusterResponse,
    members: ListEndpointsResponse,
}

impl Live {
    async fn read(client: Client) -> Result<Self, BoxError> {
        let members = client.send(&ListEndpointsRequest {}).await?;
        if members.cluster_id.is_empty() {
            return Err("the node did not send its cluster's ID; run this build on it".into());
        }
        if members.endpoints.is_empty() {
            return Err("an invitation must come from a voter or standby; change --at".into());
        }
        let description = client.send(&DescribeClusterRequest {}).await?;
        Ok(Self { client, description, members })
    }

    fn is_member(&self, node: u64) -> bool {
        self.members.endpoints.iter().any(|member| member.id == node)
    }

    /// Returns the nodes that `node` can trust for the directory, except the voter it replaces.
    fn peers(&self, node: u64, replaced: Option<u64>) -> Vec<PeerConfig> {
        let directory = self.description.groups.iter().filter(|group| group.id == 0);
        let voters = directory.flat_map(|group| group.voters.iter().chain(&group.settled_voters));
        let mut ids: Vec<u64> = voters.chain(&self.description.standbys).copied().collect();
        // A revoked node is no member.
        ids.retain(|id| *id != node && self.is_member(*id));
        if ids.iter().any(|id| Some(*id) != replaced) {
            ids.retain(|id| Some(*id) != replaced);
        }
        let peers = self.description.nodes.iter().filter(|peer| ids.contains(&peer.id));
        peers
            .map(|peer| PeerConfig {
                node: peer.id,
                region: peer.region.clone(),
                address: peer.peer_address.clone(),
                grpc: peer.client_address.clone(),
                untrusted: false,
            })
            .collect()
    }

    /// Fails unless a new node at `spec` can replace `voter`.
    fn check_replacement(&self, voter: u64, spec: &NodeSpec) -> Result<(), BoxError> {
        let votes = |group: &tidegate_proto::cluster::v1::Group| {
            group.voters.contains(&voter) || group.leaving.contains(&voter)
        };
        let node = self.description.nodes.iter().find(|node| node.id == voter);
        let Some(node) = node.filter(|_| self.description.groups.iter().any(votes)) else {
            return Err(format!("n{voter} is not a voter; see `tidegate cluster members`").into());
        };
        if node.region != spec.region() {
            return Err(format!(
                "a replacement for n{voter} must be in its region, {}. To move a voter, leave out \
                 --replace, and use `tidegate cluster change-voters`",
                node.region
            )
            .into());
        }
        Ok(())
    }

    /// Withdraws the machine's unused invitation to another role or address. Returns whether there
    /// was one.
    async fn withdraw_earlier(
        &self,
        topology: &Topology,
        key: &MachineKey,
        role: Role,
        spec: &NodeSpec,
    ) -> Result<bool, BoxError> {
        let key = Some(key.to_text());
        let Some(node) = topology.nodes.iter().find(|node| node.machine_key == key) else {
            return Ok(false);
        };
        let has_joined = self.description.nodes.iter().any(|member| member.id == node.id)
            || self.members.evicted.contains(&node.id)
            || self.members.removed.contains(&node.id);
        if has_joined || (node.role == role && node.is_at(spec)) {
            return Ok(false);
        }
        leave::claim_id(&self.client, node).await?;
        leave::remove(&self.client, node.id).await?;
        Ok(true)
    }

    /// Registers the addresses that `init --set-host` gave the only node. Returns whether they
    /// were new.
    async fn register_new_host(&self, topology: &Topology) -> Result<bool, BoxError> {
        let [registered] = self.description.nodes.as_slice() else { return Ok(false) };
        let Some(node) = topology.nodes.iter().find(|node| node.id == registered.id) else {
            return Ok(false);
        };
        // Any other difference is the operator's own choice.
        let is_loopback = registered.peer_address.starts_with("127.0.0.1:");
        let mut moved = registered.clone();
        moved.peer_address = node.address(node.ports.peer);
        moved.client_address = node.address(node.ports.grpc);
        if !is_loopback || moved.peer_address.starts_with("127.0.0.1:") {
            return Ok(false);
        }
        self.client
            .send(&RegisterNodeRequest { request_id: request_id(), node: Some(moved) })
            .await?;
        Ok(true)
    }
}

/// Runs the command.
pub(super) async fn run(args: InviteArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[])?;
    let key = MachineKey::parse(&args.key).map_err(|error| usage_error(error.to_string()))?;
    key.check()?;
    let profile = refresh::read_profile(&globals.profile).await?;
    let layout = Layout::of_profile(&globals.profile, &profile);
    let live = Live::read(refresh::connect(profile, globals).await?).await?;
    let invitation = match (&key.holder, args.role.selected()) {
        (Holder::New(_), Some((role, spec))) => {
            let layout = layout.ok_or(
                "cannot find the cluster's `admin` directory: use the profile in it, or one whose \
                 `ca` is its ca.pem",
            )?;
            if let Some(voter) = args.replace {
                Box::pin(cut_off::check(&live.client, voter, globals)).await?;
            }
            Box::pin(invite_new(&args, &key, (role, spec), &layout, live)).await?
        }
        (Holder::New(_), None) => {
            return Err(usage_error("pass --voter, --standby, --spare or --replica"));
        }
        (Holder::Node(node), None) if live.is_member(*node) => Invitation {
            cluster: live.description.name.clone(),
            node: *node,
            expires: expiry(&args),
            peers: live.peers(*node, None),
            new_node: None,
        },
        (Holder::Node(node), None) => {
            return Err(format!("this key is from n{node}, which is not a member").into());
        }
        (Holder::Node(node), Some(_)) => {
            return Err(usage_error(format!(
                "this key is from the existing node n{node}. Leave out the role to update its \
                 peers, or run `tidegate join` with an empty directory to create a new node"
            )));
        }
    };
    let node = invitation.node;
    let path = args.to.unwrap_or_else(|| format!("n{node}.invitation").into());
    files::write_private(&path, &key.seal(&invitation)?)?;
    let expires = UnixMillis(invitation.expires);
    let name = shell::quote(&path.file_name().unwrap_or_default().to_string_lossy());
    notice!("Invited n{node}. Copy the file to its machine, and run this there before {expires}:");
    notice!("  tidegate join DIR {name}");
    let json = serde_json::json!({ "node": node, "file": path, "expires": expires.to_string() });
    print_result(globals.output, &json, || format!("{}\n", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

fn expiry(args: &InviteArgs) -> u64 {
    SystemTime::now().checked_add(*args.lifetime).map_or(u64::MAX, |time| clock::to_millis(time).0)
}

fn load_ca(args: &InviteArgs, safe: &Path) -> Result<Ca, BoxError> {
    if let (Some(certificate), Some(key)) = (&args.ca_cert, &args.ca_key) {
        return Ca::load(certificate, key);
    }
    let key = safe.join("ca.key");
    if !exists(&key) {
        let key = key.display();
        return Err(format!("`{key}` does not exist: pass --ca-cert and --ca-key").into());
    }
    Ca::load(&safe.join("ca.pem"), &key)
}

/// Records a new node in the layout, and returns its invitation.
async fn invite_new(
    args: &InviteArgs,
    key: &MachineKey,
    (role, spec): (Role, NodeSpec),
    layout: &Layout,
    mut live: Live,
) -> Result<Invitation, BoxError> {
    let topology = layout.topology()?;
    if topology.cluster != live.description.name {
        let (files, cluster) = (&topology.cluster, &live.description.name);
        return Err(format!("the `admin` directory is for {files}, not for {cluster}").into());
    }
    let safe = args.safe.clone().unwrap_or_else(|| layout.path("safe"));
    let keys = SafeKeys::read(&safe, role)?;
    keys.check(&live.client.send(&DescribeNodeRequest {}).await?)?;
    let ca = load_ca(args, &safe)?;
    let assignment = match (args.replace, role) {
        (Some(voter), _) => {
            live.check_replacement(voter, &spec)?;
            Assignment::Replace(voter)
        }
        (None, Role::Spare) => Assignment::Spare,
        (None, _) => Assignment::Member,
    };
    let has_moved = live.register_new_host(&topology).await?;
    let has_withdrawn = live.withdraw_earlier(&topology, key, role, &spec).await?;
    if has_moved || has_withdrawn {
        live = Live::read(live.client).await?;
    }

    let (topology, node) = layout.record_invited(key, role, spec, &live.members)?;
    // A sole voter stops responding once it is replaced, so nobody could name its successor.
    if args.replace.is_some_and(|voter| live.description.groups.iter().all(|g| g.voters == [voter]))
    {
        let _lock = layout.lock()?;
        layout.update_profile(&topology, std::slice::from_ref(&node))?;
    }
    let registration = Registration {
        region: node.region.clone(),
        peer_address: node.address(node.ports.peer),
        client_address: node.address(node.ports.grpc),
        assignment,
    };
    let token = create_token(&live, node.id, &registration, *args.lifetime).await?;
    let expiration = token.as_ref().and_then(|token| token.expiration?.try_into().ok());
    let new_node = NewNode {
        settings: node_settings(&topology, &node),
        files: node_files(&topology, &node, key, &ca, keys)?,
        registration,
        token: token.map(|token| JoinToken::from_text(&token.token)).transpose()?,
    };
    Ok(Invitation {
        cluster: topology.cluster,
        node: node.id,
        expires: expiration.map_or_else(|| expiry(args), |time| clock::to_millis(time).0),
        peers: live.peers(node.id, args.replace),
        new_node: Some(new_node),
    })
}

/// Returns the token with which the node registers itself, or `None` if it is registered already.
async fn create_token(
    live: &Live,
    id: u64,
    registration: &Registration,
    lifetime: Duration,
) -> Result<Option<CreateJoinTokenResponse>, BoxError> {
    // The machine can have been interrupted after it registered, and a used ID gets no token.
    if let Some(member) = live.description.nodes.iter().find(|node| node.id == id) {
        if (&member.peer_address, &member.client_address)
            != (&registration.peer_address, &registration.client_address)
        {
            let advice = "run `tidegate join` again with an empty directory";
            return Err(format!("n{id} is registered with other addresses; {advice}").into());
        }
        join::register(&live.client, id, registration).await?;
        return Ok(None);
    }
    let request = CreateJoinTokenRequest {
        id,
        region: registration.region.clone(),
        lifetime: Some(wire_duration(lifetime)),
        replaces: match registration.assignment {
            Assignment::Replace(voter) => voter,
            Assignment::Member | Assignment::Spare => 0,
        },
        spare: registration.assignment == Assignment::Spare,
    };
    Ok(Some(live.client.send(&request).await?))
}
