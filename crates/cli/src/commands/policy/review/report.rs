//! Formats a review as text, Markdown or JSON.
//!
//! In Markdown, all text from the input is inside fenced code blocks, and each of its lines starts
//! with a fixed label or sign. It therefore cannot close the fence, link, mention or hide anything.

use core::fmt::Write as _;

use serde::Serialize;
use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_policy_analysis::{
    review::{Edit, Finding, Kind, ListedStatement, Trusted},
    trail,
};

use crate::commands::{policy::files::pluralize, report::CheckStatus};

/// The size of all code blocks together. Bitbucket limits a comment to about 32,000 characters.
const MARKDOWN_BYTES_MAX: usize = 28_000;
/// The part of it that is held back for each later section.
const SECTION_BYTES_MIN: usize = 1_200;
/// The statements and addresses that are listed for a finding.
const LISTED_MAX: usize = 8;
/// The lines of one statement.
const STATEMENT_LINES_MAX: usize = 50;
/// The characters of one line. A longer one keeps its start and its end.
const LINE_LEN_MAX: usize = 600;
/// The length above which a statement takes several lines.
const WRAP_LEN: usize = 100;
const ACCOUNTS_PER_LINE: usize = 6;

const RESOLVE_HINT: &str = "A finding depends on an unknown value. Add `--resolve DIR` to fill in \
                            such values, and to be able to accept those that remain.";
const WRITE_VALUE_HINT: &str = "A finding that depends on an unknown value cannot be accepted. \
                                Write the value out, or first apply the resource it comes from.";
const TRUST_HINT: &str = "If these accounts or identity providers are your own, declare them with \
                          `--trusted FILE`.";
const ACCEPT_HINT: &str = "Correct the findings that are mistakes. To accept the others, run with \
                           `--accepted FILE --update-accepted` and commit the file.";

const TITLES: [(Kind, &str); 8] = [
    (Kind::Public, "Newly public"),
    (Kind::External, "Newly open to another account or a federated identity"),
    (Kind::Administrator, "New path to administrator"),
    (Kind::Indirect, "New access for a role that outsiders can assume"),
    (Kind::Guardrail, "Loosened guardrail"),
    (Kind::Unknown, "Unknown or not examined"),
    (Kind::Access, "Other new access"),
    (Kind::Lost, "Lost access"),
];

/// A finding, and its effect on the gate.
#[derive(Serialize)]
pub(super) struct Row {
    #[serde(flatten)]
    pub(super) finding: Finding,
    pub(super) fails: bool,
    pub(super) accepted: bool,
}

/// Everything that the command prints.
pub(super) struct Report {
    pub(super) rows: Vec<Row>,
    pub(super) assumptions: Vec<String>,
    pub(super) trusted: Trusted,
    pub(super) replay: Option<trail::Report>,
    pub(super) fails_on_broken: bool,
    /// Whether a second plan was requested.
    pub(super) is_resolved: bool,
}

/// A title without text from the input, and the escaped lines below it.
struct Section {
    title: String,
    lines: Vec<String>,
    is_folded: bool,
}

impl Report {
    pub(super) fn status(&self) -> CheckStatus {
        let mut status = CheckStatus {
            has_finding: self.failing().any(|finding| finding.kind != Kind::Unknown),
            has_unknown: self.failing().any(|finding| finding.kind == Kind::Unknown),
        };
        if let Some(replay) = &self.replay
            && self.fails_on_broken
        {
            status.has_finding |= replay.has_broken_calls();
            status.has_unknown |= replay.has_unknown();
        }
        status
    }

    fn failing(&self) -> impl Iterator<Item = &Finding> {
        self.rows.iter().filter(|row| row.fails).map(|row| &row.finding)
    }

    fn result(&self) -> &'static str {
        match self.status() {
            CheckStatus { has_finding: true, .. } => "failed",
            CheckStatus { has_unknown: true, .. } => "unknown",
            _ => "passed",
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "result": self.result(),
            "findings": self.rows,
            "trusted": self.trusted,
            "assumptions": self.assumptions,
            "replay": self.replay,
        })
    }

    fn headline(&self) -> String {
        let accepted = self.rows.iter().filter(|row| row.accepted).count();
        let failing = self.failing().count();
        let counts = [
            (failing, "blocking finding"),
            (accepted, "accepted finding"),
            (self.replay.as_ref().map_or(0, |replay| replay.broken.len()), "broken call"),
            (self.rows.len() - failing - accepted, "non-blocking change"),
        ];
        let mut phrases = Vec::new();
        for (count, noun) in counts {
            if count > 0 {
                phrases.push(pluralize(count, noun, &format!("{noun}s")));
            }
        }
        if phrases.is_empty() {
            phrases.push("no change in access".to_owned());
        }

        let summary = phrases.join(", ");
        match self.result() {
            "passed" => format!("IAM review passed: {summary} in the policies examined"),
            "unknown" => format!("IAM review incomplete: {summary}"),
            _ => format!("IAM review failed: {summary}"),
        }
    }

    /// Returns advice on the failing findings.
    fn hints(&self) -> Vec<&'static str> {
        let mut hints = Vec::new();
        if self.failing().any(|finding| finding.acceptance.is_none()) {
            hints.push(if self.is_resolved { WRITE_VALUE_HINT } else { RESOLVE_HINT });
        }
        let is_for_outsider =
            |found: &Finding| matches!(found.kind, Kind::External | Kind::Indirect);
        if self.failing().any(is_for_outsider) {
            hints.push(TRUST_HINT);
        }
        if self.failing().any(|finding| finding.acceptance.is_some()) {
            hints.push(ACCEPT_HINT);
        }
        hints
    }

    fn sections(&self) -> Vec<Section> {
        let mut sections = Vec::new();
        for (kind, title) in TITLES {
            let of_kind = self.rows.iter().filter(|row| row.finding.kind == kind);
            let (accepted, open): (Vec<_>, Vec<_>) = of_kind.partition(|row| row.accepted);
            sections.push(Section {
                title: format!("{title} ({})", open.len()),
                lines: lines_of_rows(&open),
                is_folded: !kind.is_serious() && !open.iter().any(|row| row.fails),
            });
            sections.push(Section {
                title: format!("{title} ({} accepted)", accepted.len()),
                lines: lines_of_rows(&accepted),
                is_folded: false,
            });
        }
        sections.push(Section {
            title: "Replayed calls".into(),
            lines: self.replay.as_ref().map_or_default(replay_lines),
            is_folded: false,
        });
        // A pull request can edit the declarations, so they are always visible.
        sections.push(Section {
            title: "Trusted accounts and providers".into(),
            lines: trusted_lines(&self.trusted),
            is_folded: false,
        });
        sections.push(Section {
            title: "Limits of this review".into(),
            lines: self.assumptions.iter().map(|text| line("assumes: ", text)).collect(),
            is_folded: true,
        });
        sections.retain(|section| !section.lines.is_empty());
        sections
    }

    pub(super) fn to_text(&self) -> String {
        let mut out = self.headline() + "\n";
        for Section { title, lines, .. } in self.sections() {
            let _ = writeln!(out, "\n{title}");
            for line in lines {
                let _ = writeln!(out, "{}", format!("  {line}").trim_end());
            }
        }
        for hint in self.hints() {
            let _ = writeln!(out, "\n{hint}");
        }
        out
    }

    pub(super) fn to_markdown(&self) -> String {
        let mut out = format!("### {}\n", self.headline());
        let sections = self.sections();
        let mut bytes_left = MARKDOWN_BYTES_MAX.saturating_sub(sections.len() * SECTION_BYTES_MIN);
        for Section { title, lines, is_folded } in sections {
            bytes_left += SECTION_BYTES_MIN;
            let block = code_block(&lines, &mut bytes_left);
            let _ = if is_folded {
                writeln!(out, "\n<details><summary>{title}</summary>\n\n{block}\n\n</details>")
            } else {
                writeln!(out, "\n**{title}**\n\n{block}")
            };
        }
        for hint in self.hints() {
            let _ = writeln!(out, "\n{hint}");
        }
        out
    }
}

/// Returns a fenced block with as many lines as fit into `bytes_left`, and deducts their size.
fn code_block(lines: &[String], bytes_left: &mut usize) -> String {
    let mut block = String::from("```diff\n");
    for (index, line) in lines.iter().enumerate() {
        let Some(rest) = bytes_left.checked_sub(line.len() + 1) else {
            let omitted = lines.len() - index;
            let _ = writeln!(block, "! {omitted} more lines; the text report has them all");
            break;
        };
        *bytes_left = rest;
        let _ = writeln!(block, "{line}");
    }
    block + "```"
}

/// Formats findings, with an empty line between them.
fn lines_of_rows(rows: &[&Row]) -> Vec<String> {
    let blocks: Vec<_> = rows.iter().map(|row| finding_lines(&row.finding)).collect();
    blocks.join(&String::new())
}

fn replay_lines(replay: &trail::Report) -> Vec<String> {
    let mut lines: Vec<_> = replay.summary().iter().map(|text| line("# ", text)).collect();
    for trail::BrokenCall { principal, action, resource, count, last_time } in &replay.broken {
        let calls = format!("calls: {count}, last at {last_time}");
        lines.push(line("- ", &format!("{action} on {resource} by {principal} ({calls})")));
    }
    lines
}

fn trusted_lines(trusted: &Trusted) -> Vec<String> {
    let mut lines = Vec::new();
    let accounts: Vec<&str> = trusted.accounts.iter().map(String::as_str).collect();
    for chunk in accounts.chunks(ACCOUNTS_PER_LINE) {
        lines.push(line("accounts      ", &chunk.join(", ")));
    }
    if let Some(id) = &trusted.organization {
        lines.push(line("organization  ", id));
    }
    for provider in &trusted.providers {
        lines.push(line("provider      ", &provider.name));
        lines.push(line("  audiences   ", &provider.audiences.join(", ")));
        lines.push(line("  subjects    ", &provider.subjects.join(", ")));
    }
    lines
}

/// Returns `text` as one line of bounded length.
fn line(label: &str, text: &str) -> String {
    format!("{label}{}", truncated(&escaped(text)))
}

/// Escapes line breaks and control characters. Some renderers end a block at any fence, so the
/// result has none.
fn escaped(text: &str) -> String {
    escape(text).replace("``", "`\\u0060")
}

/// Cuts the middle out of a long line.
fn truncated(text: &str) -> String {
    let omitted = text.chars().count().saturating_sub(LINE_LEN_MAX);
    if omitted == 0 {
        return text.to_owned();
    }
    let start: String = text.chars().take(LINE_LEN_MAX / 2).collect();
    let end: String = text.chars().skip(LINE_LEN_MAX / 2 + omitted).collect();
    format!("{start} [{omitted} more characters in `-o json`] {end}")
}

fn finding_lines(finding: &Finding) -> Vec<String> {
    let addresses = finding.addresses.iter().map(|address| line("address    ", address));
    let mut lines = shortened(addresses, LISTED_MAX, "addresses");
    if let Some(principal) = &finding.principal {
        lines.push(line("principal  ", principal));
    }
    if let Some(resource) = &finding.resource {
        lines.push(line("resource   ", resource));
    }
    lines.extend(finding.details.iter().map(|detail| line("# ", detail)));

    let runs = finding.statements.chunk_by(|a, b| a.change == b.change && a.policy == b.policy);
    for statement in shortened(runs.flat_map(statement_lines), LISTED_MAX, "statements") {
        lines.extend(wrapped(&statement));
    }
    lines
}

/// Breaks a long statement before each element and condition, so that a reader need not scroll.
fn wrapped(line: &str) -> Vec<String> {
    let mut text = line.to_owned();
    if line.len() > WRAP_LEN {
        let sign = line.get(..1).unwrap_or_default();
        for word in [" on ", " for ", " if ", " and "] {
            text = text.replace(word, &format!("\n{sign}  {word}"));
        }
    }
    shortened(text.lines().map(truncated), STATEMENT_LINES_MAX, "conditions")
}

/// Returns the first `limit` lines of `all`, and one that counts the rest.
fn shortened(mut all: impl Iterator<Item = String>, limit: usize, noun: &str) -> Vec<String> {
    let mut lines: Vec<_> = all.by_ref().take(limit).collect();
    let more = all.count();
    if more > 0 {
        lines.push(format!("! {more} more {noun}; `-o json` lists them"));
    }
    lines
}

/// Formats consecutive statements of one policy. The name of an AWS managed policy says more than
/// its statements do.
fn statement_lines(statements: &[ListedStatement]) -> Vec<String> {
    let Some(ListedStatement { change, policy, .. }) = statements.first() else {
        return Vec::new();
    };
    let sign = match change {
        Edit::Added => "+ ",
        Edit::Removed => "- ",
        Edit::Kept => "= ",
    };
    let (kind, name) = policy.split_once(' ').unwrap_or((policy, ""));
    if tidegate_policy::aws_managed::find(name).is_some() {
        return vec![line(sign, policy)];
    }
    let is_limit = matches!(kind, "boundary" | "SCP" | "RCP");
    let label = if is_limit { format!("{sign}{kind}: ") } else { sign.to_owned() };
    // A long statement is truncated only after it is wrapped, so that no condition is hidden.
    statements.iter().map(|statement| format!("{label}{}", escaped(&statement.text))).collect()
}
