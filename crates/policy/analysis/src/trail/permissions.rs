//! Derives the permissions that a logged call needed.
//!
//! Tidegate's own events list them. For AWS's events, they follow from the operation, its
//! parameters and the catalog. A permission is *uncertain* if only some calls of the operation need
//! it, and the event does not show whether this one did.

use serde_json::Value;
use tidegate_policy::{
    catalog::{self, CatalogAction, Service},
    iam_arn,
};

use super::{
    callers::PrincipalIndex,
    event::{Event, Operation},
    report::Reason,
    resources::{self, Resource, UsedResource},
};
use crate::lint::suggest::operation_action;

const PASS_ROLE: &str = "iam:PassRole";

/// The event types that are not authorized calls.
const OTHER_TYPES: [&str; 3] = ["AwsCloudTrailInsight", "AwsConsoleSignIn", "AwsServiceEvent"];

/// A request parameter that needs another action on the same resource.
struct ParameterAction {
    /// The start of the names of the actions that take the parameter.
    prefix: &'static str,
    parameter: &'static str,
    needs: &'static str,
}

const PARAMETER_ACTIONS: &[ParameterAction] = &[
    ParameterAction { prefix: "iam:CreateRole", parameter: "tags", needs: "iam:TagRole" },
    ParameterAction { prefix: "iam:CreateUser", parameter: "tags", needs: "iam:TagUser" },
    ParameterAction {
        prefix: "lambda:CreateFunction",
        parameter: "tags",
        needs: "lambda:TagResource",
    },
    ParameterAction { prefix: "s3:PutObject", parameter: "x-amz-acl", needs: "s3:PutObjectAcl" },
    ParameterAction {
        prefix: "s3:PutObject",
        parameter: "x-amz-tagging",
        needs: "s3:PutObjectTagging",
    },
    ParameterAction {
        prefix: "sts:AssumeRole",
        parameter: "principalTags",
        needs: "sts:TagSession",
    },
    ParameterAction {
        prefix: "sts:AssumeRole",
        parameter: "sourceIdentity",
        needs: "sts:SetSourceIdentity",
    },
    ParameterAction { prefix: "sts:AssumeRole", parameter: "tags", needs: "sts:TagSession" },
];

/// An action on a resource.
pub(super) struct Permission {
    pub(super) action: String,
    pub(super) resource: Resource,
    /// False if the event does not show whether the call needed it.
    pub(super) is_certain: bool,
}

impl Permission {
    /// Creates a permission that the call may have needed, on an unknown resource.
    fn possible(action: String) -> Self {
        Self { action, resource: Resource::any(), is_certain: false }
    }
}

/// Checks that an event is a call that succeeded because policies allowed it.
pub(super) fn check_authorized(event: Event<'_>) -> Result<(), Reason> {
    if event.text(&["errorCode"]).is_some() {
        return Err(Reason::Failed);
    }
    if event.text(&["eventType"]).is_some_and(|kind| OTHER_TYPES.contains(&kind)) {
        return Err(Reason::NoPermissionNeeded);
    }
    let Operation { service, name } = event.operation().ok_or(Reason::InvalidEvent)?;
    if service == "sts" && matches!(name, "GetCallerIdentity" | "GetSessionToken") {
        return Err(Reason::NoPermissionNeeded);
    }
    Ok(())
}

/// Returns the permissions that a call needed or may have needed.
pub(super) fn required(
    event: Event<'_>,
    principals: &PrincipalIndex<'_>,
) -> Result<Vec<Permission>, Reason> {
    let operation = event.operation().ok_or(Reason::InvalidEvent)?;
    // Such an event is a question about another principal, whose request it does not describe.
    if operation.service == "tidegate" && event.text(&["eventCategory"]) == Some("Data") {
        return Err(Reason::UnknownPrincipal);
    }

    let decisions = event.items(&["additionalEventData", "decisions"]);
    let recorded: Vec<_> = decisions.filter_map(recorded_permission).collect();
    if !recorded.is_empty() {
        return Ok(recorded);
    }

    let action = main_action(event, operation).ok_or(Reason::UnknownAction)?;
    let possible = possible_actions(operation);
    let mut permissions = Vec::new();
    for UsedResource { resource, is_certain } in resources::derive(event, action, principals) {
        let name = action.to_string();
        for needed in parameter_actions(event, &name) {
            let resource = resource.clone();
            permissions.push(Permission { action: needed.to_owned(), resource, is_certain });
        }
        let is_certain = is_certain && !possible.contains(&action.name);
        permissions.push(Permission { action: name, resource, is_certain });
    }
    for name in possible {
        permissions.push(Permission::possible(format!("{}:{name}", operation.service)));
    }
    permissions.extend(dependent_permissions(event, operation, action));
    Ok(permissions)
}

/// Converts a decision that Tidegate has recorded.
fn recorded_permission(decision: Event<'_>) -> Option<Permission> {
    let is_allowed = matches!(decision.text(&["effect"]), Some("Allow" | "allow"));
    Some(Permission {
        action: decision.text(&["action"])?.to_owned(),
        resource: decision.text(&["resource"]).map_or_else(Resource::any, Resource::exact),
        is_certain: decision.0.get("needed").and_then(Value::as_bool).unwrap_or(is_allowed),
    })
}

/// Returns the action that the operation usually needs.
fn main_action(
    event: Event<'_>,
    operation: Operation<'_>,
) -> Option<&'static CatalogAction<'static>> {
    let service = catalog::service(operation.service)?;
    let action = match find_action(service, operation) {
        Some(action) => action,
        None => find_action(service, Operation { name: other_name(operation)?, ..operation })?,
    };

    // S3 has a separate action for most operations on a specific version of an object.
    if operation.service == "s3"
        && event.parameter("versionId").is_some()
        && let Some(versioned) = service.action(&action.name.replace("Object", "ObjectVersion"))
    {
        return Some(versioned);
    }
    Some(action)
}

fn find_action(
    service: &'static Service<'static>,
    operation: Operation<'_>,
) -> Option<&'static CatalogAction<'static>> {
    service
        .action(operation.name)
        .or_else(|| service.action(operation_action(operation.service, operation.name)?))
}

/// Returns another name to look up, for an event whose name is neither an action nor an operation.
fn other_name(operation: Operation<'_>) -> Option<&str> {
    match (operation.service, operation.name) {
        ("s3", "DeleteAccountPublicAccessBlock") => Some("PutAccountPublicAccessBlock"),
        ("s3", "DeleteBucketPublicAccessBlock") => Some("PutBucketPublicAccessBlock"),
        // Some services append the API version, as in `GetFunction20150331v2`.
        (_, name) => name.split_once("20").map(|(unversioned, _)| unversioned),
    }
}

/// Returns the names of the actions that an operation may need. If its main action is among them,
/// that is uncertain too.
fn possible_actions(operation: Operation<'_>) -> &'static [&'static str] {
    match (operation.service, operation.name) {
        ("dynamodb", "BatchExecuteStatement" | "ExecuteStatement" | "ExecuteTransaction") => {
            &["PartiQLDelete", "PartiQLInsert", "PartiQLSelect", "PartiQLUpdate"]
        }
        ("dynamodb", "TransactWriteItems") => {
            &["ConditionCheckItem", "DeleteItem", "PutItem", "UpdateItem"]
        }
        ("kms", "ReEncrypt") => &["ReEncryptFrom", "ReEncryptTo"],
        ("s3", "CopyObject" | "UploadPartCopy") => &["GetObject"],
        _ => &[],
    }
}

/// Iterates over the further actions that the parameters of a call of `action` need.
fn parameter_actions(event: Event<'_>, action: &str) -> impl Iterator<Item = &'static str> {
    PARAMETER_ACTIONS
        .iter()
        .filter(move |row| action.starts_with(row.prefix) && event.has_parameter(row.parameter))
        .map(|row| row.needs)
}

/// Returns `iam:PassRole` on each role among the parameters, and the other actions that the catalog
/// lists as dependent.
fn dependent_permissions(
    event: Event<'_>,
    operation: Operation<'_>,
    action: &CatalogAction<'_>,
) -> Vec<Permission> {
    let mut permissions = Vec::new();
    // For IAM and STS, a role is the call's own resource.
    if !matches!(operation.service, "iam" | "sts") {
        for (_, value) in event.parameters() {
            if iam_arn::has_type(value, "role") {
                permissions.push(Permission {
                    action: PASS_ROLE.to_owned(),
                    resource: Resource::exact(value),
                    is_certain: action.dependent_actions.contains(&PASS_ROLE),
                });
            }
        }
    }

    let names_role = !permissions.is_empty();
    for &dependent in &action.dependent_actions {
        if dependent != PASS_ROLE || !names_role {
            permissions.push(Permission::possible(dependent.to_owned()));
        }
    }
    permissions
}
