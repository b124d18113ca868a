//! The result of a replay: counts of all events, and a bounded list of the broken calls.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use serde::Serialize;

use super::event::{Event, Operation};

/// Maximum number of listed pairs of a principal and an action.
const PAIRS_MAX: usize = 10_000;
/// Maximum number of resources that are listed separately for one pair.
const RESOURCES_MAX: usize = 20;
/// Maximum number of cross-account calls that wait for the other account's event.
const SHARED_MAX: usize = 100_000;

/// The name under which the resources beyond [`RESOURCES_MAX`] are listed together.
const OTHER_RESOURCES: &str = "(other resources)";

/// The limits of every replay.
const NOTES: [&str; 2] = [
    "data events, such as reads of S3 objects, are often not logged",
    "the replay assumes that policies outside the input neither change nor replace a grant",
];

/// The reason why an event is neither unaffected nor broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    Failed,
    NoPermissionNeeded,
    OtherPrincipal,
    InvalidEvent,
    UnknownPrincipal,
    UnknownAction,
    UnknownPolicy,
    MissingDetail,
    DeniedBefore,
    IncompleteChange,
}

impl Reason {
    /// Returns `true` if such an event may be a call that breaks.
    fn is_unknown(self) -> bool {
        !matches!(self, Self::Failed | Self::NoPermissionNeeded | Self::OtherPrincipal)
    }

    fn description(self) -> &'static str {
        match self {
            Self::Failed => "the call failed",
            Self::NoPermissionNeeded => "the event needs no permission",
            Self::OtherPrincipal => "another principal made the call",
            Self::InvalidEvent => "the record is not a CloudTrail event",
            Self::UnknownPrincipal => "the caller is unidentified or not in the input",
            Self::UnknownAction => "the event has no known IAM action",
            Self::UnknownPolicy => "a policy that applies is unknown",
            Self::MissingDetail => "the event lacks a key, resource or action that matters",
            Self::DeniedBefore => "the call succeeded, but the old policies deny it",
            Self::IncompleteChange => "part of the change could not be analyzed",
        }
    }
}

/// The result for one permission. An event has the greatest result of its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Unaffected,
    Skipped(Reason),
    Broken,
}

/// Logged calls that the old snapshot allows and the new one denies.
#[derive(Clone, Debug, Serialize)]
pub struct BrokenCall {
    pub principal: String,
    pub action: String,
    /// An ARN with `*` for the parts that the events lack, or `(other resources)`.
    pub resource: String,
    pub count: u64,
    pub last_time: String,
}

/// The result of a replay. Each event is unaffected, broken or not replayed.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub events: u64,
    unaffected_events: u64,
    broken_events: u64,
    not_replayed: BTreeMap<Reason, u64>,
    /// The first call for each reason that makes the result unknown.
    examples: BTreeMap<Reason, String>,
    /// The broken calls, most frequent first.
    pub broken: Vec<BrokenCall>,
    /// Whether there are too many broken calls to list.
    is_truncated: bool,
    notes: [&'static str; 2],
}

impl Report {
    /// Returns `true` if the change denies a logged call.
    pub fn has_broken_calls(&self) -> bool {
        self.broken_events > 0
    }

    /// Returns `true` if a successful call could not be replayed, or if there was none.
    pub fn has_unknown(&self) -> bool {
        self.unaffected_events + self.broken_events == 0
            || self.not_replayed.keys().any(|reason| reason.is_unknown())
    }

    /// Applies `filter` to the names of all principals and resources.
    pub fn redact(&mut self, filter: impl Fn(&str) -> String) {
        for call in &mut self.broken {
            call.principal = filter(&call.principal);
            call.resource = filter(&call.resource);
        }
        for example in self.examples.values_mut() {
            *example = filter(example);
        }
    }

    /// Returns the totals and the limits of the result, as unescaped lines.
    pub fn summary(&self) -> Vec<String> {
        let Self { events, unaffected_events: unaffected, broken_events: broken, .. } = self;
        let rest: u64 = self.not_replayed.values().sum();
        let mut lines = vec![format!(
            "events: {events} read, {broken} broken, {unaffected} unaffected, {rest} not replayed"
        )];

        for (reason, count) in &self.not_replayed {
            let description = reason.description();
            lines.push(match self.examples.get(reason) {
                Some(call) => format!("{count} not replayed: {description} (such as {call})"),
                None => format!("{count} not replayed: {description}"),
            });
        }
        if self.is_truncated {
            lines.push("not all broken calls are listed".to_owned());
        }
        lines.extend(self.notes.map(|note| format!("note: {note}")));
        lines
    }
}

/// An action on a resource that the new snapshot denies.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeniedPermission {
    pub(super) action: String,
    pub(super) resource: String,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PrincipalAndAction {
    principal: String,
    action: String,
}

/// The broken calls of one principal and action on one resource.
#[derive(Debug, Default)]
struct Occurrences {
    count: u64,
    last_time: String,
}

/// A report under construction.
#[derive(Debug, Default)]
pub(super) struct ReportBuilder {
    report: Report,
    /// The broken calls. The inner map is by resource.
    broken: BTreeMap<PrincipalAndAction, BTreeMap<String, Occurrences>>,
    /// The shared IDs of the broken cross-account calls for which one event has been seen.
    unpaired: BTreeSet<String>,
}

impl ReportBuilder {
    /// Adds an event to the totals.
    pub(super) fn count(&mut self, verdict: Verdict, event: Event<'_>) {
        self.report.events += 1;
        match verdict {
            Verdict::Unaffected => self.report.unaffected_events += 1,
            Verdict::Broken => self.report.broken_events += 1,
            Verdict::Skipped(reason) => self.count_skipped(reason, event),
        }
    }

    fn count_skipped(&mut self, reason: Reason, event: Event<'_>) {
        *self.report.not_replayed.entry(reason).or_default() += 1;

        if reason.is_unknown()
            && let Some(Operation { service, name }) = event.operation()
        {
            let caller = event.identity("arn").unwrap_or("a caller without an ARN");
            let example = self.report.examples.entry(reason);
            example.or_insert_with(|| format!("{service}:{name} by {caller}"));
        }
    }

    /// Lists the denied permissions of an event. A call that two accounts have logged is listed
    /// once.
    pub(super) fn list(
        &mut self,
        event: Event<'_>,
        principal: &str,
        denied: BTreeSet<DeniedPermission>,
    ) {
        if denied.is_empty() {
            return;
        }
        if let Some(shared_id) = event.text(&["sharedEventID"]) {
            let is_second_event = self.unpaired.remove(shared_id);
            if is_second_event {
                return;
            }
            if self.unpaired.len() < SHARED_MAX {
                self.unpaired.insert(shared_id.to_owned());
            }
        }

        let time = event.text(&["eventTime"]).unwrap_or_default();
        for permission in denied {
            self.list_permission(principal, permission, time);
        }
    }

    fn list_permission(&mut self, principal: &str, permission: DeniedPermission, time: &str) {
        let DeniedPermission { action, mut resource } = permission;
        let pair = PrincipalAndAction { principal: principal.to_owned(), action };
        if self.broken.len() >= PAIRS_MAX && !self.broken.contains_key(&pair) {
            self.report.is_truncated = true;
            return;
        }

        let by_resource = self.broken.entry(pair).or_default();
        if by_resource.len() >= RESOURCES_MAX && !by_resource.contains_key(&resource) {
            OTHER_RESOURCES.clone_into(&mut resource);
        }

        let occurrences = by_resource.entry(resource).or_default();
        occurrences.count += 1;
        // Times in ISO 8601 format sort as text.
        if time > occurrences.last_time.as_str() {
            time.clone_into(&mut occurrences.last_time);
        }
    }

    pub(super) fn finish(self) -> Report {
        let mut broken = Vec::new();
        for (PrincipalAndAction { principal, action }, by_resource) in self.broken {
            for (resource, Occurrences { count, last_time }) in by_resource {
                broken.push(BrokenCall {
                    principal: principal.clone(),
                    action: action.clone(),
                    resource,
                    count,
                    last_time,
                });
            }
        }
        broken.sort_by_key(|call| Reverse(call.count));
        Report { broken, notes: NOTES, ..self.report }
    }
}
