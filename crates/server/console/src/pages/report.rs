//! The evidence report, and its downloads.

use askama::Template;
use tidegate_compliance::{pci_dss, render};
use tidegate_proto::compliance::v1::{self as pb, FindingStatus};

use crate::{
    access::can_open,
    command::Command,
    context::{PageContext, decode_error},
    html::Html,
    humanize::short_name,
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::Section,
};

const PATH: &str = "/compliance/report";
const GET: &str = "/tidegate.compliance.v1.ReportService/GetComplianceReport";

#[derive(Template)]
#[template(path = "parts/finding.html")]
struct Entry<'a> {
    finding: &'a pb::ComplianceFinding,
    status: &'static str,
    status_class: &'static str,
    /// The URL and label of the page that fixes a failure.
    fix: Option<(String, &'static str)>,
    /// The instructions to read if no page can fix it. See [`guide`].
    guide: Option<(&'static str, &'static str)>,
    setting: String,
    identities: Vec<String>,
    exceptions: Vec<String>,
    /// Pairs of URL and description.
    records: Vec<(String, String)>,
}

/// Returns the URL and label of the page that fixes a failed requirement. Audit sinks and node
/// settings have no page.
fn fix_page(finding: &pb::ComplianceFinding) -> Option<(String, &'static str)> {
    let (path, label) = match (finding.requirement.as_str(), finding.identities.as_slice()) {
        // Several requirements fail either because a control is off or because users violate it.
        _ if finding.remediation == pci_dss::SET_CONTROL => {
            ("/compliance/controls", "Change the controls")
        }
        ("7.2.4" | "7.2.5.1", _) => ("/compliance/reviews", "Start an access review"),
        ("8.3.5" | "8.3.6" | "8.3.7" | "8.3.9", _) => ("/password-policy", "Change the rule set"),
        ("10.6.1", _) => ("/cluster", "Check the nodes"),
        (_, []) => return None,
        (_, listed) if listed.iter().all(|identity| !identity.arn.contains('/')) => {
            ("/", "Manage credentials on Home, as the root user")
        }
        (_, [user]) => {
            return Some((Kind::User.page_url(short_name(&user.arn)), "Manage the user"));
        }
        _ => ("/users", "Manage the users"),
    };
    Some((path.to_owned(), label))
}

/// Returns a task that meets the requirement, and the section of the guide that explains it.
fn guide(requirement: &str, status: FindingStatus) -> Option<(&'static str, &'static str)> {
    const SETTINGS: &str = "docs/guides/audit.md#settings";
    Some(match (requirement, status) {
        ("10.3.3" | "10.3.4" | "10.4.1.1", FindingStatus::Fail | FindingStatus::Unknown) => {
            ("add or repair a sink", "docs/guides/audit.md#send-records-to-a-sink")
        }
        // The remediation names the setting. With the wrong one, 10.7.2 is unknown.
        ("10.5.1", FindingStatus::Fail)
        | ("10.7.2", FindingStatus::Fail | FindingStatus::Unknown) => {
            ("change this setting on every node", SETTINGS)
        }
        (_, FindingStatus::Fail) => {
            ("fix this", "docs/guides/compliance-report.md#make-an-account-pass")
        }
        _ => return None,
    })
}

fn render_finding(ctx: &PageContext<'_>, finding: &pb::ComplianceFinding) -> Html {
    let status = render::status(finding);
    let record =
        |r: &pb::FindingRecord| (link("/event", &[("id", &r.event_id)]), render::record(r));
    let fix =
        fix_page(finding).filter(|(url, _)| status == FindingStatus::Fail && can_open(ctx, url));
    Html::render(&Entry {
        finding,
        status: render::label(status),
        status_class: match status {
            FindingStatus::Pass => "status-ok",
            FindingStatus::Fail => "status-error",
            FindingStatus::Unknown | FindingStatus::Unspecified => "status-warning",
            FindingStatus::OutOfScope => "soft",
        },
        guide: guide(&finding.requirement, status).filter(|_| fix.is_none()),
        fix,
        setting: render::setting(finding),
        identities: render::identities(finding),
        exceptions: finding.exceptions.iter().map(render::exception).collect(),
        records: finding.records.iter().map(record).collect(),
    })
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let request =
        pb::GetComplianceReportRequest { standard: pci_dss::ID.to_owned(), ..Default::default() };
    let response: pb::GetComplianceReportResponse = ctx.grpc(GET, &request).await?;
    let report = response.report.ok_or_else(decode_error)?;
    let download = |extension: &str, content_type, body| {
        let name = format!("{}-{}.{extension}", pci_dss::ID, report.account_id);
        Page::download(name, content_type, body)
    };
    Ok(match ctx.query("format") {
        "" => overview(ctx, &report).into(),
        "html" => {
            let html = render::html(&report)
                .map_err(|error| ConsoleError::new("InternalFailure", error.to_string()))?;
            download("html", "text/html; charset=utf-8", html)
        }
        "csv" => download("csv", "text/csv; charset=utf-8", render::csv(&report)),
        "ocsf" => download("json", "application/json", render::ocsf(&report)),
        _ => return Err(ConsoleError::invalid("The format must be html, csv or ocsf.")),
    })
}

fn overview(ctx: &PageContext<'_>, report: &pb::ComplianceReport) -> DetailPage {
    let mut about = Section::new("About this report").with_note(render::DISCLAIMER);
    about.notes.extend_from_slice(&report.limitations);
    about.body = Html::render(&Command::new("tidegate compliance report --standard pci-dss"));
    let mut sections = vec![about.into_html()];
    for status in render::STATUSES {
        let count = render::count(report, status);
        let mut section = Section::new(&format!("{} ({count})", render::label(status)));
        let findings = report.findings.iter().filter(|finding| render::status(finding) == status);
        section.body = findings.map(|finding| render_finding(ctx, finding)).collect();
        sections.extend((count > 0).then(|| section.into_html()));
    }
    let formats = [("html", "printable HTML"), ("csv", "CSV"), ("ocsf", "OCSF JSON")];
    let download = |(format, name)| (link(PATH, &[("format", format)]), format!("Download {name}"));
    DetailPage {
        heading: format!("{} report", report.standard),
        lead: format!("{}, as of {}.", render::totals(report), render::time(report.generate_time)),
        links: formats.map(download).into(),
        sections,
        ..DetailPage::default()
    }
}
