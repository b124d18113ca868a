//! Computes the policy that a request leaves in the registry.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value as Json, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, registry::PARTITION};

use super::PolicyAction;
use crate::services::{
    Probe, Request, accounts::is_account_id, invalid, names, quote, value::Value,
};

/// The parameters of Lambda's `AddPermission` that become conditions, with operator and key.
const FUNCTION_CONDITIONS: [(&str, &str, &str); 6] = [
    ("EventSourceToken", "StringEquals", "lambda:EventSourceToken"),
    ("FunctionUrlAuthType", "StringEquals", "lambda:FunctionUrlAuthType"),
    ("InvokedViaFunctionUrl", "Bool", "lambda:InvokedViaFunctionUrl"),
    ("PrincipalOrgID", "StringEquals", "aws:PrincipalOrgID"),
    ("SourceAccount", "StringEquals", "AWS:SourceAccount"),
    ("SourceArn", "ArnLike", "AWS:SourceArn"),
];

/// The start of the registry's message for a principal that is malformed or does not exist.
const PRINCIPAL: &str = "Invalid principal in policy";

/// AWS's messages, by service and by the start of the registry's message. The first match applies.
const ERROR_SUMMARIES: [(&str, &str, &str); 9] = [
    (
        "dynamodb",
        PRINCIPAL,
        "One or more parameter values were invalid: Invalid principal in policy document",
    ),
    ("dynamodb", "", "One or more parameter values were invalid: Invalid policy document:"),
    ("kms", PRINCIPAL, "Policy contains a statement with one or more invalid principals."),
    (
        "lambda",
        PRINCIPAL,
        "The provided principal was invalid. Please check the principal and try again.",
    ),
    ("secretsmanager", PRINCIPAL, "This resource policy contains an unsupported principal."),
    ("sns", PRINCIPAL, "Invalid parameter: Policy Error: PrincipalNotFound"),
    (
        "sns",
        "Policy has invalid action",
        "Invalid parameter: Policy statement action out of service scope!",
    ),
    ("sns", "", "Invalid parameter: Policy Error:"),
    ("sqs", "", "Invalid value for the parameter Policy."),
];

fn root(account: &str) -> String {
    format!("arn:{PARTITION}:iam::{account}:root")
}

/// Returns a revision ID, which changes whenever the text does. A policy that is read back has the
/// same one as when it was written, although its account IDs have become ARNs.
pub(super) fn revision(text: &str) -> String {
    let text = tidegate_policy::expand_account_principals(text, "aws");
    hex::encode(digest(&SHA256, text.as_bytes())).chars().take(32).collect()
}

/// Returns the policy that AWS gives a new key or topic. That of a topic grants nothing.
fn default_policy(arn: &str) -> Option<String> {
    let ArnRef { service, account, .. } = ArnRef::parse(arn)?;
    let policy = match service {
        "kms" => json!({"Version": "2012-10-17", "Id": "key-default-1", "Statement": [{
            "Sid": "Enable IAM User Permissions",
            "Effect": "Allow",
            "Principal": {"AWS": root(account)},
            "Action": "kms:*",
            "Resource": "*",
        }]}),
        "sns" => json!({"Version": "2008-10-17", "Id": "__default_policy_ID", "Statement": [{
            "Sid": "__default_statement_ID",
            "Effect": "Allow",
            "Principal": {"AWS": "*"},
            "Action": [
                "SNS:GetTopicAttributes", "SNS:SetTopicAttributes", "SNS:AddPermission",
                "SNS:RemovePermission", "SNS:DeleteTopic", "SNS:Subscribe",
                "SNS:ListSubscriptionsByTopic", "SNS:Publish",
            ],
            "Resource": arn,
            "Condition": {"StringEquals": {"AWS:SourceOwner": account}},
        }]}),
        _ => return None,
    };
    Some(policy.to_string())
}

/// Applies `change` to a policy's statements. Returns `None` if none are left.
fn edit(
    policy: Option<&str>,
    change: impl FnOnce(&mut Vec<Json>) -> Result<(), Error>,
) -> Result<Option<String>, Error> {
    let policy = policy.unwrap_or(r#"{"Version": "2012-10-17", "Id": "default"}"#);
    let mut policy: serde_json::Map<String, Json> =
        serde_json::from_str(policy).map_err(|_| invalid("The stored policy cannot be edited"))?;
    let mut statements = match policy.remove("Statement") {
        Some(Json::Array(statements)) => statements,
        statement => Vec::from_iter(statement),
    };
    change(&mut statements)?;
    let is_empty = statements.is_empty();
    policy.insert("Statement".to_owned(), statements.into());
    Ok((!is_empty).then(|| Json::Object(policy).to_string()))
}

fn has(statement: &Json, name: &str, value: &str) -> bool {
    statement.get(name).and_then(Json::as_str) == Some(value)
}

/// Returns the policy that clients see, given the one in the registry. Each version and alias of a
/// function has the statements that name it.
pub(in crate::services) fn visible(
    arn: &str,
    stored: Option<&str>,
) -> Result<Option<String>, Error> {
    match names::parse_arn(arn)?.service {
        "lambda" => edit(stored, |statements| {
            statements.retain(|statement| has(statement, "Resource", arn));
            Ok(())
        }),
        "sns" => Ok(stored.map(str::to_owned).or_else(|| default_policy(arn))),
        _ => Ok(stored.map(str::to_owned)),
    }
}

/// Returns the policy of a key that was created with or without one.
pub fn key_policy(arn: &str, requested: Option<&str>) -> String {
    requested.map(str::to_owned).or_else(|| default_policy(arn)).unwrap_or_default()
}

impl Request {
    /// Returns the document that replaces `stored` in the registry, or `None` for no policy. The
    /// document is not validated.
    pub fn next_policy(
        &self,
        resource: Probe<'_>,
        action: &PolicyAction,
        stored: Option<&str>,
    ) -> Result<Option<String>, Error> {
        let arn = resource.arn();
        let current = visible(arn, stored)?;
        let is_function = self.service() == "lambda";
        let base = if is_function { stored } else { current.as_deref() };
        let is_named =
            |s: &Json, id: &str| has(s, "Sid", id) && (!is_function || has(s, "Resource", arn));
        if !matches!(action, PolicyAction::CreateResource(_) | PolicyAction::DeleteResource) {
            self.check_revision(arn, current.as_deref())?;
        }
        match action {
            PolicyAction::CreateResource(_) | PolicyAction::DeleteResource
                if arn != resource.registered_arn() =>
            {
                edit(stored, |statements| {
                    statements.retain(|statement| !has(statement, "Resource", arn));
                    Ok(())
                })
            }
            PolicyAction::CreateResource(policy) => Ok(policy.clone()),
            PolicyAction::Put(policy) => Ok(Some(policy.clone())),
            PolicyAction::Delete | PolicyAction::DeleteResource => Ok(None),
            PolicyAction::AddStatement(id) => edit(base, |statements| {
                if statements.iter().any(|statement| is_named(statement, id)) {
                    let message = format!("The statement ID {} already exists", quote(id));
                    let conflict = Error::service(409, "ResourceConflictException", &message);
                    return Err(if is_function { conflict } else { invalid(message) });
                }
                statements.push(self.statement(arn, id)?);
                Ok(())
            }),
            PolicyAction::RemoveStatement(id) => edit(base, |statements| {
                // SNS ignores a label that does not exist.
                if !statements.iter().any(|s| is_named(s, id)) && self.service() != "sns" {
                    let message = format!("The statement {} is not in the policy", quote(id));
                    let missing = Error::service(404, "ResourceNotFoundException", &message);
                    return Err(if is_function { missing } else { invalid(message) });
                }
                statements.retain(|statement| !is_named(statement, id));
                Ok(())
            }),
            PolicyAction::Get | PolicyAction::GetAttributes | PolicyAction::ScheduleDeletion => {
                Ok(stored.map(str::to_owned))
            }
        }
    }

    /// Returns the service's error for a policy that is invalid or exceeds a limit. It starts with
    /// AWS's wording, on which clients such as Terraform retry, and ends with `details`.
    pub fn policy_error(&self, details: &str) -> Error {
        if self.service() == "sqs" && details.starts_with("Value ") {
            return Error::service(400, "InvalidParameterValue", details);
        }
        let mut rows = ERROR_SUMMARIES.iter();
        let row = rows
            .find(|(service, start, _)| *service == self.service() && details.starts_with(start));
        // A message that ends with a colon continues with the details on AWS too.
        let (message, hint) = match row {
            Some((.., summary)) if summary.ends_with(':') => (format!("{summary} {details}"), ""),
            Some((.., summary)) => ((*summary).to_owned(), details),
            None => (details.to_owned(), ""),
        };
        let code = match self.service() {
            "kms" | "secretsmanager" => "MalformedPolicyDocumentException",
            "lambda" => "InvalidParameterValueException",
            "sqs" => "InvalidAttributeValue",
            "ssm" => "MalformedResourcePolicyDocumentException",
            _ => return invalid(message).with_hint(hint),
        };
        Error::service(400, code, message).with_hint(hint)
    }

    /// Returns whether the request asks to reject a policy that grants public access.
    pub fn blocks_public_policy(&self) -> bool {
        self.is_true("BlockPublicPolicy") == Ok(true)
    }

    /// Fails if the request expects another revision of the policy than the current one.
    fn check_revision(&self, arn: &str, current: Option<&str>) -> Result<(), Error> {
        let (member, status, code) = match self.service() {
            "dynamodb" => ("ExpectedRevisionId", 400, "PolicyNotFoundException"),
            "lambda" => ("RevisionId", 412, "PreconditionFailedException"),
            "ssm" => ("PolicyHash", 400, "ResourcePolicyConflictException"),
            _ => return Ok(()),
        };
        if self.service() == "ssm" {
            match (self.text("PolicyId")?, current) {
                (None, None) => {}
                (None, Some(_)) => {
                    let message = "A parameter can have one policy; specify its PolicyId";
                    let code = "ResourcePolicyLimitExceededException";
                    return Err(Error::service(400, code, message));
                }
                (Some(id), Some(_)) if id == revision(arn) => {}
                (Some(_), _) => {
                    let message = "The policy does not exist";
                    return Err(Error::service(400, "ResourcePolicyNotFoundException", message));
                }
            }
        }
        let actual = current.map_or_else(|| "NO_POLICY".to_owned(), revision);
        if self.text(member)?.is_some_and(|expected| expected != actual) {
            let message = format!("{member} does not match the policy");
            return Err(Error::service(status, code, message));
        }
        Ok(())
    }

    /// Builds the statement of an `AddPermission` request.
    pub(super) fn statement(&self, arn: &str, id: &str) -> Result<Json, Error> {
        if id.len() > 100 || !id.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
            return Err(invalid(format!("The statement ID {} is not valid", quote(id))));
        }
        if self.service() == "lambda" {
            return function_statement(arn, id, |key| {
                self.member(key)?.map(Value::scalar).transpose()
            });
        }
        let is_action = |name: &str| name == "*" || name.bytes().all(|b| b.is_ascii_alphabetic());
        let accounts = self.texts(["AWSAccountIds", "AWSAccountId"], is_account_id)?;
        let actions = self.texts(["Actions", "ActionName"], is_action)?;
        let one_or_many = |values: Vec<String>| match values.as_slice() {
            [value] => json!(value),
            values => json!(values),
        };
        let service = self.service().to_ascii_uppercase();
        let principals = one_or_many(accounts.iter().map(|id| root(id)).collect());
        let actions = one_or_many(actions.iter().map(|name| format!("{service}:{name}")).collect());
        Ok(json!({
            "Sid": id,
            "Effect": "Allow",
            "Principal": {"AWS": principals},
            "Action": actions,
            "Resource": arn,
        }))
    }

    /// Returns a non-empty list that has different names in the JSON and Query protocols.
    fn texts(&self, names: [&str; 2], is_valid: fn(&str) -> bool) -> Result<Vec<&str>, Error> {
        let [json, query] = names;
        let list = self.member(json)?.or(self.member(query)?).map_or(Ok(&[][..]), Value::list)?;
        let texts: Vec<&str> = list.iter().map(Value::text).collect::<Result<_, _>>()?;
        if texts.is_empty() || !texts.iter().all(|text| is_valid(text)) {
            return Err(invalid(format!("The parameter {query} is missing or not valid")));
        }
        Ok(texts)
    }
}

/// Builds a statement of a function's policy from the parameters of `AddPermission`.
pub(crate) fn function_statement<'a>(
    arn: &str,
    id: &str,
    get: impl Fn(&'static str) -> Result<Option<&'a str>, Error>,
) -> Result<Json, Error> {
    let required = |key: &'static str| {
        get(key)?.ok_or_else(|| invalid(format!("The member {key} is required")))
    };
    let principal = match required("Principal")? {
        "*" => json!("*"),
        account if is_account_id(account) => json!({"AWS": root(account)}),
        principal if principal.starts_with("arn:") => json!({"AWS": principal}),
        service => json!({"Service": service}),
    };
    let mut conditions = std::collections::BTreeMap::<_, serde_json::Map<_, _>>::new();
    for (member, operator, key) in FUNCTION_CONDITIONS {
        if let Some(value) = get(member)? {
            let entries = conditions.entry(operator).or_default();
            entries.insert(key.to_owned(), value.into());
        }
    }
    let action = required("Action")?;
    let mut statement = json!({
        "Sid": id, "Effect": "Allow", "Principal": principal, "Action": action, "Resource": arn,
    });
    if let Some(members) = statement.as_object_mut().filter(|_| !conditions.is_empty()) {
        members.insert("Condition".to_owned(), json!(conditions));
    }
    Ok(statement)
}
