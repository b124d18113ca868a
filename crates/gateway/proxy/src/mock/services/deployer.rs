//! Finds the deployments whose own calls AWS could deny.
//!
//! moto creates a stack's resources without the gateway, so the calls that `CloudFormation` would
//! make are not known. They are certain to be allowed only for an administrator.

use std::{slice, sync::Arc};

use tidegate_gateway_protocol::{Error, Permission, access_log::Effect, signature::Signature};
use tidegate_mock_protocol::{
    references::Reference,
    services::{
        StackRequest,
        inventory::{Finding, Verdict},
    },
};
use tidegate_model::AccountState;
use tidegate_policy::{
    ActionBlock, CompiledPolicy, PolicyDocument, ResourceBlock, Statement, StatementEffect,
};
use tidegate_proto::gateway::v1::ClientRequest;

use super::Call;
use crate::{
    config::PARTITION,
    mock::{StackObserver, actor},
};

const CLOUDFORMATION: &str = "cloudformation.amazonaws.com";
/// An action that only a wildcard allows.
const ANY_ACTION: &str = "any-service:AnyAction";

fn allows_everything(statement: &Statement) -> bool {
    let has_wildcard = |patterns: &[Box<str>]| patterns.iter().any(|pattern| &**pattern == "*");
    statement.conditions.is_empty()
        && matches!(&statement.actions, ActionBlock::Action(all) if has_wildcard(all))
        && matches!(&statement.resources, ResourceBlock::Resource(all) if has_wildcard(all))
}

/// Returns whether `policies` allow every request, and deny none.
fn is_unrestricted(policies: &[Arc<CompiledPolicy>]) -> bool {
    let documents: Option<Vec<_>> = policies.iter().map(|policy| policy.document()).collect();
    let documents = documents.unwrap_or_default();
    let statements: Vec<_> = documents.iter().flat_map(PolicyDocument::statements).collect();
    statements.iter().all(|statement| statement.effect == StatementEffect::Allow)
        && statements.into_iter().any(allows_everything)
}

/// Returns whether the user, role or role session `arn` has unrestricted policies of its own. They
/// are read here, because a node does not decide IAM's actions for a gateway.
fn is_administrator(account: &AccountState, arn: &str) -> bool {
    let resource = arn.splitn(6, ':').last().unwrap_or_default().to_ascii_lowercase();
    let resolved = match *resource.split('/').collect::<Vec<_>>() {
        ["user", .., name] => account.resolve_user(name),
        ["assumed-role", name, _] | ["role", .., name] => account
            .role(name)
            .and_then(|role| account.resolve_role_session(&role.value.id, "AWSCloudFormation")),
        _ => None,
    };
    let Some(resolved) = resolved else { return false };
    let mut boundary = resolved.policies.boundary.iter();
    is_unrestricted(&resolved.policies.identity)
        && boundary.all(|policy| is_unrestricted(slice::from_ref(policy)))
}

/// The principal that makes a stack's calls on AWS.
pub(super) struct Deployer {
    /// The stack's ARN, without its ID.
    stack: String,
    /// The stack's role, or `None` for the caller.
    role: Option<Reference>,
}

impl Call<'_> {
    /// Returns the deployer of a request that has not run yet, unless it leads to no calls, or
    /// the root user makes them.
    pub(super) async fn deployer(&self, request: &StackRequest) -> Option<Deployer> {
        let name = request.get("StackName")?;
        let mut role = request.get("RoleARN").map(str::to_owned);
        if role.is_none() {
            if !request.changes_resources() {
                return None;
            }
            // A stack keeps its role. This fails if the stack is new.
            let reply = self.place().cloudformation("DescribeStacks", &[("StackName", name)]).await;
            role = reply.ok().map(|reply| reply.text("RoleARN"));
        }
        let Self { region, account, .. } = self;
        let name = name.split('/').nth(1).unwrap_or(name);
        let stack = format!("arn:{PARTITION}:cloudformation:{region}:{account}:stack/{name}");
        let role = role.filter(|arn| arn.starts_with("arn:"));
        if role.is_none() && self.signer.arn == format!("arn:{PARTITION}:iam::{account}:root") {
            return None;
        }
        Some(Deployer {
            role: role.map(|arn| Reference::role(CLOUDFORMATION, &stack, &arn)),
            stack,
        })
    }

    /// Returns a finding unless `deployer` may make any call.
    pub(super) async fn examine_deployer(
        &self,
        observer: &dyn StackObserver,
        signature: &Signature,
        deployer: &Deployer,
    ) -> Option<Finding> {
        let role = deployer.role.as_ref();
        let arn = role.map_or(&self.signer.arn, |role| &role.target);
        let reason = match self.restriction(observer, signature, role, arn).await {
            Ok(None) => return None,
            Ok(Some(reason)) => reason.to_owned(),
            Err(error) => format!("could not be examined: {error}"),
        };
        let message = format!(
            "AWS may deny the stack's own calls. They were not checked, and its deployer {reason}"
        );
        Some(Finding::new(Verdict::NotChecked, "deployment", &deployer.stack, arn, message))
    }

    /// Returns what can keep the principal `arn` from making a call.
    async fn restriction(
        &self,
        observer: &dyn StackObserver,
        signature: &Signature,
        role: Option<&Reference>,
        arn: &str,
    ) -> Result<Option<&'static str>, Error> {
        if !is_administrator(&observer.account(&self.signer.account_id).await?, arn) {
            return Ok(Some("is not an administrator without a Deny"));
        }
        let mut permissions = role.map_or_default(Reference::permissions);
        permissions.push(Permission::on_unknown_resource(ANY_ACTION, ""));
        let client = ClientRequest { source_ip: self.source_ip.clone(), ..Default::default() };
        let decisions =
            actor::decide(self.gateway, &client, role, Some(signature), &permissions).await?;
        let is_allowed = decisions.iter().all(|decision| decision.record.effect == Effect::Allow);
        let reason = "is limited by a trust policy, a session policy or an SCP";
        Ok((!is_allowed).then_some(reason))
    }
}
