//! Lists the references that an upstream has stored, so that their permissions can be checked.
//!
//! A caller starts with [`Query::roots`]. The response to a query yields further queries, the
//! references to check, and the findings that need no decision.

mod declared;
mod delivery;
mod responses;

use std::collections::BTreeMap;

use bytes::Bytes;
use http::Request;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_gateway_protocol::Error;

pub use self::declared::Declared;
pub(crate) use self::declared::DeclaredKind;
use super::{
    form::escape,
    names,
    probe::{Probe, sns_request},
    request::{finish, json_call},
    rewrite::unreadable,
    value::add_token,
};
use crate::references::{Reference, function_name};

const EVENTS: &str = "events.amazonaws.com";
const SNS: &str = "sns.amazonaws.com";

// The kinds of references, as in `Finding::kind`.
const BUCKET_NOTIFICATION: &str = "bucket-notification";
const DEAD_LETTER_QUEUE: &str = "dead-letter-queue";
const DESTINATION: &str = "destination";
const EVENT_SOURCE: &str = "event-source";
const FUNCTION_ROLE: &str = "function-role";
const RULE_TARGET: &str = "rule-target";
const SUBSCRIPTION: &str = "subscription";

/// A reference that would not work on AWS, or something that could not be examined.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// The list that it is reported in.
    #[serde(skip)]
    pub verdict: Verdict,
    /// The kind of reference, such as `subscription`, or else `stack` or `search`.
    pub kind: String,
    /// The resource that has the reference.
    pub source: String,
    /// The resource that it refers to. It is empty if that is not known.
    pub target: String,
    /// A description of the missing permission or resource.
    pub message: String,
}

impl Finding {
    /// Creates a finding.
    pub fn new(
        verdict: Verdict,
        kind: &str,
        source: &str,
        target: &str,
        message: impl Into<String>,
    ) -> Self {
        Self {
            verdict,
            kind: kind.to_owned(),
            source: source.to_owned(),
            target: target.to_owned(),
            message: message.into(),
        }
    }
}

/// The reason why a [`Finding`] is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verdict {
    /// It would fail on AWS.
    Wrong,
    /// Tidegate cannot tell whether it would work on AWS.
    NotChecked,
}

/// A part of a query's result.
#[derive(Debug)]
pub enum Item {
    /// A further query, in the same account and region.
    Query(Query),
    /// A reference, and the finding to report, with a message, if it does not work.
    Check(Reference, Finding),
    /// A finding that needs no decision.
    Finding(Finding),
}

/// One page of a listing.
#[derive(Clone, Debug)]
pub struct Query {
    account: String,
    region: String,
    subject: Subject,
    /// `None` for the first page.
    token: Option<String>,
}

/// The resources that a query lists, or the resource that it describes.
#[derive(Clone, Debug)]
enum Subject {
    /// Lambda's functions.
    Functions,
    /// The destinations of a function's asynchronous invocations.
    Destinations { function: String, role: String },
    /// Lambda's event source mappings.
    Mappings,
    /// The role of a mapping's function. A version can have another role than the latest one.
    MappingRole { function: String, mapping: Value },
    /// The role of the function that is the source of a template's reference.
    Role(Declared),
    /// The subscriptions of all topics.
    Subscriptions,
    /// The attributes of one subscription.
    Subscription(Subscription),
    /// EventBridge's event buses.
    Buses,
    /// The rules of the event bus with this name.
    Rules { bus: String },
    /// The targets of the rule with this description.
    Targets { bus: String, rule: Value },
    /// S3's buckets.
    Buckets,
    /// The notification configuration of the bucket with this name.
    Notifications { bucket: String },
}

/// An entry in SNS's list of subscriptions.
#[derive(Clone, Debug)]
struct Subscription {
    arn: String,
    topic: String,
    protocol: String,
    endpoint: String,
}

/// Returns the string at a JSON pointer, or an empty one.
fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the check of a reference, or an unchecked finding if there is no rule for it.
fn check(kind: &str, source: &str, target: &str, reference: Option<Reference>) -> Item {
    if let Some(reference) = reference {
        return Item::Check(reference, Finding::new(Verdict::Wrong, kind, source, target, ""));
    }
    let message = format!("Tidegate cannot check whether {source} can use {target}");
    Item::Finding(Finding::new(Verdict::NotChecked, kind, source, target, message))
}

impl Query {
    /// Returns the first queries for the resources of an account in a region.
    pub fn roots(account: &str, region: &str) -> [Self; 4] {
        [Subject::Functions, Subject::Mappings, Subject::Subscriptions, Subject::Buses]
            .map(|subject| Self::new(account, region, subject))
    }

    /// Returns the first query for an account's buckets in all regions. `region` is the one that
    /// the upstream's S3 expects.
    pub fn buckets(account: &str, region: &str) -> Self {
        Self::new(account, region, Subject::Buckets)
    }

    fn new(account: &str, region: &str, subject: Subject) -> Self {
        Self { account: account.to_owned(), region: region.to_owned(), subject, token: None }
    }

    /// Returns the service, region and account that the request must be sent to.
    pub fn destination(&self) -> (&'static str, &str, &str) {
        let service = match self.subject {
            Subject::Functions
            | Subject::Destinations { .. }
            | Subject::Mappings
            | Subject::MappingRole { .. }
            | Subject::Role(_) => "lambda",
            Subject::Subscriptions | Subject::Subscription(_) => "sns",
            Subject::Buses | Subject::Rules { .. } | Subject::Targets { .. } => "events",
            Subject::Buckets | Subject::Notifications { .. } => "s3",
        };
        (service, &self.region, &self.account)
    }

    /// Gives a mapping the source that its template has now. `sources` are keyed by UUID.
    pub fn update_event_source(&mut self, sources: &BTreeMap<String, String>) {
        if let Subject::MappingRole { mapping, .. } = &mut self.subject
            && let Some(source) = sources.get(text(mapping, "/UUID"))
            && let Some(stored) = mapping.get_mut("EventSourceArn")
        {
            *stored = source.as_str().into();
        }
    }

    /// Builds the request.
    pub fn request(&self) -> Result<Request<Bytes>, Error> {
        let token = self.token.as_deref();
        let lambda = |path: &str| match token {
            Some(token) => get(&format!("{path}?Marker={}", escape(token))),
            None => get(path),
        };
        let events = |operation: &str, mut body: Value| {
            add_token(&mut body, "NextToken", token);
            json_call("events", operation, &body)
        };

        match &self.subject {
            Subject::Functions => lambda("/2015-03-31/functions"),
            Subject::Destinations { function, .. } => {
                let name = function_name(names::parse_arn(function)?);
                let name = escape(name.ok_or_else(|| names::ambiguous(function))?);
                lambda(&format!("/2019-09-25/functions/{name}/event-invoke-config/list"))
            }
            Subject::Mappings => lambda("/2015-03-31/event-source-mappings"),
            Subject::MappingRole { function, .. }
            | Subject::Role(Declared { source: function, .. }) => {
                Probe::new(function).ok_or_else(unreadable)?.request()
            }
            Subject::Subscriptions => {
                let token = token.map(|token| ("NextToken", token));
                sns_request("ListSubscriptions", token.as_slice())
            }
            Subject::Subscription(Subscription { arn, .. }) => {
                sns_request("GetSubscriptionAttributes", &[("SubscriptionArn", arn)])
            }
            Subject::Buses => events("ListEventBuses", json!({})),
            Subject::Rules { bus } => events("ListRules", json!({ "EventBusName": bus })),
            Subject::Targets { bus, rule } => events(
                "ListTargetsByRule",
                json!({ "EventBusName": bus, "Rule": text(rule, "/Name") }),
            ),
            Subject::Buckets => get("/"),
            Subject::Notifications { bucket } => get(&format!("/{}?notification=", escape(bucket))),
        }
    }

    /// Returns the finding for a query that failed.
    pub fn failed(&self, error: &Error) -> Finding {
        let scope = format!("account {} in {}", self.account, self.region);
        let (what, source) = match &self.subject {
            Subject::Functions => ("functions", scope),
            Subject::Destinations { function, .. } => ("destinations", function.clone()),
            Subject::Mappings => ("event source mappings", scope),
            Subject::MappingRole { function, .. }
            | Subject::Role(Declared { source: function, .. }) => ("role", function.clone()),
            Subject::Subscriptions => ("subscriptions", scope),
            Subject::Subscription(Subscription { arn, .. }) => ("attributes", arn.clone()),
            Subject::Buses => ("event buses", scope),
            Subject::Rules { bus } => ("rules", format!("event bus {bus} of {scope}")),
            Subject::Targets { rule, .. } => ("targets", text(rule, "/Arn").to_owned()),
            Subject::Buckets => ("buckets", format!("account {}", self.account)),
            Subject::Notifications { bucket } => ("notifications", bucket_arn(bucket)),
        };
        let message = format!("The {what} of {source} could not be read: {error}");
        Finding::new(Verdict::NotChecked, "search", &source, "", message)
    }
}

fn get(target: &str) -> Result<Request<Bytes>, Error> {
    finish(Request::get(target), Bytes::new())
}

/// Returns whether SNS needs a permission for a subscription's protocol, unlike for email.
pub(crate) fn needs_permission(protocol: &str) -> bool {
    matches!(protocol, "firehose" | "lambda" | "sqs")
}

fn bucket_arn(name: &str) -> String {
    format!("arn:aws:s3:::{name}")
}
