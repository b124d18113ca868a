//! Without injected bugs, nodes raise alarms only for actual poison records.

use tidegate_replica::Alarm;

use super::{GroupLogs, Invariant, Observation, Verdict};

#[derive(Debug)]
pub(super) struct NoFalseAlarms;

impl Invariant for NoFalseAlarms {
    fn check(&mut self, observation: &Observation<'_>, _logs: &GroupLogs) -> Verdict {
        let Observation::Alarmed { node, alarm, poison } = observation else {
            return Verdict::NotApplicable;
        };
        let is_expected = matches!(alarm, Alarm::Poison { dot, .. } if poison.contains(dot));
        Verdict::check(is_expected, || format!("{node}: {alarm}"))
    }
}
