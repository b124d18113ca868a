//! The outcome of a recorded event. Everything that shows or filters outcomes uses this module.
//!
//! An error code alone does not decide it. As in AWS, a failed sign-in has none.

use core::fmt;

use serde_json::Value;
use tidegate_authn::is_own_service;

use crate::{AuthenticationFailure, Event, OUTCOME, alarms};

/// The result of the request that a `CloudTrail` record describes. Its text is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// The request, or the cluster's own action, succeeded.
    Succeeded,
    /// The request failed with this error code, or with this message if it has no code.
    Failed(&'a str),
    /// The request was denied with this error code, but a gateway in audit-only mode forwarded it.
    NotEnforced(&'a str),
    /// A decision allowed the request.
    Allowed,
    /// A change was allowed, and recorded before another service executed it.
    Unknown,
    /// The event is an alarm of this rule.
    Alarm(&'a str),
    /// The event counts requests whose outcomes were not recorded.
    NotRecorded,
}

impl<'a> Outcome<'a> {
    /// Returns the outcome of a record.
    pub fn of(record: &'a Value) -> Self {
        let text = |pointer| record.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let fact = |name| record.get("additionalEventData")?.get(name)?.as_str();
        let report = (text("/eventType") == "AwsServiceEvent").then(|| text("/eventName"));
        if let Some(error) = failure(text("/errorCode"), text("/errorMessage"), report) {
            // A caller can send a parameter with this name, but only to Tidegate's own services.
            let is_forwarded = record.pointer("/requestParameters/auditOnly").is_some()
                && (text("/eventCategory") == "Data" || is_other_service(text("/eventSource")));
            return if is_forwarded { Self::NotEnforced(error) } else { Self::Failed(error) };
        }
        if let Some(name) = report {
            return match name {
                alarms::EVENT_NAME => Self::Alarm(fact(alarms::RULE).unwrap_or(alarms::EVENT_NAME)),
                NOT_RECORDED_EVENT_NAME => Self::NotRecorded,
                _ => Self::Succeeded,
            };
        }
        if fact(OUTCOME).is_some() {
            Self::Unknown
        } else if text("/eventCategory") == "Data" {
            Self::Allowed
        } else if text("/userIdentity/type") == "AWSAccount"
            && is_other_service(text("/eventSource"))
        {
            // The copy for the resource's owner has no facts.
            Self::Unknown
        } else {
            Self::Succeeded
        }
    }

    /// Returns the error code or message of a request that failed or was denied.
    pub fn failure(self) -> Option<&'a str> {
        match self {
            Self::Failed(error) | Self::NotEnforced(error) => Some(error),
            Self::Succeeded
            | Self::Allowed
            | Self::Unknown
            | Self::Alarm(_)
            | Self::NotRecorded => None,
        }
    }
}

/// Returns the error of an event, if it has one. `report` is its name if it is the cluster's own.
fn failure<'a>(code: &'a str, message: &'a str, report: Option<&str>) -> Option<&'a str> {
    if !code.is_empty() {
        Some(code)
    } else if !message.is_empty() {
        Some(message)
    } else {
        // A sum of failures with different codes has none.
        (report == Some(AuthenticationFailure::EVENT_NAME)).then_some("Failed authentication")
    }
}

impl Event {
    /// Returns [`Outcome::failure`] of this event's record, without building the record.
    pub fn failure(&self) -> Option<&str> {
        let report = self.is_report.then_some(self.name.as_str());
        failure(&self.error_code, &self.error_message, report)
    }
}

/// The name of the event that counts the requests that have no record of their own.
pub const NOT_RECORDED_EVENT_NAME: &str = "RequestsNotRecorded";

/// Returns true for the event source of a service behind a gateway.
fn is_other_service(source: &str) -> bool {
    source.strip_suffix(".amazonaws.com").is_some_and(|service| !is_own_service(service))
}

impl fmt::Display for Outcome<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Succeeded => f.write_str("ok"),
            Self::Failed(text) | Self::Alarm(text) => f.write_str(text),
            Self::NotEnforced(code) => write!(f, "{code} (audit only)"),
            Self::Allowed => f.write_str("allowed"),
            Self::Unknown => f.write_str("allowed (outcome unknown)"),
            Self::NotRecorded => f.write_str("not recorded"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LoggedEvent;

    #[track_caller]
    fn check(operation: &str, change: impl FnOnce(&mut Event), expected: &str) {
        let (service, name) = operation.split_once(':').unwrap();
        let mut event = Event { service: service.into(), name: name.into(), ..Event::default() };
        change(&mut event);
        let logged = LoggedEvent { event, node: 1, sequence: 1, is_recovered: false };
        let record = logged.record();
        assert_eq!(Outcome::of(&record).failure(), logged.event.failure());
        assert_eq!(Outcome::of(&record).to_string(), expected);
    }

    #[test]
    fn requests_fail_with_a_code_or_a_message() {
        check("iam:CreateUser", |_| {}, "ok");
        check("iam:CreateUser", |e| e.fail("AccessDenied", "no"), "AccessDenied");
        check("signin:ConsoleLogin", |_| {}, "ok");
        check("signin:ConsoleLogin", |e| e.fail("", "No username found"), "No username found");
    }

    #[test]
    fn reports_do_not_claim_a_success_for_the_requests_that_they_count() {
        let report = |event: &mut Event| event.is_report = true;
        check("tidegate:LoggingStarted", report, "ok");
        check("tidegate:AuthenticationFailed", report, "Failed authentication");
        check("tidegate:RequestsNotRecorded", report, "not recorded");
        let alarm = |event: &mut Event| {
            report(event);
            event.set_fact(alarms::RULE, "RootUsed");
        };
        check("tidegate:Alarm", alarm, "RootUsed");
    }

    #[test]
    fn requests_to_other_services_are_only_known_to_be_allowed() {
        check("s3:GetObject", |e| e.is_data = true, "allowed");
        let unknown = "allowed (outcome unknown)";
        check("s3:PutBucketTagging", |e| e.set_fact(OUTCOME, "unknown"), unknown);
        let owners_copy = |event: &mut Event| {
            event.set_fact(OUTCOME, "unknown");
            event.shared_with = 2;
            *event = event.split_cross_account().unwrap();
        };
        check("s3:PutBucketTagging", owners_copy, unknown);
        check("sts:AssumeRole", owners_copy, "ok");
    }

    #[test]
    fn only_a_gateway_can_leave_a_denial_unenforced() {
        let audit_only = |event: &mut Event| {
            event.fail("AccessDenied", "no");
            event.request = r#"{"auditOnly":true}"#.into();
        };
        check("s3:GetObject", audit_only, "AccessDenied (audit only)");
        check("iam:CreateUser", audit_only, "AccessDenied");
    }
}
