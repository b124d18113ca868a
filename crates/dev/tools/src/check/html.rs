//! Renders a check's result as a self-contained HTML page: guarantees, evidence and a timeline for
//! each node.

use std::{fmt::Write as _, time::Duration};

use tidegate_base::xml::escape;
use tidegate_history::{guarantee::Guarantee, log::EventKind};

use super::{
    nemesis::FaultKind,
    report::{CheckReport, Verdict},
};

/// Width of the timeline in pixels.
const WIDTH: f64 = 1_000.0;
/// Height of one node's row in pixels.
const ROW_HEIGHT: usize = 26;

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:72rem;margin:2rem \
     auto;padding:0 1rem;color:#1c2733;background:#fff}h1{font-size:1.5rem}h2{font-size:1.15rem;\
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

/// Returns the x coordinate of `time` on the timeline.
fn x(outcome: &CheckReport, time: Duration) -> f64 {
    let total = outcome.log.events.last().map_or(outcome.duration, |e| e.end.max(outcome.duration));
    60.0 + time.as_secs_f64() / total.as_secs_f64().max(0.001) * (WIDTH - 70.0)
}

/// Renders one row per node, with faults as bars and violating events as dots.
fn timeline(outcome: &CheckReport) -> Result<String, std::fmt::Error> {
    let height = outcome.nodes.len() * ROW_HEIGHT + 24;
    let mut svg = format!(
        "<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"faults by node and time\">"
    );
    for (index, (number, name, region)) in outcome.nodes.iter().enumerate() {
        let y = index * ROW_HEIGHT;
        write!(
            svg,
            "<text x=\"0\" y=\"{}\" font-size=\"12\">{}</text><rect x=\"60\" y=\"{}\" \
             width=\"{}\" height=\"2\" fill=\"#b9c4cf\"><title>{}</title></rect>",
            y + 17,
            escape(name),
            y + 12,
            WIDTH - 70.0,
            escape(region)
        )?;
        for fault in outcome.faults.iter().filter(|f| f.nodes.contains(number)) {
            let color = match fault.kind {
                FaultKind::Kill => "#b3261e",
                FaultKind::Pause => "#d98324",
                FaultKind::Partition => "#5b4b9a",
                FaultKind::Delay => "#2f7fb5",
                FaultKind::Region => "#7f0000",
                FaultKind::Voters => "#2e7d32",
                FaultKind::Disk => "#795548",
                FaultKind::Damage => "#ad1457",
            };
            let (from, to) = (x(outcome, fault.start), x(outcome, fault.end));
            write!(
                svg,
                "<rect x=\"{from:.1}\" y=\"{}\" width=\"{:.1}\" height=\"16\" fill=\"{color}\" \
                 opacity=\".75\"><title>{}</title></rect>",
                y + 5,
                (to - from).max(2.0),
                escape(&fault.description)
            )?;
        }
        let event_indexes = outcome.analysis.findings.iter().flat_map(|f| &f.evidence);
        for event in event_indexes.filter_map(|p| outcome.log.events.get(*p)) {
            if event.node == *number {
                let (cx, sentence) = (x(outcome, event.end), outcome.log.describe(event));
                write!(
                    svg,
                    "<circle cx=\"{cx:.1}\" cy=\"{}\" r=\"4\" fill=\"#b3261e\" \
                     stroke=\"#fff\"><title>{}</title></circle>",
                    y + 13,
                    escape(&sentence)
                )?;
            }
        }
    }
    let y = outcome.nodes.len() * ROW_HEIGHT + 16;
    for tick in 0..=4 {
        let time = outcome.duration.mul_f64(f64::from(tick) / 4.0);
        write!(
            svg,
            "<text x=\"{:.1}\" y=\"{y}\" font-size=\"11\">{:.0} s</text>",
            x(outcome, time),
            time.as_secs_f64()
        )?;
    }
    Ok(svg + "</svg>")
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
        for finding in outcome.findings(guarantee).iter().take(3) {
            let lines = outcome.evidence(finding).join("\n");
            write!(rows, "<pre>{}\n{}</pre>", escape(&finding.message), escape(&lines))?;
        }
        write!(rows, "</td><td>{}</td></tr>", outcome.exercised(guarantee))?;
    }
    Ok(rows)
}

/// Renders the HTML report.
pub(crate) fn render(outcome: &CheckReport) -> Result<String, std::fmt::Error> {
    let title = if outcome.has_violations() {
        "A guarantee was violated"
    } else if outcome.crashes.is_empty() {
        "No guarantee was violated"
    } else {
        "A node stopped unexpectedly"
    };
    let reads =
        outcome.log.events.iter().filter(|e| matches!(e.kind, EventKind::Read { .. })).count();
    let writes =
        outcome.log.events.iter().filter(|e| matches!(e.kind, EventKind::Write { .. })).count();
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width\"><title>{title}</title><style>{STYLE}</style><h1>{title}</\
         h1>"
    );
    let converged = outcome.convergence();
    write!(
        page,
        "<p>{} sessions for {} s on {} nodes: {writes} writes, {reads} reads, {} faults. \
         Convergence: {converged}. Seed <code>{}</code>.</p>",
        outcome.clients,
        outcome.duration.as_secs(),
        outcome.nodes.len(),
        outcome.faults.len(),
        outcome.seed
    )?;
    for crash in &outcome.crashes {
        write!(page, "<pre>{}</pre>", escape(crash))?;
    }
    write!(
        page,
        "<h2>Guarantees</h2><table><tr><th>Result</th><th>Name</th><th>Description</\
         th><th>Checks</th></tr>{}</table>",
        guarantee_rows(outcome)?
    )?;
    write!(
        page,
        "<h2>Nodes and faults</h2><p>Red: killed. Orange: paused. Violet: partitioned. Blue: \
         delayed. Green: new voters. Brown: new disk. Dots: evidence of a violation.</p>{}",
        timeline(outcome)?
    )?;
    write!(
        page,
        "<h2>Requests</h2><table><tr><th>Request</th><th>Succeeded</th><th>Failed or timed \
         out</th></tr>"
    )?;
    for (label, calls) in &outcome.calls {
        write!(
            page,
            "<tr><td>{}</td><td>{}</td><td>{}</td></tr>",
            escape(label),
            calls.succeeded,
            calls.failed
        )?;
    }
    write!(page, "</table></html>")?;
    Ok(page)
}
