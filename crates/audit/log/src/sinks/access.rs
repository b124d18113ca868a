//! Decides which events a sink receives while it is suspended and after it is deleted.

use tidegate_audit::{
    Event, LoggedEvent,
    alarms::{self, Alarm, Rule},
};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{AccountState, resource::SinkDeletion};
use tidegate_service::{check_lineage_accounts, is_creator_quarantined};

use super::Sink;
use crate::log::AuditLog;

/// The message of an alarm whose details a sink may not see.
const WITHHELD: &str = "details withheld from this sink: run tidegate audit search --event Alarm";

/// The restrictions on the events that a sink receives.
#[derive(Clone, Debug, Default)]
pub(super) struct Access {
    /// True if the sink only learns that alarms were raised, because an attacker may control it.
    pub(super) is_restricted: bool,
    /// The sink's deletion, with its time by the audit log's clock.
    pub(super) deletion: Option<SinkDeletion>,
}

impl Access {
    /// Returns the sink's access in the current view, or `None` if the sink no longer exists or an
    /// account that it depends on is fenced.
    pub(super) fn current(log: &AuditLog, sink: &Sink) -> Option<Self> {
        if sink.account == 0 {
            return Some(Self::default());
        }
        let (view, now) = (log.cluster.views.load(), log.cluster.platform.wall().0);
        let account: &AccountState = view.account(AccountId::from_u64(sink.account).ok()?).ok()?;
        let (stored, body) =
            account.all_sinks().find(|(stored, _)| stored.id == sink.resource_id)?;
        check_lineage_accounts(&view, &stored.creators).ok()?;
        // A quarantine that expires after the deletion must not release what it withheld.
        let time = UnixMillis(body.deletion.as_ref().map_or(now, |deletion| deletion.time));
        let is_restricted = !body.suspended_by.is_empty()
            || is_creator_quarantined(&view, account, &stored.creators, time);
        // The audit log ignores the development clock. Whole seconds keep the result stable.
        let offset = (now.cast_signed() - log.now().cast_signed() + 500).div_euclid(1_000) * 1_000;
        let deletion = body.deletion.clone().map(|deletion| SinkDeletion {
            time: deletion.time.saturating_add_signed(-offset),
            ..deletion
        });
        Some(Self { is_restricted, deletion })
    }

    /// Returns the event as the sink named `name` receives it, or `None` if it is withheld.
    pub(super) fn filter(&self, name: &str, mut logged: LoggedEvent) -> Option<LoggedEvent> {
        let event = &mut logged.event;
        // An alarm is raised a moment after its cause, and must not be lost to a quick deletion.
        let cause_time = event.facts.get(alarms::CAUSE_TIME).and_then(|time| time.parse().ok());
        if self.deletion.as_ref().is_some_and(|end| cause_time.unwrap_or(event.time) > end.time) {
            return None;
        }
        if self.is_restricted {
            if !event.is_alarm() {
                return None;
            }
            if event.facts.get(alarms::SINK).is_none_or(|subject| subject != name) {
                // Receivers deduplicate by ID, and the complete alarm may follow.
                event.id = event.derived_id(b"withheld");
                event.facts.retain(|fact, _| fact == alarms::RULE || fact == "cause");
                event.set_fact("message", WITHHELD);
            }
        }
        Some(logged)
    }
}

/// Returns the last alarm that a deleted sink receives. It is derived from the account's state, so
/// it does not depend on another node's audit records, and has the same ID at every node.
pub(super) fn deletion_notice(log: &AuditLog, sink: &Sink, deletion: &SinkDeletion) -> LoggedEvent {
    let name = &sink.target.name;
    let message = format!(
        "{} called DeleteSink on sink {name}: this sink receives no newer records",
        deletion.caller
    );
    let alarm =
        Alarm { sink: name.clone(), ..Alarm::new(Rule::SinkChanged, sink.account, message) };
    let id = Event::default().derived_id(sink.id.as_bytes());
    let event = Event { id, time: deletion.time, ..log.alarm_event(alarm) };
    LoggedEvent { event, node: log.cluster.me.0, sequence: 0, is_recovered: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(time: u64, facts: &[(&str, &str)]) -> LoggedEvent {
        let is_alarm = !facts.is_empty();
        let mut event = Event { id: vec![1; 16].into(), time, ..Event::default() };
        event.name = if is_alarm { alarms::EVENT_NAME } else { "CreateUser" }.to_owned();
        event.is_report = is_alarm;
        for (name, value) in facts {
            event.set_fact(name, *value);
        }
        LoggedEvent { event, node: 1, sequence: 1, is_recovered: false }
    }

    #[test]
    fn restricted_sink_learns_only_the_rule_unless_the_alarm_is_about_itself() {
        let access = Access { is_restricted: true, deletion: None };
        let about = |sink| {
            logged(5, &[(alarms::RULE, "SinkChanged"), ("message", "secret"), (alarms::SINK, sink)])
        };
        assert_eq!(access.filter("pager", logged(5, &[])), None);
        assert_eq!(access.filter("pager", about("pager")), Some(about("pager")));
        let redacted = access.filter("pager", about("other")).unwrap().event;
        let expected = logged(5, &[(alarms::RULE, "SinkChanged"), ("message", WITHHELD)]).event;
        assert_eq!(redacted.facts, expected.facts);
        assert_ne!(redacted.id, expected.id);
    }

    #[test]
    fn deleted_sink_receives_only_what_was_caused_before_the_deletion() {
        let deletion = Some(SinkDeletion { time: 10, ..SinkDeletion::default() });
        let access = Access { is_restricted: false, deletion };
        for (event, is_delivered) in [
            (logged(10, &[]), true),
            (logged(11, &[]), false),
            (logged(12, &[(alarms::CAUSE_TIME, "9")]), true),
            (logged(12, &[(alarms::CAUSE_TIME, "11")]), false),
        ] {
            assert_eq!(access.filter("pager", event.clone()), is_delivered.then_some(event));
        }
    }
}
