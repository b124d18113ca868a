//! A printable HTML document without scripts or external resources.

use askama::Template;
use tidegate_base::text::escape_multiline;
use tidegate_proto::compliance::v1::{ComplianceFinding, ComplianceReport, FindingStatus};

use super::{
    DISCLAIMER, STATUSES, count, exception, identities, label, record, setting, status, time,
};

#[derive(Template)]
#[template(path = "report.html")]
struct Document<'a> {
    report: &'a ComplianceReport,
    disclaimer: &'static str,
    generated: String,
    audit_start: String,
    totals: Vec<(Badge, usize)>,
    /// The findings that failed or are unknown.
    attention: Vec<Entry<'a>>,
    /// Each principal requirement's number, with its findings.
    chapters: Vec<(&'a str, Vec<Entry<'a>>)>,
}

struct Badge {
    label: &'static str,
    class: String,
}

impl Badge {
    fn new(status: FindingStatus) -> Self {
        Self { label: label(status), class: label(status).to_ascii_lowercase().replace(' ', "-") }
    }
}

struct Entry<'a> {
    finding: &'a ComplianceFinding,
    badge: Badge,
    /// Pieces of text, each with whether it is code.
    summary: Vec<(&'a str, bool)>,
    remediation: Vec<(&'a str, bool)>,
    setting: String,
    identities: Vec<String>,
    exceptions: Vec<String>,
    /// Pairs of description and event ID.
    records: Vec<(String, &'a str)>,
}

/// Splits text at backticks.
fn pieces(text: &str) -> Vec<(&str, bool)> {
    text.split('`').zip([false, true].into_iter().cycle()).collect()
}

impl<'a> Entry<'a> {
    fn new(finding: &'a ComplianceFinding) -> Self {
        Self {
            finding,
            badge: Badge::new(status(finding)),
            summary: pieces(&finding.summary),
            remediation: pieces(&finding.remediation),
            setting: setting(finding),
            identities: identities(finding),
            exceptions: finding.exceptions.iter().map(exception).collect(),
            records: finding.records.iter().map(|r| (record(r), &*r.event_id)).collect(),
        }
    }
}

fn chapter(finding: &ComplianceFinding) -> &str {
    finding.requirement.split('.').next().unwrap_or_default()
}

/// Returns the report as an HTML document.
///
/// # Errors
/// Fails if a value cannot be formatted.
pub fn html(report: &ComplianceReport) -> askama::Result<String> {
    let with_status = |wanted| report.findings.iter().filter(move |f| status(f) == wanted);
    let attention = [FindingStatus::Fail, FindingStatus::Unknown].into_iter().flat_map(with_status);
    let chapters = report
        .findings
        .chunk_by(|a, b| chapter(a) == chapter(b))
        .map(|all| (all.first().map_or("", chapter), all.iter().map(Entry::new).collect()));
    let document = Document {
        report,
        disclaimer: DISCLAIMER,
        generated: time(report.generate_time),
        audit_start: time(report.audit_start_time),
        totals: STATUSES.map(|status| (Badge::new(status), count(report, status))).into(),
        attention: attention.map(Entry::new).collect(),
        chapters: chapters.collect(),
    };
    // The document may be printed to a terminal.
    Ok(escape_multiline(&document.render()?).into_owned())
}
