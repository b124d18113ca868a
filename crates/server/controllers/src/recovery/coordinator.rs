//! Coordinates a recovery across all reachable nodes, from the node that received the request.

mod report;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, ClusterHandle, peers::PeerCallError, rosters};
use tidegate_model::{
    CallerRef, Command, Envelope,
    record::Placement,
    recovery::{RecoverGroups, RecoveredGroup},
};
use tidegate_proto::{
    membership::v1::RecoverClusterResponse,
    peer::v1::{RecoverGroup, RecoverRequest, RecoveryState, RecoveryStep},
};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};
use tonic::{Code, Status};

use super::{
    RecoveryLock,
    plan::{BaseSource, GroupPlan, StatesByNode, branches, plan, starting_point, trusted},
    signed_plan::{self, SignedPlan},
    steps::{self, RETRY_OR_STOP},
};
use crate::sealing_keys::RequiredKeys;

/// The timeout of a state query. A node that exceeds it counts as lost.
const INSPECT_TIMEOUT: Timeout = Timeout::from_secs(3);
/// The timeout of a step on one node.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(20);
/// How long other nodes than the seed have to reach the base. Those that do not resync later.
const REPLICA_TIMEOUT: Timeout = Timeout::from_secs(10);
/// How long the seed has to reach the base.
const CATCH_UP_TIMEOUT: Timeout = Timeout::from_secs(30);
/// The delay between two state queries.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the directory has to elect a leader again.
const ELECTION_TIMEOUT: Timeout = Timeout::from_secs(20);

/// An operator's request to recover the cluster.
#[derive(Clone, Debug)]
pub struct RecoveryRequest {
    /// The voters of the recovered Raft groups.
    pub voters: Vec<u64>,
    /// The operator.
    pub caller: CallerRef,
    /// The idempotency key.
    pub request_id: String,
    /// The admin command signed with the recovery key, if the cluster has one.
    pub signed: SignedPlan,
    /// Whether to accept voters that lack a sealing key.
    pub without_sealing_key: bool,
}

/// The node that coordinates the recovery.
struct Coordinator<'a> {
    cluster: &'a Arc<Cluster>,
    lock: &'a RecoveryLock,
}

/// The states of all groups, as the nodes report them.
#[derive(Default)]
struct Survey {
    /// By group.
    states: BTreeMap<u32, StatesByNode>,
    reachable: BTreeSet<u64>,
    lost: Vec<u64>,
    /// The nodes in `lost` that are running, but deny this node's requests.
    denied: Vec<u64>,
}

impl Survey {
    /// Returns a node that has a later directory than `me`, and runs a log that `placement` does
    /// not list. A plan would ignore that log, although it may be part of a quorum.
    fn unlisted_member(&self, me: NodeId, placement: &Placement) -> Option<u64> {
        let directory = self.states.get(&GroupId::DIRECTORY.0)?;
        let position = |node: u64| directory.get(&node).map(|state| state.published);
        let states = self.states.get(&placement.group)?.iter();
        let mut running = states.filter(|(_, s)| s.raft_id != 0 && !s.has_begun).map(|(n, _)| *n);
        running.find(|node| placement.log_of(*node).is_none() && position(*node) > position(me.0))
    }
}

fn not_ready(message: String) -> ServiceError {
    ServiceError::new(Reason::NotReady, message)
}

fn step_failed(node: u64, status: &Status) -> ServiceError {
    not_ready(format!("recovery step failed on n{node}: {}", status.message()))
}

/// Runs one step on one node.
async fn step(
    local: &Coordinator<'_>,
    node: u64,
    step: RecoveryStep,
    groups: Vec<RecoverGroup>,
    signed: &SignedPlan,
) -> Result<Vec<RecoveryState>, Status> {
    let SignedPlan { plan: order, signature: order_signature } = signed.clone();
    let request =
        RecoverRequest { step: step.into(), groups, plan: order, plan_signature: order_signature };
    let response = if node == local.cluster.me.0 {
        steps::handle(local.cluster, local.lock, request).await
    } else {
        let timeout =
            if step == RecoveryStep::Inspect { INSPECT_TIMEOUT.get() } else { STEP_TIMEOUT.get() };
        let call = local
            .cluster
            .peers()
            .call(NodeId(node), timeout, |mut c| async move { c.recover(request).await });
        call.await.map_err(|error| match error {
            PeerCallError::Status(status) => status,
            other => Status::unavailable(other.to_string()),
        })
    };
    response.map(|response| response.groups)
}

/// Runs a step on several nodes concurrently, and fails on the first rejection.
async fn run_on_nodes(
    local: &Coordinator<'_>,
    kind: RecoveryStep,
    groups_by_node: BTreeMap<u64, Vec<RecoverGroup>>,
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let steps = groups_by_node.into_iter().map(|(node, groups)| async move {
        let states = step(local, node, kind, groups, signed).await;
        let states = states.map_err(|status| step_failed(node, &status))?;
        match states.into_iter().find(|s| !s.error.is_empty()) {
            Some(state) => {
                Err(not_ready(format!("n{node} rejected the recovery step: {}", state.error)))
            }
            None => Ok(()),
        }
    });
    futures::future::try_join_all(steps).await.map(drop)
}

async fn survey(local: &Coordinator<'_>, groups: &[RecoverGroup]) -> Survey {
    let view = local.cluster.views.load();
    let nodes: Vec<u64> = view.directory.nodes().map(|n| n.id).collect();
    let inspections = nodes.iter().map(|node| async move {
        (
            *node,
            step(local, *node, RecoveryStep::Inspect, groups.to_vec(), &SignedPlan::default())
                .await,
        )
    });
    let mut survey = Survey::default();
    for (node, response) in futures::future::join_all(inspections).await {
        match response {
            Ok(states) => {
                survey.reachable.insert(node);
                for state in states {
                    survey.states.entry(state.group).or_default().insert(node, state);
                }
            }
            Err(status) => {
                tracing::info!(node, reason = status.message(), "node is unreachable for recovery");
                survey.denied.extend((status.code() == Code::PermissionDenied).then_some(node));
                survey.lost.push(node);
            }
        }
    }
    survey
}

/// Surveys, for every Raft group, the generation that a recovery would end.
async fn survey_all(local: &Coordinator<'_>, voters: &[u64]) -> Result<Survey, ServiceError> {
    let view = local.cluster.views.load();
    let targets = |states: &BTreeMap<u32, StatesByNode>| -> Vec<RecoverGroup> {
        let target = |placement: &Placement| {
            let states = states.get(&placement.group).cloned().unwrap_or_default();
            let (ended, _) = starting_point(placement, &states, voters);
            RecoverGroup { group: placement.group, ended, ..RecoverGroup::default() }
        };
        view.directory.placements().map(target).collect()
    };
    let mut asked = targets(&BTreeMap::new());
    for _attempt in 0..2 {
        let found = survey(local, &asked).await;
        for node in &found.denied {
            if rosters::is_peer_ahead(local.cluster, NodeId(*node)).await {
                return Err(not_ready(format!(
                    "n{node} reports a later directory that does not list this node; if you trust \
                     n{node}, {RETRY_OR_STOP}"
                )));
            }
        }
        for placement in view.directory.placements() {
            let Some(states) = found.states.get(&placement.group) else { continue };
            if let Some(node) = found.unlisted_member(local.cluster.me, placement) {
                return Err(not_ready(format!(
                    "n{node} reports a later directory, in which it has joined g{}; if you trust \
                     n{node}, {RETRY_OR_STOP}",
                    placement.group
                )));
            }
            let is_newer =
                |s: &RecoveryState| !s.has_begun && s.ended.len() > placement.generation_ends.len();
            if let Some((node, _)) = trusted(placement, states, voters).find(|(_, s)| is_newer(s)) {
                return Err(not_ready(format!(
                    "n{node} knows of a later recovery; {RETRY_OR_STOP}"
                )));
            }
        }
        if core::mem::replace(&mut asked, targets(&found.states)) == asked
            && view.directory.placements().eq(local.cluster.views.load().directory.placements())
        {
            return Ok(found);
        }
    }
    Err(not_ready("the nodes changed while the recovery was being planned; retry".to_owned()))
}

/// Returns the unreachable nodes, except for members of Raft groups that are not recovered.
fn evicted(cluster: &ClusterHandle, survey: &Survey, plans: &[GroupPlan]) -> Vec<u64> {
    let view = cluster.views.load();
    let others =
        view.directory.placements().filter(|p| plans.iter().all(|plan| plan.group != p.group));
    let kept: BTreeSet<u64> = others.flat_map(Placement::members).collect();
    survey.lost.iter().copied().filter(|node| !kept.contains(node)).collect()
}

/// Returns plans for the Raft groups that have lost their quorum.
async fn plans(cluster: &Cluster, survey: &Survey, voters: &[u64]) -> Vec<GroupPlan> {
    let view = cluster.views.load();
    let empty = StatesByNode::new();
    let found = view.directory.placements().filter_map(|placement| {
        let states = survey.states.get(&placement.group).unwrap_or(&empty);
        plan(placement, states, voters)
    });
    let found: Vec<GroupPlan> = found.collect();
    // The voters may be unreachable only from here, so each node also checks for itself.
    let is_healthy = found.iter().map(|plan| async {
        !plan.resumes
            && cluster.read_index(GroupId(plan.group), INSPECT_TIMEOUT.get()).await.is_ok()
    });
    let is_healthy = futures::future::join_all(is_healthy).await;
    found
        .into_iter()
        .zip(is_healthy)
        .filter(|(_, is_healthy)| !is_healthy)
        .map(|(plan, _)| plan)
        .collect()
}

fn format_nodes(nodes: &[u64]) -> String {
    nodes.iter().map(|n| format!("n{n}")).collect::<Vec<_>>().join(", ")
}

/// Fails while nodes on both sides of a fork are reachable: the operator must choose.
fn check_one_history(survey: &Survey) -> Result<(), ServiceError> {
    let mut all = survey.states.iter().map(|(group, states)| (group, branches(states)));
    let Some((group, branches)) = all.find(|(_, branches)| branches.len() > 1) else {
        return Ok(());
    };
    let side = |(position, nodes): &(u64, Vec<u64>)| {
        format!("{} at position {position}", format_nodes(nodes))
    };
    let message = format!(
        "g{group} has forked, and these nodes have different states: {}. Choose the state to \
         keep, stop the other nodes, and retry",
        branches.iter().map(side).collect::<Vec<_>>().join("; ")
    );
    Err(ServiceError::new(Reason::ValidationError, message))
}

/// Fails if no node has the state that the last recovery kept. A node with later entries
/// cannot remove them, and keeping them would undo the operator's decision to discard them.
fn check_earlier_generations(survey: &Survey, group: u32) -> Result<(), ServiceError> {
    let mut states = survey.states.get(&group).into_iter().flat_map(StatesByNode::values);
    if states.any(|state| state.has_earlier_generations) {
        return Ok(());
    }
    Err(not_ready(format!(
        "no reachable node has the state of g{group} that the last recovery kept; start a node \
         that took part in that recovery and retry, or restore a backup"
    )))
}

/// Fails if a new voter lacks a sealing key, unless the request accepts that. Then it returns a
/// description of the loss.
fn check_sealing_keys(
    cluster: &ClusterHandle,
    survey: &Survey,
    request: &RecoveryRequest,
) -> Result<Option<String>, ServiceError> {
    let required = RequiredKeys::of(&cluster.views.load());
    let has_keys = |node: &u64| {
        let state = survey.states.values().find_map(|states| states.get(node));
        required.are_met_by(state.map_or_default(|state| &*state.sealing_keys))
    };
    let lacking: Vec<u64> = request.voters.iter().copied().filter(|n| !has_keys(n)).collect();
    if lacking.is_empty() {
        return Ok(None);
    }
    let nodes = format_nodes(&lacking);
    if request.without_sealing_key {
        return Ok(Some(format!(
            "the use of existing access keys and MFA devices, until the sealing key is restored \
             on {nodes}"
        )));
    }
    let message = format!(
        "the sealing key is missing on {nodes}, so existing access keys would stop working. \
         Choose a standby, or set `sealing_key` there and restart. If the key is lost, pass \
         --without-sealing-key"
    );
    Err(ServiceError::new(Reason::ValidationError, message))
}

fn envelope(request: &RecoveryRequest, plans: &[GroupPlan], lost: &[u64]) -> Envelope {
    let recovered = |plan: &GroupPlan| RecoveredGroup {
        group: plan.group,
        ended: [&plan.ended[..], &[plan.base]].concat(),
        seed: plan.seed,
    };
    let command = RecoverGroups {
        groups: plans.iter().map(recovered).collect(),
        voters: request.voters.clone(),
        lost: lost.to_vec(),
    };
    Envelope {
        request_id: request.request_id.clone(),
        caller: Some(request.caller.clone()),
        command: Some(Command::RecoverGroups(command)),
        ..Envelope::default()
    }
}

/// Validates the signed command locally, before anything is changed.
fn check_signed_plan(
    cluster: &Cluster,
    request: &RecoveryRequest,
    plans: &[GroupPlan],
    survey: &Survey,
) -> Result<(), ServiceError> {
    let Some(key) = &cluster.recovery_key() else { return Ok(()) };
    let view = cluster.views.load();
    let allowed = signed_plan::verify_unexpired(
        key,
        view.cluster_id(),
        cluster.platform.real_wall(),
        &request.signed,
    );
    let allowed = allowed.and_then(|signed_plan| {
        signed_plan::check_voters(&signed_plan, &request.voters)?;
        plans.iter().try_for_each(|plan| {
            signed_plan::check_group(
                &signed_plan,
                plan.group,
                plan.generation(),
                Some(NodeId(plan.seed)),
            )?;
            let seed = survey.states.get(&plan.group).and_then(|states| states.get(&plan.seed));
            seed.map_or(Ok(()), |seed| {
                signed_plan::check_seed_key(&signed_plan, plan.group, &seed.signing_key)
            })
        })
    });
    allowed.map_err(|reason| {
        ServiceError::new(
            Reason::AccessDenied,
            format!("{} rejected the recovery: {reason}", cluster.me),
        )
    })
}

/// Plans a recovery, and runs it if `execute` is set. An interrupted one can be retried.
pub fn recover(
    cluster: Arc<Cluster>,
    lock: Arc<RecoveryLock>,
    request: RecoveryRequest,
    execute: bool,
) -> BoxFuture<'static, Result<RecoverClusterResponse, ServiceError>> {
    Box::pin(async move {
        if cluster.views.load().directory.cluster().is_none() {
            return Err(not_ready(format!("{} has no directory; choose another node", cluster.me)));
        }
        // A new or restored store coordinates only if the operator chose it. Otherwise the client
        // tries another node.
        if !request.voters.contains(&cluster.me.0) {
            cluster.check_ready()?;
        }
        let local = Coordinator { cluster: &cluster, lock: &lock };
        let survey = survey_all(&local, &request.voters).await?;
        check_one_history(&survey)?;
        let mut plans = plans(&cluster, &survey, &request.voters).await;
        if plans.is_empty() {
            let message =
                "nothing to recover: every Raft group either has a quorum or has no surviving data";
            return Err(ServiceError::new(Reason::ValidationError, message));
        }
        if let Some(voter) = request.voters.iter().find(|voter| survey.lost.contains(voter)) {
            let message = format!("n{voter} is not an active node: it is unreachable");
            return Err(ServiceError::new(Reason::ValidationError, message));
        }
        plans.iter().try_for_each(|plan| check_earlier_generations(&survey, plan.group))?;
        // Dry-run the final command now, because the steps before it cannot be undone.
        let mut directory = cluster.views.load().directory.clone();
        let dry_run = envelope(&request, &plans, &evicted(&cluster, &survey, &plans));
        directory.apply(0, 0, &dry_run).outcome.into_result()?;
        let secrets_lost = check_sealing_keys(&cluster, &survey, &request)?;
        let respond = |plans: &[GroupPlan]| {
            let mut response = report::response(&cluster, plans, &survey, execute);
            response.losses.extend(secrets_lost.clone());
            response
        };
        if !execute {
            return Ok(respond(&plans));
        }
        check_signed_plan(&cluster, &request, &plans, &survey)?;
        tracing::warn!(
            groups = plans.len(),
            lost = ?survey.lost,
            "recovering Raft groups that lost their quorum"
        );
        halt(&local, &survey.reachable, &mut plans, &request.signed).await?;
        wait_for_convergence(&local, &survey.reachable, &mut plans).await?;
        restart(&local, &survey.reachable, &plans, &request.signed).await?;
        let elected = cluster.read_index(GroupId::DIRECTORY, ELECTION_TIMEOUT.get()).await;
        elected
            .map_err(|e| not_ready(format!("the directory has not restarted yet: {e}; retry")))?;
        let command = envelope(&request, &plans, &evicted(&cluster, &survey, &plans));
        let (index, _) =
            cluster.propose(GroupId::DIRECTORY, &command, ELECTION_TIMEOUT.get()).await?;
        let _best_effort =
            cluster.wait_for_entry(GroupId::DIRECTORY, index, STEP_TIMEOUT.get()).await;
        Ok(respond(&plans))
    })
}

/// Halts the groups on all nodes, and commits the best log unless a node contradicts it.
async fn halt(
    local: &Coordinator<'_>,
    reachable: &BTreeSet<u64>,
    plans: &mut [GroupPlan],
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let salvages = |node, plan: &GroupPlan| plan.source == BaseSource::Log && plan.seed == node;
    let halts = assign(reachable, plans, |node, plan| {
        plan.source != BaseSource::EarlierAttempt && !salvages(node, plan)
    });
    run_on_nodes(local, RecoveryStep::Halt, halts, signed).await?;
    let harvests = assign(reachable, plans, salvages);
    for (node, target) in harvests {
        let states = step(local, node, RecoveryStep::Salvage, target, signed).await;
        let states = states.map_err(|status| step_failed(node, &status))?;
        for state in states.iter().filter(|s| !s.error.is_empty()) {
            let Some(plan) = plans.iter_mut().find(|p| p.group == state.group) else { continue };
            if plan.check.is_none() {
                return Err(not_ready(format!(
                    "n{node} rejected the recovery step: {}",
                    state.error
                )));
            }
            tracing::warn!(
                group = plan.group,
                node,
                reason = state.error,
                "discarding the surviving voter's log"
            );
            (plan.seed, plan.base) = plan.fallback;
            plan.source = BaseSource::Gossip;
        }
    }
    Ok(())
}

/// Waits until all reachable nodes have the same state of each group as its seed.
async fn wait_for_convergence(
    local: &Coordinator<'_>,
    reachable: &BTreeSet<u64>,
    plans: &mut [GroupPlan],
) -> Result<(), ServiceError> {
    let started = local.cluster.platform.monotonic();
    let targets: Vec<_> = plans.iter().map(GroupPlan::target).collect();
    loop {
        let current = survey(local, &targets).await;
        let elapsed = local.cluster.platform.monotonic().saturating_sub(started);
        if let Some(missing) = reachable.difference(&current.reachable).next() {
            return Err(not_ready(format!("n{missing} is no longer reachable; retry")));
        }
        let is_forked =
            current.states.values().flat_map(StatesByNode::values).any(|state| state.fork > 0);
        if let Some(returned) = current.reachable.difference(reachable).next().filter(|_| is_forked)
        {
            return Err(not_ready(format!(
                "n{returned} became reachable and may have the other history; stop it and retry"
            )));
        }
        let mut behind = None;
        for plan in plans.iter_mut().filter(|plan| plan.source != BaseSource::EarlierAttempt) {
            let empty = StatesByNode::new();
            let states = current.states.get(&plan.group).unwrap_or(&empty);
            // The seed fetches any entries found since the plan was made.
            plan.update_base(states);
            let is_awaited = |node: &u64| {
                *node == plan.seed || reachable.contains(node) && elapsed < REPLICA_TIMEOUT.get()
            };
            let lags = |s: &RecoveryState| s.merged != plan.base || s.published != plan.base;
            let lagging = states.iter().find(|(node, s)| is_awaited(node) && lags(s));
            behind =
                lagging.map(|(node, s)| (plan.group, *node, s.published, plan.base)).or(behind);
        }
        let Some((group, node, position, base)) = behind else { return Ok(()) };
        if elapsed >= CATCH_UP_TIMEOUT.get() {
            return Err(not_ready(format!(
                "n{node} is stuck at position {position} of g{group} and cannot reach {base}; \
                 choose a voter that has that position, or stop the nodes that do"
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns, for each node, the targets of the plans that `is_assigned` selects.
fn assign(
    nodes: &BTreeSet<u64>,
    plans: &[GroupPlan],
    is_assigned: impl Fn(u64, &GroupPlan) -> bool,
) -> BTreeMap<u64, Vec<RecoverGroup>> {
    let targets = |node: &u64| {
        let assigned = plans.iter().filter(|plan| is_assigned(*node, plan));
        (*node, assigned.map(GroupPlan::target).collect::<Vec<_>>())
    };
    nodes.iter().map(targets).filter(|(_, targets)| !targets.is_empty()).collect()
}

/// Closes the generations on all nodes, and starts the next ones. Each seed closes first, so that
/// no node promises a base that the seed rejects.
async fn restart(
    local: &Coordinator<'_>,
    reachable: &BTreeSet<u64>,
    plans: &[GroupPlan],
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let steps =
        [(RecoveryStep::Close, true), (RecoveryStep::Close, false), (RecoveryStep::Open, true)];
    for (step, is_for_seed) in steps {
        let targets = assign(reachable, plans, |node, plan| (plan.seed == node) == is_for_seed);
        run_on_nodes(local, step, targets, signed).await?;
    }
    Ok(())
}
