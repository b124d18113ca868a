//! Coordinates a recovery across all reachable nodes, from the node that received the request.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use tidegate_cluster::recovery::is_revoked_voter;
use tidegate_cluster::{Cluster, ClusterHandle, forks};
use tidegate_model::{
    CallerRef, Command, Envelope,
    recovery::{RecoverGroups, RecoveredGroup},
};
use tidegate_proto::{
    membership::v1::{GroupRecovery, RecoverClusterResponse},
    peer::v1::{RecoverGroup, RecoverRequest, RecoveryState, RecoveryStep},
};
use tidegate_replica::{Clock, GroupId, NodeId};
use tidegate_service::{Reason, ServiceError};

use super::{
    RecoveryLock,
    plan::{BaseSource, GroupPlan, StatesByNode, branches, plan},
    sealing_keys::RequiredKeys,
    signed_plan::{self, SignedPlan},
    steps,
};
use crate::admissions::Admissions;

/// The timeout of a state query. A node that exceeds it counts as lost.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a step on one node.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the reachable nodes have to reach the same position.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between two state queries.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the directory has to elect a leader again.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(20);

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
    cluster: &'a Cluster,
    admissions: &'a Admissions,
    lock: &'a RecoveryLock,
}

/// The states of all groups, as the nodes report them.
struct Survey {
    /// By group.
    states: BTreeMap<u32, StatesByNode>,
    reachable: BTreeSet<u64>,
    lost: Vec<u64>,
}

fn not_ready(message: String) -> ServiceError {
    ServiceError::new(Reason::NotReady, message)
}

/// Runs one step on one node.
async fn step(
    local: &Coordinator<'_>,
    node: u64,
    step: RecoveryStep,
    groups: Vec<RecoverGroup>,
    signed: &SignedPlan,
) -> Result<Vec<RecoveryState>, String> {
    let SignedPlan { plan: order, signature: order_signature } = signed.clone();
    let request =
        RecoverRequest { step: step.into(), groups, plan: order, plan_signature: order_signature };
    let response = if node == local.cluster.me.0 {
        steps::handle(local.cluster, local.admissions, local.lock, request)
            .await
            .map_err(|e| e.message().to_owned())
    } else {
        let timeout = if step == RecoveryStep::Inspect { INSPECT_TIMEOUT } else { STEP_TIMEOUT };
        let call = local
            .cluster
            .peers()
            .call(NodeId(node), timeout, |mut c| async move { c.recover(request).await });
        call.await.map_err(|e| e.to_string())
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
        let states = states
            .map_err(|reason| not_ready(format!("recovery step failed on n{node}: {reason}")))?;
        match states.into_iter().find(|s| !s.error.is_empty()) {
            Some(state) => {
                Err(not_ready(format!("n{node} rejected the recovery step: {}", state.error)))
            }
            None => Ok(()),
        }
    });
    futures::future::try_join_all(steps).await.map(drop)
}

async fn survey(local: &Coordinator<'_>) -> Survey {
    let view = local.cluster.views.load();
    let nodes: Vec<u64> = view.directory.nodes().map(|n| n.id).collect();
    let inspections = nodes.iter().map(|node| async move {
        (*node, step(local, *node, RecoveryStep::Inspect, Vec::new(), &SignedPlan::default()).await)
    });
    let mut survey =
        Survey { states: BTreeMap::new(), reachable: BTreeSet::new(), lost: Vec::new() };
    for (node, response) in futures::future::join_all(inspections).await {
        match response {
            Ok(states) => {
                survey.reachable.insert(node);
                for state in states {
                    survey.states.entry(state.group).or_default().insert(node, state);
                }
            }
            Err(reason) => {
                tracing::info!(node, reason, "node is unreachable for recovery");
                survey.lost.push(node);
            }
        }
    }
    survey
}

/// Returns plans for the Raft groups that have lost their quorum.
async fn plans(cluster: &Cluster, survey: &Survey, voters: &[u64]) -> Vec<GroupPlan> {
    let view = cluster.views.load();
    let empty = StatesByNode::new();
    let found = view.directory.placements().filter_map(|placement| {
        let states = survey.states.get(&placement.group).unwrap_or(&empty);
        let mut plan = plan(placement, states, voters)?;
        // A halted node forwards and accepts the last state that such a voter signed.
        if plan.lost_voters.iter().any(|n| is_revoked_voter(&view, GroupId(plan.group), *n)) {
            plan.survivors = states.keys().copied().collect();
        }
        Some(plan)
    });
    let found: Vec<GroupPlan> = found.collect();
    // The voters may be unreachable only from here, so each node also checks for itself.
    let is_healthy = found.iter().map(|plan| async {
        plan.source != BaseSource::EarlierAttempt
            && cluster.read_index(GroupId(plan.group), INSPECT_TIMEOUT).await.is_ok()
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
        required.are_met_by(state.map(|state| &*state.sealing_keys).unwrap_or_default())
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

/// Describes the possible data loss for the operator.
fn losses(cluster: &Cluster, plans: &[GroupPlan], lost: &[u64]) -> Vec<String> {
    let mut losses = Vec::new();
    for fork in forks::describe(cluster) {
        losses.push(format!(
            "all changes to g{} from position {} onward that exist only in the other history",
            fork.group, fork.position
        ));
    }
    if !lost.is_empty() {
        losses.push(format!(
            "recently acknowledged changes that reached only {}; their consistency tokens will \
             be reported as dropped",
            format_nodes(lost)
        ));
        losses.push(format!(
            "anything that {} write from now on; they are evicted, and their stores are set \
             aside when they return",
            format_nodes(lost)
        ));
    }
    let wiped = plans.iter().flat_map(|p| p.lost_voters.iter().filter(|v| !lost.contains(v)));
    let wiped: BTreeSet<u64> = wiped.copied().collect();
    if !wiped.is_empty() {
        let wiped: Vec<u64> = wiped.into_iter().collect();
        losses.push(format!(
            "recently acknowledged changes that existed only in the previous stores of {}",
            format_nodes(&wiped)
        ));
    }
    let groups_with_source = |source| -> Vec<String> {
        let found = plans.iter().filter(|p| p.source == source);
        found.map(|p| format!("g{}", p.group)).collect()
    };
    let gossip = groups_with_source(BaseSource::Gossip);
    if !gossip.is_empty() {
        losses.push(format!(
            "idempotency records in {}; a retried request may be applied twice",
            gossip.join(", ")
        ));
    }
    let log = groups_with_source(BaseSource::Log);
    if !log.is_empty() {
        losses.push(format!(
            "nothing that the surviving voters have in {}; their unacknowledged changes will \
             take effect",
            log.join(", ")
        ));
    }
    let moving = cluster.views.load().directory.migrating().count();
    if moving > 0 {
        losses.push(format!(
            "{moving} accounts are being migrated; check that they complete with `tidegate \
             cluster migrations`"
        ));
    }
    losses
}

fn envelope(request: &RecoveryRequest, plans: &[GroupPlan], lost: &[u64]) -> Envelope {
    let recovered = |plan: &GroupPlan| RecoveredGroup {
        group: plan.group,
        generation: plan.generation,
        base: plan.base,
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

fn response(
    cluster: &Cluster,
    plans: &[GroupPlan],
    lost: &[u64],
    done: bool,
) -> RecoverClusterResponse {
    let group = |plan: &GroupPlan| GroupRecovery {
        group: plan.group,
        generation: plan.generation,
        base: plan.base,
        seed: plan.seed,
        source: match plan.source {
            BaseSource::Log => "log",
            BaseSource::Gossip => "gossip",
            BaseSource::EarlierAttempt => "an earlier attempt",
        }
        .to_owned(),
        lost_voters: plan.lost_voters.clone(),
        fallback_seed: plan.fallback.0,
    };
    let view = cluster.views.load();
    RecoverClusterResponse {
        groups: plans.iter().map(group).collect(),
        lost: lost.to_vec(),
        losses: losses(cluster, plans, lost),
        executed: done,
        cluster_id: view.cluster_id().to_owned(),
        coordinator: cluster.me.0,
        requires_signed_plan: cluster.recovery_key().is_some(),
    }
}

/// Validates the signed command locally, before anything is changed.
fn check_signed_plan(
    cluster: &Cluster,
    request: &RecoveryRequest,
    plans: &[GroupPlan],
) -> Result<(), ServiceError> {
    let Some(key) = &cluster.recovery_key() else { return Ok(()) };
    let view = cluster.views.load();
    let cluster_id = Cluster::cluster_id(&view);
    let allowed = signed_plan::verify_unexpired(
        key,
        &cluster_id,
        cluster.platform.real_wall(),
        &request.signed,
    );
    let allowed = allowed.and_then(|signed_plan| {
        signed_plan::check_voters(&signed_plan, &request.voters)?;
        plans.iter().try_for_each(|plan| {
            signed_plan::check_group(
                &signed_plan,
                plan.group,
                plan.generation,
                Some(NodeId(plan.seed)),
            )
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
    admissions: Arc<Admissions>,
    lock: Arc<RecoveryLock>,
    request: RecoveryRequest,
    execute: bool,
) -> BoxFuture<'static, Result<RecoverClusterResponse, ServiceError>> {
    Box::pin(async move {
        let local = Coordinator { cluster: &cluster, admissions: &admissions, lock: &lock };
        let survey = survey(&local).await;
        check_one_history(&survey)?;
        let mut plans = plans(&cluster, &survey, &request.voters).await;
        if plans.is_empty() {
            let message =
                "nothing to recover: every Raft group either has a quorum or has no surviving data";
            return Err(ServiceError::new(Reason::ValidationError, message));
        }
        // Dry-run the final command now, because the steps before it cannot be undone.
        let mut directory = cluster.views.load().directory.clone();
        let dry_run = envelope(&request, &plans, &survey.lost);
        directory.apply(0, 0, &dry_run).outcome.into_result()?;
        let secrets_lost = check_sealing_keys(&cluster, &survey, &request)?;
        let respond = |plans: &[GroupPlan]| {
            let mut response = response(&cluster, plans, &survey.lost, execute);
            response.losses.extend(secrets_lost.clone());
            response
        };
        if !execute {
            return Ok(respond(&plans));
        }
        check_signed_plan(&cluster, &request, &plans)?;
        tracing::warn!(
            groups = plans.len(),
            lost = ?survey.lost,
            "recovering Raft groups that lost their quorum"
        );
        halt(&local, &mut plans, &request.signed).await?;
        wait_for_convergence(&local, &survey.reachable, &mut plans).await?;
        close(&local, &survey.reachable, &plans, &request.signed).await?;
        open(&local, &plans, &request.signed).await?;
        let elected = cluster.read_index(GroupId::DIRECTORY, ELECTION_TIMEOUT).await;
        elected
            .map_err(|e| not_ready(format!("the directory has not restarted yet: {e}; retry")))?;
        let command = envelope(&request, &plans, &survey.lost);
        let (index, _) = cluster.propose(GroupId::DIRECTORY, &command, ELECTION_TIMEOUT).await?;
        let position = Clock::from_iter([(cluster.origin(GroupId::DIRECTORY), index)]);
        let _best_effort = cluster.views.wait_for(&position, STEP_TIMEOUT).await;
        Ok(respond(&plans))
    })
}

/// Halts the surviving voters, and commits one of their logs unless a node contradicts it.
async fn halt(
    local: &Coordinator<'_>,
    plans: &mut [GroupPlan],
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let mut halts: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans.iter().filter(|p| p.source != BaseSource::EarlierAttempt) {
        let target = RecoverGroup { group: plan.group, ..RecoverGroup::default() };
        for survivor in
            plan.survivors.iter().filter(|n| plan.source == BaseSource::Gossip || **n != plan.seed)
        {
            halts.entry(*survivor).or_default().push(target.clone());
        }
    }
    run_on_nodes(local, RecoveryStep::Halt, halts, signed).await?;
    let mut harvests: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans.iter().filter(|p| p.source == BaseSource::Log) {
        let (position, digest) = plan.check.clone().unwrap_or_default();
        let (group, digest) = (plan.group, digest.into());
        let target = RecoverGroup { group, position, digest, ..RecoverGroup::default() };
        harvests.entry(plan.seed).or_default().push(target);
    }
    for (node, target) in harvests {
        let states = step(local, node, RecoveryStep::Salvage, target, signed).await;
        let states = states
            .map_err(|reason| not_ready(format!("recovery step failed on n{node}: {reason}")))?;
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
    let deadline = local.cluster.platform.monotonic() + CATCH_UP_TIMEOUT;
    loop {
        let current = survey(local).await;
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
        for plan in plans.iter_mut() {
            let empty = StatesByNode::new();
            let states = current.states.get(&plan.group).unwrap_or(&empty);
            if plan.source != BaseSource::EarlierAttempt {
                // The seed fetches any entries found since the plan was made.
                plan.base = states.get(&plan.seed).map_or(plan.base, |s| s.merged);
                if let Some((node, ahead)) = states.iter().find(|(_, s)| s.merged > plan.base) {
                    tracing::warn!(
                        group = plan.group,
                        node,
                        merged = ahead.merged,
                        "node is ahead of the recovery base"
                    );
                    (plan.base, plan.source) = (ahead.merged, BaseSource::Gossip);
                }
            }
            let lags = |s: &RecoveryState| s.merged != plan.base || s.published != plan.base;
            let lagging = states.iter().find(|(node, s)| reachable.contains(node) && lags(s));
            behind =
                lagging.map(|(node, s)| (plan.group, *node, s.published, plan.base)).or(behind);
        }
        let Some((group, node, position, base)) = behind else { return Ok(()) };
        if local.cluster.platform.monotonic() >= deadline {
            return Err(not_ready(format!(
                "n{node} is stuck at position {position} of g{group} and cannot reach {base}; \
                 retry, or stop that node to treat it as lost"
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the ends of a group's generations after the plan is applied.
fn ended(cluster: &ClusterHandle, plan: &GroupPlan) -> Vec<u64> {
    let view = cluster.views.load();
    [view.generation_ends(GroupId(plan.group)), &[plan.base]].concat()
}

async fn close(
    local: &Coordinator<'_>,
    reachable: &BTreeSet<u64>,
    plans: &[GroupPlan],
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let target = |plan: &GroupPlan| RecoverGroup {
        group: plan.group,
        ended: ended(local.cluster, plan),
        seed: plan.seed,
        ..RecoverGroup::default()
    };
    let all: Vec<RecoverGroup> = plans.iter().map(target).collect();
    let groups_by_node = reachable.iter().map(|node| (*node, all.clone())).collect();
    run_on_nodes(local, RecoveryStep::Close, groups_by_node, signed).await
}

async fn open(
    local: &Coordinator<'_>,
    plans: &[GroupPlan],
    signed: &SignedPlan,
) -> Result<(), ServiceError> {
    let mut opens: BTreeMap<u64, Vec<RecoverGroup>> = BTreeMap::new();
    for plan in plans {
        let (group, ended) = (plan.group, ended(local.cluster, plan));
        let target = RecoverGroup { group, ended, ..RecoverGroup::default() };
        opens.entry(plan.seed).or_default().push(target);
    }
    run_on_nodes(local, RecoveryStep::Open, opens, signed).await
}
