//! Propagation over gRPC.

mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, StreamExt};
use tidegate_proto::propagation::v1::{
    Arrival, Finished, GetReplicationStatusRequest, GetReplicationStatusResponse, GroupStatus,
    NodeStatus, Scope as WireScope, WaitForPropagationRequest, WaitForPropagationResponse,
    WatchPropagationRequest, WatchPropagationResponse,
    propagation_service_server::PropagationService, scope::Scope as Kind,
    wait_for_propagation_response::Event,
};
use tidegate_replica::{
    Clock, Coverage, Dot, GroupId, NodeId, PropagationEvent, RegionName, Scope,
};
use tidegate_service::{Caller, Reason, ServiceError, Token, check, is_operator};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use super::wire;
use tidegate_cluster::{cluster::Cluster, gossip::Input};
use tidegate_frontend::grpc::{
    methods::{Answers, methods},
    status::refuse,
};

/// How often coverage is looked at without an event: arrivals that this node hears of through digests raise none.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long the gossip may take for an answer when nothing may wait any more.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Serves propagation.
#[derive(Clone, Debug)]
pub(crate) struct PropagationHandler(pub(crate) Arc<Cluster>);

/// The nodes to wait for. Nobody would ever arrive at one that there is not.
fn scope(cluster: &Cluster, scope: Option<WireScope>) -> Result<Scope, Status> {
    let view = cluster.views.load();
    let invalid = |why: String| refuse(ServiceError::new(Reason::ValidationError, why));
    let scope = read_scope(scope)?;
    match &scope {
        Scope::Region(region) if !view.directory.nodes().any(|n| n.region == region.as_str()) => {
            let regions: BTreeSet<&str> =
                view.directory.nodes().map(|n| n.region.as_str()).collect();
            let regions: Vec<&str> = regions.into_iter().collect();
            return Err(invalid(format!(
                "no node is in region `{region}`; there are {}",
                regions.join(", ")
            )));
        }
        Scope::Nodes(nodes) => {
            if let Some(unknown) = nodes.iter().find(|n| view.directory.node(n.0).is_none()) {
                return Err(invalid(format!("{unknown} is no node of this cluster")));
            }
        }
        _ => {}
    }
    Ok(scope)
}

fn read_scope(scope: Option<WireScope>) -> Result<Scope, Status> {
    Ok(match scope.and_then(|s| s.scope) {
        None | Some(Kind::QuorumOfEachRegion(false)) => Scope::All,
        Some(Kind::QuorumOfEachRegion(true)) => Scope::QuorumOfEachRegion,
        Some(Kind::Region(region)) => Scope::Region(
            RegionName::new(&region)
                .map_err(|e| refuse(ServiceError::new(Reason::ValidationError, e.to_string())))?,
        ),
        Some(Kind::Nodes(nodes)) => Scope::Nodes(nodes.nodes.into_iter().map(NodeId).collect()),
    })
}

/// Asks the gossip, for `patience` at most.
async fn ask<T>(
    cluster: &Cluster,
    patience: Duration,
    question: impl FnOnce(oneshot::Sender<T>) -> Input,
) -> Result<T, Status> {
    let (reply, answer) = oneshot::channel();
    let asked = async {
        cluster.gossip.tell(question(reply)).await;
        answer.await
    };
    match tokio::time::timeout(patience, asked).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(_gone)) => {
            Err(refuse(ServiceError::new(Reason::Internal, "the gossip of this node has stopped")))
        }
        Err(_late) => Err(refuse(ServiceError::new(
            Reason::Overloaded,
            "the gossip of this node does not answer in time",
        ))),
    }
}

/// Who may still watch, and how: whoever loses the right loses the stream. `None`: everything; else only this group.
fn watching(cluster: &Cluster, caller: &Caller) -> Result<Option<GroupId>, Status> {
    let view = cluster.views.load();
    let caller = wire::still(cluster, &view, caller)?;
    check(&caller, "tidegate:WatchPropagation", "*").map_err(refuse)?;
    let operator = view.directory.cluster().is_some_and(|c| c.operator == caller.account.as_u64());
    Ok((!operator).then_some(caller.group))
}

fn arrival(event: &PropagationEvent) -> Arrival {
    Arrival {
        node: event.node.to_string(),
        region: event.region.to_string(),
        upper_bound: Some(wire::duration(event.upper)),
        estimate: Some(wire::duration(event.estimate)),
    }
}

/// What following a change yields.
#[derive(Debug)]
pub(super) enum Progress {
    /// One more node decides on it.
    Arrival(Arrival),
    /// The end: nothing follows.
    Finished(Finished),
}

/// Each node of `scope` as it comes to decide on `positions`, until all do or `patience` is over.
pub(super) fn follow(
    cluster: Arc<Cluster>,
    positions: Clock,
    scope: Scope,
    patience: Duration,
) -> impl Stream<Item = Result<Progress, Status>> + Send {
    let nodes = cluster.views.load();
    let regions: BTreeMap<u64, String> =
        nodes.directory.nodes().map(|n| (n.id, n.region.clone())).collect();
    let mut events = cluster.gossip.events.subscribe();
    let dots: BTreeSet<Dot> =
        positions.iter().map(|(origin, sequence)| Dot { origin, sequence }).collect();
    let end = cluster.platform.monotonic() + patience;
    async_stream::try_stream! {
        let mut told: BTreeSet<NodeId> = BTreeSet::new();
        for happened in cluster.gossip.remembered(&dots) {
            if told.insert(happened.node) {
                yield Progress::Arrival(arrival(&happened));
            }
        }
        loop {
            // The gossip gets a moment beyond the end, to say what is missing.
            let left = end.saturating_sub(cluster.platform.monotonic()) + ANSWER_MAX;
            let now: Coverage = ask(&cluster, left, |reply| {
                Input::Coverage { positions: positions.clone(), scope: scope.clone(), reply }
            })
            .await?;
            // Events of what is covered were sent before the answer: they say more, so they are told first.
            while let Ok(happened) = events.try_recv() {
                if dots.contains(&happened.dot) && told.insert(happened.node) {
                    yield Progress::Arrival(arrival(&happened));
                }
            }
            for node in &now.reached {
                if told.insert(*node) {
                    let region = regions.get(&node.0).cloned().unwrap_or_default();
                    yield Progress::Arrival(Arrival { node: node.to_string(), region, upper_bound: None, estimate: None });
                }
            }
            if now.covered || cluster.platform.monotonic() >= end {
                let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect();
                yield Progress::Finished(Finished { covered: now.covered, reached: names(&now.reached), missing: names(&now.missing) });
                return;
            }
            let left = end.saturating_sub(cluster.platform.monotonic()).min(LOOK_EVERY);
            if let Ok(Ok(happened)) = tokio::time::timeout(left, events.recv()).await
                && dots.contains(&happened.dot)
                && told.insert(happened.node)
            {
                yield Progress::Arrival(arrival(&happened));
            }
        }
    }
}

methods! {
    PropagationService for PropagationHandler;
    [WaitForPropagationStream = Answers<WaitForPropagationResponse>]
    [WatchPropagationStream = Answers<WatchPropagationResponse>]
    wait_for_propagation(WaitForPropagationRequest) -> Answers<WaitForPropagationResponse>;
    watch_propagation(WatchPropagationRequest) -> Answers<WatchPropagationResponse>;
    get_replication_status(GetReplicationStatusRequest) -> GetReplicationStatusResponse;
}

impl PropagationHandler {
    async fn wait_for_propagation(
        &self,
        request: Request<WaitForPropagationRequest>,
    ) -> Result<Response<Answers<WaitForPropagationResponse>>, Status> {
        let caller = wire::caller(&request)?;
        check(&caller, "tidegate:WaitForPropagation", "*").map_err(refuse)?;
        let request = request.into_inner();
        let cluster = Arc::clone(&self.0);
        let present = cluster.views.load();
        let positions = Token::read_in(&cluster.cluster_key, &present, &request.token)
            .map_err(refuse)?
            .positions;
        let scope = scope(&cluster, request.scope)?;
        let asked = request.timeout.as_ref().map(wire::read_duration).transpose()?;
        let patience = asked.unwrap_or(cluster.config.wait_max()).min(cluster.config.wait_max());
        let answers = follow(cluster, positions, scope, patience).map(|progress| {
            let event = match progress? {
                Progress::Arrival(arrival) => Event::Arrival(arrival),
                Progress::Finished(finished) => Event::Finished(finished),
            };
            Ok(WaitForPropagationResponse { event: Some(event) })
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn watch_propagation(
        &self,
        request: Request<WatchPropagationRequest>,
    ) -> Result<Response<Answers<WatchPropagationResponse>>, Status> {
        let caller = wire::caller(&request)?;
        check(&caller, "tidegate:WatchPropagation", "*").map_err(refuse)?;
        Ok(Response::new(Box::pin(watch::arrivals(Arc::clone(&self.0), caller))))
    }

    async fn get_replication_status(
        &self,
        request: Request<GetReplicationStatusRequest>,
    ) -> Result<Response<GetReplicationStatusResponse>, Status> {
        let caller = wire::caller(&request)?;
        check(&caller, "tidegate:GetReplicationStatus", "*").map_err(refuse)?;
        let cluster = &self.0;
        let status = ask(cluster, cluster.patience(), Input::Status).await?;
        let view = cluster.views.load();
        let now = cluster.platform.monotonic();
        let group = |p: &tidegate_model::record::Placement| {
            let id = GroupId(p.group);
            let leader = cluster
                .group(id)
                .and_then(|g| g.leader())
                .map(|l| l.to_string())
                .unwrap_or_default();
            // Both of one moment: a digest says nothing without its position.
            let (published, digest) = cluster.digests.published(id).unwrap_or_default();
            GroupStatus {
                group: p.group,
                region: p.region.clone(),
                leader,
                published,
                staleness_bound: cluster.gossip.staleness(now, &[id]).map(wire::duration),
                digest: bytes::Bytes::copy_from_slice(&digest),
            }
        };
        // Nobody but operators learns how much is changed in other accounts.
        let own = view.groups_of(caller.account);
        let is_seen = |id: GroupId| own.contains(&id) || is_operator(&view, &caller);
        let positions = |clock: &Clock| {
            let seen = |g: GroupId| is_seen(g).then_some(g.0);
            clock.iter().filter_map(|(o, n)| Some((o.group().and_then(seen)?, n))).collect()
        };
        let regions: BTreeMap<u64, String> =
            view.directory.nodes().map(|n| (n.id, n.region.clone())).collect();
        let nodes = status.peers.iter().map(|p| NodeStatus {
            node: p.node.to_string(),
            region: regions.get(&p.node.0).cloned().unwrap_or_default(),
            alive: p.alive,
            published: positions(if p.node == cluster.me {
                &status.published
            } else {
                &p.published
            }),
            round_trip: p.rtt.map(wire::duration),
        });
        let restored = view.directory.cluster().filter(|c| !c.restored_from.is_empty()).map(|c| {
            let taken = tidegate_policy::UnixMillis(c.backup_taken);
            format!("from the backup of cluster {} at {taken}", c.restored_from)
        });
        Ok(Response::new(GetReplicationStatusResponse {
            restored: restored.unwrap_or_default(),
            node: cluster.me.to_string(),
            region: cluster.region.to_string(),
            groups: view
                .directory
                .placements()
                .filter(|p| is_seen(GroupId(p.group)))
                .map(group)
                .collect(),
            nodes: nodes.collect(),
        }))
    }
}
