//! The operations of IAM Access Analyzer that take policy documents.

use serde_json::{Value, json};
use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::Fields;
use tidegate_policy::{PolicyKind, catalog::Catalog};
use tidegate_policy_analysis::{
    NameValidator,
    checks::{self, CheckError, CheckResult, PolicyType, Reason},
    validation::{self, Issue, Location, Locator, PathElement, Position, Target},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
};

/// Maximum characters in a policy document, as in AWS.
const DOCUMENT_CHARS_MAX: usize = 32_767;
/// Maximum findings per page. It is also the default, because AWS's validators read only one page.
const FINDINGS_MAX: u32 = 1_000;

pub(crate) async fn validate_policy(cx: &Context, input: &Fields) -> Result<Value, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let text = &document(input, "policyDocument")?;
    let size = input.integer("maxResults").map_or(Some(FINDINGS_MAX), |n| u32::try_from(n).ok());
    let size = size.filter(|size| *size > 0).map(|size| size.min(FINDINGS_MAX));
    let size = size.ok_or_else(|| validation_error("maxResults must be at least 1."))?;
    let catalog = Catalog::new(account.service_definitions());
    let issues = validation::validate(text, target(input)?, &catalog)
        .map_err(|error| validation_error(format!("The policy cannot be validated: {error}.")))?;
    let keyed = issues.iter().enumerate().map(|(index, issue)| (format!("{index:08}"), issue));
    let (page, token) = cx
        .page(size, input.text("nextToken").unwrap_or_default(), keyed)
        .map_err(|_| validation_error("The value of nextToken is not valid."))?;
    let locator = Locator::new(text);
    let findings: Value = page.into_iter().map(|issue| finding(issue, &locator)).collect();
    Ok(object([("findings", Some(findings)), ("nextToken", non_empty(&token))]))
}

pub(crate) async fn no_new_access(cx: &Context, input: &Fields) -> Result<Value, ApiError> {
    cx.read(ResourceRef::Account).await?;
    let existing = &document(input, "existingPolicyDocument")?;
    let new = &document(input, "newPolicyDocument")?;
    let wording = Wording {
        pass: "The modified permissions grant less or equal access compared to your existing \
               policy.",
        fail: "The modified permissions grant new access compared to your existing policy.",
        reason: "New access in the statement",
    };
    respond(
        checks::no_new_access(existing, new, policy_type(input), &|| !cx.is_cancelled()),
        &wording,
    )
}

pub(crate) async fn access_not_granted(cx: &Context, input: &Fields) -> Result<Value, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let text = &document(input, "policyDocument")?;
    let listed = |name| input.structures("access").flat_map(|access| access.texts(name)).collect();
    let (actions, resources): (Vec<_>, Vec<_>) = (listed("actions"), listed("resources"));
    let (access, subject) = match (actions.is_empty(), resources.is_empty()) {
        (true, true) => return Err(validation_error("Specify at least one action or resource.")),
        (false, true) => ("perform one or more of the listed actions", "actions"),
        (true, false) => ("one or more of the listed resources", "resources"),
        (false, false) => (
            "one or more listed resources to perform one or more listed actions",
            "actions and/or resources",
        ),
    };
    let wording = Wording {
        pass: &format!("The policy document does not grant access to {access}."),
        fail: &format!("The policy document grants access to {access}."),
        reason: &format!("One or more of the listed {subject} in the statement"),
    };
    let catalog = Catalog::new(account.service_definitions());
    let result = checks::access_not_granted(
        text,
        policy_type(input),
        &actions,
        &resources,
        NameValidator::new(&catalog, cx.config().allow_unknown_actions),
        &|| !cx.is_cancelled(),
    );
    respond(result, &wording)
}

pub(crate) async fn no_public_access(cx: &Context, input: &Fields) -> Result<Value, ApiError> {
    cx.read(ResourceRef::Account).await?;
    let text = &document(input, "policyDocument")?;
    let wording = Wording {
        pass: "The resource policy does not grant public access for the given resource type.",
        fail: "The resource policy grants public access for the given resource type.",
        reason: "Public access granted in the following statement",
    };
    respond(
        checks::no_public_access(text, &input.required_text("resourceType"), &|| {
            !cx.is_cancelled()
        }),
        &wording,
    )
}

fn validation_error(message: impl Into<String>) -> ApiError {
    invalid("ValidationException", message).into()
}

fn document(input: &Fields, name: &str) -> Result<String, ApiError> {
    let text = input.required_text(name);
    if text.chars().count() > DOCUMENT_CHARS_MAX {
        return Err(validation_error(format!("{name} exceeds {DOCUMENT_CHARS_MAX} characters.")));
    }
    Ok(text)
}

fn policy_type(input: &Fields) -> PolicyType {
    match input.text("policyType") {
        Some("RESOURCE_POLICY") => PolicyType::Resource,
        _ => PolicyType::Identity,
    }
}

/// Returns what the policy is for. Both members have been validated against the service model.
fn target(input: &Fields) -> Result<Target, ApiError> {
    Ok(match (input.text("policyType"), input.text("validatePolicyResourceType")) {
        (Some("RESOURCE_POLICY"), resource_type) => match resource_type {
            Some("AWS::IAM::AssumeRolePolicyDocument") => Target::Kind(PolicyKind::Trust),
            Some("AWS::DynamoDB::Table") => Target::ResourceOf("dynamodb"),
            Some("AWS::S3ObjectLambda::AccessPoint") => Target::ResourceOf("s3-object-lambda"),
            Some(name) if name.starts_with("AWS::S3::") => Target::ResourceOf("s3"),
            _ => Target::AnyResource,
        },
        (_, Some(_)) => {
            let message = "validatePolicyResourceType requires the policyType RESOURCE_POLICY.";
            return Err(validation_error(message));
        }
        (Some("SERVICE_CONTROL_POLICY"), None) => Target::Kind(PolicyKind::ServiceControl),
        (Some("RESOURCE_CONTROL_POLICY"), None) => Target::Kind(PolicyKind::ResourceControl),
        (_, None) => Target::Kind(PolicyKind::Identity),
    })
}

fn finding(issue: &Issue, locator: &Locator<'_>) -> Value {
    let position =
        |at: Position| json!({"line": at.line, "column": at.column, "offset": at.offset});
    let element = |element: &PathElement| match element {
        PathElement::Index(index) => json!({ "index": index }),
        PathElement::Key(key) => json!({ "key": key }),
        PathElement::Value(key) => json!({ "value": key }),
    };
    let location = |Location { path, start, end }| {
        json!({
            "path": path.iter().map(element).collect::<Value>(),
            "span": { "start": position(start), "end": position(end) },
        })
    };
    let locations: Value = issue.spans.iter().map(|span| location(locator.locate(*span))).collect();
    json!({
        "findingDetails": issue.details,
        "findingType": issue.level.as_str(),
        "issueCode": issue.code,
        "learnMoreLink": issue.learn_more_link(),
        "locations": locations,
    })
}

/// AWS's messages for one check.
struct Wording<'a> {
    pass: &'a str,
    fail: &'a str,
    /// The beginning of each reason's description.
    reason: &'a str,
}

/// Converts the result of a check. Without a proof or a counterexample, the request fails.
fn respond(
    result: Result<CheckResult, CheckError>,
    wording: &Wording<'_>,
) -> Result<Value, ApiError> {
    let reason = |Reason { statement_index, statement_id }: Reason| {
        let sid = statement_id.unwrap_or_default();
        let name = if sid.is_empty() {
            format!("index: {statement_index}")
        } else {
            format!("sid: {sid}")
        };
        object([
            ("description", Some(format!("{} with {name}.", wording.reason).into())),
            ("statementIndex", Some(statement_index.into())),
            ("statementId", non_empty(&sid)),
        ])
    };
    let (exception, message) = match result {
        Ok(CheckResult::Pass) => return Ok(json!({ "result": "PASS", "message": wording.pass })),
        Ok(CheckResult::Fail(reasons)) => {
            let reasons: Value = reasons.into_iter().map(reason).collect();
            return Ok(json!({ "result": "FAIL", "message": wording.fail, "reasons": reasons }));
        }
        Ok(CheckResult::Unknown(cause)) => (
            "UnprocessableEntityException",
            format!("The check could be neither proved nor refuted: {cause}"),
        ),
        Err(CheckError::NoAllowStatement) => (
            "InvalidParameterException",
            "You must include at least one allow statement for analysis.".to_owned(),
        ),
        Err(error @ CheckError::InvalidPolicy(_)) => {
            ("InvalidParameterException", error.to_string())
        }
        Err(error @ CheckError::InvalidParameter(_)) => ("ValidationException", error.to_string()),
    };
    Err(invalid(exception, format!("{message:.512}")).into())
}

/// Builds a JSON object without its absent members.
fn object<const N: usize>(members: [(&str, Option<Value>); N]) -> Value {
    members.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn non_empty(text: &str) -> Option<Value> {
    (!text.is_empty()).then(|| text.into())
}
