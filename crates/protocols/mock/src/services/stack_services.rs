//! The rules of API Gateway, CloudWatch, CloudWatch Logs, EventBridge and Step Functions that a
//! resource template in `data/operations.jsonl` cannot express. These are the services that are
//! enabled in development mode because CloudFormation stacks commonly use them.

use tidegate_gateway_protocol::{Error, Permission, Scope};

use super::{
    convert::Evaluator, form, invalid, names, template::add_distinct, unmapped, value::Value,
};
use crate::references::service_of;

/// The longest free-form name or ARN.
const TEXT_BYTES_MAX: usize = 2048;

/// The most events in one `PutEvents` request, as in AWS.
const EVENTS_MAX: usize = 10;

/// The members and patch paths with which API Gateway is given a role.
const API_ROLES: [&str; 5] = [
    "authorizerCredentials",
    "authorizerCredentialsArn",
    "cloudwatchRoleArn",
    "credentials",
    "credentialsArn",
];
/// Makes an integration use the credentials of the API's caller instead of a role.
const CALLER_CREDENTIALS: &str = ":iam::*:user/*";

/// Checks a free-form name, which must not be an ARN. The upstream must compare it as a whole.
pub(super) fn free_name(text: &str) -> Result<&str, Error> {
    let is_valid = is_printable(text) && !text.starts_with("arn:");
    if is_valid { Ok(text) } else { Err(names::ambiguous(text)) }
}

/// Checks an ARN that ends with a free-form name. The upstream must compare it as a whole.
pub(super) fn free_arn(text: &str) -> Result<&str, Error> {
    let is_valid = is_printable(text) && text.starts_with("arn:");
    if is_valid { Ok(text) } else { Err(names::ambiguous(text)) }
}

fn is_printable(text: &str) -> bool {
    (1..=TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

/// Returns the name of a log group that is given by its name or ARN.
pub(super) fn log_group<'a>(scope: Scope<'_>, text: &'a str) -> Result<&'a str, Error> {
    let name = names::strip_arn(text, &names::arn(scope, "logs", "log-group:"))?;
    let is_arn = name != text;
    let name = if is_arn { name.strip_suffix(":*").unwrap_or(name) } else { name };
    let is_valid = (1..=TEXT_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_./#".contains(c));
    if is_valid { Ok(name) } else { Err(names::ambiguous(text)) }
}

/// Returns the name of a state machine, and the version or alias in its ARN.
pub(super) fn state_machine<'a>(
    scope: Scope<'_>,
    arn: &'a str,
) -> Result<(&'a str, Option<&'a str>), Error> {
    let rest = arn.strip_prefix(&names::arn(scope, "states", "stateMachine:"));
    let rest = free_name(rest.ok_or_else(|| names::out_of_scope(arn))?)?;
    let Some((name, qualifier)) = rest.split_once(':') else { return Ok((rest, None)) };
    // moto reads `01` as the version 1.
    if qualifier.starts_with('0') && qualifier.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(names::ambiguous(arn));
    }
    Ok((name, Some(names::check(qualifier, "-_.")?)))
}

/// Returns the ARN of an API Gateway resource as it is written in the ARN of its tags.
pub(super) fn tagged(scope: Scope<'_>, service: &str, arn: &str) -> Result<String, Error> {
    let path = arn.strip_prefix(&names::arn(Scope { account: "", ..scope }, "apigateway", "/"));
    let path = names::check(path.ok_or_else(|| names::out_of_scope(arn))?, "-_./$*")?;
    let apis = if service == "apigateway" { "restapis" } else { "apis" };
    // moto takes the API and the stage from the end of the ARN, whatever precedes them.
    match path.split('/').collect::<Vec<_>>().as_slice() {
        [_, _] => Ok(form::escape(arn)),
        [kind, _, "stages", _] if *kind == apis => Ok(form::escape(arn)),
        _ => Err(names::ambiguous(arn)),
    }
}

impl Evaluator<'_> {
    /// Completes the permissions of the operation's rules, or rejects the request.
    pub(super) fn check_stack_service(
        &self,
        permissions: &mut Vec<Permission>,
    ) -> Result<(), Error> {
        let request = self.request;
        match (request.service(), request.operation()) {
            ("events", "PutEvents") => self.split_events(permissions)?,
            // moto delivers to another account's event bus, whatever the bus's policy is.
            ("events", "PutTargets") => {
                for target in request.items("Targets")? {
                    let arn = target.required("Arn")?.text()?;
                    if service_of(arn) == Some("events") {
                        self.require_own_account(arn)?;
                    }
                }
            }
            ("logs", "PutSubscriptionFilter") => {
                let arn = request.body.required("destinationArn")?.text()?;
                self.require_own_account(arn)?;
                if service_of(arn) == Some("logs") {
                    names::check_arn(self.scope, "logs", arn)?;
                    permissions.push(Permission::new("logs:PutSubscriptionFilter", arn));
                }
            }
            // Given an identifier, moto reads the account's newest log group instead.
            ("logs", "DescribeLogStreams" | "FilterLogEvents" | "GetLogEvents") => {
                if let Some(identifier) = request.text("logGroupIdentifier")?
                    && request.is_for_moto
                {
                    let name = Value::String(log_group(self.scope, identifier)?.to_owned());
                    self.pinned.borrow_mut().insert("logGroupName".to_owned(), name);
                }
            }
            ("logs", "StartLiveTail") if request.is_for_moto => {
                return Err(unmapped("moto does not read the log groups that the request names"));
            }
            ("apigateway" | "apigatewayv2", _) => self.add_api_permissions(permissions)?,
            _ => {}
        }
        let has_tag_map = matches!(request.service(), "apigateway" | "apigatewayv2" | "logs")
            && request.operation() != "UntagLogGroup";
        // A list would satisfy a condition on `aws:RequestTag`, although moto does not apply it.
        if has_tag_map && request.member("tags")?.is_some_and(|tags| tags.map().is_err()) {
            return Err(invalid("Tags must be a map of keys to values"));
        }
        Ok(())
    }

    fn require_own_account(&self, arn: &str) -> Result<(), Error> {
        let is_own = names::is_in_account(arn, self.scope.account);
        if is_own { Ok(()) } else { Err(names::out_of_scope(arn)) }
    }

    /// Decides each event by its own source and type. An allowed event could otherwise satisfy a
    /// condition for the whole batch.
    fn split_events(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let Some(batch) = std::mem::take(permissions).into_iter().next() else { return Ok(()) };
        let prefix = names::arn(self.scope, "events", "event-bus/");
        let entries = self.request.body.required("Entries")?.list()?;
        if !(1..=EVENTS_MAX).contains(&entries.len()) {
            return Err(invalid(format!("Entries must have between 1 and {EVENTS_MAX} events")));
        }
        for entry in entries {
            let bus = entry.optional_text("EventBusName")?.unwrap_or("default");
            let resource = format!("{prefix}{}", names::strip_arn(bus, &prefix)?);
            let mut permission = Permission { resource, ..batch.clone() };
            for (key, member) in [("events:source", "Source"), ("events:detail-type", "DetailType")]
            {
                match entry.optional_text(member)? {
                    Some(value) => {
                        permission.context.insert(key.to_owned(), vec![value.to_owned()])
                    }
                    None => permission.context.remove(key),
                };
            }
            add_distinct(permissions, permission);
        }
        Ok(())
    }

    /// Adds the permissions for the roles and the policy that a request sets, also with a patch.
    fn add_api_permissions(&self, permissions: &mut Vec<Permission>) -> Result<(), Error> {
        let request = self.request;
        let mut roles = Vec::new();
        for member in API_ROLES {
            roles.extend(request.text(member)?);
        }

        let can_patch_role = matches!(
            request.operation(),
            "UpdateAccount" | "UpdateAuthorizer" | "UpdateIntegration"
        );
        let mut changes_policy = false;
        for patch in request.items("patchOperations")? {
            // moto looks for a name anywhere in the path.
            let Some(path) = patch.optional_text("path")? else { continue };
            changes_policy |= path.contains("/policy");
            if can_patch_role && API_ROLES.iter().any(|name| path.contains(&format!("/{name}"))) {
                roles.extend(patch.optional_text("value")?);
            }
        }

        if changes_policy
            && request.operation() == "UpdateRestApi"
            && let Some(update) = permissions.first().cloned()
        {
            permissions
                .push(Permission { action: "apigateway:UpdateRestApiPolicy".into(), ..update });
        }
        let caller_credentials = format!("arn:{}{CALLER_CREDENTIALS}", self.scope.partition);
        for role in roles {
            if !role.is_empty() && role != caller_credentials {
                permissions.push(self.pass_role(role)?);
            }
        }
        Ok(())
    }
}
