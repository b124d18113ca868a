//! Nodes and groups over their lives, over gRPC.

use std::{sync::Arc, time::Duration};

use tidegate_model::{
    Reply,
    command::ReplyBox,
    membership::{AddGroup, Change, DrainNode, EvictNode, MoveAccount, RetireNode},
    record::{self, node_state},
};
use tidegate_policy::{AccountId, UnixMillis};
use tidegate_proto::{
    common::v1::ResponseMetadata,
    membership::v1::{
        AccountMove, AddGroupRequest, AddGroupResponse, CreateJoinTokenRequest,
        CreateJoinTokenResponse, DescribeMembershipRequest, DescribeMembershipResponse,
        DrainNodeRequest, DrainNodeResponse, EvictNodeRequest, EvictNodeResponse, Member,
        MoveAccountRequest, MoveAccountResponse, RecoverClusterRequest, RecoverClusterResponse,
        RetireNodeRequest, RetireNodeResponse, TransferLeaderRequest, TransferLeaderResponse,
        membership_service_server::MembershipService,
    },
};
use tidegate_replica::{GroupId, NodeId, RegionName};
use tidegate_service::{
    GetFederationToken, Reason, ServiceError, View, account_arn, check, get_federation_token,
};
use tonic::{Request, Response, Status};

use super::cluster::{confirmed, confirmed_on, operator, operator_on};
use crate::ops::wire;
use crate::{context, forward};
use tidegate_cluster::{
    attestation,
    cluster::Cluster,
    join_token::{self, JoinToken},
};
use tidegate_controllers::recovery::{conduct, order::Signed};
use tidegate_frontend::grpc::{methods::methods, status::refuse};

/// How long a join token is good for where nobody says it.
const JOIN_DEFAULT: Duration = Duration::from_secs(900);
/// Addresses in a join token, so that it stays short enough to be handed over.
const JOIN_ADDRESSES: usize = 5;

/// Serves the cluster's operators.
#[derive(Clone, Debug)]
pub(crate) struct MembershipHandler(pub(crate) Arc<Cluster>);

fn invalid(message: impl Into<String>) -> Status {
    refuse(ServiceError::new(Reason::ValidationError, message))
}

impl MembershipHandler {
    /// Brings a change into the directory, if the caller is an operator who may, as his group has him now.
    async fn change<T>(
        &self,
        request: &Request<T>,
        action: &str,
        request_id: &str,
        change: Change,
    ) -> Result<(ReplyBox, ResponseMetadata), Status> {
        self.change_on(request, (action, "*"), request_id, change).await
    }

    /// The same for an action on a resource.
    async fn change_on<T>(
        &self,
        request: &Request<T>,
        (action, resource): (&str, &str),
        request_id: &str,
        change: Change,
    ) -> Result<(ReplyBox, ResponseMetadata), Status> {
        let cluster = &self.0;
        let caller = operator_on(cluster, request, action, resource)?;
        let caller = confirmed_on(cluster, caller, action, resource).await?;
        let account = caller.account;
        let proposed = context::direct(cluster, &caller, request_id.to_owned(), change.into());
        let (index, reply, request_id) = proposed.await.map_err(refuse)?;
        let place = (GroupId::DIRECTORY, index);
        let metadata = wire::metadata(cluster, account, place, reply.revision, request_id)?;
        Ok((reply, metadata))
    }
}

fn member(view: &View, node: &record::Node) -> Member {
    let state = match node.state {
        _ if view.directory.is_distrusted(node.id) => "DISTRUSTED",
        node_state::DRAINING => "DRAINING",
        node_state::LEAVING => "LEAVING",
        _ => "ACTIVE",
    };
    let votes = view.directory.placements().filter(|p| p.speakers().any(|n| n == node.id));
    Member {
        id: node.id,
        region: node.region.clone(),
        state: state.to_owned(),
        voter_of: votes.map(|p| p.group).collect(),
    }
}

fn moving(view: &View, placement: &record::AccountPlacement) -> AccountMove {
    let account = AccountId::from_u64(placement.account).ok();
    let group = account.and_then(|account| view.group_of(account).ok());
    AccountMove {
        account_id: format!("{:012}", placement.account),
        from: placement.previous,
        to: placement.group,
        arrived: group == Some(GroupId(placement.group)),
        moved: placement.moved,
    }
}

methods! {
    MembershipService for MembershipHandler;
    describe_membership(DescribeMembershipRequest) -> DescribeMembershipResponse;
    create_join_token(CreateJoinTokenRequest) -> CreateJoinTokenResponse;
    drain_node(DrainNodeRequest) -> DrainNodeResponse;
    retire_node(RetireNodeRequest) -> RetireNodeResponse;
    evict_node(EvictNodeRequest) -> EvictNodeResponse;
    transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
    add_group(AddGroupRequest) -> AddGroupResponse;
    move_account(MoveAccountRequest) -> MoveAccountResponse;
    recover_cluster(RecoverClusterRequest) -> RecoverClusterResponse;
}

impl MembershipHandler {
    async fn describe_membership(
        &self,
        request: Request<DescribeMembershipRequest>,
    ) -> Result<Response<DescribeMembershipResponse>, Status> {
        let cluster = &self.0;
        let caller = wire::caller(&request)?;
        check(&caller, "tidegate:DescribeCluster", "*").map_err(refuse)?;
        let view = wire::ReadView::present(cluster);
        let operates =
            view.directory.cluster().is_some_and(|c| c.operator == caller.account.as_u64());
        // Where accounts live is not for other accounts.
        let shown =
            |p: &&record::AccountPlacement| operates || p.account == caller.account.as_u64();
        Ok(Response::new(DescribeMembershipResponse {
            nodes: view.directory.nodes().map(|node| member(&view, node)).collect(),
            moves: view.directory.moving().filter(shown).map(|p| moving(&view, p)).collect(),
            evidence: Some(wire::evidence(cluster, &view, &[GroupId::DIRECTORY])?),
        }))
    }

    async fn create_join_token(
        &self,
        request: Request<CreateJoinTokenRequest>,
    ) -> Result<Response<CreateJoinTokenResponse>, Status> {
        let cluster = &self.0;
        let action = "tidegate:CreateJoinToken";
        let caller = confirmed(cluster, operator(cluster, &request, action)?, action).await?;
        let CreateJoinTokenRequest { id, region, lifetime } = request.into_inner();
        let region = RegionName::new(&region).map_err(|e| invalid(e.to_string()))?;
        attestation::settled(cluster).await;
        let view = wire::ReadView::present(cluster);
        let taken = view.directory.node(id).is_some() || view.directory.departed(id).is_some();
        if id == 0 || taken {
            return Err(invalid(format!(
                "n{id} can't join: a number that no node has or had is needed"
            )));
        }
        let lifetime = lifetime.as_ref().map(wire::read_duration).transpose()?;
        let seconds = lifetime.unwrap_or(JOIN_DEFAULT).as_secs();
        let asked = GetFederationToken {
            name: format!("join-n{id}"),
            duration_seconds: u32::try_from(seconds.max(1)).unwrap_or(u32::MAX),
            policies: vec![join_token::policy(id, region.as_str())],
            tags: Vec::new(),
        };
        let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
        let now = cluster.platform.wall();
        let key = &cluster.cluster_key;
        let issued = get_federation_token(&view, &caller, &asked, now, &mut entropy, key);
        let issued = issued.map_err(refuse)?;
        // Only a voter takes the call that the token is for.
        if let Some(group) =
            crate::forward::sessions::better_at(cluster, &issued.session).map_err(refuse)?
        {
            let _no_door = forward::want(group);
            return Err(refuse(forward::elsewhere()));
        }
        // The new node believes these about the directory.
        let serving =
            view.directory.nodes().filter(|n| view.directory.votes(n.id, GroupId::DIRECTORY));
        let session = &issued.session;
        let token = JoinToken {
            addresses: serving.map(|n| n.client_address.clone()).take(JOIN_ADDRESSES).collect(),
            access_key_id: session.access_key_id.clone(),
            secret_access_key: session.secret.expose().to_owned(),
            session_token: issued.token,
        };
        Ok(Response::new(CreateJoinTokenResponse {
            token: token.to_text(),
            expiration: Some(wire::timestamp(UnixMillis(session.expires))),
        }))
    }

    async fn drain_node(
        &self,
        request: Request<DrainNodeRequest>,
    ) -> Result<Response<DrainNodeResponse>, Status> {
        let DrainNodeRequest { request_id, id, end } = request.get_ref();
        let change = Change::Drain(DrainNode { node: *id, end: *end });
        let done = self.change(&request, "tidegate:DrainNode", request_id, change).await?;
        if !*end {
            tidegate_controllers::membership::decommission::handed_over(&self.0, NodeId(*id))
                .await
                .map_err(refuse)?;
        }
        Ok(Response::new(DrainNodeResponse { metadata: Some(done.1) }))
    }

    async fn retire_node(
        &self,
        request: Request<RetireNodeRequest>,
    ) -> Result<Response<RetireNodeResponse>, Status> {
        let RetireNodeRequest { request_id, id, replacement } = request.get_ref();
        let change = Change::Retire(RetireNode { node: *id, replacement: *replacement });
        let done = self.change(&request, "tidegate:RetireNode", request_id, change).await?;
        Ok(Response::new(RetireNodeResponse { metadata: Some(done.1) }))
    }

    async fn evict_node(
        &self,
        request: Request<EvictNodeRequest>,
    ) -> Result<Response<EvictNodeResponse>, Status> {
        let EvictNodeRequest { request_id, id } = request.get_ref();
        let change = Change::Evict(EvictNode { node: *id });
        let done = self.change(&request, "tidegate:EvictNode", request_id, change).await?;
        Ok(Response::new(EvictNodeResponse { metadata: Some(done.1) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let cluster = &self.0;
        let action = "tidegate:TransferLeader";
        let caller = operator(cluster, &request, action)?;
        confirmed(cluster, caller, action).await?;
        // Leaders believe voters of the directory that an operator wants it.
        if cluster.group(GroupId::DIRECTORY).is_none() && forward::want(GroupId::DIRECTORY) {
            return Err(refuse(forward::elsewhere()));
        }
        let TransferLeaderRequest { id, mut groups } = request.into_inner();
        let view = cluster.views.load();
        let votes = |group: u32| {
            let placement = view.directory.placement(GroupId(group));
            placement.is_some_and(|placement| placement.voters.contains(&id))
        };
        if groups.is_empty() {
            groups = view.directory.placements().map(|p| p.group).filter(|g| votes(*g)).collect();
        }
        if groups.is_empty() {
            return Err(invalid(format!("n{id} votes in no group")));
        }
        if let Some(group) = groups.iter().find(|group| !votes(**group)) {
            return Err(invalid(format!("n{id} does not vote in g{group}")));
        }
        for group in &groups {
            let handed = cluster.transfer_leader(GroupId(*group), NodeId(id), cluster.patience());
            handed.await.map_err(refuse)?;
        }
        Ok(Response::new(TransferLeaderResponse { groups }))
    }

    async fn add_group(
        &self,
        request: Request<AddGroupRequest>,
    ) -> Result<Response<AddGroupResponse>, Status> {
        let AddGroupRequest { request_id, voters } = request.get_ref();
        let change = Change::AddGroup(AddGroup { voters: voters.clone() });
        let done = self.change(&request, "tidegate:AddGroup", request_id, change).await?;
        let (reply, metadata) = done;
        let placement = match reply.reply {
            Some(Reply::Placement(placement)) => placement,
            _ => record::Placement::default(),
        };
        Ok(Response::new(AddGroupResponse {
            group: placement.group,
            region: placement.region,
            metadata: Some(metadata),
        }))
    }

    async fn move_account(
        &self,
        request: Request<MoveAccountRequest>,
    ) -> Result<Response<MoveAccountResponse>, Status> {
        let MoveAccountRequest { request_id, account_id, group } = request.get_ref();
        let account: AccountId =
            account_id.parse().map_err(|_| invalid("an account has 12 digits"))?;
        let change = Change::Move(MoveAccount { account: account.as_u64(), group: *group });
        let moved = account_arn(&self.0.views.load(), account);
        let need = ("tidegate:MoveAccount", moved.as_str());
        let done = self.change_on(&request, need, request_id, change).await?;
        let (reply, metadata) = done;
        let from = match reply.reply {
            Some(Reply::AccountPlacement(placement)) => placement.previous,
            _ => 0,
        };
        Ok(Response::new(MoveAccountResponse { from, metadata: Some(metadata) }))
    }

    async fn recover_cluster(
        &self,
        request: Request<RecoverClusterRequest>,
    ) -> Result<Response<RecoverClusterResponse>, Status> {
        let cluster = &self.0;
        // No quorum could confirm more than what this node knows of the caller.
        let caller = operator(cluster, &request, "tidegate:RecoverCluster")?;
        let RecoverClusterRequest { voters, execute, order, order_signature } =
            request.into_inner();
        let wanted = conduct::Wanted {
            voters,
            caller: caller.reference,
            request_id: wire::request_id(cluster, String::new()),
            signed: Signed { order, signature: order_signature },
        };
        // It goes on where the caller goes away.
        let recovery = tokio::spawn(conduct::recover(Arc::clone(cluster), wanted, execute));
        let done = recovery.await.map_err(|e| Status::internal(e.to_string()))?;
        done.map(Response::new).map_err(refuse)
    }
}
