//! `tidegate compliance report`: prints the evidence report.

use std::process::ExitCode;

use tidegate_base::text::escape;
use tidegate_compliance::{pci_dss, render};
use tidegate_proto::compliance::v1::{ComplianceReport, FindingStatus, GetComplianceReportRequest};

use crate::commands::{
    BoxError, GlobalOptions, READ_OPTIONS, connect,
    human::{new_table, render_table},
    output::{OutputFormat, notice, print, print_result},
    report::{exit_code, usage_error},
};

/// Maximum number of identities that the terminal output lists per finding.
const IDENTITIES_MAX: usize = 10;

/// Arguments of `tidegate compliance report`.
#[derive(Debug, clap::Args)]
pub struct ReportArgs {
    /// The standard to evaluate
    #[arg(long, value_parser = [pci_dss::ID])]
    standard: String,
    /// Print a document instead of a table
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Days of the audit log to examine
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=366))]
    audit_days: u32,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// A self-contained page for printing
    Html,
    /// One row per requirement
    Csv,
    /// A JSON array of OCSF Compliance Finding events
    Ocsf,
}

pub(super) async fn run(args: ReportArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(READ_OPTIONS)?;
    if args.format.is_some() && globals.output != OutputFormat::Table {
        return Err(usage_error("this command does not support --output with --format"));
    }
    let request = GetComplianceReportRequest {
        standard: args.standard,
        audit_days: args.audit_days,
        consistency: globals.consistency.0.clone(),
    };
    let response = connect(globals).await?.send(&request).await?;
    let report = response.report.as_ref().ok_or("the response has no report")?;
    match args.format {
        Some(Format::Html) => print(&render::html(report)?)?,
        Some(Format::Csv) => print(&render::csv(report))?,
        Some(Format::Ocsf) => print(&render::ocsf(report))?,
        None => {
            let json = super::to_json("GetComplianceReportResponse", &response)?;
            print_result(globals.output, &json, || to_text(report))?;
        }
    }
    if args.format.is_some() {
        notice!("{}", render::totals(report));
    }
    Ok(if render::count(report, FindingStatus::Fail) > 0 {
        ExitCode::from(exit_code::CHECK_FAILED)
    } else if render::count(report, FindingStatus::Unknown) > 0 {
        ExitCode::from(exit_code::CHECK_UNKNOWN)
    } else {
        ExitCode::SUCCESS
    })
}

/// Returns a table of all findings, followed by the details of those that need attention.
fn to_text(report: &ComplianceReport) -> String {
    let mut table = new_table(&["requirement", "status", "title", "setting"]);
    let mut lines = Vec::new();
    for finding in &report.findings {
        let (number, status) = (&finding.requirement, render::status(finding));
        let label = render::label(status);
        let setting = render::setting(finding);
        table.add_row([number.as_str(), label, &finding.title, &setting]);
        let needs_attention = matches!(status, FindingStatus::Fail | FindingStatus::Unknown);
        if !needs_attention && finding.exceptions.is_empty() {
            continue;
        }
        lines.extend([String::new(), format!("{number} {label}: {}", finding.summary)]);
        let listed = finding.identities.iter().take(IDENTITIES_MAX);
        lines.extend(listed.map(|identity| format!("  {} ({})", identity.arn, identity.detail)));
        if let Some(more @ 1..) = (finding.identity_count as usize).checked_sub(IDENTITIES_MAX) {
            lines.push(format!("  and {more} more"));
        }
        let exceptions = finding.exceptions.iter().map(render::exception);
        lines.extend(exceptions.map(|exception| format!("  exception: {exception}")));
        lines.extend(needs_attention.then(|| format!("  {}", finding.remediation)));
    }
    let ComplianceReport { standard, account_id, .. } = report;
    lines.push(String::new());
    lines.extend(report.limitations.iter().map(|limitation| format!("note: {limitation}")));
    lines.push(format!("{standard}, account {account_id}: {}", render::totals(report)));
    lines.push("For the reasons and audit records of all findings, add --format html.".to_owned());
    lines.push(render::DISCLAIMER.to_owned());
    lines.iter().fold(render_table(&table), |text, line| text + &escape(line) + "\n")
}
