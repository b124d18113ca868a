//! The attributes that a client may set on a queue or topic.
//!
//! moto stores any attribute in the field of that name. A client could otherwise give its own
//! resource the name or ARN of another, and receive the messages that are meant for it.

use tidegate_gateway_protocol::Error;

use super::{invalid, quote, request::Request};

const QUEUE: [&str; 15] = [
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "DelaySeconds",
    "FifoQueue",
    "FifoThroughputLimit",
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    "MaximumMessageSize",
    "MessageRetentionPeriod",
    "Policy",
    "ReceiveMessageWaitTimeSeconds",
    "RedriveAllowPolicy",
    "RedrivePolicy",
    "SqsManagedSseEnabled",
    "VisibilityTimeout",
];

const TOPIC: [&str; 11] = [
    "ArchivePolicy",
    "ContentBasedDeduplication",
    "DeliveryPolicy",
    "DisplayName",
    "FifoThroughputScope",
    "FifoTopic",
    "KmsMasterKeyId",
    "MaximumMessageSize",
    "Policy",
    "SignatureVersion",
    "TracingConfig",
];

/// A topic has these attributes for each delivery protocol.
const FEEDBACK: [&str; 3] =
    ["FailureFeedbackRoleArn", "SuccessFeedbackRoleArn", "SuccessFeedbackSampleRate"];

/// Rejects a request that sets a read-only or unknown attribute.
pub(super) fn check(request: &Request) -> Result<(), Error> {
    let is_settable: fn(&str) -> bool = match (request.service(), request.operation()) {
        ("sqs", "CreateQueue" | "SetQueueAttributes") => |name| QUEUE.contains(&name),
        ("sns", "CreateTopic" | "SetTopicAttributes") => {
            |name| TOPIC.contains(&name) || FEEDBACK.iter().any(|end| name.ends_with(end))
        }
        _ => return Ok(()),
    };
    let mut names = Vec::from_iter(request.text("AttributeName")?);
    names.extend(request.entries("Attributes")?.into_iter().map(|(name, _)| name));
    match names.into_iter().find(|name| !is_settable(name)) {
        Some(name) => Err(invalid(format!("The attribute {} cannot be set", quote(name)))),
        None => Ok(()),
    }
}
