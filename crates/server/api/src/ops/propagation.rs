//! Reports how far changes have propagated through the cluster.

mod followers;
mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use tidegate_base::{AccountId, Timeout, UnixMillis};
use tidegate_cluster::{Cluster, gossip::GossipInput};
use tidegate_model::record::Placement;
use tidegate_proto::propagation::v1 as pb;
use tidegate_replica::{
    Clock, Coverage, CoverageScope, Dot, GroupId, NodeId, PropagationEvent, RegionName,
};
use tidegate_service::{Reason, ServiceError, View, is_operator};
use tokio::sync::oneshot;

pub(super) use self::followers::Accounts;
pub use self::followers::read_followers;
use super::{
    admin::accounts::parse_account_id,
    wire::{self, MessageStream},
};
use crate::{
    consistency::{Consistency, ReadView, parse_tokens},
    context::{ClusterContext, Context},
    error::ApiError,
    state::Api,
};

/// How often coverage is polled. Arrivals that this node learns of from digests raise no event.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the gossip task has to respond when no other deadline applies.
const GOSSIP_TIMEOUT: Timeout = Timeout::from_secs(1);
/// Maximum number of followers that a wait can name.
const FOLLOWER_IDS_MAX: usize = 4_096;

pub(crate) async fn wait(
    cx: &ClusterContext,
    request: pb::WaitForPropagationRequest,
) -> Result<MessageStream<pb::WaitForPropagationResponse>, ApiError> {
    cx.authorize("tidegate:WaitForPropagation", "*")?;
    let cluster = Arc::clone(cx.cluster()?);
    let positions = if request.token.is_empty() {
        let account = cx.caller()?.account;
        let view =
            ReadView::for_account(&cluster, &Consistency::Strong, account, cx.remaining()).await?;
        view.positions_of(&view.groups_of(account))
    } else {
        parse_tokens(&cluster, [request.token.as_str()])?
    };
    let timeout = parse_timeout(cx, request.timeout.as_ref())?;
    let progress = match request.scope.and_then(|scope| scope.scope) {
        Some(pb::scope::Scope::Followers(pb::Followers { account_id, follower_ids })) => {
            let account = parse_account(cx, &account_id)?;
            if follower_ids.len() > FOLLOWER_IDS_MAX {
                let message = format!("a wait can name at most {FOLLOWER_IDS_MAX} followers");
                return Err(ApiError::invalid(message));
            }
            // An organization's policies are in the directory, and take effect in its members.
            let includes_members =
                account_id.is_empty() && positions.latest_of_group(GroupId::DIRECTORY).is_some();
            let accounts = Accounts { includes_members, ..Accounts::only(account) };
            track_with_followers(cx.api()?, accounts, follower_ids, positions, timeout)
        }
        scope => {
            let scope = parse_scope(&cluster.views.load(), scope)?;
            cx.settle(&positions);
            track(cluster, positions, scope, timeout).boxed()
        }
    };
    Ok(progress.map_ok(|event| pb::WaitForPropagationResponse { event: Some(event) }).boxed())
}

pub(crate) async fn watch(
    cx: &ClusterContext,
    _request: pb::WatchPropagationRequest,
) -> Result<MessageStream<pb::WatchPropagationResponse>, ApiError> {
    cx.authorize(watch::ACTION, "*")?;
    Ok(watch::arrivals(Arc::clone(cx.cluster()?), cx.caller()?.clone()).boxed())
}

pub(crate) async fn list_followers(
    cx: &ClusterContext,
    request: pb::ListFollowersRequest,
) -> Result<pb::ListFollowersResponse, ApiError> {
    cx.authorize("tidegate:ListFollowers", "*")?;
    let (api, account) = (cx.api()?, parse_account(cx, &request.account_id)?);
    let (followers, unreachable) = followers::list(api, account).await;
    let view = api.cluster.views.load();
    let items = followers.into_iter().map(|(node, follower)| {
        let key = format!("{} {node}", follower.follower_id);
        (key, pb::Follower { node: node.to_string(), region: region_of(&view, node), ..follower })
    });
    let items: BTreeMap<String, pb::Follower> = items.collect();
    let (followers, next_page_token) =
        cx.page(request.page_size, &request.page_token, items.into_iter())?;
    let unreachable_nodes = unreachable.iter().map(ToString::to_string).collect();
    Ok(pb::ListFollowersResponse { followers, next_page_token, unreachable_nodes })
}

/// Returns the account whose followers a request is about, if the caller may see them.
fn parse_account(cx: &Context, text: &str) -> Result<AccountId, ApiError> {
    let (view, caller) = (cx.current_view()?, cx.caller()?);
    if text.is_empty() {
        return Ok(caller.account);
    }
    let account = parse_account_id(text)?;
    let managed = Accounts { includes_members: true, ..Accounts::only(caller.account) };
    if !managed.contains(&view, account) && !is_operator(&view, caller) {
        let message = "only a cluster operator can see the followers of another account, unless \
                       your account manages its organization";
        return Err(ServiceError::new(Reason::AccessDenied, message).into());
    }
    // A mistyped ID would have no followers, and so be covered at once.
    view.group_of(account)?;
    Ok(account)
}

pub(crate) async fn get_replication_status(
    cx: &ClusterContext,
    _request: pb::GetReplicationStatusRequest,
) -> Result<pb::GetReplicationStatusResponse, ApiError> {
    cx.authorize("tidegate:GetReplicationStatus", "*")?;
    let (cluster, caller) = (cx.cluster()?, cx.caller()?);
    // This is how `doctor` learns of a stall, even if the gossip task is not affected yet.
    cluster.check_disk()?;
    let status = query_gossip(cluster, cx.remaining(), GossipInput::GossipStatus).await?;
    let view = cluster.views.load();
    // Only operators may learn how much other accounts write.
    let own_groups = view.groups_of(caller.account);
    let is_visible = |group: &GroupId| own_groups.contains(group) || is_operator(&view, caller);
    let visible_positions = |clock: &Clock| {
        let visible = |(origin, index): (tidegate_replica::Origin, u64)| {
            Some((origin.group().filter(is_visible)?.0, index))
        };
        clock.iter().filter_map(visible).collect()
    };
    let nodes = status.peers.iter().map(|(&node, reported)| {
        let is_local = node == cluster.me;
        let contact = cluster.peers().contact(node);
        let published = if is_local { &status.published } else { reported };
        pb::NodeStatus {
            node: node.to_string(),
            region: region_of(&view, node),
            alive: is_local || contact.is_alive(),
            published: visible_positions(published),
            indirect: !is_local && !contact.is_linked,
            unknown: !is_local && !contact.is_alive() && !contact.is_silent(),
            round_trip: contact.round_trip.map(wire::duration),
        }
    });
    // This node has no link to an evicted one, but waits still count it.
    let unaccounted = view.directory.unaccounted_nodes().map(|node| pb::NodeStatus {
        node: NodeId(node.id).to_string(),
        region: node.region.clone(),
        indirect: true,
        ..pb::NodeStatus::default()
    });
    let placements = view.directory.placements().filter(|p| is_visible(&GroupId(p.group)));
    let restored = view.directory.cluster().filter(|c| !c.restored_from.is_empty()).map(|c| {
        format!("from the backup of cluster {} at {}", c.restored_from, UnixMillis(c.backup_taken))
    });
    Ok(pb::GetReplicationStatusResponse {
        restored: restored.unwrap_or_default(),
        node: cluster.me.to_string(),
        region: cluster.region.to_string(),
        groups: placements.map(|placement| group_status(cluster, placement)).collect(),
        nodes: nodes.chain(unaccounted).collect(),
    })
}

fn group_status(cluster: &Cluster, placement: &Placement) -> pb::GroupStatus {
    let id = GroupId(placement.group);
    let leader = cluster.group(id).and_then(|group| group.leader());
    // Read together, because a digest is meaningless without its position.
    let (published, digest) = cluster.published_hash(id).unwrap_or_default();
    let staleness = cluster.gossip().staleness(cluster.platform.monotonic(), &[id]);
    pb::GroupStatus {
        group: placement.group,
        region: placement.region.clone(),
        leader: leader.map_or_default(|leader| leader.to_string()),
        published,
        staleness_bound: staleness.map(wire::duration),
        digest: bytes::Bytes::copy_from_slice(&digest),
    }
}

/// An update on the propagation of one change. `Finished` is the last item of a stream.
pub(super) type Progress = pb::wait_for_propagation_response::Event;

/// Reports each node as `positions` become visible there, until they cover `scope` or `timeout`
/// expires.
pub(super) fn track(
    cluster: Arc<Cluster>,
    positions: Clock,
    scope: CoverageScope,
    timeout: Duration,
) -> impl Stream<Item = Result<Progress, ApiError>> + Send {
    let mut events = cluster.gossip().events.subscribe();
    let dots: BTreeSet<Dot> =
        positions.iter().map(|(origin, sequence)| Dot { origin, sequence }).collect();
    let deadline = cluster.platform.monotonic() + timeout;
    async_stream::try_stream! {
        let remaining = || deadline.saturating_sub(cluster.platform.monotonic());
        let mut reported: BTreeSet<NodeId> = BTreeSet::new();
        for event in cluster.gossip().recent_events(&dots) {
            if reported.insert(event.node) {
                yield Progress::Arrival(measured_arrival(&event));
            }
        }
        loop {
            // The query may outlast the deadline, so that the last item can list the missing nodes.
            let wait = remaining() + GOSSIP_TIMEOUT.get();
            let coverage: Coverage = query_gossip(&cluster, wait, |reply| {
                GossipInput::Coverage { positions: positions.clone(), scope: scope.clone(), reply }
            })
            .await?;
            // Events were sent before the coverage that includes them. They have timings, so they
            // take precedence.
            while let Ok(event) = events.try_recv() {
                if dots.contains(&event.dot) && reported.insert(event.node) {
                    yield Progress::Arrival(measured_arrival(&event));
                }
            }
            for node in &coverage.reached {
                if reported.insert(*node) {
                    let region = region_of(&cluster.views.load(), *node);
                    yield Progress::Arrival(unmeasured_arrival(*node, region));
                }
            }
            if coverage.covered || remaining().is_zero() {
                let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect();
                yield Progress::Finished(pb::Finished {
                    covered: coverage.covered,
                    reached: names(&coverage.reached),
                    missing: names(&coverage.missing),
                    followers: Vec::new(),
                });
                return;
            }
            let next = tokio::time::timeout(remaining().min(POLL_INTERVAL), events.recv()).await;
            if let Ok(Ok(event)) = next
                && dots.contains(&event.dot)
                && reported.insert(event.node)
            {
                yield Progress::Arrival(measured_arrival(&event));
            }
        }
    }
}

/// Like [`track`] for all nodes, and also waits for the connected followers of `accounts` and for
/// those in `required`.
pub(super) fn track_with_followers(
    api: &Arc<Api>,
    accounts: Accounts,
    required: Vec<String>,
    positions: Clock,
    timeout: Duration,
) -> MessageStream<Progress> {
    let nodes = track(Arc::clone(&api.cluster), positions.clone(), CoverageScope::All, timeout);
    let followers = followers::track(Arc::clone(api), accounts, required, positions, timeout);
    let followers = followers.map(Ok);
    let mut first_result = None;
    let updates = futures::stream::select(nodes, followers).try_filter_map(move |progress| {
        futures::future::ready(Ok(match (progress, first_result.take()) {
            (Progress::Finished(a), Some(b)) => Some(Progress::Finished(combine(a, b))),
            (Progress::Finished(result), None) => {
                first_result = Some(result);
                None
            }
            (progress, result) => {
                first_result = result;
                Some(progress)
            }
        }))
    });
    updates.boxed()
}

/// Returns the result of two waits that must both succeed.
fn combine(a: pb::Finished, b: pb::Finished) -> pb::Finished {
    let missing: BTreeSet<String> = a.missing.into_iter().chain(b.missing).collect();
    let reached = a.reached.into_iter().chain(b.reached).filter(|node| !missing.contains(node));
    let reached = reached.collect();
    pb::Finished {
        covered: a.covered && b.covered,
        reached,
        missing: missing.into_iter().collect(),
        followers: [a.followers, b.followers].concat(),
    }
}

/// Converts the `timeout` of a request. The node's longest wait is both the default and the limit.
pub(super) fn parse_timeout(
    cx: &Context,
    timeout: Option<&prost_types::Duration>,
) -> Result<Duration, ServiceError> {
    let limit = cx.config().wait_max();
    Ok(timeout.map(wire::parse_duration).transpose()?.map_or(limit, |timeout| timeout.min(limit)))
}

/// Converts the set of nodes to wait for. Unknown nodes and regions would never be reached.
fn parse_scope(view: &View, scope: Option<pb::scope::Scope>) -> Result<CoverageScope, ApiError> {
    use pb::scope::Scope as Kind;
    match scope {
        None | Some(Kind::QuorumOfEachRegion(false) | Kind::Followers(_)) => Ok(CoverageScope::All),
        Some(Kind::QuorumOfEachRegion(true)) => Ok(CoverageScope::QuorumOfEachRegion),
        Some(Kind::Region(region)) => {
            let region =
                RegionName::new(&region).map_err(|error| ApiError::invalid(error.to_string()))?;
            let known: BTreeSet<&str> = view.directory.nodes().map(|node| &*node.region).collect();
            if known.contains(region.as_str()) {
                return Ok(CoverageScope::Region(region));
            }
            let known = Vec::from_iter(known).join(", ");
            Err(ApiError::invalid(format!(
                "no node is in region `{region}`; known regions: {known}"
            )))
        }
        Some(Kind::Nodes(list)) => {
            let nodes = list.nodes.into_iter().map(NodeId);
            match nodes.clone().find(|node| view.directory.node(node.0).is_none()) {
                Some(node) => {
                    Err(ApiError::invalid(format!("{node} is not a node of this cluster")))
                }
                None => Ok(CoverageScope::Nodes(nodes.collect())),
            }
        }
    }
}

/// Sends a query to the gossip task and waits up to `timeout` for its reply. Fails sooner if the
/// disk stalls, because the task may be waiting for it.
async fn query_gossip<T>(
    cluster: &Cluster,
    timeout: Duration,
    query: impl FnOnce(oneshot::Sender<T>) -> GossipInput,
) -> Result<T, ServiceError> {
    let (sender, receiver) = oneshot::channel();
    let reply = async {
        cluster.gossip().send(query(sender)).await;
        receiver.await.map_err(|_| ServiceError::internal("gossip has stopped on this node"))
    };
    let stalled = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Err(error) = cluster.check_disk() {
                return error;
            }
        }
    };
    tokio::select! {
        biased;
        reply = reply => reply,
        error = stalled => Err(error),
        () = tokio::time::sleep(timeout) => {
            let message = "timed out waiting for this node's gossip task";
            Err(ServiceError::new(Reason::Overloaded, message))
        }
    }
}

fn region_of(view: &View, node: NodeId) -> String {
    view.directory.node(node.0).map_or("unknown", |node| &node.region).to_owned()
}

fn measured_arrival(event: &PropagationEvent) -> pb::NodeArrival {
    pb::NodeArrival {
        node: event.node.to_string(),
        region: event.region.to_string(),
        upper_bound: Some(wire::duration(event.upper)),
        estimate: Some(wire::duration(event.estimate)),
    }
}

fn unmeasured_arrival(node: NodeId, region: String) -> pb::NodeArrival {
    pb::NodeArrival { node: node.to_string(), region, upper_bound: None, estimate: None }
}
