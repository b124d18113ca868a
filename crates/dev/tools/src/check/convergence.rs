//! Monitors the nodes during a run, waits for them to converge, reads their final state and cleans
//! up.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidegate_client::{Client, Operation};
use tidegate_history::log::EventKind;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    iam::v1::{
        DeleteAccessKeyRequest, DeletePolicyRequest, DeleteRoleRequest, DeleteUserPolicyRequest,
        DeleteUserRequest, DetachUserPolicyRequest, ListAccessKeysRequest,
        ListAttachedUserPoliciesRequest, ListPoliciesRequest, ListRolesRequest,
        ListUserPoliciesRequest, ListUsersRequest,
    },
    propagation::v1::GetReplicationStatusRequest,
};

use super::{
    fleet::FleetNode,
    membership::is_settled,
    operations::{self, ReadOptions},
    workload::WorkloadState,
};

/// Interval between replication status polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of attempts for each final read.
const FINAL_READ_ATTEMPTS: u32 = 20;
/// The label under which final reads are counted if all of their attempts fail.
pub(super) const FINAL_READ: &str = "final read";

/// A node's position and digest by Raft group.
type GroupPositions = BTreeMap<u32, (u64, String)>;

async fn poll_status(shared: &WorkloadState, node: &FleetNode) -> Option<GroupPositions> {
    let start = shared.recorder.now();
    let status = node.client().send(&GetReplicationStatusRequest {}).await;
    shared.recorder.count_request("status", status.is_ok());
    let groups: GroupPositions = status
        .ok()?
        .groups
        .into_iter()
        .map(|g| (g.group, (g.published, hex::encode(&g.digest))))
        .collect();
    shared.recorder.record(0, node.number, start, EventKind::Status { groups: groups.clone() });
    Some(groups)
}

/// Polls every node's replication status until the run ends.
pub(crate) async fn watch(shared: Arc<WorkloadState>) {
    while !shared.is_stopped() {
        for node in &shared.fleet.nodes {
            poll_status(&shared, node).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits up to `timeout` until every node has reached the highest positions observed after the
/// faults stopped. With `must_settle`, all membership changes must also be complete.
pub(crate) async fn wait_for_convergence(
    shared: &WorkloadState,
    timeout: Duration,
    must_settle: bool,
) {
    let start = shared.recorder.now();
    let mut target: Option<BTreeMap<u32, u64>> = None;
    loop {
        let mut statuses = Vec::new();
        for node in &shared.fleet.nodes {
            if !must_settle || is_settled(&node.client()).await {
                statuses.extend(poll_status(shared, node).await);
            }
        }
        let elapsed = shared.recorder.now().saturating_sub(start);
        if statuses.len() == shared.fleet.nodes.len() {
            let mut max = BTreeMap::new();
            for (group, (position, _)) in statuses.iter().flatten() {
                let max = max.entry(*group).or_insert(*position);
                *max = (*position).max(*max);
            }
            let target = target.get_or_insert(max);
            let has_caught_up = |groups: &GroupPositions| {
                target.iter().all(|(g, p)| groups.get(g).is_some_and(|(position, _)| position >= p))
            };
            if statuses.iter().all(has_caught_up) {
                shared.recorder.set_converged(Some(elapsed));
                return;
            }
        }
        if elapsed > timeout {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn read_all(shared: Arc<WorkloadState>, node: FleetNode) {
    'registers: for register in shared.registers() {
        for _ in 0..FINAL_READ_ATTEMPTS {
            let start = shared.recorder.now();
            match operations::read(&node.client(), &register, &ReadOptions::eventual()).await {
                Ok((state, ..)) => {
                    let kind = EventKind::FinalRead { register: register.number, state };
                    shared.recorder.record(0, node.number, start, kind);
                    continue 'registers;
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(250)).await,
            }
        }
        shared.recorder.count_request(FINAL_READ, false);
    }
}

/// Reads every register on every node.
pub(crate) async fn read_final_state(shared: &Arc<WorkloadState>) {
    let nodes = shared.fleet.nodes.clone();
    let reads = nodes.into_iter().map(|node| tokio::spawn(read_all(Arc::clone(shared), node)));
    for read in reads.collect::<Vec<_>>() {
        if let Err(error) = read.await {
            tracing::error!(%error, "final read task failed");
        }
    }
}

fn strong() -> Consistency {
    Consistency { mode: Some(Mode::Strong(true)) }
}

/// Descriptions of the entities that could not be deleted.
#[derive(Default)]
struct Leftovers(Vec<String>);

impl Leftovers {
    /// Sends a request. If it fails, records the error and returns an empty response.
    async fn send<O: Operation>(&mut self, client: &Client, name: &str, message: O) -> O::Response {
        client.send(&message).await.unwrap_or_else(|error| {
            if error.kind() != ErrorReason::NoSuchEntity {
                self.0.push(format!("{name}: {error}"));
            }
            O::Response::default()
        })
    }

    async fn delete_user(&mut self, client: &Client, user: &str) {
        let message = ListUserPoliciesRequest {
            user_name: user.into(),
            consistency: Some(strong()),
            ..Default::default()
        };
        for policy_name in self.send(client, user, message).await.policy_names {
            let message = DeleteUserPolicyRequest {
                user_name: user.into(),
                policy_name,
                ..Default::default()
            };
            self.send(client, user, message).await;
        }
        let message = ListAttachedUserPoliciesRequest {
            user_name: user.into(),
            consistency: Some(strong()),
            ..Default::default()
        };
        for policy in self.send(client, user, message).await.attached_policies {
            let message = DetachUserPolicyRequest {
                user_name: user.into(),
                policy_arn: policy.policy_arn,
                ..Default::default()
            };
            self.send(client, user, message).await;
        }
        let message = ListAccessKeysRequest {
            user_name: user.into(),
            consistency: Some(strong()),
            ..Default::default()
        };
        for key in self.send(client, user, message).await.access_keys {
            let message = DeleteAccessKeyRequest {
                user_name: user.into(),
                access_key_id: key.access_key_id,
                ..Default::default()
            };
            self.send(client, user, message).await;
        }
        let message = DeleteUserRequest { user_name: user.into(), ..Default::default() };
        self.send(client, user, message).await;
    }
}

/// Deletes everything that the run created. Returns a description of each failure.
pub(crate) async fn clean_up(client: &Client, shared: &WorkloadState) -> Vec<String> {
    let mut leftovers = Leftovers::default();
    loop {
        let message = ListUsersRequest {
            path_prefix: shared.path(),
            page_size: 500,
            consistency: Some(strong()),
            ..Default::default()
        };
        let users = leftovers.send(client, "users", message).await.users;
        if users.is_empty() || !leftovers.0.is_empty() {
            break;
        }
        for user in users {
            leftovers.delete_user(client, &user.user_name).await;
        }
    }
    let message = ListRolesRequest {
        path_prefix: shared.path(),
        consistency: Some(strong()),
        ..Default::default()
    };
    for role in leftovers.send(client, "roles", message).await.roles {
        let message = DeleteRoleRequest { role_name: role.role_name.clone(), ..Default::default() };
        leftovers.send(client, &role.role_name, message).await;
    }
    let mut message = ListPoliciesRequest {
        scope: "Local".to_owned(),
        page_size: 500,
        consistency: Some(strong()),
        ..Default::default()
    };
    loop {
        let page = leftovers.send(client, "policies", message.clone()).await;
        for policy in page.policies.into_iter().filter(|p| p.path == shared.path()) {
            let message =
                DeletePolicyRequest { policy_arn: policy.arn.clone(), ..Default::default() };
            leftovers.send(client, &policy.arn, message).await;
        }
        message.page_token = page.next_page_token;
        if message.page_token.is_empty() {
            break;
        }
    }
    leftovers.0
}
