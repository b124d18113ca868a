//! Compliance Finding events (class 2003) of the Open Cybersecurity Schema Framework, 1.3.0.

use serde_json::{Value, json};
use tidegate_base::text::escape_multiline;
use tidegate_proto::compliance::v1::{ComplianceFinding, ComplianceReport, FindingStatus};

use super::{DISCLAIMER, exception, millis, status, time};

/// Returns the report as a JSON array with one event per requirement.
pub fn ocsf(report: &ComplianceReport) -> String {
    let events: Value = report.findings.iter().map(|finding| event(report, finding)).collect();
    escape_multiline(&format!("{events:#}\n")).into_owned()
}

fn event(report: &ComplianceReport, finding: &ComplianceFinding) -> Value {
    // OCSF defines Warning as a check that had no result because information was missing.
    let (status_id, status, severity_id, severity) = match status(finding) {
        FindingStatus::Pass => (1, "Pass", 1, "Informational"),
        FindingStatus::Unknown | FindingStatus::Unspecified => (2, "Warning", 3, "Medium"),
        FindingStatus::Fail => (3, "Fail", 4, "High"),
        FindingStatus::OutOfScope => (99, "Out of scope", 1, "Informational"),
    };
    let ComplianceReport { standard, account_id, .. } = report;
    let related_events = finding.records.iter().map(|record| json!({ "uid": record.event_id }));
    let resources = finding.identities.iter().map(|identity| {
        json!({ "uid": identity.arn, "type": "Identity", "data": { "detail": identity.detail } })
    });
    let account = json!({ "uid": account_id, "name": report.account_name, "type": "Account" });
    let resources: Value = [account].into_iter().chain(resources).collect();
    let mut event = json!({
        "category_uid": 2,
        "category_name": "Findings",
        "class_uid": 2003,
        "class_name": "Compliance Finding",
        "activity_id": 1,
        "activity_name": "Create",
        "type_uid": 200_301,
        "type_name": "Compliance Finding: Create",
        "time": report.generate_time.map_or(0, millis),
        "severity_id": severity_id,
        "severity": severity,
        "status_id": 1,
        "status": "New",
        "message": finding.summary,
        "metadata": {
            "version": "1.3.0",
            "product": {
                "name": "Tidegate",
                "vendor_name": "Tidegate",
                "version": env!("CARGO_PKG_VERSION"),
            },
        },
        "finding_info": {
            "uid": format!("{account_id}/{standard}/{}", finding.requirement),
            "title": finding.title,
            "desc": finding.summary,
            "related_events": related_events.collect::<Value>(),
        },
        "compliance": {
            "standards": [standard],
            "requirements": [finding.requirement],
            "control": finding.requirement,
            "status_id": status_id,
            "status": status,
            "status_detail": finding.summary,
        },
        "resources": resources,
        "unmapped": {
            "notice": DISCLAIMER,
            "limitations": report.limitations,
            "setting": finding.setting,
            "since": finding.since.map(|since| time(Some(since))),
            "identity_count": finding.identity_count,
            "exceptions": finding.exceptions.iter().map(exception).collect::<Value>(),
        },
    });
    if let Some(members) = event.as_object_mut().filter(|_| !finding.remediation.is_empty()) {
        members.insert("remediation".to_owned(), json!({ "desc": finding.remediation }));
    }
    event
}
