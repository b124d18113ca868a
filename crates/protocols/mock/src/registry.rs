//! Checks that a client's request asks for a change to a resource's registered policy (ADR 30).
//!
//! The *registry* is the cluster's store of resource policies. When a gateway writes to it, a node
//! parses the client's signed request again, and accepts only a change that the request asks for.

use bytes::Bytes;
use http::request::Parts;
use tidegate_gateway_protocol::{
    Error, Permission, Scope,
    registry::{Change, PARTITION, ServiceRequest, Write},
};

use crate::services::{Plan, PolicyAction, Probe, Request, Services, Step, key_policy};

impl ServiceRequest for Request {
    fn parse(service: &str, head: &Parts, body: &Bytes) -> Result<Self, Error> {
        Services::default().parse(service, head, body)
    }

    fn name(&self) -> &'static str {
        self.operation()
    }

    fn justify(
        self,
        write: &Write<'_>,
        scope: Scope<'_>,
    ) -> Result<Option<Vec<Permission>>, Error> {
        let mut step = self.resolve(scope)?;
        loop {
            step = match step {
                Step::Lookup(lookup) => lookup.assume_secret(write.arn)?,
                Step::Failed(_) => return Ok(None),
                Step::Ready(plan) => return justify_plan(*plan, write, scope.region),
            };
        }
    }
}

/// Returns the permissions that the client needs for `write`, or `None` if its request does not ask
/// for that change.
fn justify_plan(
    plan: Plan,
    write: &Write<'_>,
    region: &str,
) -> Result<Option<Vec<Permission>>, Error> {
    let is_asked_for = |policy: &Option<String>| match write.change {
        Change::Claim => policy.is_some(),
        Change::Policy(new) => new == policy.as_deref(),
        Change::Release => policy.is_none(),
        _ => false,
    };
    if !possible_policies(&plan, write, region)?.iter().any(is_asked_for) {
        return Ok(None);
    }
    // A request's other resources may have lost their policies already.
    let is_for_written_resource = |permission: &Permission| {
        Probe::new(&permission.resource).is_some_and(|probe| probe.registered_arn() == write.arn)
    };
    let mut permissions = plan.permissions;
    if permissions.iter().any(is_for_written_resource) {
        permissions.retain(is_for_written_resource);
    }
    Ok(Some(permissions))
}

/// Returns the policies that a request can leave on the written resource.
fn possible_policies(
    plan: &Plan,
    write: &Write<'_>,
    region: &str,
) -> Result<Vec<Option<String>>, Error> {
    let mut policies = Vec::new();
    for operation in &plan.policy_operations {
        let action = &operation.action;
        let Some(resource) = operation.resource.as_deref().and_then(Probe::new) else {
            // The upstream chooses the ARN of a new key, so the request does not have it.
            if let PolicyAction::CreateResource(policy) = action
                && is_new_key(plan, write, region)?
            {
                policies.push(Some(key_policy(write.arn, policy.as_deref())));
            }
            continue;
        };
        if !action.writes() || resource.registered_arn() != write.arn {
            continue;
        }

        policies.push(plan.parsed.next_policy(resource, action, write.policy)?);
        // A creation that fails takes its policy back.
        if matches!(action, PolicyAction::CreateResource(_)) {
            let undo = &PolicyAction::DeleteResource;
            policies.push(plan.parsed.next_policy(resource, undo, write.policy)?);
        }
    }
    Ok(policies)
}

/// Returns whether the written resource can be the KMS key that a request creates.
fn is_new_key(plan: &Plan, write: &Write<'_>, region: &str) -> Result<bool, Error> {
    if plan.parsed.service() != "kms" || write.policy.is_some() {
        return Ok(false);
    }
    // A replica has the ARN of its primary key, except for the region.
    if let Some(destination) = plan.parsed.replica_region()?
        && let Some(primary) = plan.permissions.first()
    {
        return Ok(write.arn == primary.resource.replacen(region, destination, 1));
    }
    Ok(write.arn.starts_with(&format!("arn:{PARTITION}:kms:{region}:{}:key/", write.owner)))
}
