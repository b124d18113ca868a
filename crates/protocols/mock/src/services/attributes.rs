//! The attributes that a client may set on a queue or topic.
//!
//! moto stores any attribute in the field of that name. A client could otherwise give its own
//! resource the name or ARN of another, and receive the messages that are meant for it.

use tidegate_gateway_protocol::Error;

use super::{invalid, quote, request::Request};

const QUEUE_ATTRIBUTES: &[&str] = &[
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

const TOPIC_ATTRIBUTES: &[&str] = &[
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

/// A topic has these attributes for each delivery protocol, as in `SQSFailureFeedbackRoleArn`.
const FEEDBACK_SUFFIXES: &[&str] =
    &["FailureFeedbackRoleArn", "SuccessFeedbackRoleArn", "SuccessFeedbackSampleRate"];

fn is_queue_attribute(name: &str) -> bool {
    QUEUE_ATTRIBUTES.contains(&name)
}

fn is_topic_attribute(name: &str) -> bool {
    TOPIC_ATTRIBUTES.contains(&name)
        || FEEDBACK_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Rejects a request that sets a read-only or unknown attribute.
pub(super) fn check(request: &Request) -> Result<(), Error> {
    let is_settable = match (request.service(), request.operation()) {
        ("sqs", "CreateQueue" | "SetQueueAttributes") => is_queue_attribute,
        ("sns", "CreateTopic" | "SetTopicAttributes") => is_topic_attribute,
        _ => return Ok(()),
    };

    let mut names = Vec::from_iter(request.text("AttributeName")?);
    names.extend(request.entries("Attributes")?.into_iter().map(|(name, _)| name));
    match names.into_iter().find(|name| !is_settable(name)) {
        Some(name) => Err(invalid(format!("The attribute {} cannot be set", quote(name)))),
        None => Ok(()),
    }
}
