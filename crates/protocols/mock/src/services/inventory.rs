//! Lists the references that an upstream has stored, so that their permissions can be checked.
//!
//! A caller starts with [`Query::roots`]. The response to a query yields further queries, the
//! references to check, and the findings that need no decision.

mod declared;

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use roxmltree::Node;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_gateway_protocol::{Error, ErrorKind};

pub use self::declared::Declared;
pub(crate) use self::declared::DeclaredKind;
use super::{
    form::escape,
    names,
    probe::{Probe, sns_request},
    request::{finish, json_call},
    rewrite::{child_text, parse_xml, unreadable},
    value::add_token,
};
use crate::references::{LAMBDA, Reference, S3, function_name, service_of};

const EVENTS: &str = "events.amazonaws.com";
const SNS: &str = "sns.amazonaws.com";
const BUCKET_NOTIFICATION: &str = "bucket-notification";
const DEAD_LETTER_QUEUE: &str = "dead-letter-queue";
const DESTINATION: &str = "destination";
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
        let (kind, source, target) = (kind.to_owned(), source.to_owned(), target.to_owned());
        Self { verdict, kind, source, target, message: message.into() }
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
    token: Option<String>,
}

#[derive(Clone, Debug)]
enum Subject {
    Functions,
    Destinations {
        function: String,
        role: String,
    },
    Mappings,
    /// The role of a mapping's function. A version can have another role than the latest one.
    MappingRole {
        function: String,
        mapping: Value,
    },
    /// The role of the function that is the source of a template's reference.
    Role(Declared),
    Subscriptions,
    Subscription {
        arn: String,
        topic: String,
        protocol: String,
        endpoint: String,
    },
    Buses,
    Rules {
        bus: String,
    },
    Targets {
        bus: String,
        rule: Value,
    },
    Buckets,
    Notifications {
        bucket: String,
    },
}

/// Returns the string at a JSON pointer, or an empty one.
fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn elements<'a, 'i>(root: Node<'a, 'i>, name: &'a str) -> impl Iterator<Item = Node<'a, 'i>> {
    root.descendants().filter(move |node| node.tag_name().name() == name)
}

/// Returns the check of a reference, or an unchecked finding if there is no rule for it.
fn check(kind: &str, source: &str, target: &str, reference: Option<Reference>) -> Item {
    let unknown = || {
        let message = format!("Tidegate cannot check whether {source} can use {target}");
        Item::Finding(Finding::new(Verdict::NotChecked, kind, source, target, message))
    };
    reference.map_or_else(unknown, |found| {
        Item::Check(found, Finding::new(Verdict::Wrong, kind, source, target, ""))
    })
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
            Subject::Subscriptions | Subject::Subscription { .. } => "sns",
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
        let lambda = |path: &str| {
            let query = token.map(|token| format!("?Marker={}", escape(token)));
            finish(Request::get(format!("{path}{}", query.unwrap_or_default())), Bytes::new())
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
            Subject::Subscription { arn, .. } => {
                sns_request("GetSubscriptionAttributes", &[("SubscriptionArn", arn)])
            }
            Subject::Buses => events("ListEventBuses", json!({})),
            Subject::Rules { bus } => events("ListRules", json!({ "EventBusName": bus })),
            Subject::Targets { bus, rule } => events(
                "ListTargetsByRule",
                json!({ "EventBusName": bus, "Rule": text(rule, "/Name") }),
            ),
            Subject::Buckets => finish(Request::get("/"), Bytes::new()),
            Subject::Notifications { bucket } => {
                finish(Request::get(format!("/{}?notification=", escape(bucket))), Bytes::new())
            }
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
            Subject::Subscription { arn, .. } => ("attributes", arn.clone()),
            Subject::Buses => ("event buses", scope),
            Subject::Rules { bus } => ("rules", format!("event bus {bus} of {scope}")),
            Subject::Targets { rule, .. } => ("targets", text(rule, "/Arn").to_owned()),
            Subject::Buckets => ("buckets", format!("account {}", self.account)),
            Subject::Notifications { bucket } => ("notifications", bucket_arn(bucket)),
        };
        let message = format!("The {what} of {source} could not be read: {error}");
        Finding::new(Verdict::NotChecked, "search", &source, "", message)
    }

    /// Reads the upstream's response.
    pub fn read(&self, response: &Response<Bytes>) -> Result<Vec<Item>, Error> {
        match (&self.subject, response.status()) {
            (Subject::MappingRole { function, mapping }, StatusCode::NOT_FOUND) => {
                let (source, message) =
                    (text(mapping, "/EventSourceArn"), format!("{function} does not exist"));
                Ok(vec![Item::Finding(Finding::new(
                    Verdict::Wrong,
                    "event-source",
                    function,
                    source,
                    message,
                ))])
            }
            (_, status) if !status.is_success() => {
                let message = format!("The upstream responded with status {status}");
                Err(Error::new(ErrorKind::Unavailable, message))
            }
            _ if matches!(self.destination().0, "s3" | "sns") => {
                Ok(self.read_xml(parse_xml(response.body())?.root()))
            }
            _ => {
                let body = serde_json::from_slice(response.body()).map_err(|_| unreadable())?;
                self.read_json(&body)
            }
        }
    }

    fn then(&self, subject: Subject) -> Item {
        Item::Query(Self::new(&self.account, &self.region, subject))
    }

    fn next_page(&self, token: &str) -> Option<Item> {
        (!token.is_empty()).then(|| Item::Query(Self { token: Some(token.into()), ..self.clone() }))
    }

    fn read_json(&self, body: &Value) -> Result<Vec<Item>, Error> {
        let list = |name| body.get(name).and_then(Value::as_array).ok_or_else(unreadable);
        let mut items = Vec::new();
        match &self.subject {
            Subject::Functions => {
                for found in list("Functions")? {
                    let (function, role) = (text(found, "/FunctionArn"), text(found, "/Role"));
                    let trust = Reference::role(LAMBDA, function, role);
                    items.push(check("function-role", function, role, Some(trust)));
                    let queue = text(found, "/DeadLetterConfig/TargetArn");
                    items.extend(self.send(DEAD_LETTER_QUEUE, LAMBDA, function, role, queue));
                    let (function, role) = (function.to_owned(), role.to_owned());
                    items.push(self.then(Subject::Destinations { function, role }));
                }
            }
            Subject::Destinations { function, role } => {
                for config in list("FunctionEventInvokeConfigs")? {
                    items.extend(self.destinations(function, role, config));
                }
            }
            Subject::Mappings => items.extend(list("EventSourceMappings")?.iter().map(|mapping| {
                let function = text(mapping, "/FunctionArn").to_owned();
                self.then(Subject::MappingRole { function, mapping: mapping.clone() })
            })),
            Subject::MappingRole { function, mapping } => {
                let (role, source) = (text(body, "/Role"), text(mapping, "/EventSourceArn"));
                let reference = Reference::event_source(function, role, source);
                items.push(check("event-source", function, source, reference));
                items.extend(self.destinations(function, role, mapping));
            }
            Subject::Role(declared) => items.extend(declared.with_role(self, text(body, "/Role"))),
            Subject::Buses => items.extend(
                list("EventBuses")?
                    .iter()
                    .map(|bus| self.then(Subject::Rules { bus: text(bus, "/Name").to_owned() })),
            ),
            Subject::Rules { bus } => {
                // AWS provides the permissions of the rules that it manages, such as an archive's.
                for rule in list("Rules")?.iter().filter(|r| text(r, "/ManagedBy").is_empty()) {
                    items
                        .push(self.then(Subject::Targets { bus: bus.clone(), rule: rule.clone() }));
                }
            }
            Subject::Targets { rule, .. } => {
                for target in list("Targets")? {
                    items.extend(self.rule_target(rule, target));
                    let (rule, queue) = (text(rule, "/Arn"), text(target, "/DeadLetterConfig/Arn"));
                    items.extend(self.send(DEAD_LETTER_QUEUE, EVENTS, rule, "", queue));
                }
            }
            _ => return Err(unreadable()),
        }
        items.extend(
            ["/NextMarker", "/NextToken"].iter().find_map(|p| self.next_page(text(body, p))),
        );
        Ok(items)
    }

    fn read_xml(&self, root: Node<'_, '_>) -> Vec<Item> {
        let mut items = Vec::new();
        match &self.subject {
            Subject::Subscription { topic, protocol, endpoint, .. } => {
                let attribute = |name: &str| {
                    let entry = elements(root, "entry").find(|e| child_text(*e, "key") == name);
                    entry.map_or("", |entry| child_text(entry, "value"))
                };
                if needs_permission(protocol) {
                    let role =
                        if protocol == "firehose" { attribute("SubscriptionRoleArn") } else { "" };
                    // The endpoint is empty if moto could not evaluate it in a template.
                    let item = self.send(SUBSCRIPTION, SNS, topic, role, endpoint);
                    items.push(item.unwrap_or_else(|| check(SUBSCRIPTION, topic, "", None)));
                }
                let redrive = serde_json::from_str(attribute("RedrivePolicy")).unwrap_or_default();
                let queue = text(&redrive, "/deadLetterTargetArn");
                items.extend(self.send(DEAD_LETTER_QUEUE, SNS, topic, "", queue));
            }
            Subject::Buckets => items.extend(elements(root, "Bucket").map(|found| {
                self.then(Subject::Notifications { bucket: child_text(found, "Name").to_owned() })
            })),
            Subject::Notifications { bucket } => {
                let source = bucket_arn(bucket);
                for name in ["CloudFunction", "Queue", "Topic"] {
                    for target in elements(root, name).filter_map(|node| node.text()) {
                        items.extend(self.send(BUCKET_NOTIFICATION, S3, &source, "", target));
                    }
                }
            }
            _ => {
                for member in elements(root, "member") {
                    let [arn, topic, protocol, endpoint] =
                        ["SubscriptionArn", "TopicArn", "Protocol", "Endpoint"]
                            .map(|name| child_text(member, name).to_owned());
                    // An unconfirmed subscription has no ARN, and receives nothing.
                    if arn.starts_with("arn:") {
                        let subject = Subject::Subscription { arn, topic, protocol, endpoint };
                        items.push(self.then(subject));
                    }
                }
                items.extend(elements(root, "NextToken").find_map(|t| self.next_page(t.text()?)));
            }
        }
        items
    }

    /// Returns the check that `service` can send from `source` to `target`, if there is a target.
    /// It acts as `role` unless that is empty.
    fn send(
        &self,
        kind: &str,
        service: &str,
        source: &str,
        role: &str,
        target: &str,
    ) -> Option<Item> {
        if target.is_empty() {
            return None;
        }
        let reference = match Reference::delivery(service, source, &self.account, target) {
            found if role.is_empty() && has_enforced_policy(target) => found,
            Some(_) if role.is_empty() => {
                let message =
                    format!("{service} needs a role to deliver to {target}, and has none");
                return Some(Item::Finding(Finding::new(
                    Verdict::Wrong,
                    kind,
                    source,
                    target,
                    message,
                )));
            }
            // Only the upstream has the policy of another account's event bus or stream.
            found => found
                .filter(|_| {
                    has_enforced_policy(target) || names::is_in_account(target, &self.account)
                })
                .map(|found| found.with_role(role)),
        };
        Some(check(kind, source, target, reference))
    }

    fn destinations(&self, function: &str, role: &str, config: &Value) -> Vec<Item> {
        let send = |event: &str| {
            let target = text(config, &format!("/DestinationConfig/{event}/Destination"));
            self.send(DESTINATION, LAMBDA, function, role, target)
        };
        ["OnSuccess", "OnFailure"].into_iter().filter_map(send).collect()
    }

    fn rule_target(&self, rule: &Value, target: &Value) -> Vec<Item> {
        let (source, arn) = (text(rule, "/Arn"), text(target, "/Arn"));
        let role = match text(target, "/RoleArn") {
            "" if !has_enforced_policy(arn) => text(rule, "/RoleArn"),
            role => role,
        };
        let mut items = Vec::from_iter(self.send(RULE_TARGET, EVENTS, source, role, arn));
        // The role's trust policy can be checked even if its permissions cannot.
        if !role.is_empty() && matches!(items.as_slice(), [Item::Finding(_)]) {
            let trust = Reference::role(EVENTS, source, role);
            items.push(check(RULE_TARGET, source, arn, Some(trust)));
        }
        items
    }
}

/// Returns whether SNS needs a permission for a subscription's protocol, unlike for email.
pub(crate) fn needs_permission(protocol: &str) -> bool {
    matches!(protocol, "firehose" | "lambda" | "sqs")
}

/// Returns whether a service can be allowed to deliver to `target` by a policy that Tidegate has.
fn has_enforced_policy(target: &str) -> bool {
    matches!(service_of(target), Some("lambda" | "sns" | "sqs"))
}

fn bucket_arn(name: &str) -> String {
    format!("arn:aws:s3:::{name}")
}
