//! Determines how to check that a service can send events from a resource to a target.

use super::{Finding, Item, Verdict, check};
use crate::{
    references::{Reference, service_of},
    services::names,
};

/// A service's delivery of events, such as that from a topic to a subscribed queue.
pub(super) struct Delivery<'a> {
    /// The kind of reference, as in [`Finding::kind`].
    kind: &'static str,
    /// The service principal.
    service: &'static str,
    /// The ARN of the resource that has the reference.
    source: &'a str,
    /// The ARN of the role that the service assumes. It is empty if the service acts as itself.
    role: &'a str,
    /// The ARN of the target. It is empty if none is configured.
    target: &'a str,
}

impl<'a> Delivery<'a> {
    /// Creates a delivery in which the service acts as itself.
    pub(super) fn new(
        kind: &'static str,
        service: &'static str,
        source: &'a str,
        target: &'a str,
    ) -> Self {
        Self { kind, service, source, role: "", target }
    }

    /// Makes the service assume `role`, unless that is empty.
    pub(super) fn with_role(self, role: &'a str) -> Self {
        Self { role, ..self }
    }

    /// Returns the check or the finding for a source in `account`, if there is a target.
    pub(super) fn item(self, account: &str) -> Option<Item> {
        let Self { kind, service, source, role, target } = self;
        if target.is_empty() {
            return None;
        }
        let Some(reference) = Reference::delivery(service, source, account, target) else {
            return Some(check(kind, source, target, None));
        };

        if role.is_empty() {
            if has_enforced_policy(target) {
                return Some(check(kind, source, target, Some(reference)));
            }
            let message = format!("{service} needs a role to deliver to {target}, and has none");
            return Some(Item::Finding(Finding::new(
                Verdict::Wrong,
                kind,
                source,
                target,
                message,
            )));
        }

        // Only the upstream has the policy of another account's event bus or stream.
        let can_check = has_enforced_policy(target) || names::is_in_account(target, account);
        let reference = can_check.then(|| reference.with_role(role));
        Some(check(kind, source, target, reference))
    }
}

/// Returns whether a service can be allowed to deliver to `target` by a policy that Tidegate has.
pub(super) fn has_enforced_policy(target: &str) -> bool {
    matches!(service_of(target), Some("lambda" | "sns" | "sqs"))
}
