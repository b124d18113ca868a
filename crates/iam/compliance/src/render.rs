//! Formats a report as HTML, CSV or OCSF JSON.

mod csv;
mod html;
mod ocsf;
#[cfg(test)]
mod tests;

use prost_types::Timestamp;
use tidegate_base::{UnixMillis, text::escape};
use tidegate_proto::compliance::v1::{
    ComplianceFinding, ComplianceReport, ControlValues, FindingException, FindingRecord,
    FindingStatus,
};

pub use self::{
    csv::{cell as csv_cell, csv},
    html::html,
    ocsf::ocsf,
};

/// The statement that accompanies the report in every format.
pub const DISCLAIMER: &str = "This report is evidence for an assessor, not a certification. It \
    covers only the identities and audit records that Tidegate manages for this account.";

/// The statuses, most urgent first.
pub const STATUSES: [FindingStatus; 4] =
    [FindingStatus::Fail, FindingStatus::Unknown, FindingStatus::Pass, FindingStatus::OutOfScope];

/// Formats the days of inactivity, the days of warning, the maximum key age, the MFA requirement
/// and the root reason requirement, in that order.
pub fn control_values(values: Option<ControlValues>) -> [String; 5] {
    let values = values.unwrap_or_default();
    let days = |days: u32| if days == 0 { "off".to_owned() } else { days.to_string() };
    let flag = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
    [
        days(values.inactive_days),
        days(values.inactive_warning_days),
        days(values.key_age_days_max),
        flag(values.require_mfa),
        flag(values.require_root_reason),
    ]
}

/// Returns a finding's status. One that this build does not recognize is unknown.
pub fn status(finding: &ComplianceFinding) -> FindingStatus {
    match finding.status() {
        FindingStatus::Unspecified => FindingStatus::Unknown,
        status => status,
    }
}

/// Returns the name of a status, for people.
pub fn label(status: FindingStatus) -> &'static str {
    match status {
        FindingStatus::Pass => "Pass",
        FindingStatus::Fail => "Fail",
        FindingStatus::Unknown | FindingStatus::Unspecified => "Unknown",
        FindingStatus::OutOfScope => "Out of scope",
    }
}

/// Returns the number of findings with a status.
pub fn count(report: &ComplianceReport, wanted: FindingStatus) -> usize {
    report.findings.iter().filter(|finding| status(finding) == wanted).count()
}

/// Returns a summary such as `2 failed, 0 unknown, 30 passed, 35 out of scope`.
pub fn totals(report: &ComplianceReport) -> String {
    let [failed, unknown, passed, out_of_scope] = STATUSES.map(|status| count(report, status));
    format!("{failed} failed, {unknown} unknown, {passed} passed, {out_of_scope} out of scope")
}

fn millis(time: Timestamp) -> u64 {
    u64::try_from(time.seconds).unwrap_or(0).saturating_mul(1_000)
}

/// Formats a time in RFC 3339, or returns an empty string.
pub fn time(time: Option<Timestamp>) -> String {
    time.map_or_default(|time| UnixMillis(millis(time)).to_string())
}

/// Returns a finding's setting and since when it has applied.
pub fn setting(finding: &ComplianceFinding) -> String {
    match finding.since {
        None => finding.setting.clone(),
        since => format!("{}, since {}", finding.setting, time(since)),
    }
}

/// Returns a line for each listed identity, and one for those that are not listed.
pub fn identities(finding: &ComplianceFinding) -> Vec<String> {
    let listed =
        finding.identities.iter().map(|i| format!("{} ({})", escape(&i.arn), escape(&i.detail)));
    let omitted = (finding.identity_count as usize).saturating_sub(finding.identities.len());
    listed.chain((omitted > 0).then(|| format!("and {omitted} more"))).collect()
}

/// Describes an exception in one line.
pub fn exception(exception: &FindingException) -> String {
    let FindingException { exception_id, subject_arn, reason, approver_arn, .. } = exception;
    let expires = time(exception.expire_time);
    format!("{subject_arn} until {expires}, approved by {approver_arn} ({exception_id}): {reason}")
}

/// Describes an audit record in one line, without its ID.
pub fn record(record: &FindingRecord) -> String {
    let FindingRecord { event_name, principal, error_code, .. } = record;
    let separator = if error_code.is_empty() { "" } else { ": " };
    format!("{} {event_name} by {principal}{separator}{error_code}", time(record.event_time))
}
