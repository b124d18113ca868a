//! Builds a trust policy from a template and the values of its fields.

use serde_json::{Map, Value, json};

use crate::{code, node::ConsoleError};

pub(crate) const GITHUB_HOST: &str = "token.actions.githubusercontent.com";
/// The audience that `aws-actions/configure-aws-credentials` requests by default.
pub(crate) const DEFAULT_AUDIENCE: &str = "sts.amazonaws.com";
pub(super) const INSTANCE_SERVICE: &str = "ec2.amazonaws.com";
/// Maximum length of a claim.
const CLAIM_BYTES_MAX: usize = 255;
const WILDCARDS: [char; 2] = ['*', '?'];

/// The kind of principal that a role trusts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    ThisAccount,
    OtherAccount,
    GitHub,
    Oidc,
    Saml,
    Instance,
    Custom,
}

/// The account that a role is created in.
pub(super) struct Scope<'a> {
    pub(super) partition: &'a str,
    pub(super) account: &'a str,
    /// Patterns for the recipients of the SAML responses that the cluster accepts.
    pub(super) saml_recipients: Vec<String>,
}

/// Returns the value of a form field, or an empty string.
type Fields<'a> = &'a dyn Fn(&str) -> &'a str;

impl Trust {
    /// Each template, its name in URLs, and its label.
    pub(super) const ALL: [(Self, &'static str, &'static str); 7] = [
        (Self::ThisAccount, "account", "This account"),
        (Self::OtherAccount, "other", "Another account"),
        (Self::GitHub, "github", "GitHub Actions"),
        (Self::Oidc, "oidc", "OIDC provider"),
        (Self::Saml, "saml", "SAML provider"),
        (Self::Instance, "instance", "Instance"),
        (Self::Custom, "custom", "Custom JSON"),
    ];

    /// Returns the trust policy, and a sentence that says who can assume the role.
    pub(super) fn policy(
        self,
        scope: &Scope<'_>,
        field: Fields<'_>,
    ) -> Result<(String, String), ConsoleError> {
        match self {
            Self::ThisAccount => account(scope, scope.account, field),
            Self::OtherAccount => account(scope, &field("account").replace('-', ""), field),
            Self::GitHub => github(scope, field),
            Self::Oidc => oidc(scope, field),
            Self::Saml => saml(scope, field),
            Self::Instance => Ok((
                Statement::new("Service", INSTANCE_SERVICE, "sts:AssumeRole").into_document(),
                "Instances that are registered with this role can assume it.".to_owned(),
            )),
            Self::Custom if field("document").is_empty() => {
                Err(ConsoleError::invalid("Enter a trust policy."))
            }
            Self::Custom => Ok((
                field("document").to_owned(),
                "The principals that this policy allows can assume the role.".to_owned(),
            )),
        }
    }
}

struct Statement {
    principal: Value,
    action: &'static str,
    conditions: Map<String, Value>,
}

impl Statement {
    fn new(kind: &str, principal: &str, action: &'static str) -> Self {
        Self { principal: json!({ kind: principal }), action, conditions: Map::new() }
    }

    fn require(&mut self, operator: &str, key: &str, value: impl Into<Value>) {
        if let Value::Object(block) = self.conditions.entry(operator).or_insert_with(|| json!({})) {
            block.insert(key.to_owned(), value.into());
        }
    }

    /// Requires a claim to equal `value`, or to match it if it has wildcards.
    fn require_claim(&mut self, key: &str, value: &str) {
        let operator = if value.contains(WILDCARDS) { "StringLike" } else { "StringEquals" };
        self.require(operator, key, value);
    }

    /// Formats the policy with its elements in the customary order, which a map would not keep.
    fn into_document(self) -> String {
        let Self { principal, action, conditions } = self;
        let condition = if conditions.is_empty() {
            String::new()
        } else {
            format!(r#","Condition":{}"#, Value::Object(conditions))
        };
        let statement = format!(
            r#"{{"Effect":"Allow","Principal":{principal},"Action":"{action}"{condition}}}"#
        );
        code::indent_json(&format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#))
    }
}

fn has_only(text: &str, symbols: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || symbols.contains(c))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Validates text that becomes part of a condition.
fn claim<'a>(label: &str, text: &'a str, allows_wildcards: bool) -> Result<&'a str, ConsoleError> {
    let problem = if text.is_empty() {
        "is required"
    } else if text.len() > CLAIM_BYTES_MAX {
        "is too long"
    } else if text.contains(char::is_control) || text.contains("${") {
        "cannot contain control characters or policy variables"
    } else if text.contains(WILDCARDS) && !allows_wildcards {
        "contains a wildcard. Remove it, or select “Allow wildcards”"
    } else {
        return Ok(text);
    };
    Err(ConsoleError::invalid(format!("The {label} {problem}.")))
}

fn account(
    scope: &Scope<'_>,
    id: &str,
    field: Fields<'_>,
) -> Result<(String, String), ConsoleError> {
    if id.len() != 12 || !is_number(id) {
        return Err(ConsoleError::invalid("The account ID must have 12 digits."));
    }
    let root = format!("arn:{}:iam::{id}:root", scope.partition);
    let mut statement = Statement::new("AWS", &root, "sts:AssumeRole");
    let mut summary = format!(
        "Users and roles in account {id} can assume this role if their own policies allow it."
    );
    if !field("mfa").is_empty() {
        statement.require("Bool", "aws:MultiFactorAuthPresent", "true");
        summary.push_str(" They must use MFA.");
    }
    let external_id = field("external_id");
    if !external_id.is_empty() {
        if !(2..=1224).contains(&external_id.len()) || !has_only(external_id, "_+=,.@:/-") {
            return Err(ConsoleError::invalid(
                "The external ID must have 2 to 1,224 letters, digits or any of _+=,.@:/-.",
            ));
        }
        statement.require("StringEquals", "sts:ExternalId", external_id);
        summary.push_str(" They must pass the external ID.");
    }
    Ok((statement.into_document(), summary))
}

/// Returns true for a GitHub name, optionally followed by `@` and its numeric ID.
fn is_github_name(text: &str, symbols: &str) -> bool {
    let (name, id) = text.split_once('@').unwrap_or((text, "0"));
    has_only(name, symbols) && is_number(id)
}

fn github(scope: &Scope<'_>, field: Fields<'_>) -> Result<(String, String), ConsoleError> {
    let allows_wildcards = !field("wildcards").is_empty();
    // Anyone can register an owner that matches a pattern.
    let owner = field("owner");
    if owner.len() > CLAIM_BYTES_MAX || !is_github_name(owner, "_-") {
        return Err(ConsoleError::invalid(
            "The owner must be the name of one GitHub organization or user, such as octo-org.",
        ));
    }
    let repository = claim("repository", field("repository"), allows_wildcards)?;
    if !is_github_name(repository, "._-*?") {
        return Err(ConsoleError::invalid(
            "Enter the repository’s name without its owner, such as octo-repo.",
        ));
    }
    let (context, description) = match (field("branch"), field("environment")) {
        (branch, "") if !branch.is_empty() => {
            let branch = branch.strip_prefix("refs/heads/").unwrap_or(branch);
            let branch = claim("branch", branch, allows_wildcards)?;
            if branch.contains([' ', ':', '~', '^', '[', '\\']) {
                return Err(ConsoleError::invalid(format!("{branch} is not a valid branch name.")));
            }
            (format!("ref:refs/heads/{branch}"), format!("on the branch {branch}"))
        }
        ("", environment) if !environment.is_empty() => {
            let environment = claim("environment", environment, allows_wildcards)?;
            // GitHub encodes colons, because they separate the parts of the subject.
            let context = format!("environment:{}", environment.replace(':', "%3A"));
            (context, format!("in the environment {environment}"))
        }
        _ => return Err(ConsoleError::invalid("Enter either a branch or an environment.")),
    };
    let subject = format!("repo:{owner}/{repository}:{context}");
    Ok((
        web_identity(scope, GITHUB_HOST, DEFAULT_AUDIENCE, &subject),
        format!("Workflows of {owner}/{repository} can assume this role {description}."),
    ))
}

fn web_identity(scope: &Scope<'_>, issuer: &str, audience: &str, subject: &str) -> String {
    let provider = format!("{}{issuer}", provider_prefix(scope, "oidc"));
    let mut statement = Statement::new("Federated", &provider, "sts:AssumeRoleWithWebIdentity");
    statement.require("StringEquals", &format!("{issuer}:aud"), audience);
    statement.require_claim(&format!("{issuer}:sub"), subject);
    statement.into_document()
}

fn provider_prefix(scope: &Scope<'_>, protocol: &str) -> String {
    format!("arn:{}:iam::{}:{protocol}-provider/", scope.partition, scope.account)
}

/// Returns the name in the ARN of one of the account's providers.
fn provider_name<'a>(
    scope: &Scope<'_>,
    protocol: &str,
    arn: &'a str,
) -> Result<&'a str, ConsoleError> {
    let prefix = provider_prefix(scope, protocol);
    let name = arn.strip_prefix(&prefix).filter(|name| has_only(name, "._-/:~%+=@,"));
    name.ok_or_else(|| {
        ConsoleError::invalid(format!("Choose a provider. Its ARN starts with {prefix}."))
    })
}

/// Validates a subject, which must exclude someone even if it is a pattern.
fn subject(field: Fields<'_>) -> Result<&str, ConsoleError> {
    if !field("subject").is_empty() && !field("subject").contains(char::is_alphanumeric) {
        return Err(ConsoleError::invalid(
            "The subject must be more specific. Otherwise, every user of the provider can assume \
             the role.",
        ));
    }
    claim("subject", field("subject"), !field("wildcards").is_empty())
}

fn oidc(scope: &Scope<'_>, field: Fields<'_>) -> Result<(String, String), ConsoleError> {
    let issuer = provider_name(scope, "oidc", field("provider"))?;
    if field("audience").contains(WILDCARDS) {
        return Err(ConsoleError::invalid("The audience cannot contain wildcards."));
    }
    let (audience, subject) = (claim("audience", field("audience"), false)?, subject(field)?);
    let owner = subject.strip_prefix("repo:").and_then(|rest| rest.split_once('/'));
    let owner = owner.map_or(subject, |(owner, _)| owner);
    if issuer == GITHUB_HOST && owner.contains(WILDCARDS) {
        return Err(ConsoleError::invalid(
            "A GitHub subject must start with repo:OWNER/, without a wildcard in the owner.",
        ));
    }
    Ok((
        web_identity(scope, issuer, audience, subject),
        format!("Tokens from {issuer} for {audience} can assume this role as {subject}."),
    ))
}

fn saml(scope: &Scope<'_>, field: Fields<'_>) -> Result<(String, String), ConsoleError> {
    let name = provider_name(scope, "saml", field("provider"))?;
    let mut statement = Statement::new("Federated", field("provider"), "sts:AssumeRoleWithSAML");
    statement.require("StringLike", "SAML:aud", scope.saml_recipients.clone());
    let mut summary = format!("Users to whom {name} assigns this role can assume it.");
    if !field("subject").is_empty() {
        let subject = subject(field)?;
        statement.require_claim("SAML:sub", subject);
        summary.extend([" Their name ID must match ", subject, "."]);
    }
    Ok((statement.into_document(), summary))
}

#[cfg(test)]
mod tests;
