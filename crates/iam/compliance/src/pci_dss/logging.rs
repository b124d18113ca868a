//! The checks of requirement 10, which depend on the audit log and the cluster.

use crate::{
    facts::{AuditSettings, Facts, Sink, SinkHealth},
    verdict::Verdict,
};

const RETENTION_DAYS_MIN: u32 = 365;
/// The longest run of three months.
const SEARCH_DAYS_MIN: u32 = 92;

const READ_LOG: &str = "Run the report with the `cloudtrail:LookupEvents` permission.";
const EXPLAIN_GAP: &str = "Run the report on a voter while all nodes are reachable. If records \
    were lost, document the period for your assessor.";

/// Turns a pass into unknown unless the examined period of the audit log is complete.
pub(super) fn unless_incomplete(verdict: Verdict, facts: &Facts) -> Verdict {
    match &facts.audit_log {
        Err(reason) => verdict.unless(Some(reason), READ_LOG),
        Ok(log) => verdict.unless(log.gaps.first().map(String::as_str), EXPLAIN_GAP),
    }
}

/// Checks that at least one sink `is_suitable`, and that all such sinks work.
fn check_sinks(
    facts: &Facts,
    is_suitable: fn(&Sink) -> bool,
    met: &str,
    missing: Verdict,
) -> Verdict {
    let sinks: Vec<_> = match &facts.sinks {
        Ok(sinks) => sinks.iter().filter(|sink| is_suitable(sink)).collect(),
        Err(reason) => {
            let remediation = "Run the report with the `cloudtrail:DescribeTrails` permission.";
            return Verdict::unknown(reason, remediation);
        }
    };
    let find = |health| sinks.iter().find(|sink| sink.health == health);
    let verdict = if sinks.is_empty() {
        return missing;
    } else if let Some(Sink { name, .. }) = find(SinkHealth::Failing) {
        let remediation = "Run `tidegate sink list` to see the error.";
        Verdict::fail(format!("Delivery to the sink {name} is failing."), remediation)
    } else if find(SinkHealth::Delivering).is_some() {
        Verdict::pass(met)
    } else {
        let remediation = "Run the report again after the first delivery.";
        Verdict::unknown("No delivery has been confirmed yet.", remediation)
    };
    let names: Vec<_> = sinks.iter().map(|sink| format!("{} ({})", sink.name, sink.kind)).collect();
    verdict.with_setting(format!("Sinks: {}", names.join(", ")), None)
}

pub(super) fn central_copy(facts: &Facts) -> Verdict {
    let remediation = "Add an S3, syslog or webhook sink that receives all records.";
    let has_folder = facts.sinks.iter().flatten().any(|sink| sink.kind == "folder");
    let missing = if has_folder {
        let summary = "Records are copied only to a folder, which may be on a node's own disk.";
        Verdict::unknown(summary, remediation)
    } else {
        Verdict::fail("No sink copies the records out of the cluster.", remediation)
    };
    check_sinks(
        facts,
        |sink| sink.kind != "folder" && !sink.alarms_only,
        "All records are delivered outside the cluster. Protecting that copy is up to its owner.",
        missing,
    )
}

pub(super) fn integrity_monitoring(facts: &Facts) -> Verdict {
    check_sinks(
        facts,
        |sink| matches!(&*sink.kind, "s3" | "folder"),
        "A corrupt block on a node raises an alarm. Log files are covered by signed, chained \
         digests; show that `tidegate audit verify` checks them on a schedule.",
        Verdict::fail("No sink receives signed digests.", "Add an S3 or folder sink."),
    )
}

pub(super) fn automated_review(facts: &Facts) -> Verdict {
    let is_stream = |sink: &Sink| matches!(&*sink.kind, "webhook" | "syslog");
    let has_pager = facts.sinks.iter().flatten().any(|sink| sink.alarms_only);
    check_sinks(
        facts,
        // If there is a sink just for alarms, that is the one that people rely on.
        if has_pager { |sink| sink.alarms_only } else { is_stream },
        "Alarm rules examine the records as they are written, and alarms are forwarded.",
        Verdict::fail(
            "Alarms are recorded, but no webhook or syslog sink forwards them.",
            "Run `tidegate sink create NAME webhook URL --alarms-only`.",
        ),
    )
}

pub(super) fn retention(facts: &Facts) -> Verdict {
    let AuditSettings { retention_days, search_days, .. } = facts.audit_settings;
    let verdict = if retention_days < RETENTION_DAYS_MIN {
        let remediation = "Ask the operator to set `audit.retention_days` to at least 365.";
        Verdict::fail("The cluster keeps records for less than 12 months.", remediation)
    } else if search_days < SEARCH_DAYS_MIN {
        let remediation = "Ask the operator to set `audit.search_days` to at least 92.";
        Verdict::fail("The search index covers less than three months.", remediation)
    } else {
        let verdict =
            Verdict::pass("Records are kept for 12 months, and three months are indexed.");
        let gap = facts.audit_log.as_ref().ok().and_then(|log| log.retention_gaps.first());
        unless_incomplete(verdict.unless(gap.map(String::as_str), EXPLAIN_GAP), facts)
    };
    let setting =
        format!("audit.retention_days = {retention_days}, audit.search_days = {search_days}");
    verdict.with_setting(setting, None)
}

pub(super) fn clocks(facts: &Facts) -> Verdict {
    let remediation = "Ask the operator to run `tidegate doctor`.";
    let verdict = match &facts.clocks_agree {
        Ok(true) => Verdict::pass(
            "The clocks of this node and the voters agree. A clock that drifts raises an alarm.",
        ),
        Ok(false) => Verdict::fail("The clocks of this node and a voter disagree.", remediation),
        Err(reason) => Verdict::unknown(reason, remediation),
    };
    verdict.with_setting("Tolerance: 10 seconds", None)
}

pub(super) fn failure_detection(facts: &Facts) -> Verdict {
    if facts.audit_settings.rejects_on_failure {
        Verdict::pass(
            "A node that cannot write the log rejects changes and new sessions. Lost records and \
             failing sinks raise alarms.",
        )
        .with_setting("audit.on_failure = reject", None)
    } else {
        Verdict::unknown(
            "A node that cannot write the log keeps accepting changes. Tidegate cannot tell \
             whether anyone monitors the metric and the log message that report this.",
            "Ask the operator to set `audit.on_failure` to `reject`, or to show the alert.",
        )
        .with_setting("audit.on_failure = alarm", None)
    }
}
