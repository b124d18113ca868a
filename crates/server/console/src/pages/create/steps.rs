//! The API calls that set up a new user or role.

use crate::{
    command::{Command, option},
    context::PageContext,
    html::Html,
    node::{ConsoleError, Permission, PermissionTarget},
    section::{Row, Section},
};

/// An IAM call.
pub(super) struct Step {
    /// An imperative phrase, such as "Set the password".
    pub(super) description: String,
    operation: &'static str,
    /// The resource for the permission check, if it is known.
    resource: Option<String>,
    input: Vec<(&'static str, String)>,
    may_exist: bool,
}

impl Step {
    pub(super) fn new(
        description: impl Into<String>,
        operation: &'static str,
        resource: Option<&str>,
    ) -> Self {
        Self {
            description: description.into(),
            operation,
            resource: resource.map(str::to_owned),
            input: Vec::new(),
            may_exist: false,
        }
    }

    /// Adds a parameter, unless `value` is empty.
    pub(super) fn with(mut self, name: &'static str, value: &str) -> Self {
        self.input.extend((!value.is_empty()).then(|| (name, value.to_owned())));
        self
    }

    /// Makes the step succeed if the entity that it creates already exists.
    pub(super) fn unless_exists(self) -> Self {
        Self { may_exist: true, ..self }
    }

    /// Fails if the step is certain to be denied.
    pub(super) fn check(&self, ctx: &PageContext<'_>) -> Result<(), ConsoleError> {
        let action = format!("iam:{}", self.operation);
        require(ctx, &self.description, &action, self.resource.as_deref())
    }

    /// Makes the call, and replaces `token` with its consistency token.
    pub(super) async fn run(
        &self,
        ctx: &PageContext<'_>,
        token: &mut String,
    ) -> Result<(), ConsoleError> {
        match ctx.iam_write(self.operation, &self.input).await {
            Ok((_, new_token)) => *token = new_token,
            Err(error) if self.may_exist && error.code == "EntityAlreadyExists" => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns the value of a parameter.
    pub(super) fn value(&self, parameter: &str) -> Option<&str> {
        self.input.iter().find(|(name, _)| *name == parameter).map(|(_, value)| value.as_str())
    }

    /// Returns the ARN of the policy that the step attaches, or else of its resource.
    pub(super) fn detail(&self) -> &str {
        self.value("PolicyArn").or(self.resource.as_deref()).unwrap_or_default()
    }

    pub(super) fn command(&self) -> Command {
        self.input.iter().fold(Command::iam(self.operation), |command, (name, value)| {
            if *name == "AssumeRolePolicyDocument" {
                command.literal("--assume-role-policy-document file://trust.json")
            } else {
                command.value(&option(name), value)
            }
        })
    }
}

/// Fails if `action`, which `description` needs, is certain to be denied.
pub(super) fn require(
    ctx: &PageContext<'_>,
    description: &str,
    action: &str,
    resource: Option<&str>,
) -> Result<(), ConsoleError> {
    if ctx.is_denied(action, resource) {
        return Err(denial(description, action, resource));
    }
    Ok(())
}

/// Like [`require`], for a request whose condition keys are all known.
pub(super) fn require_with_keys(
    ctx: &PageContext<'_>,
    description: &str,
    action: &str,
    arn: &str,
    keys: &[(&'static str, &str)],
) -> Result<(), ConsoleError> {
    let permission = Permission {
        action: action.to_owned(),
        target: PermissionTarget::Arn(arn.to_owned()),
        keys: keys.iter().map(|(key, value)| (*key, (*value).to_owned())).collect(),
    };
    if ctx.node.has_permission(&permission) {
        return Ok(());
    }
    Err(denial(description, action, Some(arn)))
}

fn denial(description: &str, action: &str, resource: Option<&str>) -> ConsoleError {
    let on = resource.map_or_default(|arn| format!(" on {arn}"));
    let message = format!("Nothing was changed. “{description}” requires {action}{on}.");
    ConsoleError::new("AccessDenied", message)
}

/// Returns the row for a step that failed.
pub(super) fn failure_row(description: &str, error: ConsoleError) -> Row {
    Row::new(description, error.into_user_facing().message).error("Failed.")
}

/// Runs the steps until one fails, or none if there are earlier `failures`. Returns the failures,
/// and a row for each step after them.
pub(super) async fn run_all(
    ctx: &PageContext<'_>,
    steps: &[Step],
    mut failures: Vec<Row>,
    token: &mut String,
) -> Vec<Row> {
    for step in steps {
        if !failures.is_empty() {
            failures.push(Row::new(&*step.description, "").warning("Skipped."));
        } else if let Err(error) = step.run(ctx, token).await {
            failures.push(failure_row(&step.description, error));
        }
    }
    failures
}

pub(super) fn failure_section(failures: Vec<Row>) -> Html {
    Section::new("Remaining steps").with_rows(failures).into_html()
}
