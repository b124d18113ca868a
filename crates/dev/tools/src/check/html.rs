//! Renders a check's result as a self-contained HTML page: guarantees, evidence and charts.

use std::fmt::Write as _;

use tidegate_base::xml::escape;
use tidegate_history::guarantee::Guarantee;

use super::{
    charts,
    report::{CheckReport, RunResult, Verdict},
    requests,
};

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:72rem;margin:2rem \
     auto;padding:0 1rem;color:#1c2733;background:#fff}h1{font-size:1.5rem}\
     h3{font-size:1rem;margin:1.2rem 0 0}h3+p{margin:0 0 .3rem}code{white-space:nowrap}\
     h2{font-size:1.15rem;\
     margin-top:2rem}table{border-collapse:collapse;width:100%}td,th{text-align:left;\
     padding:.35rem .6rem;border-bottom:1px solid #dde3ea;vertical-align:top}\
     .passed{color:#0b6b3a;\
     font-weight:600}.violated{color:#b3261e;\
     font-weight:600}.skipped{color:#6a7785}pre{background:#f4f6f8;padding:.6rem;\
     white-space:pre-wrap;border-left:3px solid \
     #b3261e}svg{width:100%;height:auto}code{background:#f4f6f8;padding:0 \
     .2rem}@media(prefers-color-scheme:dark){body{background:#12181f;color:#dbe3ea}td,\
     th{border-color:#2b3641}pre,\
     code{background:#1b242d}.passed{color:#5fd394}.violated{color:#ff8a80}\
     svg text{fill:#dbe3ea}}";

fn css_class(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "passed",
        Verdict::Violated => "violated",
        Verdict::NotExercised | Verdict::Unknown => "skipped",
    }
}

fn guarantee_rows(outcome: &CheckReport) -> Result<String, std::fmt::Error> {
    let mut rows = String::new();
    for guarantee in Guarantee::ALL {
        let verdict = outcome.verdict(guarantee);
        write!(
            rows,
            "<tr><td class=\"{}\">{}</td><td><code>{}</code></td><td>{}",
            css_class(verdict),
            verdict.as_str(),
            guarantee.name(),
            escape(guarantee.description())
        )?;
        if let Some(total) = outcome.violation_total(guarantee) {
            write!(rows, "<p>{total}</p>")?;
        }
        for finding in outcome.findings(guarantee) {
            let lines = outcome.evidence(finding).join("\n");
            write!(rows, "<pre>{}\n{}</pre>", escape(&finding.message), escape(&lines))?;
        }
        write!(rows, "</td><td>{}</td></tr>", outcome.exercised(guarantee))?;
    }
    Ok(rows)
}

/// Renders the HTML report.
pub(crate) fn render(outcome: &CheckReport) -> Result<String, std::fmt::Error> {
    let title = match outcome.result() {
        RunResult::Passed => "No guarantee was violated",
        RunResult::Unknown => "The result is unknown",
        RunResult::Failed if !outcome.analysis.violations.is_empty() => "A guarantee was violated",
        RunResult::Failed if !outcome.crashes.is_empty() => "A node stopped unexpectedly",
        RunResult::Failed => "The cluster did not recover",
    };
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width\"><title>{title}</title><style>{STYLE}</style><h1>{title}</\
         h1>"
    );
    write!(page, "<p>{}</p><table>", escape(&outcome.conclusion()))?;
    for (label, value) in outcome.summary() {
        write!(page, "<tr><th>{label}</th><td>{}</td></tr>", escape(&value))?;
    }
    write!(page, "</table>")?;
    for crash in &outcome.crashes {
        write!(page, "<pre>{}</pre>", escape(crash))?;
    }
    write!(
        page,
        "<h2>Guarantees</h2><table><tr><th>Result</th><th>Name</th><th>Description</\
         th><th>Checks</th></tr>{}</table>",
        guarantee_rows(outcome)?
    )?;
    write!(page, "<h2>Timeline</h2>{}", charts::render(outcome)?)?;
    write!(
        page,
        "<h2>Requests</h2><table><tr><th>Request</th><th>Succeeded</th><th>Expected refusals</th>\
         <th>Outage errors</th></tr>"
    )?;
    for (label, calls) in &outcome.calls {
        write!(
            page,
            "<tr><td>{}</td><td>{}</td><td>{}</td><td>{}</td></tr>",
            escape(label),
            calls.succeeded,
            escape(&requests::describe(&calls.refusals)),
            escape(&requests::describe(&calls.outages))
        )?;
    }
    write!(page, "</table></html>")?;
    Ok(page)
}
