//! Describes the cluster, and changes its nodes and voters in the directory.

use http::uri::Authority;
use tidegate_cluster::join_token;
use tidegate_model::{
    Command,
    command::{ChangeVoters, RegisterNode, RemoveNode},
    membership::SetIssuing,
    record,
};
use tidegate_proto::cluster::v1 as pb;
use tidegate_replica::{GroupId, RegionName};
use tidegate_service::check;

use super::{
    Promotion, check_new_voters, commit_as_operator, confirm_operator, development, disconnects,
};
use crate::{
    consistency::ReadView,
    context::{ClusterContext, Context},
    error::ApiError,
    ops::wire,
};

pub(crate) async fn describe(
    cx: &ClusterContext,
    _request: pb::DescribeClusterRequest,
) -> Result<pb::DescribeClusterResponse, ApiError> {
    cx.authorize("tidegate:DescribeCluster", "*")?;
    let cluster = cx.cluster()?;
    // No staleness ceiling applies: operators need this to diagnose a partitioned node.
    let view = ReadView::current(cluster);
    let settings = view.directory.cluster().cloned();
    let settings = settings.ok_or_else(|| ApiError::internal("the directory has no cluster"))?;
    let node = |node: &record::Node| pb::Node {
        id: node.id,
        region: node.region.clone(),
        peer_address: node.peer_address.clone(),
        client_address: node.client_address.clone(),
    };
    let group = |placement: &record::Placement| pb::Group {
        id: placement.group,
        region: placement.region.clone(),
        voters: placement.voters.clone(),
        leaving: placement.leaving.clone(),
        changing: placement.is_changing(),
        settled_voters: placement.settled_voters.clone(),
        not_joined: placement.not_joined().collect(),
        catching_up: placement.catching_up().collect(),
        generation: Some(placement.generation()),
        apply_version: view.apply_version(GroupId(placement.group)),
    };
    Ok(pb::DescribeClusterResponse {
        id: settings.id,
        name: settings.name,
        development: settings.development,
        nodes: view.directory.nodes().map(node).collect(),
        groups: view.directory.placements().map(group).collect(),
        consistency_metadata: wire::read_metadata_for(cx, &view, &[GroupId::DIRECTORY])?,
        standbys: view.directory.standbys().collect(),
        spares: super::spares::describe(&view),
        clock: development::clock(cluster),
        sinks_paused: settings.sinks_paused,
    })
}

pub(crate) async fn register_node(
    cx: &Context,
    request: pb::RegisterNodeRequest,
) -> Result<pb::RegisterNodeResponse, ApiError> {
    let action = "tidegate:RegisterNode";
    let node = request.node.ok_or_else(|| ApiError::invalid("the request must specify a node"))?;
    let texts = [&node.region, &node.peer_address, &node.client_address];
    if texts.into_iter().any(|text| text.contains(char::is_control)) {
        return Err(ApiError::invalid("regions and addresses must not contain control characters"));
    }
    let caller =
        confirm_operator(cx, action, &join_token::new_node_arn(node.id, &node.region)).await?;
    RegionName::new(&node.region).map_err(|error| ApiError::invalid(error.to_string()))?;
    for address in [&node.peer_address, &node.client_address] {
        let parsed = address.parse::<Authority>().ok().filter(|_| !address.contains('@'));
        if !address.is_empty() && parsed.is_none_or(|a| a.host().is_empty() || a.port().is_none()) {
            return Err(ApiError::invalid(format!("the address {address:?} is not `host:port`")));
        }
    }
    // Updating an existing node requires the permission on `*`, which a join token lacks.
    let must_be_new = check(&caller, action, "*").is_err();
    let entry = record::Node {
        id: node.id,
        region: node.region.clone(),
        peer_address: node.peer_address.clone(),
        client_address: node.client_address.clone(),
        ..record::Node::default()
    };
    let command = Command::RegisterNode(RegisterNode { node: Some(entry), must_be_new });
    let result = cx.commit_to_directory(&caller, command).await?;
    Ok(pb::RegisterNodeResponse { node: Some(node), metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn change_voters(
    cx: &Context,
    request: pb::ChangeVotersRequest,
) -> Result<pb::ChangeVotersResponse, ApiError> {
    let caller = check_new_voters(cx, &request.voters, Promotion::AfterCatchUp).await?;
    let pb::ChangeVotersRequest { groups, voters, home_region, .. } = request;
    let command = Command::ChangeVoters(ChangeVoters { groups, voters, home_region });
    let result = cx.commit_to_directory(&caller, command).await?;
    Ok(pb::ChangeVotersResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn remove_node(
    cx: &Context,
    request: pb::RemoveNodeRequest,
) -> Result<pb::RemoveNodeResponse, ApiError> {
    disconnects(cx, request.id);
    let command = Command::RemoveNode(RemoveNode { node: request.id });
    let metadata = commit_as_operator(cx, "tidegate:RemoveNode", command).await?;
    Ok(pb::RemoveNodeResponse { metadata })
}

pub(crate) async fn set_issuing(
    cx: &Context,
    request: pb::SetIssuingRequest,
) -> Result<pb::SetIssuingResponse, ApiError> {
    let action = "tidegate:SetIssuing";
    cx.authorize_operator(action, "*")?;
    let pb::SetIssuingRequest { id, allowed, everywhere, revoke, .. } = request;
    if revoke {
        cx.authorize("tidegate:RemoveNode", "*")?;
        // A compromised node must not be able to block its revocation by filling the audit log.
        cx.audit().exempt_from_limits();
        disconnects(cx, id);
    }
    if everywhere {
        cx.authorize("tidegate:ChangeVoters", "*")?;
    }
    let caller = cx.confirm(action, "*").await?;
    let allowed = allowed || everywhere;
    let command = SetIssuing { node: id, allowed, everywhere, revoke, lift_quarantines: false };
    let result = cx.commit_to_directory(&caller, Command::SetIssuing(command)).await?;
    Ok(pb::SetIssuingResponse { metadata: wire::write_metadata(cx, &result)? })
}
