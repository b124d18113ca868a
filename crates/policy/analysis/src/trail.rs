//! Replays logged calls against two snapshots, to find the calls that a change would deny.
//!
//! An event determines only some condition keys, and sometimes only part of its resource. Each
//! snapshot therefore yields a formula over the rest. Because the call succeeded, the old formula
//! was true. The call is unaffected if that implies the new formula, and broken if it contradicts
//! it. Every other event is counted with a [`Reason`].

use std::{collections::BTreeSet, io::BufRead};

use serde_json::Value;

use crate::snapshot::Snapshot;

mod callers;
mod decide;
mod event;
mod keys;
mod permissions;
mod policies;
mod report;
mod resources;

use callers::Directory;
use event::Event;
use policies::PolicyCache;
pub use report::{BrokenCall, Reason, Report};
use report::{Tally, Verdict};

/// A replay in progress. Its memory does not depend on the number of events.
#[derive(Debug)]
pub struct Replayer<'a> {
    directory: Directory<'a>,
    policies: PolicyCache<'a>,
    is_complete: bool,
    only: Option<&'a str>,
    tally: Tally,
}

impl<'a> Replayer<'a> {
    /// Starts a replay against the old and the new snapshot, optionally for `only` one principal.
    /// If the new snapshot lacks some changes, `is_complete` is false and no call is unaffected.
    pub fn new(snapshots: [&'a Snapshot; 2], is_complete: bool, only: Option<&'a str>) -> Self {
        let (directory, policies) = (Directory::new(snapshots), PolicyCache::new(snapshots));
        Self { directory, policies, is_complete, only, tally: Tally::default() }
    }

    /// Replays a log file, JSON lines or the output of `lookup-events`, one event at a time.
    ///
    /// # Errors
    ///
    /// Fails if the input cannot be read, is empty or is not JSON.
    pub fn read(&mut self, input: impl BufRead) -> serde_json::Result<()> {
        event::read(input, &mut |event| self.add(event))
    }

    /// Returns the result for all events.
    pub fn finish(self) -> Report {
        self.tally.finish()
    }

    fn add(&mut self, event: &Value) {
        let event = Event(event);
        let verdict = match self.replay(event).unwrap_or_else(Verdict::Skipped) {
            Verdict::Unaffected if !self.is_complete => Verdict::Skipped(Reason::IncompleteChange),
            verdict => verdict,
        };
        self.tally.count(verdict, event);
    }

    fn replay(&mut self, event: Event<'_>) -> Result<Verdict, Reason> {
        permissions::check_authorized(event)?;
        let caller = self.directory.caller(event);
        let name = caller.as_ref().map_or(event.identity("arn"), |caller| Some(&*caller.name));
        if self.only.zip(name).is_some_and(|(only, name)| callers::differ(only, name)) {
            return Err(Reason::OtherPrincipal);
        }
        let caller = caller.ok_or(Reason::UnknownPrincipal)?;
        let (mut worst, mut denied) = (None, BTreeSet::new());
        for permission in permissions::required(event, &self.directory)? {
            let policies = self.policies.get(event, &caller, &permission);
            let verdict = policies.map(|found| decide::decide(event, &caller, &permission, found));
            let verdict = match (verdict.unwrap_or_else(Verdict::Skipped), permission.is_certain) {
                (Verdict::Skipped(Reason::DeniedBefore), false) => continue,
                (Verdict::Broken, false) => Verdict::Skipped(Reason::MissingDetail),
                (verdict, _) => verdict,
            };
            if verdict == Verdict::Broken {
                denied.insert((permission.action, permission.resource.text));
            }
            worst = worst.max(Some(verdict));
        }
        self.tally.list(event, &caller.name, denied);
        let partial = event.is_truncated().then_some(Verdict::Skipped(Reason::MissingDetail));
        worst.max(partial).ok_or(Reason::DeniedBefore)
    }
}
