//! The file of accepted results. It identifies a path by its calls and conditions, and not by its
//! statements, so that reordering or moving statements does not change it.

use std::{collections::BTreeSet, path::Path};

use serde::{Deserialize, Serialize};
use tidegate_base::text::escape_multiline;
use tidegate_policy_analysis::escalation::{Limit, NotExamined, Outcome};

use super::{
    EscalationArgs,
    results::{Results, Row},
};
use crate::{BoxError, commands::report::usage_error, files};

/// The accepted results of one search.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Baseline {
    goal: String,
    paths: BTreeSet<Entry>,
    #[serde(default)]
    not_examined: BTreeSet<NotExamined>,
    /// The principals whose unknown result is accepted. They are only ever added by hand.
    #[serde(default)]
    unknown: BTreeSet<String>,
}

/// An accepted path.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    pub(super) principal: String,
    /// The account in which the path ends.
    account: String,
    /// Each call's action and resource. Empty if the principal meets the goal already.
    steps: Vec<String>,
    /// Empty for a certain path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    needs: Vec<String>,
}

/// How the results differ from a baseline.
#[derive(Serialize)]
pub(super) struct Comparison {
    /// The number of paths, unknown results and unexamined steps that it does not accept.
    pub(super) new: usize,
    /// The accepted paths that were not found again.
    pub(super) unused: Vec<Entry>,
}

impl Entry {
    fn of(row: &Row) -> Option<Self> {
        let path = row.outcome.path()?;
        Some(Self {
            principal: row.principal.clone(),
            account: path.account.clone(),
            steps: path.steps.iter().map(|s| format!("{} on {}", s.action, s.resource)).collect(),
            needs: path.conditions().iter().map(ToString::to_string).collect(),
        })
    }

    /// Returns `true` if `found` takes the same steps, and needs at least as much.
    fn accepts(&self, found: &Self) -> bool {
        (&self.account, &self.steps) == (&found.account, &found.steps)
            && self.needs.iter().all(|need| found.needs.contains(need))
    }
}

impl Baseline {
    /// Reads the file, which must be for the same goal. It may be missing only for an update.
    pub(super) fn read(path: &Path, args: &EscalationArgs) -> Result<Self, BoxError> {
        let account = args.in_account.map(|id| format!(" in {id}")).unwrap_or_default();
        let (goal, name) = (args.goal_name() + &account, path.display());
        if !path.exists() {
            if args.update_baseline {
                return Ok(Self { goal, ..Self::default() });
            }
            let message = format!("`{name}` does not exist; to create it, add --update-baseline");
            return Err(message.into());
        }
        let baseline: Self = serde_json::from_str(&files::read(path)?)
            .map_err(|error| format!("`{name}` is not a valid baseline: {error}"))?;
        if baseline.goal != goal {
            let message = format!("`{name}` is a baseline for {}, not for {goal}", baseline.goal);
            return Err(usage_error(message));
        }
        Ok(baseline)
    }

    /// Accepts exactly the paths and unexamined steps in `results`, and writes the file.
    pub(super) fn update(&mut self, results: &Results, path: &Path) -> Result<(), BoxError> {
        self.paths = results.rows.iter().filter_map(Entry::of).collect();
        self.not_examined = results.crossings().cloned().collect();
        self.unknown.retain(|principal| {
            results.rows.iter().any(|row| row.principal == *principal && row.limit().is_some())
        });
        let text = serde_json::to_string_pretty(self)? + "\n";
        Ok(files::write(path, &escape_multiline(&text))?)
    }

    /// Marks the accepted results. `only` has the principals that were searched, or is empty.
    pub(super) fn apply(mut self, results: &mut Results, only: &[String]) {
        for row in &mut results.rows {
            row.accepted = match row.limit() {
                Some(limit) => *limit != Limit::Stopped && self.unknown.contains(&row.principal),
                None => Entry::of(row).is_some_and(|found| self.take(&found)),
            };
        }
        for crossing in &mut results.not_examined {
            crossing.accepted = self.not_examined.contains(&crossing.step);
        }
        let new = results.rows.iter().filter(|row| !row.accepted && row.outcome != Outcome::NoPath);
        let new = new.count() + results.crossings().count();
        self.paths.retain(|entry| only.is_empty() || only.contains(&entry.principal));
        results.baseline = Some(Comparison { new, unused: Vec::from_iter(self.paths) });
    }

    /// Removes an entry that accepts `found`. Returns `false` if there is none.
    fn take(&mut self, found: &Entry) -> bool {
        let first = Entry { principal: found.principal.clone(), ..Entry::default() };
        let mut own = self.paths.range(first..).take_while(|e| e.principal == found.principal);
        let entry = own.find(|entry| entry.accepts(found)).cloned();
        entry.is_some_and(|entry| self.paths.remove(&entry))
    }
}
