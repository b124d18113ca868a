//! Classifies the operations that affect resource policies, which Tidegate stores.

mod document;
mod lockout;
mod reply;

pub(crate) use document::function_statement;
pub use document::key_policy;
pub(super) use document::visible;

use tidegate_gateway_protocol::{Error, Permission};

use super::{
    catalog::PolicyKind, convert::Evaluator, invalid, lookup::Stop, probe::Probe, request::Request,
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

/// Returns the document or statement ID in a member.
fn argument<'a>(request: &'a Request, member: &str) -> Result<Option<&'a str>, Error> {
    match member {
        "Attributes" => {
            let mut policy = None;
            for (name, value) in request.entries(member)? {
                if name == "Policy" && policy.replace(value.map_or(Ok(""), Value::text)?).is_some()
                {
                    return Err(invalid("The attribute Policy occurs more than once"));
                }
            }
            Ok(policy)
        }
        "AttributeValue" => {
            let is_policy = request.text("AttributeName")? == Some("Policy");
            Ok(is_policy.then_some(request.text(member)?.unwrap_or_default()))
        }
        _ => request.text(member),
    }
}

pub(super) fn classify(
    evaluator: &Evaluator<'_>,
    permissions: &[Permission],
) -> Result<Vec<PolicyOperation>, Stop> {
    let request = evaluator.request;
    let Some(rule) = &request.operation.policy else { return Ok(Vec::new()) };
    let member = rule.member.as_deref();
    let optional = || member.map_or(Ok(None), |member| argument(request, member));
    let missing = || invalid(format!("The member {} is required", member.unwrap_or_default()));
    let required = || optional()?.filter(|text| !text.is_empty()).ok_or_else(missing);
    let action = match rule.kind {
        PolicyKind::Get => PolicyAction::Get,
        PolicyKind::Attributes => PolicyAction::GetAttributes,
        PolicyKind::Put if member.is_some_and(|m| m.starts_with("Attribute")) => {
            match optional()? {
                None => return Ok(Vec::new()),
                Some("") => PolicyAction::Delete,
                Some(document) => PolicyAction::Put(document.to_owned()),
            }
        }
        PolicyKind::Put => PolicyAction::Put(required()?.to_owned()),
        PolicyKind::Delete => PolicyAction::Delete,
        PolicyKind::Add => PolicyAction::AddStatement(required()?.to_owned()),
        PolicyKind::Remove => PolicyAction::RemoveStatement(required()?.to_owned()),
        PolicyKind::Create | PolicyKind::Generate => {
            PolicyAction::CreateResource(optional()?.filter(|d| !d.is_empty()).map(str::to_owned))
        }
        PolicyKind::Schedule => match member.map_or(Ok(None), |member| request.member(member))? {
            Some(Value::Bool(true)) => PolicyAction::DeleteResource,
            _ => PolicyAction::ScheduleDeletion,
        },
        PolicyKind::Destroy => PolicyAction::DeleteResource,
    };
    let resources: Vec<Option<String>> = match (&rule.resource, rule.kind) {
        (_, PolicyKind::Generate) => vec![None],
        (Some(template), _) => {
            let resources = evaluator.resources(template, request.service(), 0)?;
            resources.into_iter().map(|resource| Some(resource.arn)).collect()
        }
        (None, kind) => {
            let count = if kind == PolicyKind::Destroy { permissions.len() } else { 1 };
            permissions.iter().take(count).map(|p| Some(p.resource.clone())).collect()
        }
    };
    let operation = |resource| PolicyOperation { resource, action: action.clone() };
    Ok(resources.into_iter().map(operation).collect())
}
