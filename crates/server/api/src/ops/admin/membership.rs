//! The lifecycle of nodes and Raft groups: joining, draining and leaving.

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_cluster::join_token::{self, Assignment, JoinToken};
use tidegate_controllers::leaders::operator;
use tidegate_model::{
    membership::{AddGroup, DrainNode, EvictNode, MembershipChange, RetireNode},
    record::{self, node_state},
};
use tidegate_proto::membership::v1 as pb;
use tidegate_replica::{GroupId, NodeId, RegionName};
use tidegate_service::{GetFederationToken, View, get_federation_token};

use super::{
    Promotion, check_can_vote, check_new_voters, commit_as_operator, confirm_operator, disconnects,
    migration,
};
use crate::{
    consistency::ReadView,
    context::{ClusterContext, Context},
    error::ApiError,
    forward::sessions::issuing_group,
    ops::{iam::support::reply, wire},
};

/// The default lifetime of a join token.
const JOIN_TOKEN_LIFETIME: Duration = Duration::from_secs(900);
/// The number of addresses in a join token, which has to stay short enough to paste.
const JOIN_TOKEN_ADDRESSES: usize = 5;

pub(crate) async fn describe(
    cx: &ClusterContext,
    _request: pb::DescribeMembershipRequest,
) -> Result<pb::DescribeMembershipResponse, ApiError> {
    cx.authorize("tidegate:DescribeCluster", "*")?;
    let view = ReadView::current(cx.cluster()?);
    Ok(pb::DescribeMembershipResponse {
        nodes: view.directory.nodes().map(|node| to_member(&view, node)).collect(),
        migrations: migration::describe(cx, &view)?,
        consistency_metadata: wire::read_metadata_for(cx, &view, &[GroupId::DIRECTORY])?,
    })
}

fn to_member(view: &View, node: &record::Node) -> pb::Member {
    let state = match node.state {
        _ if view.directory.is_revoked(node.id) => "REVOKED",
        node_state::DRAINING => "DRAINING",
        node_state::LEAVING => "LEAVING",
        _ => "ACTIVE",
    };
    let groups = || view.directory.placements().filter(|p| p.members().any(|id| id == node.id));
    let voting = groups().filter(|placement| placement.settled_voters.contains(&node.id));
    let voter_of: Vec<u32> = voting.map(|placement| placement.group).collect();
    let role = match (voter_of.is_empty(), node.standby) {
        (false, _) => "voter",
        _ if groups().next().is_some() => "learner",
        _ if node.spare.is_some() => "spare",
        (true, true) => "standby",
        (true, false) => "replica",
    };
    pb::Member {
        id: node.id,
        region: node.region.clone(),
        state: state.to_owned(),
        voter_of,
        role: role.to_owned(),
    }
}

pub(crate) async fn list_endpoints(
    cx: &ClusterContext,
    _request: pb::ListEndpointsRequest,
) -> Result<pb::ListEndpointsResponse, ApiError> {
    // Every profile has to follow the membership, so the caller needs no permission.
    cx.caller()?;
    let cluster = cx.cluster()?;
    let view = ReadView::current(cluster);
    let directory = &view.directory;
    let is_trusted = |node: &record::Node| {
        node.standby || directory.placements().any(|p| p.members().any(|n| n == node.id))
    };
    let has_voted = |id: u64| {
        directory.placements().flat_map(|p| &p.former_voters).any(|former| former.node == id)
    };
    let to_endpoint = |node: &record::Node| pb::Endpoint {
        id: node.id,
        region: node.region.clone(),
        client_address: node.client_address.clone(),
        aws_port: node.aws_port,
        trusted: is_trusted(node),
    };
    let members = directory.nodes().filter(|node| !directory.is_revoked(node.id));
    let mut endpoints: Vec<_> = members.map(to_endpoint).collect();
    // A former voter tells the clients that still trust it about its successors.
    let is_listed = |e: &pb::Endpoint| e.id == cluster.me.0 && (e.trusted || has_voted(e.id));
    if !endpoints.iter().any(is_listed) {
        endpoints.clear();
    }
    let mut response = pb::ListEndpointsResponse {
        endpoints,
        staleness_bound: view.staleness(cluster, &[GroupId::DIRECTORY]).map(wire::duration),
        cluster_id: directory.cluster().map_or_default(|cluster| cluster.id.clone()),
        ..pb::ListEndpointsResponse::default()
    };
    for (id, departed) in directory.departed_nodes() {
        if departed.can_rejoin && !departed.is_retired() && !directory.is_revoked(id) {
            response.evicted.push(id);
        } else {
            response.removed.push(id);
        }
    }
    for node in directory.nodes() {
        let is_demoted = !is_trusted(node) && has_voted(node.id);
        if is_demoted || directory.is_revoked(node.id) {
            response.untrusted.push(node.id);
        }
    }
    Ok(response)
}

/// Issues a federation token that allows nothing but registering one new node in its role.
pub(crate) async fn create_join_token(
    cx: &ClusterContext,
    request: pb::CreateJoinTokenRequest,
) -> Result<pb::CreateJoinTokenResponse, ApiError> {
    let caller = confirm_operator(cx, "tidegate:CreateJoinToken", "*").await?;
    let pb::CreateJoinTokenRequest { id, region, lifetime, replaces, spare } = request;
    let assignment = match (replaces, spare) {
        (0, false) => Assignment::Member,
        (0, true) => Assignment::Spare,
        (voter, false) => Assignment::Replace(voter),
        (_, true) => return Err(ApiError::invalid("a spare cannot replace a voter as it joins")),
    };
    let region = RegionName::new(&region).map_err(|error| ApiError::invalid(error.to_string()))?;
    let cluster = cx.cluster()?;
    let view = cluster.views.load();
    let is_used = view.directory.node(id).is_some() || view.directory.departed(id).is_some();
    if is_used || !(1..=u32::MAX.into()).contains(&id) {
        let message =
            format!("n{id} cannot join: choose a nonzero 32-bit node ID that has never been used");
        return Err(ApiError::invalid(message));
    }
    let lifetime = lifetime.as_ref().map(wire::parse_duration).transpose()?;
    let seconds = lifetime.unwrap_or(JOIN_TOKEN_LIFETIME).as_secs();
    let input = GetFederationToken {
        name: format!("join-n{id}"),
        duration_seconds: u32::try_from(seconds.max(1)).unwrap_or(u32::MAX),
        policies: vec![join_token::policy(id, region.as_str(), assignment)],
        tags: Vec::new(),
    };
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let issued =
        get_federation_token(&view, &caller, &input, cx.now(), &mut entropy, cx.cluster_key())?;
    let session = &issued.session;
    // A voter will handle `RegisterNode`, so a session that only this node accepts is useless.
    if let Some(group) = issuing_group(cluster, session, cx.head().is_forwarded())? {
        return Err(cx.forward_to(group).into());
    }
    // The new node trusts these nodes for the contents of the directory.
    let voters = view
        .directory
        .nodes()
        .filter(|node| view.directory.is_trusted_voter(node.id, GroupId::DIRECTORY));
    let addresses = voters.map(|node| node.client_address.clone());
    let token = JoinToken {
        addresses: addresses.take(JOIN_TOKEN_ADDRESSES).collect(),
        access_key_id: session.access_key_id.clone(),
        secret_access_key: session.secret.expose().to_owned(),
        session_token: issued.token,
    };
    Ok(pb::CreateJoinTokenResponse {
        token: token.to_text(),
        expiration: Some(wire::timestamp(UnixMillis(session.expires))),
    })
}

pub(crate) async fn drain_node(
    cx: &ClusterContext,
    request: pb::DrainNodeRequest,
) -> Result<pb::DrainNodeResponse, ApiError> {
    let change = MembershipChange::Drain(DrainNode { node: request.id, undrain: request.end });
    let metadata = commit_as_operator(cx, "tidegate:DrainNode", change.into()).await?;
    if !request.end {
        let node = NodeId(request.id);
        operator::wait_for_leadership_transfer(cx.cluster()?, node, cx.remaining()).await?;
    }
    Ok(pb::DrainNodeResponse { metadata })
}

pub(crate) async fn retire_node(
    cx: &Context,
    request: pb::RetireNodeRequest,
) -> Result<pb::RetireNodeResponse, ApiError> {
    let mut command = RetireNode { node: request.id, replacement: request.replacement };
    let mut resource = "*".to_owned();
    if request.replacement != 0 {
        resource = join_token::replacement_arn(request.id, request.replacement);
        confirm_operator(cx, "tidegate:ChangeVoters", &resource).await?;
        check_can_vote(cx, &[request.replacement], Promotion::AfterCatchUp)?;
    }
    let caller = confirm_operator(cx, "tidegate:RetireNode", &resource).await?;
    let is_join_token = cx.limit_join_token(&caller, "tidegate:RetireNode");
    // A repeated request succeeds, so that an interrupted command can be run again.
    if request.replacement != 0
        && !is_join_token
        && is_replaced(&*cx.strong_view(&[GroupId::DIRECTORY]).await?, &command)
    {
        command.replacement = 0;
    }
    disconnects(cx, request.id);
    let result = cx.commit_to_directory(&caller, MembershipChange::Retire(command).into()).await?;
    Ok(pb::RetireNodeResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Returns whether the directory has already accepted this replacement.
fn is_replaced(view: &View, command: &RetireNode) -> bool {
    let votes = |node: u64| view.directory.placements().any(|p| p.voters.contains(&node));
    let node = view.directory.node(command.node);
    node.is_some_and(|node| node.state == node_state::LEAVING)
        && !votes(command.node)
        && votes(command.replacement)
}

pub(crate) async fn evict_node(
    cx: &Context,
    request: pb::EvictNodeRequest,
) -> Result<pb::EvictNodeResponse, ApiError> {
    disconnects(cx, request.id);
    let change = MembershipChange::Evict(EvictNode { node: request.id });
    let metadata = commit_as_operator(cx, "tidegate:EvictNode", change.into()).await?;
    Ok(pb::EvictNodeResponse { metadata })
}

pub(crate) async fn transfer_leader(
    cx: &ClusterContext,
    request: pb::TransferLeaderRequest,
) -> Result<pb::TransferLeaderResponse, ApiError> {
    confirm_operator(cx, "tidegate:TransferLeader", "*").await?;
    let cluster = cx.cluster()?;
    // Leaders accept a transfer request only from a voter of the directory.
    cx.forward_unless_voter(GroupId::DIRECTORY)?;
    let pb::TransferLeaderRequest { id, mut groups } = request;
    let view = cluster.views.load();
    let is_voter = |group: u32| {
        let placement = view.directory.placement(GroupId(group));
        placement.is_some_and(|placement| placement.voters.contains(&id))
    };
    if groups.is_empty() {
        groups = view.directory.placements().map(|p| p.group).filter(|g| is_voter(*g)).collect();
    }
    if groups.is_empty() {
        return Err(ApiError::invalid(format!("n{id} is not a voter of any Raft group")));
    }
    if let Some(group) = groups.iter().find(|group| !is_voter(**group)) {
        return Err(ApiError::invalid(format!("n{id} is not a voter of g{group}")));
    }
    if view.directory.node(id).is_some_and(|node| node.state == node_state::DRAINING) {
        return Err(ApiError::invalid(format!(
            "n{id} is drained and cannot lead; end the drain with `tidegate cluster drain {id} \
             --undo`"
        )));
    }
    cx.run_to_completion();
    for group in &groups {
        operator::transfer_leader(cluster, GroupId(*group), NodeId(id), cx.remaining()).await?;
    }
    Ok(pb::TransferLeaderResponse { groups })
}

pub(crate) async fn add_group(
    cx: &Context,
    request: pb::AddGroupRequest,
) -> Result<pb::AddGroupResponse, ApiError> {
    let caller = confirm_operator(cx, "tidegate:AddGroup", "*").await?;
    check_new_voters(cx, &request.voters, Promotion::Immediate).await?;
    let change = MembershipChange::AddGroup(AddGroup { voters: request.voters });
    let result = cx.commit_to_directory(&caller, change.into()).await?;
    let metadata = wire::write_metadata(cx, &result)?;
    let placement = reply!(result, Placement)?;
    Ok(pb::AddGroupResponse { group: placement.group, region: placement.region, metadata })
}
