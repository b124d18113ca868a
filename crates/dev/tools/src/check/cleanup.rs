//! Deletes the entities that a run created.

use std::time::Duration;

use tidegate_client::{Client, Operation, Retries};
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    iam::v1::{
        DeleteAccessKeyRequest, DeletePolicyRequest, DeleteRoleRequest, DeleteUserPolicyRequest,
        DeleteUserRequest, DetachUserPolicyRequest, ListAccessKeysRequest,
        ListAttachedUserPoliciesRequest, ListPoliciesRequest, ListRolesRequest,
        ListUserPoliciesRequest, ListUsersRequest,
    },
};

use super::{fleet::ATTEMPT_TIMEOUT, workload::WorkloadState};

/// Timeout for one request, including its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

fn strong() -> Consistency {
    Consistency { mode: Some(Mode::Strong(true)) }
}

/// The entities that could not be deleted.
#[derive(Default)]
struct Leftovers {
    descriptions: Vec<String>,
    /// True once a request has timed out. The others are then skipped, as they would only wait too.
    is_unavailable: bool,
}

impl Leftovers {
    /// Sends a request. If it fails, records the error and returns an empty response.
    async fn send<O: Operation>(&mut self, client: &Client, name: &str, message: O) -> O::Response {
        if self.is_unavailable {
            return O::Response::default();
        }
        client.send(&message).await.unwrap_or_else(|error| {
            self.is_unavailable = error.retryable();
            if error.kind() != ErrorReason::NoSuchEntity {
                self.descriptions.push(format!("{name}: {error}"));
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
pub(crate) async fn clean_up(client: Client, shared: &WorkloadState) -> Vec<String> {
    let client = &client.with_retries(Retries {
        attempt_timeout: ATTEMPT_TIMEOUT,
        total_timeout: REQUEST_TIMEOUT,
        ..Retries::default()
    });
    let mut leftovers = Leftovers::default();
    loop {
        let message = ListUsersRequest {
            path_prefix: shared.path(),
            page_size: 500,
            consistency: Some(strong()),
            ..Default::default()
        };
        let users = leftovers.send(client, "users", message).await.users;
        if users.is_empty() || !leftovers.descriptions.is_empty() {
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
    if leftovers.is_unavailable {
        leftovers.descriptions.push(format!("the remaining entities under `{}`", shared.path()));
    }
    leftovers.descriptions
}
