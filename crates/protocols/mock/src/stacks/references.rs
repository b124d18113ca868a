//! Reads the references in a deployed template that moto skips or does not update.
//!
//! A reference is one resource's use of another, such as a bucket that notifies a queue. Tidegate
//! later checks that the policies allow each one.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Scope;
use tidegate_yaml::Value;

use super::{functions::Functions, values::resource_arn};
use crate::{
    references::function_name,
    services::inventory::{Declared, DeclaredKind, needs_permission},
};

const BUCKET: &str = "AWS::S3::Bucket";
/// The custom resource with which the CDK sets a bucket's notifications.
const CDK_NOTIFICATIONS: &str = "Custom::S3BucketNotifications";
const FUNCTION: &str = "AWS::Lambda::Function";
const INVOKE_CONFIG: &str = "AWS::Lambda::EventInvokeConfig";
const SUBSCRIPTION: &str = "AWS::SNS::Subscription";
const TOPIC: &str = "AWS::SNS::Topic";

/// The keys that lead from a resource's properties to the ARN of a target.
type Path = &'static [&'static str];

const BUCKET_TARGETS: &[Path] = &[
    &["NotificationConfiguration", "LambdaConfigurations", "Function"],
    &["NotificationConfiguration", "QueueConfigurations", "Queue"],
    &["NotificationConfiguration", "TopicConfigurations", "Topic"],
];
const CDK_TARGETS: &[Path] = &[
    &["NotificationConfiguration", "LambdaFunctionConfigurations", "LambdaFunctionArn"],
    &["NotificationConfiguration", "QueueConfigurations", "QueueArn"],
    &["NotificationConfiguration", "TopicConfigurations", "TopicArn"],
];
const DEAD_LETTER_TARGETS: &[Path] = &[&["DeadLetterConfig", "TargetArn"]];
const DESTINATIONS: &[Path] = &[
    &["DestinationConfig", "OnFailure", "Destination"],
    &["DestinationConfig", "OnSuccess", "Destination"],
];

/// Returns whether moto skips this type, and it consists only of references from the template.
pub(super) fn is_reference(kind: &str) -> bool {
    matches!(kind, INVOKE_CONFIG | SUBSCRIPTION)
}

/// Returns the texts at a path, through any lists. `None` is a value that is not known.
fn select<'v>(value: &'v Json, path: &[&str]) -> Vec<Option<&'v str>> {
    match (value, path) {
        (Json::Array(items), _) => items.iter().flat_map(|item| select(item, path)).collect(),
        (Json::Object(members), [key, rest @ ..]) => {
            members.get(*key).map_or_default(|member| select(member, rest))
        }
        (Json::String(text), []) if !text.is_empty() => vec![Some(text)],
        _ => vec![None],
    }
}

fn text<'v>(value: &'v Json, key: &str) -> Option<&'v str> {
    value.get(key)?.as_str()
}

/// The reader of one resource's references.
pub(super) struct References<'f, 'a> {
    functions: &'f mut Functions<'a>,
    scope: Scope<'a>,
    /// The references that could be resolved.
    pub(super) found: BTreeSet<Declared>,
    /// True if the source or target of another reference is not known.
    pub(super) has_unresolved: bool,
}

impl<'f, 'a> References<'f, 'a> {
    pub(super) fn new(functions: &'f mut Functions<'a>, scope: Scope<'a>) -> Self {
        Self { functions, scope, found: BTreeSet::new(), has_unresolved: false }
    }

    /// Reads the `declared` properties of a resource. `id` is its physical ID, if it has one.
    pub(super) fn read(&mut self, kind: &str, id: &str, declared: &'a Value) {
        let has_references = match kind {
            BUCKET | CDK_NOTIFICATIONS | FUNCTION | TOPIC => !declared.is_null(),
            _ => is_reference(kind),
        };
        if !has_references {
            return;
        }

        let properties = &self.functions.json(declared).unwrap_or_default();
        let own_arn = resource_arn(self.scope, kind, id);
        let own_arn = own_arn.as_deref();
        match kind {
            BUCKET => self.add(&DeclaredKind::Notification, own_arn, properties, BUCKET_TARGETS),
            CDK_NOTIFICATIONS => {
                let name = text(properties, "BucketName");
                let bucket = name.and_then(|name| resource_arn(self.scope, BUCKET, name));
                self.add(&DeclaredKind::Notification, bucket.as_deref(), properties, CDK_TARGETS);
            }
            FUNCTION => {
                let kind = DeclaredKind::FunctionDeadLetters;
                self.add(&kind, own_arn, properties, DEAD_LETTER_TARGETS);
            }
            INVOKE_CONFIG => {
                let name = text(properties, "FunctionName");
                let function = name.and_then(|name| self.function_arn(name));
                self.add(&DeclaredKind::Destination, function.as_deref(), properties, DESTINATIONS);
            }
            SUBSCRIPTION => self.add_subscription(text(properties, "TopicArn"), properties),
            TOPIC => {
                let inline = properties.get("Subscription").and_then(Json::as_array);
                for subscription in inline.into_iter().flatten() {
                    self.add_subscription(own_arn, subscription);
                }
                // moto creates these too, so the rest are checked with the values that it has.
                self.has_unresolved = false;
            }
            _ => {}
        }
    }

    /// Returns the unqualified ARN of a function in the stack's account and region.
    fn function_arn(&self, name_or_arn: &str) -> Option<String> {
        let Some(arn) = ArnRef::parse(name_or_arn) else {
            return resource_arn(self.scope, FUNCTION, name_or_arn);
        };
        if arn.account != self.scope.account || arn.region != self.scope.region {
            return None;
        }
        resource_arn(self.scope, FUNCTION, function_name(arn)?)
    }

    /// Adds the references from a topic to a subscription's endpoint and dead-letter queue.
    fn add_subscription(&mut self, topic: Option<&str>, subscription: &Json) {
        let topic = topic.filter(|topic| ArnRef::parse(topic).is_some());
        self.add_endpoint(topic, subscription);

        // The policy is a structure, or a text with its JSON.
        let redrive = match subscription.get("RedrivePolicy") {
            Some(Json::String(text)) => serde_json::from_str(text).unwrap_or_default(),
            Some(structure) => structure.clone(),
            None => return,
        };
        self.add(&DeclaredKind::TopicDeadLetters, topic, &redrive, &[&["deadLetterTargetArn"]]);
    }

    fn add_endpoint(&mut self, topic: Option<&str>, subscription: &Json) {
        let Some(protocol) = text(subscription, "Protocol") else {
            self.has_unresolved = true;
            return;
        };
        // SNS assumes a role only to deliver to Firehose.
        let role = match subscription.get("SubscriptionRoleArn") {
            Some(role) if protocol == "firehose" => role.as_str(),
            _ => Some(""),
        };
        let Some(role) = role else {
            self.has_unresolved = true;
            return;
        };
        if needs_permission(protocol) {
            self.has_unresolved |= subscription.get("Endpoint").is_none();
            let kind = DeclaredKind::Subscription { role: role.to_owned() };
            self.add(&kind, topic, subscription, &[&["Endpoint"]]);
        }
    }

    /// Adds a reference from `source` to each target at the `paths` in `properties`.
    fn add(
        &mut self,
        kind: &DeclaredKind,
        source: Option<&str>,
        properties: &Json,
        paths: &[Path],
    ) {
        for target in paths.iter().flat_map(|path| select(properties, path)) {
            // A source can have many targets, so each copy counts as work.
            let source = source.and_then(|source| self.functions.copy(&source.into()));
            if let Some(source) = source
                && let Some(target) = target
            {
                self.found.insert(Declared { kind: kind.clone(), source, target: target.into() });
            } else {
                self.has_unresolved = true;
            }
        }
    }
}
