//! The checks that S3, `DynamoDB`, SNS and SQS make on the actions in a new resource policy.
//!
//! The result depends on the catalog, which differs between builds. It must therefore never be used
//! to apply a command or to restore a backup.

use tidegate_policy::{
    ActionBlock, PolicyDocument, ResourceBlock, Statement,
    catalog::{self, CatalogAction, Service},
};

use crate::lint::suggest::intended_action;

/// An action that a service rejects in a resource policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionError {
    /// AWS's message.
    pub message: String,
    /// The action and the reason, which AWS's message can lack.
    pub hint: String,
}

/// Checks the actions of `service` in the policy of one of its resources.
///
/// Each listed action is checked on its own, and a pattern passes if one match does.
///
/// # Errors
///
/// Fails for an action that is not in the catalog, unless `allow_unknown` is set, and for one that
/// cannot apply to its statement's resources.
pub fn check(
    service: &str,
    policy: &PolicyDocument,
    allow_unknown: bool,
) -> Result<(), ActionError> {
    let resource_types: &[&str] = match service {
        "dynamodb" => &["table"],
        "s3" => &["bucket", "object"],
        "sns" => &["topic"],
        "sqs" => &["queue"],
        _ => return Ok(()),
    };
    let Some(service) = catalog::service(service) else { return Ok(()) };

    let checker = Checker { service, resource_types, allow_unknown };
    for statement in policy.statements() {
        for action in statement.actions.listed() {
            checker.check_action(statement, action)?;
        }
    }
    Ok(())
}

/// The rules of one service.
struct Checker<'a> {
    service: &'a Service<'a>,
    /// The types of the resources that the policy governs.
    resource_types: &'a [&'a str],
    allow_unknown: bool,
}

impl Checker<'_> {
    /// Checks one action or pattern of `statement`. Those of other services pass.
    fn check_action(&self, statement: &Statement, action: &str) -> Result<(), ActionError> {
        let service = self.service.prefix;
        let Some((prefix, name)) = action.split_once(':') else { return Ok(()) };
        if !prefix.eq_ignore_ascii_case(service) {
            return Ok(());
        }

        let invalid = |reason: &str| Err(invalid_action(service, action, reason));
        if service == "sns" && name.contains(['*', '?']) {
            return invalid("is a pattern, but a topic's policy must list its actions");
        }

        let matches = catalog::expand(action);
        if matches.is_empty() {
            // SNS still accepts this action, which older default policies have.
            if self.allow_unknown || action.eq_ignore_ascii_case("sns:Receive") {
                return Ok(());
            }
            return invalid(&describe_unknown(self.service, name));
        }
        if matches!(statement.actions, ActionBlock::NotAction(_)) {
            return Ok(());
        }

        let supports = |kind: &str| matches.iter().any(|found| applies_to(found, kind));
        if !self.resource_types.iter().copied().any(supports) {
            return invalid("cannot be used in this resource's policy");
        }

        // S3 also requires one of the statement's resources to be of a type that fits the action.
        if service == "s3"
            && let ResourceBlock::Resource(arns) = &statement.resources
        {
            let on_bucket = supports("bucket");
            let on_objects = supports("object");
            if !arns.iter().any(|arn| if arn.contains('/') { on_objects } else { on_bucket }) {
                let needed = if on_bucket { "the bucket's ARN" } else { "an ARN of objects" };
                return Err(ActionError {
                    message: "Action does not apply to any resource(s) in statement".to_owned(),
                    hint: format!("(`{action:.128}` needs {needed})"),
                });
            }
        }
        Ok(())
    }
}

/// Returns whether the policy of a resource of this type can name `action`.
fn applies_to(action: &CatalogAction<'_>, resource_type: &str) -> bool {
    !matches!(action.name, "CreateBucket" | "CreateTopic" | "RestoreTableFromBackup")
        && action.resource_types.iter().any(|known| known.name == resource_type)
}

fn describe_unknown(service: &Service<'_>, name: &str) -> String {
    let suggestion = intended_action(service, name)
        .map_or_default(|known| format!(" Did you mean `{}:{known}`?", service.prefix));
    format!(
        "is not in the catalog.{suggestion} If it is newer, pass --allow-unknown-actions to \
         `tidegate dev`, or set `allow_unknown_actions` on the node"
    )
}

fn invalid_action(service: &str, action: &str, reason: &str) -> ActionError {
    let action = format!("{action:.128}");
    let message = match service {
        "dynamodb" => format!("The following action names are invalid: \"{action}\""),
        "sqs" => format!(
            "Value {action} for parameter ActionName is invalid. Reason: Please refer to the \
             appropriate WSDL for a list of valid actions."
        ),
        _ => "Policy has invalid action".to_owned(),
    };
    ActionError { message, hint: format!("(`{action}` {reason})") }
}
