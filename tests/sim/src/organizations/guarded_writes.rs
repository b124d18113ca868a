//! A member races the creation of roles that an SCP protects by their path. Until a node has such
//! a role, it checks the SCP against an ARN without the path.

use std::time::Duration;

use futures::future::try_join_all;
use serde_json::json;
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{CreateRoleRequest, GetRoleRequest, UpdateAssumeRolePolicyRequest},
};
use tokio::time::sleep;

use super::{Member, PAUSE, REQUEST_TIMEOUT, Test};
use crate::{BoxError, hostile::retry, network::client, plan::NODES};

/// The action that the SCP denies.
pub(super) const ACTION: &str = "iam:UpdateAssumeRolePolicy";
/// The resources that it is denied on.
pub(super) const ROLES: &str = "arn:aws:iam::*:role/org/*";
/// The statement ID in the member's trust policy.
const FORBIDDEN: &str = "Forbidden";

fn trust_policy(sid: &str, account: &str) -> String {
    let statement = json!({
        "Sid": sid, "Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account},
    });
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

impl Test {
    /// Fails if a denied write takes effect, whatever its response was.
    pub(super) async fn race_guarded_writes(&self, member: &Member) -> Result<(), BoxError> {
        let at = |node| {
            let client = client(node, REQUEST_TIMEOUT)?;
            Ok::<_, BoxError>(client.with_credentials(member.credentials.clone()))
        };
        let mut roles = Vec::new();
        while self.are_faults_enabled.get() {
            let role_name = format!("role-{}", roles.len());
            let create = CreateRoleRequest {
                role_name: role_name.clone(),
                path: "/org/".to_owned(),
                assume_role_policy_document: trust_policy("Original", &member.id),
                request_id: role_name.clone(),
                ..Default::default()
            };
            let update = UpdateAssumeRolePolicyRequest {
                role_name: role_name.clone(),
                policy_document: trust_policy(FORBIDDEN, &member.id),
                ..Default::default()
            };
            let attack = async |node| {
                sleep(Duration::from_millis(self.below(10))).await;
                drop(at(node)?.send(&update).await);
                Ok::<_, BoxError>(())
            };
            futures::try_join!(
                retry(async || Ok(at(self.any_node())?.send(&create).await?)),
                try_join_all(NODES.map(|(node, _)| attack(node))),
            )?;
            roles.push(role_name);
            sleep(PAUSE).await;
        }
        for role_name in roles {
            let consistency = Some(Consistency { mode: Some(Mode::Strong(true)) });
            let get = GetRoleRequest { role_name, consistency };
            let response = retry(async || Ok(at(self.any_node())?.send(&get).await?)).await?;
            let role = response.role.ok_or("the response has no role")?;
            if role.assume_role_policy_document.contains(FORBIDDEN) {
                return Err(format!("a write that an SCP denies has changed {}", role.arn).into());
            }
            self.counts.borrow_mut().add("roles that an SCP protected in a race", 1);
        }
        Ok(())
    }
}
