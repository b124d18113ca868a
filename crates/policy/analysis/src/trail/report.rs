//! The result of a replay.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use serde::Serialize;

use super::event::Event;

/// Maximum number of listed pairs of a principal and an action.
const PAIRS_MAX: usize = 10_000;
/// Maximum number of resources that are listed separately for one pair.
const RESOURCES_MAX: usize = 20;
/// Maximum number of cross-account calls that wait for the other account's event.
const SHARED_MAX: usize = 100_000;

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
        let names = self.broken.iter_mut().flat_map(|c| [&mut c.principal, &mut c.resource]);
        for text in names.chain(self.examples.values_mut()) {
            *text = filter(text);
        }
    }

    /// Returns the totals and the limits of the result, as unescaped lines.
    pub fn summary(&self) -> Vec<String> {
        let Self { events, unaffected_events: unaffected, broken_events: broken, .. } = self;
        let rest: u64 = self.not_replayed.values().sum();
        let mut lines = vec![format!(
            "events: {events} read, {broken} broken, {unaffected} unaffected, {rest} not replayed"
        )];
        lines.extend(self.not_replayed.iter().map(|(reason, count)| {
            let example = self.examples.get(reason).map(|call| format!(" (such as {call})"));
            format!("{count} not replayed: {}{}", reason.description(), example.unwrap_or_default())
        }));
        lines.extend(self.is_truncated.then(|| "not all broken calls are listed".to_owned()));
        lines.extend(self.notes.map(|note| format!("note: {note}")));
        lines
    }
}

/// The number of calls and the time of the last one, by resource.
type Calls = BTreeMap<String, (u64, String)>;

/// A report under construction.
#[derive(Debug, Default)]
pub(super) struct Tally {
    report: Report,
    broken: BTreeMap<(String, String), Calls>,
    shared: BTreeSet<String>,
}

impl Tally {
    pub(super) fn count(&mut self, verdict: Verdict, event: Event<'_>) {
        let report = &mut self.report;
        report.events += 1;
        match verdict {
            Verdict::Unaffected => report.unaffected_events += 1,
            Verdict::Broken => report.broken_events += 1,
            Verdict::Skipped(reason) => {
                *report.not_replayed.entry(reason).or_default() += 1;
                if let Some((service, name)) = event.operation().filter(|_| reason.is_unknown()) {
                    let caller = event.identity("arn").unwrap_or("a caller without an ARN");
                    let example = || format!("{service}:{name} by {caller}");
                    report.examples.entry(reason).or_insert_with(example);
                }
            }
        }
    }

    /// Lists the denied actions and resources of an event. A call that two accounts have logged is
    /// listed once.
    pub(super) fn list(&mut self, event: Event<'_>, by: &str, denied: BTreeSet<(String, String)>) {
        if let Some(id) = event.text(&["sharedEventID"]).filter(|_| !denied.is_empty()) {
            if self.shared.remove(id) {
                return;
            }
            self.shared.extend((self.shared.len() < SHARED_MAX).then(|| id.to_owned()));
        }
        for (action, mut resource) in denied {
            let pair = (by.to_owned(), action);
            if self.broken.len() >= PAIRS_MAX && !self.broken.contains_key(&pair) {
                self.report.is_truncated = true;
                continue;
            }
            let calls = self.broken.entry(pair).or_default();
            if calls.len() >= RESOURCES_MAX && !calls.contains_key(&resource) {
                resource = "(other resources)".into();
            }
            let (count, last) = calls.entry(resource).or_default();
            *count += 1;
            if let Some(time) = event.text(&["eventTime"]).filter(|time| *time > last.as_str()) {
                time.clone_into(last);
            }
        }
    }

    pub(super) fn finish(self) -> Report {
        let mut broken = Vec::new();
        for ((principal, action), calls) in self.broken {
            broken.extend(calls.into_iter().map(|(resource, (count, last_time))| {
                let (principal, action) = (principal.clone(), action.clone());
                BrokenCall { principal, action, resource, count, last_time }
            }));
        }
        broken.sort_by_key(|call| Reverse(call.count));
        let notes = [
            "data events, such as reads of S3 objects, are often not logged",
            "the replay assumes that policies outside the input neither change nor replace a grant",
        ];
        Report { broken, notes, ..self.report }
    }
}
