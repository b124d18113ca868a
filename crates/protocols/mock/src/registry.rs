//! Checks that a client's request asks for a change to a resource's registered policy (ADR 30).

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
    let is_written = |found: &Permission| {
        Probe::new(&found.resource).is_some_and(|probe| probe.registered_arn() == write.arn)
    };
    let mut permissions = plan.permissions;
    if permissions.iter().any(is_written) {
        permissions.retain(is_written);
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
        let resource = operation.resource.as_deref().and_then(Probe::new);
        match (&operation.action, resource) {
            (PolicyAction::CreateResource(policy), None) if is_new_key(plan, write, region)? => {
                policies.push(Some(key_policy(write.arn, policy.as_deref())));
            }
            (action, Some(found)) if action.writes() && found.registered_arn() == write.arn => {
                let next = |action| plan.parsed.next_policy(found, action, write.policy);
                policies.push(next(action)?);
                // A creation that fails takes its policy back.
                if matches!(action, PolicyAction::CreateResource(_)) {
                    policies.push(next(&PolicyAction::DeleteResource)?);
                }
            }
            _ => {}
        }
    }
    Ok(policies)
}

/// Returns whether the written resource can be the KMS key that a request creates.
fn is_new_key(plan: &Plan, write: &Write<'_>, region: &str) -> Result<bool, Error> {
    if plan.parsed.service() != "kms" || write.policy.is_some() {
        return Ok(false);
    }
    Ok(match plan.parsed.replica_region()?.zip(plan.permissions.first()) {
        Some((destination, key)) => write.arn == key.resource.replacen(region, destination, 1),
        None => {
            write.arn.starts_with(&format!("arn:{PARTITION}:kms:{region}:{}:key/", write.owner))
        }
    })
}
