//! Chooses the pairs to test, and describes the results for a person and as JSON.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    time::Duration,
};

use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_cli::commands::report::CheckStatus;
use tidegate_node::history::{Answer, Call, Write};

use super::detector::{Pair, PairId};

/// The number of calls that `tidegate dev run` lists with their pending writes.
const PENDING_LINES: usize = 50;

/// Returns the first and the last pair of each group, in the order in which to test them. A group
/// has the pairs of two operations that are stale allows, or those that are not.
pub(crate) fn plan(pairs: &[Pair]) -> Vec<&Pair> {
    let mut firsts = Vec::new();
    let mut lasts = BTreeMap::new();
    for pair in pairs {
        if lasts.insert(group_of(pair), pair).is_none() {
            firsts.push(pair);
        }
    }
    // If the number of runs is too low, each group still gets one before any gets two.
    let mut planned = firsts.clone();
    for first in firsts {
        planned.extend(lasts.get(&group_of(first)).filter(|last| last.id != first.id));
    }
    planned
}

fn group_of(pair: &Pair) -> (&str, &str, bool) {
    (&pair.id.write, &pair.id.call, pair.is_stale_allow())
}

/// The program's reaction to a write that one of its calls missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// The command did not exit with 0.
    Failed,
    /// The command exited with 0, but never repeated the request.
    Ignored,
    /// The command did not make the call in this run.
    NotReached,
    /// The limit on runs left none for this pair.
    NotTested,
    /// The same request later got the current answer, and the command exited with 0.
    Retried,
}

impl Verdict {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Ignored => "ignored",
            Self::NotReached => "not reached",
            Self::NotTested => "not tested",
            Self::Retried => "retried",
        }
    }

    fn is_race(self) -> bool {
        matches!(self, Self::Failed | Self::Ignored)
    }
}

/// The result for one pair.
#[derive(Debug)]
pub(crate) struct Test {
    /// The pair in the test's run if that reached it, or else in the first run.
    pub(crate) pair: Pair,
    pub(crate) verdict: Verdict,
    /// The number of attempts that missed the write.
    pub(crate) attempts: u32,
    /// The end of the command's run, such as `exited with 1`; empty if there was no run.
    pub(crate) ending: String,
    /// The last lines of the command's output, if it failed.
    pub(crate) output: Vec<String>,
    /// The shell command that repeats this test.
    pub(crate) replay: String,
}

impl Test {
    fn explanation(&self) -> String {
        let ending = &self.ending;
        match (self.verdict, self.attempts) {
            (Verdict::Failed, 1) => {
                format!("The command {ending} after one attempt missed the write.")
            }
            (Verdict::Failed, attempts) => {
                format!("The command {ending} after {attempts} attempts missed the write.")
            }
            (Verdict::Ignored, _) => format!("The command {ending}, but did not repeat the call."),
            (Verdict::NotReached, _) => format!("The command {ending} without making this call."),
            (Verdict::NotTested, _) => "No run was left. Raise --max-runs.".to_owned(),
            (Verdict::Retried, _) => "The command repeated the call.".to_owned(),
        }
    }

    fn fix(&self) -> String {
        let Pair { id, stale, current, .. } = &self.pair;
        if id.call.starts_with("tidegate:") {
            "Pass the write's consistency token with the call, or make the write with --wait."
                .to_owned()
        } else if self.pair.is_stale_allow() {
            format!("If you rely on this write, repeat {} until it gets {}.", id.call, current.code)
        } else if self.attempts > 1 {
            format!("Keep retrying {} for longer. Delays on AWS can reach a minute.", id.call)
        } else {
            format!(
                "Retry {} on {} with backoff, for up to a minute.\nA sleep, a waiter or another \
                 call's success does not show that this call sees the write.",
                id.call, stale.code
            )
        }
    }

    fn describe(&self, text: &mut String) {
        let Pair { id, write, call, stale, .. } = &self.pair;
        let _infallible = writeln!(text, "{}: {}", self.verdict.name().to_uppercase(), title(id));
        let mut row = |label: &str, value: &str| {
            for (index, line) in value.lines().enumerate() {
                let label = if index == 0 { label } else { "" };
                let _infallible = writeln!(text, "  {label:<7} {}", escape(line));
            }
        };
        row("write", &describe_write(write));
        row("call", &describe_call(call));
        row("gap", &format_gap(self.pair.gap()));
        if self.verdict.is_race() && !stale.is_success() {
            row("error", &describe_error(stale));
        }
        row("result", &self.explanation());
        row("output", &self.output.join("\n"));
        if self.verdict.is_race() {
            row("fix", &self.fix());
        }
        let _infallible = writeln!(text, "  replay  {}\n", self.replay);
    }

    fn to_json(&self) -> Value {
        let Pair { id, write, call, stale, current } = &self.pair;
        let error = |answer: &Answer| {
            (!answer.is_success())
                .then(|| json!({ "code": answer.code, "message": answer.message }))
        };
        json!({
            "id": id.to_string(),
            "result": self.verdict.name().replace(' ', "_"),
            "stale_allow": self.pair.is_stale_allow(),
            "write": { "operation": write.operation, "resource": write.resource },
            "call": {
                "operation": call.operation,
                "principal": call.principal,
                "resources": call.resources,
            },
            "gap_seconds": self.pair.gap().as_secs_f64(),
            "error": error(stale),
            "current_error": error(current),
            "attempts": self.attempts,
            "explanation": self.explanation(),
            "output": self.output,
            "fix": self.verdict.is_race().then(|| self.fix()),
            "replay": self.replay,
        })
    }
}

/// Returns the two operations of a pair, and its ordinal unless it is the first.
pub(crate) fn title(id: &PairId) -> String {
    let ordinal = if id.ordinal == 1 { String::new() } else { format!(" (call {})", id.ordinal) };
    format!("{}, then {}{ordinal}", escape(&id.write), escape(&id.call))
}

fn describe_write(write: &Write) -> String {
    match write.resource.as_str() {
        "" | "*" => write.operation.clone(),
        resource => format!("{} on {resource}", write.operation),
    }
}

fn describe_call(call: &Call) -> String {
    let mut text = call.operation.clone();
    if let Some(resource) = call.resources.iter().find(|resource| *resource != "*") {
        let preposition = if resource.starts_with("arn:") { "on" } else { "for" };
        text = format!("{text} {preposition} {resource}");
    }
    if call.principal.is_empty() { text } else { format!("{text} by {}", call.principal) }
}

fn describe_error(answer: &Answer) -> String {
    format!("{}: {}", answer.code, answer.message)
}

fn format_gap(gap: Duration) -> String {
    if gap < Duration::from_secs(1) {
        format!("{} ms", gap.as_millis())
    } else {
        format!("{:.1} s", gap.as_secs_f64())
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// The results of `tidegate dev races`.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) tests: Vec<Test>,
    /// The reasons why races can be missing, other than pairs without a result.
    pub(crate) unknowns: Vec<String>,
    pub(crate) writes: u64,
    pub(crate) pairs: usize,
    pub(crate) runs: usize,
    pub(crate) duration: Duration,
}

impl Report {
    pub(crate) fn status(&self) -> CheckStatus {
        let has_no_result =
            |test: &Test| matches!(test.verdict, Verdict::NotReached | Verdict::NotTested);
        CheckStatus {
            has_finding: self.tests.iter().any(|test| test.verdict.is_race()),
            has_unknown: !self.unknowns.is_empty() || self.tests.iter().any(has_no_result),
        }
    }

    /// Returns the worst test of each group.
    fn groups(&self) -> Vec<&Test> {
        let mut tests: Vec<&Test> = self.tests.iter().collect();
        tests.sort_by_key(|test| test.verdict);
        let mut seen = BTreeSet::new();
        tests.retain(|test| seen.insert(group_of(&test.pair)));
        tests
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        let groups = self.groups();
        let (races, others): (Vec<&Test>, Vec<&Test>) =
            groups.iter().partition(|test| test.verdict.is_race());
        let (stale_allows, errors): (Vec<&Test>, Vec<&Test>) =
            races.iter().partition(|test| test.pair.is_stale_allow());
        let (retried, unknown): (Vec<&Test>, Vec<&Test>) =
            others.iter().partition(|test| test.verdict == Verdict::Retried);
        let mut section = |heading: &str, tests: &[&Test]| {
            if !tests.is_empty() {
                let _infallible = writeln!(text, "{heading}\n");
                for test in tests {
                    test.describe(&mut text);
                }
            }
        };
        section("Races: these calls can fail until the write has propagated.", &errors);
        section("Stale allows: these calls can still succeed after the write.", &stale_allows);
        section("Unknown: these calls depend on a write, but have no result.", &unknown);
        for test in &retried {
            let _infallible = writeln!(text, "retried: {}", title(&test.pair.id));
        }
        if !retried.is_empty() && retried.iter().all(|test| test.attempts == 1) {
            text.push_str("To test how long these retries last, add --hide-for 30s.\n");
        }
        for reason in &self.unknowns {
            let _infallible = writeln!(text, "unknown: {reason}");
        }
        let CheckStatus { has_finding, has_unknown } = self.status();
        let verdict = match (has_finding, has_unknown) {
            (true, _) => "FAILED",
            (false, true) => "UNKNOWN",
            (false, false) => "PASSED",
        };
        let _infallible = writeln!(
            text,
            "{verdict}: {}, {}, {} retried, {} unknown ({}, {}, {}).",
            count(errors.len(), "race"),
            count(stale_allows.len(), "stale allow"),
            retried.len(),
            unknown.len() + self.unknowns.len(),
            count(usize::try_from(self.writes).unwrap_or(usize::MAX), "write"),
            count(self.runs, "run"),
            format_gap(self.duration),
        );
        text
    }

    pub(crate) fn to_json(&self) -> Value {
        let CheckStatus { has_finding, has_unknown } = self.status();
        let result = match (has_finding, has_unknown) {
            (true, _) => "failed",
            (false, true) => "unknown",
            (false, false) => "passed",
        };
        json!({
            "result": result,
            "tests": self.tests.iter().map(Test::to_json).collect::<Vec<_>>(),
            "unknown": self.unknowns,
            "writes": self.writes,
            "pairs": self.pairs,
            "runs": self.runs,
            "seconds": self.duration.as_secs_f64(),
        })
    }
}

/// Describes the calls of a run under a propagation model that missed a write.
pub(crate) fn describe_pending(pairs: &[Pair]) -> String {
    let mut text = String::new();
    let mut seen = BTreeSet::new();
    for pair in pairs {
        let call = describe_call(&pair.call);
        if !seen.insert((call.clone(), pair.write.number)) || seen.len() > PENDING_LINES {
            continue;
        }
        let heading = if pair.is_stale_allow() {
            format!("Stale allow: {call}")
        } else {
            format!("{}: {call}", pair.stale.code)
        };
        let (write, gap) = (describe_write(&pair.write), format_gap(pair.gap()));
        let _infallible = writeln!(
            text,
            "{}\n  {} had not propagated after {gap}.",
            escape(&heading),
            escape(&write)
        );
    }
    if !seen.is_empty() {
        let _infallible = writeln!(
            text,
            "{} missed a pending write. To test each such call, use `tidegate dev races`.",
            count(seen.iter().map(|(call, _)| call).collect::<BTreeSet<_>>().len(), "call"),
        );
    }
    text
}

#[cfg(test)]
mod tests;
