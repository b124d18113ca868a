//! The audit records of a change set's steps. Each is that of a request of the step's own name.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_audit::{Event, alarms, uuid};
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::Envelope;
use tidegate_service::{Caller, CheckLog, ServiceError};

use super::{Attribution, AuditRecord, Draft, name_event};
use crate::{audit::facts, request::RequestHead, state::Api};

/// The fact that the events of a set share: the event ID of the set's own.
const SET_ID: &str = "changeSetId";
/// The fact with a step's index, from 0.
const STEP: &str = "changeSetStep";
/// The facts of a committed set that also apply to its steps.
const COMMIT_FACTS: [&str; 3] = ["position", "revision", "replayed"];

/// The parts of a change set's record that the records of its steps share.
#[derive(Debug, Default)]
pub(crate) struct StepTemplate {
    event: Event,
    attribution: Attribution,
    is_dry_run: bool,
}

/// The facts about the log entry of a change set.
#[derive(Debug, Default)]
pub(crate) struct CommitFacts(Vec<(&'static str, String)>);

impl StepTemplate {
    /// Begins the record of the step with this index. `head` has the step's operation.
    pub(crate) fn begin(
        &self,
        api: &Arc<Api>,
        head: &Arc<RequestHead>,
        step: usize,
    ) -> AuditRecord {
        let step = step.to_string();
        // Every voter that the request is forwarded to derives the same IDs.
        let mut event = Event { id: self.event.derived_id(step.as_bytes()), ..self.event.clone() };
        name_event(&mut event, &head.operation);
        event.set_permission_change(head.operation.permission_change());
        event.set_fact(STEP, step);
        let (attribution, is_dry_run) = (self.attribution, self.is_dry_run);
        let draft = Draft { event, attribution, is_dry_run, ..Draft::default() };
        AuditRecord {
            api: Arc::clone(api),
            head: Arc::clone(head),
            checks: CheckLog::default(),
            draft: Mutex::new(Some(Box::new(draft))),
        }
    }
}

impl AuditRecord {
    /// Records the request as a change set, and returns what its steps' records start from.
    pub(crate) fn begin_change_set(&self, step_count: usize, is_dry_run: bool) -> StepTemplate {
        let template = self.with_draft(|draft| {
            draft.is_dry_run = is_dry_run;
            draft.event.set_fact(SET_ID, uuid(&draft.event.id));
            let mut event = Event { request: String::new(), ..draft.event.clone() };
            // One request raises this alarm once.
            event.facts.remove(alarms::DORMANT);
            draft.event.set_fact("changeSetSteps", step_count.to_string());
            StepTemplate { event, attribution: draft.attribution, is_dry_run }
        });
        template.unwrap_or_default()
    }

    /// Like [`Self::identify`], for the caller of a step. The set has already been admitted.
    pub(crate) fn identify_step(&self, caller: &mut Caller) {
        self.with_draft(|draft| {
            draft.event.identity = facts::identity(caller);
            draft.account = Some(Arc::clone(&caller.state));
        });
        self.checks.set_meter(self.api.limits.steps.meter(self.api.tenancy(caller.account)));
        caller.checks = Some(self.checks.clone());
    }

    /// Encodes a step's event for its envelope. It fails as [`Self::log_entry`] does.
    pub(crate) fn step_entry(&self, step: &Envelope) -> Result<Bytes, ServiceError> {
        Ok(self.entry_event(step, ENTRY_MAX)?.unwrap_or_default())
    }

    /// Returns the facts about the commit of this change set.
    pub(crate) fn commit_facts(&self) -> CommitFacts {
        let facts = self.with_draft(|draft| {
            let find = |name: &'static str| Some((name, draft.event.facts.get(name)?.clone()));
            CommitFacts(COMMIT_FACTS.into_iter().filter_map(find).collect())
        });
        facts.unwrap_or_default()
    }

    /// Like [`Self::note_applied`], for a step.
    pub(crate) fn note_step_applied(&self, facts: &CommitFacts) {
        self.with_draft(|draft| {
            draft.has_taken_effect = draft.is_in_log_entry;
            for (name, value) in &facts.0 {
                draft.event.set_fact(name, value);
            }
        });
    }
}
