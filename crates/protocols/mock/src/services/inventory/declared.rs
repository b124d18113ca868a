//! The references that a stack's template declares, and that the upstream may not have.

use serde::{Deserialize, Serialize};
use tidegate_base::ArnRef;

use super::{
    BUCKET_NOTIFICATION, DEAD_LETTER_QUEUE, DESTINATION, Item, Query, SNS, SUBSCRIPTION, Subject,
    delivery::Delivery,
};
use crate::references::{LAMBDA, S3};

/// A reference in a template.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Declared {
    pub(crate) kind: DeclaredKind,
    /// The ARN of the topic, bucket or function.
    pub(crate) source: String,
    pub(crate) target: String,
}

/// The purpose for which a source uses its target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum DeclaredKind {
    /// A topic's subscription. The role is empty unless SNS assumes one.
    Subscription { role: String },
    /// The dead-letter queue of a topic's subscription.
    TopicDeadLetters,
    /// A bucket's notification.
    Notification,
    /// A function's dead-letter queue or topic.
    FunctionDeadLetters,
    /// The destination of a function's asynchronous invocations.
    Destination,
}

impl Declared {
    /// Returns the first step of the check, for a stack in `account` and `region`. The finding
    /// equals that of the same reference in the upstream, so that it is reported once.
    pub fn item(&self, account: &str, region: &str) -> Option<Item> {
        let Self { kind, source, target } = self;
        // A stack can subscribe to another account's topic.
        let owner = ArnRef::parse(source).map(|arn| arn.account).filter(|id| !id.is_empty());
        let account = owner.unwrap_or(account);

        let delivery = match kind {
            DeclaredKind::Subscription { role } => {
                Delivery::new(SUBSCRIPTION, SNS, source, target).with_role(role)
            }
            DeclaredKind::TopicDeadLetters => Delivery::new(DEAD_LETTER_QUEUE, SNS, source, target),
            DeclaredKind::Notification => Delivery::new(BUCKET_NOTIFICATION, S3, source, target),
            // Lambda delivers as the function's role, which must be looked up first.
            DeclaredKind::FunctionDeadLetters | DeclaredKind::Destination => {
                return Some(Item::Query(Query::new(account, region, Subject::Role(self.clone()))));
            }
        };
        delivery.item(account)
    }

    /// Returns the check of a function's reference, once the function's role is known.
    pub(super) fn function_item(&self, account: &str, role: &str) -> Option<Item> {
        let is_destination = self.kind == DeclaredKind::Destination;
        let kind = if is_destination { DESTINATION } else { DEAD_LETTER_QUEUE };
        Delivery::new(kind, LAMBDA, &self.source, &self.target).with_role(role).item(account)
    }
}
