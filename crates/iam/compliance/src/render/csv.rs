//! CSV as in RFC 4180, with one row per requirement.

use tidegate_base::text::escape_multiline;
use tidegate_proto::compliance::v1::ComplianceReport;

use super::{DISCLAIMER, exception, identities, label, record, status, time};

const HEADER: &str = "standard,account_id,generated,requirement,title,status,summary,setting,\
    since,remediation,identity_count,identities,exceptions,audit_records,notice\r\n";

/// Quotes a cell. A spreadsheet would evaluate one that starts like a formula, even in quotes, so
/// such a cell gets a leading apostrophe. So does the text after each line break or semicolon,
/// because some importers split on those even inside quotes.
pub fn cell(text: &str) -> String {
    let defuse = |part: &str| {
        let part = escape_multiline(&part.replace(['\t', '\r'], " ")).replace('"', "\"\"");
        let start = part.trim_start_matches(|c: char| c == '"' || c.is_whitespace());
        let is_formula = start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        if is_formula { format!("'{part}") } else { part }
    };
    format!("\"{}\"", text.split_inclusive(['\n', ';']).map(defuse).collect::<String>())
}

/// Returns the report as CSV. The items of a list are on separate lines of one cell.
pub fn csv(report: &ComplianceReport) -> String {
    let notice = format!("{DISCLAIMER} {}", report.limitations.join(" "));
    let mut text = HEADER.to_owned();
    for finding in &report.findings {
        let exceptions: Vec<_> = finding.exceptions.iter().map(exception).collect();
        let records: Vec<_> =
            finding.records.iter().map(|r| format!("{} ({})", record(r), r.event_id)).collect();
        let cells = [
            cell(&report.standard),
            cell(&report.account_id),
            cell(&time(report.generate_time)),
            cell(&finding.requirement),
            cell(&finding.title),
            cell(label(status(finding))),
            cell(&finding.summary),
            cell(&finding.setting),
            cell(&time(finding.since)),
            cell(&finding.remediation),
            finding.identity_count.to_string(),
            cell(&identities(finding).join("\n")),
            cell(&exceptions.join("\n")),
            cell(&records.join("\n")),
            cell(notice.trim_end()),
        ];
        text.push_str(&cells.join(","));
        text.push_str("\r\n");
    }
    text
}
