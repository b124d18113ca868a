//! A search's results, with their replays and their comparison with a baseline.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};
use tidegate_base::AccountId;
use tidegate_escalation_replay::Replay;
use tidegate_policy_analysis::escalation::{
    AttackSurface, Entrance, Finding, Limit, NotExamined, Outcome, Path, Report, StartKind,
    StatementId, Widening,
};

use super::EscalationArgs;
use crate::commands::policy::{assumptions::Assumptions, files::pluralize, organization::Gaps};

const NO_PATH_NOTE: &str =
    "\"no path\" means none among the documented steps; see docs/guides/escalation.md";

/// The assumptions of "no path" and of a passed baseline, for any input.
const ASSUMPTIONS: [&str; 4] = [
    "attackers act alone, and use only the steps in docs/reference/escalation-steps.md",
    "nobody has a root user's credentials, or finds credentials in stored data",
    "no resource policy other than a trust policy grants a step or the goal",
    "no path leads through an account that was not read",
];

/// Everything that the command prints.
pub(super) struct Results {
    /// The goal, as a noun phrase.
    pub(super) goal: String,
    /// Sorted by principal.
    pub(super) rows: Vec<Row>,
    pub(super) not_examined: Vec<Crossing>,
    pub(super) notes: Vec<String>,
    pub(super) gaps: Gaps,
    pub(super) entrances: Vec<Entrance>,
    pub(super) surface: Option<AttackSurface>,
    pub(super) assumptions: Assumptions,
    pub(super) baseline: Option<Comparison>,
}

/// The differences between the results and a baseline.
#[derive(Serialize)]
pub(super) struct Comparison {
    /// The number of changes, unknown results and unexamined steps that it does not accept.
    pub(super) new: usize,
    pub(super) changes: Vec<Widening>,
    /// Whether an update would change the recorded surface.
    pub(super) is_outdated: bool,
}

/// One outcome for one starting principal.
#[derive(Serialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a member of the JSON output")]
pub(super) struct Row {
    pub(super) principal: String,
    pub(super) kind: StartKind,
    /// Whether this is a further row, for escaping the exceptions of the principal's first.
    pub(super) beyond: bool,
    /// Whether this is a further row, for accounts other than its own.
    pub(super) onward: bool,
    #[serde(flatten)]
    pub(super) outcome: Outcome,
    /// The other accounts, by ID or `*`, in which the principal may be able to assume a role.
    pub(super) unexamined_accounts: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replay: Option<Replay>,
    pub(super) confirmed: bool,
    /// Whether the baseline accepts the outcome.
    pub(super) accepted: bool,
}

/// Which of a [`Finding`]'s outcomes a row has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Question {
    First,
    Beyond,
    Onward,
}

/// A step into or out of an account that was not examined.
#[derive(Serialize)]
pub(super) struct Crossing {
    #[serde(flatten)]
    pub(super) step: NotExamined,
    pub(super) accepted: bool,
}

/// The number of principals with each result.
#[derive(Default, Serialize)]
pub(super) struct Summary {
    pub(super) principals: usize,
    pub(super) already: usize,
    pub(super) certain: usize,
    pub(super) conditional: usize,
    pub(super) possible: usize,
    pub(super) unknown: usize,
    pub(super) no_path: usize,
}

impl Row {
    /// Returns `true` if the principal meets the goal without any step, possibly under conditions.
    pub(super) fn has_goal_already(&self) -> bool {
        self.outcome.path().is_some_and(|path| path.steps.is_empty())
    }

    /// Returns the reason for an unknown result.
    pub(super) fn limit(&self) -> Option<&Limit> {
        if let Outcome::Unknown { reason } = &self.outcome { Some(reason) } else { None }
    }

    /// Returns `true` if the result is unknown for a reason that does not depend on timing.
    pub(super) fn is_acceptable_unknown(&self) -> bool {
        self.limit().is_some_and(|limit| *limit != Limit::Stopped)
    }

    pub(super) fn has_failed_replay(&self) -> bool {
        self.replay.as_ref().is_some_and(Replay::has_failed)
    }
}

impl Results {
    /// Flattens a report. `replay` is called with each path and its starting principal.
    pub(super) fn new(
        args: &EscalationArgs,
        report: Report,
        assumptions: Assumptions,
        mut replay: impl FnMut(&str, &Path) -> Option<Replay>,
    ) -> Self {
        let mut rows = Vec::new();
        for Finding { principal, kind, outcome, beyond, onward, unexamined_accounts } in
            report.findings
        {
            let outcomes = [
                (Question::First, Some(outcome)),
                (Question::Beyond, beyond),
                (Question::Onward, onward),
            ];
            for (question, outcome) in outcomes {
                let Some(outcome) = outcome else { continue };
                let replay = outcome.path().and_then(|path| replay(&principal, path));
                rows.push(Row {
                    principal: principal.clone(),
                    kind,
                    beyond: question == Question::Beyond,
                    onward: question == Question::Onward,
                    outcome,
                    unexamined_accounts: unexamined_accounts.clone(),
                    confirmed: replay.as_ref().is_some_and(Replay::is_confirmed),
                    replay,
                    accepted: false,
                });
            }
        }

        let mut notes = vec![NO_PATH_NOTE.to_owned()];
        notes.extend(args.in_account.map(|id| format!("only paths that end in {id} were sought")));
        if args.account.is_none() && args.action.is_some() {
            notes.push("resource policies other than trust policies were not examined".to_owned());
        }
        let is_export = args.account.is_some() || !report.unread.is_empty();
        let unread = report.unread.into_iter().filter_map(|(id, r)| Some((id.parse().ok()?, r)));
        let crossing = |step| Crossing { step, accepted: false };
        Self {
            goal: args.goal_name(),
            rows,
            not_examined: report.not_examined.into_iter().map(crossing).collect(),
            notes,
            gaps: Gaps(is_export.then(|| unread.collect())),
            entrances: report.entrances,
            surface: report.surface,
            assumptions: assumptions.and_all(ASSUMPTIONS),
            baseline: None,
        }
    }

    /// Replaces the unexamined steps into any account with one note. In an organization, a wildcard
    /// for the account usually stands for its members, which were examined.
    pub(super) fn summarize_wildcard_accounts(&mut self) {
        let is_wildcard = |crossing: &mut Crossing| AccountId::in_arn(&crossing.step.to).is_none();
        let removed = self.not_examined.extract_if(.., is_wildcard);
        let callers: BTreeSet<_> = removed.map(|crossing| crossing.step.from).collect();
        if !callers.is_empty() {
            self.notes.push(format!(
                "{} may also assume roles outside the organization, which were not examined",
                pluralize(callers.len(), "principal", "principals")
            ));
            for row in &mut self.rows {
                row.unexamined_accounts.remove("*");
            }
        }
    }

    /// Returns the paths that are new or wider than in the baseline.
    pub(super) fn changes(&self) -> impl Iterator<Item = &Widening> {
        self.baseline.iter().flat_map(|comparison| &comparison.changes)
    }

    /// Returns `true` if there is a path to the goal that no baseline accepts. Without a baseline,
    /// meeting the goal already is not one.
    pub(super) fn has_finding(&self) -> bool {
        if self.baseline.is_some() {
            return self.changes().any(|change| !change.is_unknown);
        }
        self.paths().any(|(_, path)| !path.steps.is_empty())
            || self.entrances.iter().any(|entrance| !entrance.is_unknown)
    }

    /// Returns `true` if a finding may have been missed.
    pub(super) fn has_unknown(&self) -> bool {
        let may_leave =
            |row: &Row| row.outcome == Outcome::NoPath && !row.unexamined_accounts.is_empty();
        let is_open = match &self.baseline {
            Some(_) => self.crossings().next().is_some(),
            None => self.rows.iter().any(may_leave),
        };
        is_open
            || self.gaps.has_unread_accounts()
            || self.shown().any(|row| row.limit().is_some() || row.has_failed_replay())
            || self.changes().any(|change| change.is_unknown)
            || self.entrances.iter().any(|entrance| entrance.is_unknown)
    }

    /// Returns the rows that need the reader's attention.
    pub(super) fn shown(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(|row| !row.accepted || row.has_failed_replay())
    }

    /// Returns the shown rows that have a path.
    pub(super) fn paths(&self) -> impl Iterator<Item = (&Row, &Path)> {
        self.shown().filter_map(|row| Some((row, row.outcome.path()?)))
    }

    /// Returns the unexamined steps that no baseline accepts.
    pub(super) fn crossings(&self) -> impl Iterator<Item = &NotExamined> {
        self.not_examined.iter().filter(|c| !c.accepted).map(|crossing| &crossing.step)
    }

    /// Returns the statements that allow steps, by the number of shown paths that use them.
    pub(super) fn ranking(&self) -> Vec<(&StatementId, usize)> {
        let mut counts = BTreeMap::new();
        for (_, path) in self.paths() {
            let used: BTreeSet<_> = path.steps.iter().flat_map(|step| &step.statements).collect();
            for statement in used.into_iter().filter(|statement| !statement.is_new) {
                *counts.entry(statement).or_default() += 1;
            }
        }
        let mut ranking = Vec::from_iter(counts);
        ranking.sort_by_key(|&(_, paths)| Reverse(paths));
        ranking
    }

    pub(super) fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for row in self.rows.iter().filter(|row| !row.onward && !row.beyond) {
            summary.principals += 1;
            if row.has_goal_already() {
                summary.already += 1;
                continue;
            }
            match row.outcome {
                Outcome::Certain(_) => summary.certain += 1,
                Outcome::Conditional(_) => summary.conditional += 1,
                Outcome::Possible(_) => summary.possible += 1,
                Outcome::Unknown { .. } => summary.unknown += 1,
                Outcome::NoPath => summary.no_path += 1,
            }
        }
        summary
    }

    /// Returns the lines that say what the results do not cover.
    pub(super) fn caveats(&self) -> Vec<String> {
        let notes = self.notes.iter().map(|note| format!("note: {note}"));
        let assumed = self.assumptions.to_text();
        let notes = notes.chain(assumed.lines().map(str::to_owned));
        self.gaps.to_text().lines().map(str::to_owned).chain(notes).collect()
    }

    pub(super) fn to_json(&self) -> Value {
        let ranked = |(statement, paths)| json!({"statement": statement, "paths": paths});
        self.assumptions.add_to(self.gaps.add_to(json!({
            "goal": self.goal,
            "summary": self.summary(),
            "entrances": self.entrances,
            "findings": self.rows,
            "not_examined": self.not_examined,
            "ranking": self.ranking().into_iter().map(ranked).collect::<Value>(),
            "baseline": self.baseline,
            "scope": self.notes,
        })))
    }
}
