//! Reads the references in a deployed template that moto skips or does not update.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use serde_yaml_ng::Value;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Scope;

use super::{functions::Functions, values::resource_arn};
use crate::{
    references::function_name,
    services::inventory::{Declared, DeclaredKind, needs_permission},
};

const BUCKET: &str = "AWS::S3::Bucket";
const CDK_NOTIFICATIONS: &str = "Custom::S3BucketNotifications";
const FUNCTION: &str = "AWS::Lambda::Function";
const INVOKE_CONFIG: &str = "AWS::Lambda::EventInvokeConfig";
const SUBSCRIPTION: &str = "AWS::SNS::Subscription";
const TOPIC: &str = "AWS::SNS::Topic";

const BUCKET_TARGETS: [&str; 3] = [
    "NotificationConfiguration.LambdaConfigurations.Function",
    "NotificationConfiguration.QueueConfigurations.Queue",
    "NotificationConfiguration.TopicConfigurations.Topic",
];
const CDK_TARGETS: [&str; 3] = [
    "NotificationConfiguration.LambdaFunctionConfigurations.LambdaFunctionArn",
    "NotificationConfiguration.QueueConfigurations.QueueArn",
    "NotificationConfiguration.TopicConfigurations.TopicArn",
];
const DESTINATIONS: [&str; 2] =
    ["DestinationConfig.OnFailure.Destination", "DestinationConfig.OnSuccess.Destination"];

/// Returns whether moto skips this type, and it consists only of references from the template.
pub(super) fn is_reference(kind: &str) -> bool {
    [INVOKE_CONFIG, SUBSCRIPTION].contains(&kind)
}

/// Returns the texts at a dotted path, through any lists. `None` is a value that is not known.
fn select<'v>(value: &'v Json, path: &str) -> Vec<Option<&'v str>> {
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        Json::Array(items) => items.iter().flat_map(|item| select(item, path)).collect(),
        Json::Object(members) if !key.is_empty() => {
            members.get(key).map_or_default(|member| select(member, rest))
        }
        Json::String(text) if key.is_empty() && !text.is_empty() => vec![Some(text)],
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
    /// True if there are others.
    pub(super) has_unresolved: bool,
}

impl<'f, 'a> References<'f, 'a> {
    pub(super) fn new(functions: &'f mut Functions<'a>, scope: Scope<'a>) -> Self {
        Self { functions, scope, found: BTreeSet::new(), has_unresolved: false }
    }

    /// Reads the properties of a resource. `id` is its physical ID, if it has one.
    pub(super) fn read(&mut self, kind: &str, id: &str, properties: &'a Value) {
        let has_references =
            is_reference(kind) || [BUCKET, CDK_NOTIFICATIONS, FUNCTION, TOPIC].contains(&kind);
        if !has_references || (properties.is_null() && !is_reference(kind)) {
            return;
        }
        let all = &self.functions.json(properties).unwrap_or_default();
        let own = resource_arn(self.scope, kind, id);
        match kind {
            BUCKET => self.add(&DeclaredKind::Notification, own.as_deref(), all, &BUCKET_TARGETS),
            CDK_NOTIFICATIONS => {
                let bucket = text(all, "BucketName");
                let bucket = bucket.and_then(|name| resource_arn(self.scope, BUCKET, name));
                self.add(&DeclaredKind::Notification, bucket.as_deref(), all, &CDK_TARGETS);
            }
            FUNCTION => {
                let paths = ["DeadLetterConfig.TargetArn"];
                self.add(&DeclaredKind::FunctionDeadLetters, own.as_deref(), all, &paths);
            }
            INVOKE_CONFIG => {
                let function = text(all, "FunctionName").and_then(|name| self.function_arn(name));
                self.add(&DeclaredKind::Destination, function.as_deref(), all, &DESTINATIONS);
            }
            SUBSCRIPTION => self.subscription(text(all, "TopicArn"), all),
            _ => {
                let inline = all.get("Subscription").and_then(Json::as_array);
                for subscription in inline.into_iter().flatten() {
                    self.subscription(own.as_deref(), subscription);
                }
                // moto creates these too, so the rest are checked with the values that it has.
                self.has_unresolved = false;
            }
        }
    }

    /// Returns the unqualified ARN of a function in the stack's account and region.
    fn function_arn(&self, name: &str) -> Option<String> {
        let Some(arn) = ArnRef::parse(name) else {
            return resource_arn(self.scope, FUNCTION, name);
        };
        if arn.account != self.scope.account || arn.region != self.scope.region {
            return None;
        }
        resource_arn(self.scope, FUNCTION, function_name(arn)?)
    }

    fn subscription(&mut self, topic: Option<&str>, all: &Json) {
        let topic = topic.filter(|topic| ArnRef::parse(topic).is_some());
        let role = match (text(all, "Protocol"), all.get("SubscriptionRoleArn")) {
            (Some("firehose"), Some(role)) => role.as_str(),
            (Some(_), _) => Some(""),
            (None, _) => None,
        };
        match role {
            Some(role) if text(all, "Protocol").is_some_and(needs_permission) => {
                self.has_unresolved |= all.get("Endpoint").is_none();
                let kind = DeclaredKind::Subscription { role: role.to_owned() };
                self.add(&kind, topic, all, &["Endpoint"]);
            }
            Some(_) => {}
            None => self.has_unresolved = true,
        }
        // The policy is a structure, or a text with its JSON.
        let redrive = match all.get("RedrivePolicy") {
            Some(Json::String(text)) => serde_json::from_str(text).unwrap_or_default(),
            Some(other) => other.clone(),
            None => return,
        };
        self.add(&DeclaredKind::TopicDeadLetters, topic, &redrive, &["deadLetterTargetArn"]);
    }

    /// Adds a reference from `source` to each target at the `paths` in `all`.
    fn add(&mut self, kind: &DeclaredKind, source: Option<&str>, all: &Json, paths: &[&str]) {
        for target in paths.iter().flat_map(|path| select(all, path)) {
            // A source can have many targets, so each copy counts as work.
            let source = source.and_then(|source| self.functions.copy(&source.into()));
            if let Some((source, target)) = source.zip(target) {
                self.found.insert(Declared { kind: kind.clone(), source, target: target.into() });
            } else {
                self.has_unresolved = true;
            }
        }
    }
}
