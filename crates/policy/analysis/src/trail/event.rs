//! Reads the fields of an event (AWS, "`CloudTrail` record contents").

use serde_json::Value;
use tidegate_base::{AccountId, ArnRef};

/// One event, or an object inside of one. Any field may be missing or have an unexpected type.
#[derive(Clone, Copy)]
pub(super) struct Event<'a>(pub(super) &'a Value);

/// The API operation that an event records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Operation<'a> {
    /// The prefix of the service's actions, such as `s3`.
    pub(super) service: &'a str,
    pub(super) name: &'a str,
}

impl<'a> Event<'a> {
    fn get(self, path: &[&str]) -> Option<&'a Value> {
        path.iter().try_fold(self.0, |value, name| value.get(name))
    }

    fn has(self, path: &[&str]) -> bool {
        self.get(path).is_some_and(|value| !value.is_null())
    }

    /// Returns the string at `path`, unless it is empty or redacted.
    pub(super) fn text(self, path: &[&str]) -> Option<&'a str> {
        let text = self.get(path)?.as_str()?;
        let is_redacted = matches!(text, "***" | "HIDDEN_DUE_TO_SECURITY_REASONS");
        if text.is_empty() || is_redacted || text.ends_with("[truncated]") {
            return None;
        }
        Some(text)
    }

    /// Iterates over the list at `path`.
    pub(super) fn items(self, path: &[&str]) -> impl Iterator<Item = Self> + use<'a> {
        self.get(path).and_then(Value::as_array).into_iter().flatten().map(Self)
    }

    /// Returns a field of `userIdentity`.
    pub(super) fn identity(self, name: &str) -> Option<&'a str> {
        self.text(&["userIdentity", name])
    }

    /// Iterates over the request parameters that are strings.
    pub(super) fn parameters(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.get(&["requestParameters"]).and_then(Value::as_object).into_iter().flatten();
        all.filter_map(|(name, value)| Some((name.as_str(), Self(value).text(&[])?)))
    }

    /// Returns a request parameter that is a string, ignoring the case of its name.
    pub(super) fn parameter(self, name: &str) -> Option<&'a str> {
        self.parameters().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns `true` if the request has a parameter of any type with exactly this name.
    pub(super) fn has_parameter(self, name: &str) -> bool {
        self.has(&["requestParameters", name])
    }

    pub(super) fn operation(self) -> Option<Operation<'a>> {
        let label = self.text(&["eventSource"])?.split('.').next()?;
        Some(Operation { service: action_prefix(label), name: self.text(&["eventName"])? })
    }

    /// Returns the account that logged the event.
    pub(super) fn account(self) -> Option<AccountId> {
        let recipient = self.text(&["recipientAccountId"]).and_then(|id| id.parse().ok());
        recipient.or_else(|| AccountId::in_arn(self.identity("arn")?))
    }

    /// Returns the partition of the caller's ARN, or else that of the region.
    pub(super) fn partition(self) -> &'a str {
        if let Some(arn) = self.identity("arn").and_then(ArnRef::parse) {
            return arn.partition;
        }
        let region = self.text(&["awsRegion"]).unwrap_or_default();
        if region.starts_with("cn-") {
            "aws-cn"
        } else if region.starts_with("us-gov-") {
            "aws-us-gov"
        } else {
            "aws"
        }
    }

    /// Returns `true` if Tidegate left decisions out of the event, or records out of the log.
    pub(super) fn is_truncated(self) -> bool {
        self.has(&["additionalEventData", "truncated"])
            || self.has(&["additionalEventData", "omittedDecisions"])
    }
}

/// Returns the prefix of a service's actions, given the first label of its event source.
fn action_prefix(label: &str) -> &str {
    match label {
        "amazonmq" => "mq",
        "application-insights" => "applicationinsights",
        "cloudcontrolapi" => "cloudformation",
        "email" => "ses",
        "monitoring" => "cloudwatch",
        "pinpoint" => "mobiletargeting",
        "servicecatalog-appregistry" => "servicecatalog",
        "tagging" => "tag",
        same => same,
    }
}
