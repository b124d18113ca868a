//! Replays logged calls against two snapshots, to find the calls that a change would deny.
//!
//! An event determines only some condition keys, and sometimes only part of its resource. Each
//! snapshot therefore yields a formula over the rest. Because the call succeeded, the old formula
//! was true. The call is *unaffected* if that implies the new formula, and *broken* if it
//! contradicts it. Every other event is counted with a [`Reason`].
//!
//! | step | module |
//! |--|--|
//! | stream the events of a log, and read their fields | `log`, `event` |
//! | find the caller in the snapshots | `callers` |
//! | derive the actions and resources that the call needed | `permissions`, `resources` |
//! | select the policies that apply, and reduce them to formulas | `policies`, `evaluate` |
//! | apply the event's condition keys, and compare the formulas | `keys`, `decide` |
//! | count and list the results | `report` |

use std::{collections::BTreeSet, io::BufRead};

use serde_json::Value;

use crate::snapshot::Snapshot;

mod callers;
mod decide;
mod evaluate;
mod event;
mod keys;
mod log;
mod permissions;
mod policies;
mod report;
mod resources;

use callers::{LoggedCaller, PrincipalIndex};
use event::Event;
use permissions::Permission;
use policies::PolicyCache;
pub use report::{BrokenCall, Reason, Report};
use report::{DeniedPermission, ReportBuilder, Verdict};

/// Something that is derived from each of the two snapshots.
#[derive(Clone, Copy, Debug)]
struct OldAndNew<T> {
    old: T,
    new: T,
}

/// The settings of a replay.
#[derive(Clone, Copy, Debug)]
pub struct ReplayOptions<'a> {
    /// Whether the new snapshot has all changes. If it does not, no call counts as unaffected.
    pub is_complete: bool,
    /// The only principal whose calls are replayed.
    pub only_principal: Option<&'a str>,
}

/// A replay in progress. Its memory does not depend on the number of events.
#[derive(Debug)]
pub struct Replayer<'a> {
    principals: PrincipalIndex<'a>,
    policies: PolicyCache<'a>,
    options: ReplayOptions<'a>,
    report: ReportBuilder,
}

impl<'a> Replayer<'a> {
    /// Starts a replay of the change from `old` to `new`.
    pub fn new(old: &'a Snapshot, new: &'a Snapshot, options: ReplayOptions<'a>) -> Self {
        let snapshots = OldAndNew { old, new };
        Self {
            principals: PrincipalIndex::new(snapshots),
            policies: PolicyCache::new(snapshots),
            options,
            report: ReportBuilder::default(),
        }
    }

    /// Replays a log file, JSON lines or the output of `lookup-events`, one event at a time.
    ///
    /// # Errors
    ///
    /// Fails if the input cannot be read, is empty or is not JSON.
    pub fn read(&mut self, input: impl BufRead) -> serde_json::Result<()> {
        log::read(input, &mut |event| self.add(event))
    }

    /// Returns the result for all events.
    pub fn finish(self) -> Report {
        self.report.finish()
    }

    fn add(&mut self, event: &Value) {
        let event = Event(event);
        let mut verdict = self.replay(event).unwrap_or_else(Verdict::Skipped);
        if verdict == Verdict::Unaffected && !self.options.is_complete {
            verdict = Verdict::Skipped(Reason::IncompleteChange);
        }
        self.report.count(verdict, event);
    }

    /// Returns the worst verdict among the permissions of a call, and lists the denied ones.
    fn replay(&mut self, event: Event<'_>) -> Result<Verdict, Reason> {
        permissions::check_authorized(event)?;
        let caller = self.selected_caller(event)?;

        let mut worst = None;
        let mut denied = BTreeSet::new();
        for permission in permissions::required(event, &self.principals)? {
            let Some(verdict) = self.replay_permission(event, &caller, &permission) else {
                continue;
            };
            if verdict == Verdict::Broken {
                let Permission { action, resource, .. } = permission;
                denied.insert(DeniedPermission { action, resource: resource.text });
            }
            worst = worst.max(Some(verdict));
        }
        self.report.list(event, &caller.name, denied);

        if event.is_truncated() {
            worst = worst.max(Some(Verdict::Skipped(Reason::MissingDetail)));
        }
        worst.ok_or(Reason::DeniedBefore)
    }

    /// Returns the caller, unless it is unknown or the options exclude it.
    fn selected_caller(&self, event: Event<'_>) -> Result<LoggedCaller<'a>, Reason> {
        let caller = self.principals.caller(event);
        let name = match &caller {
            Some(caller) => Some(&*caller.name),
            None => event.identity("arn"),
        };
        if let Some(selected) = self.options.only_principal
            && let Some(name) = name
            && !callers::may_be(name, selected)
        {
            return Err(Reason::OtherPrincipal);
        }
        caller.ok_or(Reason::UnknownPrincipal)
    }

    /// Returns the verdict on one permission, or `None` if the call cannot have needed it.
    fn replay_permission(
        &mut self,
        event: Event<'_>,
        caller: &LoggedCaller<'_>,
        permission: &Permission,
    ) -> Option<Verdict> {
        let verdict = match self.policies.decisions(event, caller, permission) {
            Ok(decisions) => decide::decide(event, caller, permission, decisions),
            Err(reason) => Verdict::Skipped(reason),
        };
        if permission.is_certain {
            return Some(verdict);
        }
        match verdict {
            // The call succeeded without the permission.
            Verdict::Skipped(Reason::DeniedBefore) => None,
            Verdict::Broken => Some(Verdict::Skipped(Reason::MissingDetail)),
            verdict => Some(verdict),
        }
    }
}

#[cfg(test)]
mod tests;
