//! Computes the policy that a request leaves in the registry.
//!
//! The *stored* policy is the registry's document. The *visible* policy is the one that AWS would
//! return: a topic without a stored policy has a default one, and the versions and aliases of a
//! function each see their own part of one stored document.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value as Json, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, registry::PARTITION};

use super::PolicyAction;
use crate::services::{Probe, Request, invalid, names, quote};

/// Returns the ARN of an account's root user, which stands for the whole account in a policy.
pub(super) fn root(account: &str) -> String {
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

/// A policy whose statements are being changed. It is kept as JSON, so that clients read back
/// everything else as they wrote it.
struct Editor {
    /// The members other than `Statement`.
    header: serde_json::Map<String, Json>,
    statements: Vec<Json>,
}

impl Editor {
    /// Starts from a policy, or from one without statements.
    fn new(policy: Option<&str>) -> Result<Self, Error> {
        let policy = policy.unwrap_or(r#"{"Version": "2012-10-17", "Id": "default"}"#);
        let mut header: serde_json::Map<String, Json> = serde_json::from_str(policy)
            .map_err(|_| invalid("The stored policy cannot be edited"))?;
        let statements = match header.remove("Statement") {
            Some(Json::Array(statements)) => statements,
            Some(statement) => vec![statement],
            None => Vec::new(),
        };
        Ok(Self { header, statements })
    }

    /// Returns the policy, or `None` if it has no statements.
    fn finish(mut self) -> Option<String> {
        if self.statements.is_empty() {
            return None;
        }
        self.header.insert("Statement".to_owned(), self.statements.into());
        Some(Json::Object(self.header).to_string())
    }
}

/// Returns whether an element of a statement is exactly this string.
fn has_element(statement: &Json, name: &str, value: &str) -> bool {
    statement.get(name).and_then(Json::as_str) == Some(value)
}

/// Returns the policy that clients see, given the one in the registry. Each version and alias of a
/// function has the statements that name it.
pub(in crate::services) fn visible(
    arn: &str,
    stored: Option<&str>,
) -> Result<Option<String>, Error> {
    match names::parse_arn(arn)?.service {
        "lambda" => {
            let mut policy = Editor::new(stored)?;
            policy.statements.retain(|statement| has_element(statement, "Resource", arn));
            Ok(policy.finish())
        }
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
        let creates_or_deletes =
            matches!(action, PolicyAction::CreateResource(_) | PolicyAction::DeleteResource);
        if !creates_or_deletes {
            self.check_revision(arn, current.as_deref())?;
        } else if arn != resource.registered_arn() {
            // A new or deleted version or alias has no statements, and its function keeps the rest.
            let mut policy = Editor::new(stored)?;
            policy.statements.retain(|statement| !has_element(statement, "Resource", arn));
            return Ok(policy.finish());
        }

        // The stored policy of a function also has the statements of its other versions.
        let editable = if self.is_for_function() { stored } else { current.as_deref() };
        match action {
            PolicyAction::CreateResource(policy) => Ok(policy.clone()),
            PolicyAction::Put(policy) => Ok(Some(policy.clone())),
            PolicyAction::Delete | PolicyAction::DeleteResource => Ok(None),
            PolicyAction::AddStatement(id) => self.add_statement(editable, arn, id),
            PolicyAction::RemoveStatement(id) => self.remove_statement(editable, arn, id),
            PolicyAction::Get | PolicyAction::GetAttributes | PolicyAction::ScheduleDeletion => {
                Ok(stored.map(str::to_owned))
            }
        }
    }

    fn is_for_function(&self) -> bool {
        self.service() == "lambda"
    }

    /// Returns whether a statement has this ID. Each version of a function has its own IDs.
    fn has_id(&self, statement: &Json, arn: &str, id: &str) -> bool {
        has_element(statement, "Sid", id)
            && (!self.is_for_function() || has_element(statement, "Resource", arn))
    }

    fn add_statement(
        &self,
        policy: Option<&str>,
        arn: &str,
        id: &str,
    ) -> Result<Option<String>, Error> {
        let mut policy = Editor::new(policy)?;
        if policy.statements.iter().any(|statement| self.has_id(statement, arn, id)) {
            let message = format!("The statement ID {} already exists", quote(id));
            return Err(match self.service() {
                "lambda" => Error::service(409, "ResourceConflictException", message),
                _ => invalid(message),
            });
        }
        policy.statements.push(self.statement(arn, id)?);
        Ok(policy.finish())
    }

    fn remove_statement(
        &self,
        policy: Option<&str>,
        arn: &str,
        id: &str,
    ) -> Result<Option<String>, Error> {
        let mut policy = Editor::new(policy)?;
        if !policy.statements.iter().any(|statement| self.has_id(statement, arn, id)) {
            let message = format!("The statement {} is not in the policy", quote(id));
            match self.service() {
                // SNS ignores a label that does not exist.
                "sns" => {}
                "lambda" => return Err(Error::service(404, "ResourceNotFoundException", message)),
                _ => return Err(invalid(message)),
            }
        }
        policy.statements.retain(|statement| !self.has_id(statement, arn, id));
        Ok(policy.finish())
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
            self.check_policy_id(arn, current)?;
        }
        let actual = current.map_or_else(|| "NO_POLICY".to_owned(), revision);
        if self.text(member)?.is_some_and(|expected| expected != actual) {
            let message = format!("{member} does not match the policy");
            return Err(Error::service(status, code, message));
        }
        Ok(())
    }

    /// Fails unless an SSM request names the parameter's policy if, and only if, it has one. The
    /// policy's ID is the [`revision`] of the parameter's ARN.
    fn check_policy_id(&self, arn: &str, current: Option<&str>) -> Result<(), Error> {
        match (self.text("PolicyId")?, current) {
            (None, None) => Ok(()),
            (None, Some(_)) => {
                let message = "A parameter can have one policy; specify its PolicyId";
                Err(Error::service(400, "ResourcePolicyLimitExceededException", message))
            }
            (Some(id), Some(_)) if id == revision(arn) => Ok(()),
            (Some(_), _) => {
                let message = "The policy does not exist";
                Err(Error::service(400, "ResourcePolicyNotFoundException", message))
            }
        }
    }
}
