//! Reads the response to a [`Query`], and returns the checks and further queries that it implies.

use bytes::Bytes;
use http::{Response, StatusCode};
use roxmltree::Node;
use serde_json::Value;
use tidegate_gateway_protocol::{Error, ErrorKind};

use super::{
    BUCKET_NOTIFICATION, DEAD_LETTER_QUEUE, DESTINATION, EVENT_SOURCE, EVENTS, FUNCTION_ROLE,
    Finding, Item, Query, RULE_TARGET, SNS, SUBSCRIPTION, Subject, Subscription, Verdict,
    bucket_arn, check,
    delivery::{Delivery, has_enforced_policy},
    needs_permission, text,
};
use crate::{
    references::{LAMBDA, Reference, S3},
    services::rewrite::{child_text, parse_xml, unreadable},
};

impl Query {
    /// Reads the upstream's response.
    pub fn read(&self, response: &Response<Bytes>) -> Result<Vec<Item>, Error> {
        let status = response.status();
        if status == StatusCode::NOT_FOUND
            && let Subject::MappingRole { function, mapping } = &self.subject
        {
            let event_source = text(mapping, "/EventSourceArn");
            let message = format!("{function} does not exist");
            let finding =
                Finding::new(Verdict::Wrong, EVENT_SOURCE, function, event_source, message);
            return Ok(vec![Item::Finding(finding)]);
        }
        if !status.is_success() {
            let message = format!("The upstream responded with status {status}");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        let (service, ..) = self.destination();
        if matches!(service, "s3" | "sns") {
            self.read_xml(parse_xml(response.body())?.root())
        } else {
            self.read_json(&serde_json::from_slice(response.body()).map_err(|_| unreadable())?)
        }
    }

    /// Returns a further query in the same account and region.
    fn follow_up(&self, subject: Subject) -> Item {
        Item::Query(Self::new(&self.account, &self.region, subject))
    }

    /// Returns the query for the next page, unless the token is empty.
    fn next_page(&self, token: &str) -> Option<Item> {
        if token.is_empty() {
            return None;
        }
        Some(Item::Query(Self { token: Some(token.to_owned()), ..self.clone() }))
    }

    /// Reads a response of Lambda or EventBridge.
    fn read_json(&self, body: &Value) -> Result<Vec<Item>, Error> {
        let list = |name| body.get(name).and_then(Value::as_array).ok_or_else(unreadable);
        let mut items = Vec::new();
        match &self.subject {
            Subject::Functions => {
                for function in list("Functions")? {
                    items.extend(self.function_items(function));
                }
            }
            Subject::Destinations { function, role } => {
                for config in list("FunctionEventInvokeConfigs")? {
                    items.extend(self.destination_items(function, role, config));
                }
            }
            Subject::Mappings => {
                for mapping in list("EventSourceMappings")? {
                    let function = text(mapping, "/FunctionArn").to_owned();
                    let subject = Subject::MappingRole { function, mapping: mapping.clone() };
                    items.push(self.follow_up(subject));
                }
            }
            Subject::MappingRole { function, mapping } => {
                let role = text(body, "/Role");
                let event_source = text(mapping, "/EventSourceArn");
                let reference = Reference::event_source(function, role, event_source);
                items.push(check(EVENT_SOURCE, function, event_source, reference));
                items.extend(self.destination_items(function, role, mapping));
            }
            Subject::Role(declared) => {
                items.extend(declared.function_item(&self.account, text(body, "/Role")));
            }
            Subject::Buses => {
                for bus in list("EventBuses")? {
                    items.push(
                        self.follow_up(Subject::Rules { bus: text(bus, "/Name").to_owned() }),
                    );
                }
            }
            Subject::Rules { bus } => {
                for rule in list("Rules")? {
                    // AWS provides the permissions of the rules that it manages, such as an
                    // archive's.
                    if text(rule, "/ManagedBy").is_empty() {
                        let subject = Subject::Targets { bus: bus.clone(), rule: rule.clone() };
                        items.push(self.follow_up(subject));
                    }
                }
            }
            Subject::Targets { rule, .. } => {
                for target in list("Targets")? {
                    items.extend(self.rule_target_items(rule, target));
                }
            }
            _ => return Err(unreadable()),
        }

        let tokens = [text(body, "/NextMarker"), text(body, "/NextToken")];
        items.extend(tokens.into_iter().find_map(|token| self.next_page(token)));
        Ok(items)
    }

    /// Reads a response of SNS or S3.
    fn read_xml(&self, root: Node<'_, '_>) -> Result<Vec<Item>, Error> {
        let mut items = Vec::new();
        match &self.subject {
            Subject::Subscriptions => {
                for member in elements(root, "member") {
                    let subscription = Subscription {
                        arn: child_text(member, "SubscriptionArn").to_owned(),
                        topic: child_text(member, "TopicArn").to_owned(),
                        protocol: child_text(member, "Protocol").to_owned(),
                        endpoint: child_text(member, "Endpoint").to_owned(),
                    };
                    // An unconfirmed subscription has no ARN, and receives nothing.
                    if subscription.arn.starts_with("arn:") {
                        items.push(self.follow_up(Subject::Subscription(subscription)));
                    }
                }
                let mut tokens = elements(root, "NextToken").filter_map(|node| node.text());
                items.extend(tokens.find_map(|token| self.next_page(token)));
            }
            Subject::Subscription(subscription) => {
                items.extend(self.subscription_items(subscription, root));
            }
            Subject::Buckets => {
                for bucket in elements(root, "Bucket") {
                    let bucket = child_text(bucket, "Name").to_owned();
                    items.push(self.follow_up(Subject::Notifications { bucket }));
                }
            }
            Subject::Notifications { bucket } => {
                let source = bucket_arn(bucket);
                for name in ["CloudFunction", "Queue", "Topic"] {
                    for target in elements(root, name).filter_map(|node| node.text()) {
                        let delivery = Delivery::new(BUCKET_NOTIFICATION, S3, &source, target);
                        items.extend(delivery.item(&self.account));
                    }
                }
            }
            _ => return Err(unreadable()),
        }
        Ok(items)
    }

    /// Returns the checks of a function's role and dead-letter queue, and the query for its
    /// destinations.
    fn function_items(&self, configuration: &Value) -> Vec<Item> {
        let function = text(configuration, "/FunctionArn");
        let role = text(configuration, "/Role");
        let trust = Reference::role(LAMBDA, function, role);
        let mut items = vec![check(FUNCTION_ROLE, function, role, Some(trust))];

        let queue = text(configuration, "/DeadLetterConfig/TargetArn");
        let dead_letters =
            Delivery::new(DEAD_LETTER_QUEUE, LAMBDA, function, queue).with_role(role);
        items.extend(dead_letters.item(&self.account));

        let subject =
            Subject::Destinations { function: function.to_owned(), role: role.to_owned() };
        items.push(self.follow_up(subject));
        items
    }

    /// Returns the checks of the `DestinationConfig` in a function's or a mapping's configuration.
    fn destination_items(&self, function: &str, role: &str, config: &Value) -> Vec<Item> {
        let mut items = Vec::new();
        for event in ["OnSuccess", "OnFailure"] {
            let target = text(config, &format!("/DestinationConfig/{event}/Destination"));
            let delivery = Delivery::new(DESTINATION, LAMBDA, function, target).with_role(role);
            items.extend(delivery.item(&self.account));
        }
        items
    }

    /// Returns the checks of one target of a rule, and of that target's dead-letter queue.
    fn rule_target_items(&self, rule: &Value, target: &Value) -> Vec<Item> {
        let rule_arn = text(rule, "/Arn");
        let target_arn = text(target, "/Arn");
        let role = match text(target, "/RoleArn") {
            "" if !has_enforced_policy(target_arn) => text(rule, "/RoleArn"),
            role => role,
        };
        let delivery = Delivery::new(RULE_TARGET, EVENTS, rule_arn, target_arn).with_role(role);
        let mut items = Vec::from_iter(delivery.item(&self.account));
        // The role's trust policy can be checked even if its permissions cannot.
        if !role.is_empty() && matches!(items.as_slice(), [Item::Finding(_)]) {
            let trust = Reference::role(EVENTS, rule_arn, role);
            items.push(check(RULE_TARGET, rule_arn, target_arn, Some(trust)));
        }

        let queue = text(target, "/DeadLetterConfig/Arn");
        items.extend(Delivery::new(DEAD_LETTER_QUEUE, EVENTS, rule_arn, queue).item(&self.account));
        items
    }

    /// Returns the checks of a subscription's endpoint and dead-letter queue.
    fn subscription_items(
        &self,
        subscription: &Subscription,
        attributes: Node<'_, '_>,
    ) -> Vec<Item> {
        let Subscription { topic, protocol, endpoint, .. } = subscription;
        let mut items = Vec::new();
        if needs_permission(protocol) {
            let mut delivery = Delivery::new(SUBSCRIPTION, SNS, topic, endpoint);
            if protocol == "firehose" {
                delivery = delivery.with_role(sns_attribute(attributes, "SubscriptionRoleArn"));
            }
            // The endpoint is empty if moto could not evaluate it in a template.
            let unchecked = || check(SUBSCRIPTION, topic, "", None);
            items.push(delivery.item(&self.account).unwrap_or_else(unchecked));
        }

        let redrive_policy: Value =
            serde_json::from_str(sns_attribute(attributes, "RedrivePolicy")).unwrap_or_default();
        let queue = text(&redrive_policy, "/deadLetterTargetArn");
        items.extend(Delivery::new(DEAD_LETTER_QUEUE, SNS, topic, queue).item(&self.account));
        items
    }
}

/// Returns the elements with this name, at any depth.
fn elements<'a, 'i>(root: Node<'a, 'i>, name: &'a str) -> impl Iterator<Item = Node<'a, 'i>> {
    root.descendants().filter(move |node| node.tag_name().name() == name)
}

/// Returns an attribute in a response of SNS, or an empty string.
fn sns_attribute<'a>(root: Node<'a, '_>, name: &str) -> &'a str {
    let entry = elements(root, "entry").find(|entry| child_text(*entry, "key") == name);
    entry.map_or("", |entry| child_text(entry, "value"))
}
