//! Classifies the operations that affect resource policies, which Tidegate stores.

mod document;
mod errors;
mod lockout;
mod reply;
mod statement;

pub use document::key_policy;
pub(super) use document::visible;
pub(crate) use statement::function_statement;

use tidegate_gateway_protocol::{Error, Permission};

use super::{
    catalog::{PolicyKind, PolicyRule},
    convert::Evaluator,
    invalid,
    lookup::Stop,
    probe::Probe,
    request::Request,
    value::Value,
};

/// The effect of a request on one resource's policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyOperation {
    /// The resource's ARN, or `None` if the upstream generates it and returns it in the response.
    pub resource: Option<String>,
    /// The effect.
    pub action: PolicyAction,
}

/// The ways in which a request reads or changes a resource policy. Documents are not validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyAction {
    /// Returns the policy.
    Get,
    /// Returns the resource's attributes, which can include the policy.
    GetAttributes,
    /// Replaces the policy with this document.
    Put(String),
    /// Deletes the policy.
    Delete,
    /// Adds a statement with this ID. It is built from the request's parameters.
    AddStatement(String),
    /// Removes the statement with this ID.
    RemoveStatement(String),
    /// Creates the resource, optionally with a policy. `CreateQueue`, `CreateTopic` and
    /// `PutParameter` also succeed if the resource exists; its policy must not change then.
    CreateResource(Option<String>),
    /// Schedules the resource's deletion. It can be restored, so the policy remains in effect.
    ScheduleDeletion,
    /// Deletes the resource, including the versions and aliases of a function.
    DeleteResource,
}

impl PolicyAction {
    /// Returns whether the action can write to the registry.
    pub fn writes(&self) -> bool {
        !matches!(self, Self::Get | Self::GetAttributes | Self::ScheduleDeletion)
    }
}

impl PolicyOperation {
    /// Returns the registry record whose policy the operation can replace or edit.
    pub fn edited_record(&self) -> Option<&str> {
        if !self.action.writes() || self.action == PolicyAction::DeleteResource {
            return None;
        }
        Some(Probe::new(self.resource.as_deref()?)?.registered_arn())
    }
}

/// Returns the effects of a request on resource policies, given its `permissions`.
pub(super) fn classify(
    evaluator: &Evaluator<'_>,
    permissions: &[Permission],
) -> Result<Vec<PolicyOperation>, Stop> {
    let request = evaluator.request;
    let Some(rule) = &request.operation.policy else { return Ok(Vec::new()) };
    let Some(action) = action(request, rule)? else { return Ok(Vec::new()) };
    if rule.kind == PolicyKind::Generate {
        return Ok(vec![PolicyOperation { resource: None, action }]);
    }

    let arns: Vec<String> = if let Some(template) = &rule.resource {
        let resources = evaluator.resources(template, request.service(), 0)?;
        resources.into_iter().map(|resource| resource.arn).collect()
    } else {
        // One request can delete several resources. Any other has its own resource first.
        let count = if rule.kind == PolicyKind::Destroy { permissions.len() } else { 1 };
        permissions.iter().take(count).map(|permission| permission.resource.clone()).collect()
    };
    let operation = |arn| PolicyOperation { resource: Some(arn), action: action.clone() };
    Ok(arns.into_iter().map(operation).collect())
}

/// Returns what a request does to a policy, or `None` if it sets only other attributes.
fn action(request: &Request, rule: &PolicyRule) -> Result<Option<PolicyAction>, Error> {
    let member = rule.member.as_deref();
    let action = match rule.kind {
        PolicyKind::Get => PolicyAction::Get,
        PolicyKind::Attributes => PolicyAction::GetAttributes,
        // SNS and SQS treat the policy as an attribute, and an empty value deletes it.
        PolicyKind::Put if matches!(member, Some("Attributes" | "AttributeValue")) => {
            match argument(request, member)? {
                None => return Ok(None),
                Some("") => PolicyAction::Delete,
                Some(document) => PolicyAction::Put(document.to_owned()),
            }
        }
        PolicyKind::Put => PolicyAction::Put(required_argument(request, member)?),
        PolicyKind::Delete => PolicyAction::Delete,
        PolicyKind::Add => PolicyAction::AddStatement(required_argument(request, member)?),
        PolicyKind::Remove => PolicyAction::RemoveStatement(required_argument(request, member)?),
        PolicyKind::Create | PolicyKind::Generate => {
            let document = argument(request, member)?.filter(|document| !document.is_empty());
            PolicyAction::CreateResource(document.map(str::to_owned))
        }
        // Here the member is a flag that skips the recovery period.
        PolicyKind::Schedule => match member {
            Some(flag) if request.is_true(flag)? => PolicyAction::DeleteResource,
            _ => PolicyAction::ScheduleDeletion,
        },
        PolicyKind::Destroy => PolicyAction::DeleteResource,
    };
    Ok(Some(action))
}

/// Returns the document or statement ID in a member.
fn argument<'a>(request: &'a Request, member: Option<&str>) -> Result<Option<&'a str>, Error> {
    match member {
        None => Ok(None),
        Some("Attributes") => policy_attribute(request),
        Some(member @ "AttributeValue") => {
            let is_policy = request.text("AttributeName")? == Some("Policy");
            let value = request.text(member)?.unwrap_or_default();
            Ok(is_policy.then_some(value))
        }
        Some(member) => request.text(member),
    }
}

fn required_argument(request: &Request, member: Option<&str>) -> Result<String, Error> {
    match argument(request, member)? {
        Some(text) if !text.is_empty() => Ok(text.to_owned()),
        _ => Err(invalid(format!("The member {} is required", member.unwrap_or_default()))),
    }
}

/// Returns the entry `Policy` of the member `Attributes`.
fn policy_attribute(request: &Request) -> Result<Option<&str>, Error> {
    let mut policy = None;
    for (name, value) in request.entries("Attributes")? {
        if name != "Policy" {
            continue;
        }
        let document = value.map_or(Ok(""), Value::text)?;
        if policy.is_some() {
            return Err(invalid("The attribute Policy occurs more than once"));
        }
        policy = Some(document);
    }
    Ok(policy)
}
