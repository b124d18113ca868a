//! Formats a review as text, Markdown or JSON.
//!
//! In Markdown, all text from the input is inside fenced code blocks, and each of its lines starts
//! with a fixed label or sign. It therefore cannot close the fence, link, mention or hide anything.

use core::fmt::Write as _;

use serde::Serialize;
use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_policy_analysis::{
    review::{Edit, Finding, Kind, ListedStatement},
    trail,
};

use crate::commands::{policy::files::pluralize, report::CheckStatus};

/// The size of all code blocks together. Bitbucket limits a comment to about 32,000 characters.
const MARKDOWN_BYTES_MAX: usize = 28_000;
/// The part of it that is held back for each later section.
const SECTION_BYTES_MIN: usize = 1_500;
/// The statements and addresses that are listed for a finding.
const LISTED_MAX: usize = 8;
/// The characters of one line. A longer one keeps its start and its end.
const LINE_LEN_MAX: usize = 600;
/// The length above which a statement takes several lines.
const WRAP_LEN: usize = 100;

const TITLES: [(Kind, &str); 7] = [
    (Kind::Public, "Newly public"),
    (Kind::External, "Newly open to another account or a federated identity"),
    (Kind::Administrator, "New escalation path to administrator"),
    (Kind::Indirect, "New access for a role that outsiders can assume"),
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
        let replay = self.replay.as_ref().filter(|_| self.fails_on_broken);
        CheckStatus {
            has_finding: self.failing().any(|finding| finding.kind != Kind::Unknown)
                || replay.is_some_and(trail::Report::has_broken_calls),
            has_unknown: self.failing().any(|finding| finding.kind == Kind::Unknown)
                || replay.is_some_and(trail::Report::has_unknown),
        }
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
        let Self { rows, assumptions, replay, .. } = self;
        let result = self.result();
        json!({"result": result, "findings": rows, "assumptions": assumptions, "replay": replay})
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
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts: Vec<_> =
            counts.map(|(n, noun)| pluralize(n, noun, &format!("{noun}s"))).collect();
        let counts =
            if counts.is_empty() { "no change in access".into() } else { counts.join(", ") };
        let result = self.result().replace("unknown", "incomplete");
        format!("IAM review {result}: {counts}")
    }

    fn hints(&self) -> impl Iterator<Item = &'static str> {
        let open = if self.is_resolved {
            "A finding that depends on an unknown value cannot be accepted. Write the value out, \
             or apply the resource that it comes from first."
        } else {
            "A finding that depends on an unknown value cannot be accepted. To let Terraform fill \
             in such values, add `--resolve DIR`."
        };
        let accept = "Correct the findings that are mistakes. To accept the others, run with \
                      `--accepted FILE --update-accepted` and commit the file.";
        let applies = |is_open| self.failing().any(|f| f.acceptance.is_none() == is_open);
        applies(true).then_some(open).into_iter().chain(applies(false).then_some(accept))
    }

    fn sections(&self) -> Vec<Section> {
        let mut sections = Vec::new();
        for ((kind, title), accepted) in TITLES.into_iter().flat_map(|t| [(t, false), (t, true)]) {
            let rows =
                self.rows.iter().filter(|r| r.finding.kind == kind && r.accepted == accepted);
            let blocks: Vec<_> = rows.clone().map(|row| finding_lines(&row.finding)).collect();
            let state = if accepted { " accepted" } else { "" };
            sections.push(Section {
                title: format!("{title} ({}{state})", blocks.len()),
                lines: blocks.join(&String::new()),
                is_folded: kind > Kind::Unknown && !accepted && !rows.clone().any(|row| row.fails),
            });
        }
        sections.extend(self.replay.as_ref().map(|replay| {
            let calls = replay.broken.iter().map(|call| {
                let trail::BrokenCall { principal, action, resource, count, last_time } = call;
                let calls = format!("calls: {count}, last at {last_time}");
                line("- ", &format!("{action} on {resource} by {principal} ({calls})"))
            });
            let summary = replay.summary().into_iter().map(|text| line("# ", &text));
            Section {
                title: "Replayed calls".into(),
                lines: summary.chain(calls).collect(),
                is_folded: false,
            }
        }));
        let lines = self.assumptions.iter().map(|text| line("assumes: ", text)).collect();
        sections.push(Section { title: "Limits of this review".into(), lines, is_folded: true });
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
        self.hints().fold(out, |out, hint| out + "\n" + hint + "\n")
    }

    pub(super) fn to_markdown(&self) -> String {
        let (mut out, sections) = (format!("### {}\n", self.headline()), self.sections());
        let mut left = MARKDOWN_BYTES_MAX - sections.len() * SECTION_BYTES_MIN;
        for Section { title, lines, is_folded } in sections {
            left += SECTION_BYTES_MIN;
            let mut block = String::from("```diff\n");
            for (index, line) in lines.iter().enumerate() {
                let Some(rest) = left.checked_sub(line.len() + 1) else {
                    let omitted = lines.len() - index;
                    let _ = writeln!(block, "! {omitted} more lines; the text report has them all");
                    break;
                };
                left = rest;
                let _ = writeln!(block, "{line}");
            }
            let _ = if is_folded {
                writeln!(out, "\n<details><summary>{title}</summary>\n\n{block}```\n\n</details>")
            } else {
                writeln!(out, "\n**{title}**\n\n{block}```")
            };
        }
        self.hints().fold(out, |out, hint| out + "\n" + hint + "\n")
    }
}

/// Returns `text` as one line of bounded length. Some renderers end a block at any fence, so it
/// has none.
fn line(label: &str, text: &str) -> String {
    let text = escape(text).replace("``", "`\\u0060");
    let Some(omitted @ 1..) = text.chars().count().checked_sub(LINE_LEN_MAX) else {
        return format!("{label}{text}");
    };
    let start: String = text.chars().take(LINE_LEN_MAX / 2).collect();
    let end: String = text.chars().skip(LINE_LEN_MAX / 2 + omitted).collect();
    format!("{label}{start} [{omitted} more characters in `-o json`] {end}")
}

fn finding_lines(finding: &Finding) -> Vec<String> {
    let subjects = [("principal  ", &finding.principal), ("resource   ", &finding.resource)];
    let subjects =
        subjects.into_iter().filter_map(|(label, name)| Some(line(label, name.as_ref()?)));
    let details = finding.details.iter().map(|detail| line("# ", detail));
    let policies =
        finding.statements.chunk_by(|a, b| (a.change, &a.policy) == (b.change, &b.policy));
    let mut lines =
        shortened(finding.addresses.iter().map(|a| line("address    ", a)), "addresses");
    lines.extend(subjects.chain(details));
    lines.extend(
        shortened(policies.flat_map(statement_lines), "statements")
            .iter()
            .flat_map(|line| wrapped(line)),
    );
    lines
}

/// Breaks a long statement before each element and condition, so that a reader need not scroll.
fn wrapped(line: &str) -> Vec<String> {
    let sign = line.get(..1).unwrap_or_default();
    let words = [" on ", " for ", " if ", " and "].into_iter().filter(|_| line.len() > WRAP_LEN);
    let text =
        words.fold(line.to_owned(), |text, word| text.replace(word, &format!("\n{sign}  {word}")));
    text.lines().map(str::to_owned).collect()
}

fn shortened(mut all: impl Iterator<Item = String>, noun: &str) -> Vec<String> {
    let mut lines: Vec<_> = all.by_ref().take(LISTED_MAX).collect();
    let more = all.count();
    lines.extend((more > 0).then(|| format!("! {more} more {noun}; `-o json` lists them")));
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
    statements.iter().map(|statement| line(&label, &statement.text)).collect()
}
