//! The state of the store, the gateway and the backups of `tidegate serve`, for the home page.
//!
//! The machine's owner signs in to the storage account, which cannot open the cluster page.

use tidegate_doctor::{Finding, Level, diagnose_serve};
use tidegate_proto::cluster::v1::DescribeNodeResponse;

use super::cluster::method;
use crate::{
    audit_log::sentence,
    context::PageContext,
    html::Html,
    section::{Row, Section},
};

const TITLE: &str = "This server";

/// Returns `None` unless `tidegate serve` runs the node, and the user may read its status.
pub(super) async fn section(ctx: &PageContext<'_>) -> Option<Html> {
    // `serve` always sets the URL, so other clusters can skip the request.
    if ctx.viewer.storage_url.is_empty() || !ctx.is_allowed("tidegate:DescribeNode", "*") {
        return None;
    }
    let node: DescribeNodeResponse = match ctx.grpc(&method("DescribeNode"), &()).await {
        Ok(node) => node,
        Err(error) => {
            let note = format!("Not checked: {}", error.message);
            return Some(Section::new(TITLE).with_note(note).into_html());
        }
    };
    let now = ctx.node.system_time().0.cast_signed();
    let findings = diagnose_serve(&node.node, node.serve.as_ref()?, now);
    Some(Section::new(TITLE).with_rows(findings.iter().map(row).collect()).into_html())
}

fn row(finding: &Finding) -> Row {
    let Finding { level, check, message, advice, .. } = finding;
    let fix = if advice.is_empty() { String::new() } else { format!(" To fix: {advice}.") };
    let text = format!("{}{fix}", sentence(message.trim_end_matches('.')));
    let row = Row::new(sentence(check).trim_end_matches('.'), text.replace('`', ""));
    match level {
        Level::Ok => row.success("Healthy."),
        Level::Warn => row.warning("Warning."),
        Level::Fail => row.error("Failed."),
    }
}
