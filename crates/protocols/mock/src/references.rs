//! References between resources, and the permissions that a service needs to follow them.
//!
//! For example, a topic (the *source*) that delivers to a queue (the *target*) works only if SNS
//! (the *service*) is allowed `sqs:SendMessage` on that queue.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Permission;

/// Lambda's service principal.
pub const LAMBDA: &str = "lambda.amazonaws.com";
/// S3's service principal.
pub const S3: &str = "s3.amazonaws.com";
/// The action that stands for a role's trust in a service.
pub const ASSUME_ROLE: &str = "sts:AssumeRole";
/// Maximum length of a session's name.
const SESSION_NAME_CHARS_MAX: usize = 64;

/// A resource's use of another resource, through a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The service principal that acts for the source, such as `sns.amazonaws.com`.
    pub service: String,
    /// The ARN of the resource that has the reference.
    pub source: String,
    /// The source's account.
    pub account: String,
    /// The ARN of the role that the service assumes, unless it acts as itself.
    pub role: Option<String>,
    /// The ARN of the resource that is used.
    pub target: String,
    /// The actions that are needed on the target.
    pub actions: Vec<&'static str>,
}

/// Returns the service that a mock would find in `text`. Unlike [`ArnRef`], a mock also accepts a
/// malformed ARN, which therefore must not escape the checks for its service.
pub(crate) fn service_of(text: &str) -> Option<&str> {
    text.split(':').nth(2)
}

/// Returns the name in a function's ARN, without a version or alias.
pub(crate) fn function_name(arn: ArnRef<'_>) -> Option<&str> {
    arn.resource.strip_prefix("function:")?.split(':').next()
}

/// Returns the ARN of the resource for which a service assumes a role. Lambda assumes it for the
/// function, not for one of its versions.
fn role_source(source: &str) -> String {
    if let Some(arn) = ArnRef::parse(source)
        && arn.service == "lambda"
        && let Some(name) = function_name(arn)
    {
        return ArnRef { resource: &format!("function:{name}"), ..arn }.to_string();
    }
    source.to_owned()
}

impl Reference {
    /// Returns the reference to a role that `service` assumes for `source`.
    pub fn role(service: &str, source: &str, role: &str) -> Self {
        Self {
            service: service.to_owned(),
            source: role_source(source),
            account: ArnRef::parse(source).map_or_default(|arn| arn.account.to_owned()),
            role: Some(role.to_owned()),
            target: role.to_owned(),
            actions: Vec::new(),
        }
    }

    /// Returns the reference to a queue or stream that Lambda reads as a function's role, or `None`
    /// for another kind of event source.
    pub fn event_source(function: &str, role: &str, source: &str) -> Option<Self> {
        // AWS's error for a stream names further actions, which it does not always require.
        let actions = match service_of(source)? {
            "sqs" => vec!["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"],
            "dynamodb" => {
                vec!["dynamodb:DescribeStream", "dynamodb:GetRecords", "dynamodb:GetShardIterator"]
            }
            "kinesis" if !source.contains("/consumer/") => {
                vec!["kinesis:GetRecords", "kinesis:GetShardIterator"]
            }
            _ => return None,
        };
        Some(Self { target: source.to_owned(), actions, ..Self::role(LAMBDA, function, role) })
    }

    /// Returns the reference to a target that `service` sends events to, or `None` if the action
    /// for that kind of target is not known. `account` is that of `source`.
    pub fn delivery(service: &str, source: &str, account: &str, target: &str) -> Option<Self> {
        let action = match service_of(target)? {
            "events" if target.contains(":event-bus/") => "events:PutEvents",
            "events" if target.contains(":api-destination/") => "events:InvokeApiDestination",
            "firehose" => "firehose:PutRecord",
            "kinesis" => "kinesis:PutRecord",
            "lambda" => "lambda:InvokeFunction",
            "sns" => "sns:Publish",
            "sqs" => "sqs:SendMessage",
            "states" => "states:StartExecution",
            _ => return None,
        };
        Some(Self {
            service: service.to_owned(),
            source: source.to_owned(),
            account: account.to_owned(),
            role: None,
            target: target.to_owned(),
            actions: vec![action],
        })
    }

    /// Makes the service act as `role`.
    #[must_use]
    pub fn with_role(self, role: &str) -> Self {
        Self { source: role_source(&self.source), role: Some(role.to_owned()), ..self }
    }

    /// Returns the reference as the target's KMS key sees it. SNS does not tell KMS the source of
    /// an event from `EventBridge`.
    #[must_use]
    pub fn for_key(&self) -> Self {
        let mut reference = self.clone();
        if self.principal() == "events.amazonaws.com" && service_of(&self.target) == Some("sns") {
            reference.source.clear();
        }
        reference
    }

    /// Returns the role's ARN, or else the service principal.
    pub fn principal(&self) -> &str {
        self.role.as_deref().unwrap_or(&self.service)
    }

    /// Returns the name of the role's session, which is that of the source.
    pub fn session_name(&self) -> String {
        let name = self.source.rsplit([':', '/']).next().unwrap_or_default();
        name.chars().take(SESSION_NAME_CHARS_MAX).collect()
    }

    /// Returns the ARN of the role's session.
    pub fn session_arn(&self) -> Option<String> {
        let ArnRef { partition, account, resource, .. } = ArnRef::parse(self.role.as_deref()?)?;
        let name = resource.rsplit('/').next()?;
        Some(format!("arn:{partition}:sts::{account}:assumed-role/{name}/{}", self.session_name()))
    }

    /// Returns the permissions that are needed, starting with [`ASSUME_ROLE`] if there is a role.
    pub fn permissions(&self) -> Vec<Permission> {
        let mut permissions = Vec::new();
        if let Some(role) = &self.role {
            permissions.push(Permission::new(ASSUME_ROLE, role));
        }
        for action in &self.actions {
            permissions.push(Permission::new(action, &self.target));
        }
        permissions
    }
}
