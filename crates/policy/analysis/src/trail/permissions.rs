//! Derives the permissions that a logged call needed.

use serde_json::Value;
use tidegate_policy::{
    catalog::{self, CatalogAction},
    iam_arn,
};

use super::{
    callers::Directory,
    event::Event,
    report::Reason,
    resources::{self, Resource},
};
use crate::lint::suggest::operation_action;

/// The event types that are not authorized calls.
const OTHER_TYPES: [&str; 3] = ["AwsCloudTrailInsight", "AwsConsoleSignIn", "AwsServiceEvent"];

const PARTIQL: &[&str] = &["PartiQLDelete", "PartiQLInsert", "PartiQLSelect", "PartiQLUpdate"];

/// The actions that an operation may need. If its usual action is listed, that is uncertain too.
const POSSIBLE_ACTIONS: [(&str, &str, &[&str]); 7] = [
    ("dynamodb", "BatchExecuteStatement", PARTIQL),
    ("dynamodb", "ExecuteStatement", PARTIQL),
    ("dynamodb", "ExecuteTransaction", PARTIQL),
    (
        "dynamodb",
        "TransactWriteItems",
        &["ConditionCheckItem", "DeleteItem", "PutItem", "UpdateItem"],
    ),
    ("kms", "ReEncrypt", &["ReEncryptFrom", "ReEncryptTo"]),
    ("s3", "CopyObject", &["GetObject"]),
    ("s3", "UploadPartCopy", &["GetObject"]),
];

/// Actions by prefix, each with a parameter that needs another action on the same resource.
const PARAMETER_ACTIONS: [(&str, &str, &str); 8] = [
    ("iam:CreateRole", "tags", "iam:TagRole"),
    ("iam:CreateUser", "tags", "iam:TagUser"),
    ("lambda:CreateFunction", "tags", "lambda:TagResource"),
    ("s3:PutObject", "x-amz-acl", "s3:PutObjectAcl"),
    ("s3:PutObject", "x-amz-tagging", "s3:PutObjectTagging"),
    ("sts:AssumeRole", "principalTags", "sts:TagSession"),
    ("sts:AssumeRole", "sourceIdentity", "sts:SetSourceIdentity"),
    ("sts:AssumeRole", "tags", "sts:TagSession"),
];

/// An action on a resource.
pub(super) struct Permission {
    pub(super) action: String,
    pub(super) resource: Resource,
    /// False if the event does not show whether the call needed it.
    pub(super) is_certain: bool,
}

/// Checks that an event is a call that succeeded because policies allowed it.
pub(super) fn check_authorized(event: Event<'_>) -> Result<(), Reason> {
    match event.operation() {
        _ if event.text(&["errorCode"]).is_some() => Err(Reason::Failed),
        _ if event.text(&["eventType"]).is_some_and(|kind| OTHER_TYPES.contains(&kind)) => {
            Err(Reason::NoPermissionNeeded)
        }
        Some(("sts", "GetCallerIdentity" | "GetSessionToken")) => Err(Reason::NoPermissionNeeded),
        Some(_) => Ok(()),
        None => Err(Reason::InvalidEvent),
    }
}

/// Returns the permissions that a call needed or may have needed.
pub(super) fn required(event: Event<'_>, known: &Directory<'_>) -> Result<Vec<Permission>, Reason> {
    let (service, name) = event.operation().ok_or(Reason::InvalidEvent)?;
    // Such an event is a question about another principal, whose request it does not describe.
    if service == "tidegate" && event.text(&["eventCategory"]) == Some("Data") {
        return Err(Reason::UnknownPrincipal);
    }
    let decisions = event.items(&["additionalEventData", "decisions"]);
    let mut all: Vec<_> = decisions.filter_map(recorded).collect();
    if !all.is_empty() {
        return Ok(all);
    }
    let main = action(event, service, name).ok_or(Reason::UnknownAction)?;
    let possible = POSSIBLE_ACTIONS.iter().find(|row| (row.0, row.1) == (service, name));
    let (possible, action) = (possible.map_or(&[][..], |row| row.2), main.to_string());
    let mut add = |action: &str, resource, is_certain| {
        all.push(Permission { action: action.to_owned(), resource, is_certain });
    };
    for (resource, is_certain) in resources::derive(event, main, known) {
        for (prefix, parameter, other) in PARAMETER_ACTIONS {
            if action.starts_with(prefix) && event.has_parameter(parameter) {
                add(other, resource.clone(), is_certain);
            }
        }
        add(&action, resource, is_certain && !possible.contains(&main.name));
    }
    for name in possible {
        add(&format!("{service}:{name}"), Resource::pattern("*"), false);
    }
    let mut dependent = main.dependent_actions.to_vec();
    for (_, role) in event.parameters() {
        if !matches!(service, "iam" | "sts") && iam_arn::has_type(role, "role") {
            const PASS: &str = "iam:PassRole";
            add(PASS, Resource::exact(role), main.dependent_actions.contains(&PASS));
            dependent.retain(|action| *action != PASS);
        }
    }
    for action in dependent {
        add(action, Resource::pattern("*"), false);
    }
    Ok(all)
}

/// Converts a decision that Tidegate has recorded.
fn recorded(decision: Event<'_>) -> Option<Permission> {
    let is_allowed = matches!(decision.text(&["effect"]), Some("Allow" | "allow"));
    let resource = decision.text(&["resource"]);
    Some(Permission {
        action: decision.text(&["action"])?.to_owned(),
        resource: resource.map_or_else(|| Resource::pattern("*"), Resource::exact),
        is_certain: decision.0.get("needed").and_then(Value::as_bool).unwrap_or(is_allowed),
    })
}

fn action(event: Event<'_>, prefix: &str, name: &str) -> Option<&'static CatalogAction<'static>> {
    let service = catalog::service(prefix)?;
    let find =
        |name| service.action(name).or_else(|| service.action(operation_action(prefix, name)?));
    let found = find(name).or_else(|| match (prefix, name) {
        ("s3", "DeleteAccountPublicAccessBlock") => find("PutAccountPublicAccessBlock"),
        ("s3", "DeleteBucketPublicAccessBlock") => find("PutBucketPublicAccessBlock"),
        // Some services append the API version, as in `GetFunction20150331v2`.
        _ => find(name.split_once("20")?.0),
    })?;
    let version = event.parameter("versionId").filter(|_| prefix == "s3");
    version
        .and_then(|_| service.action(&found.name.replace("Object", "ObjectVersion")))
        .or(Some(found))
}
