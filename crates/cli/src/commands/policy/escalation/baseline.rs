//! The file of accepted escalation paths (ADR 48).

use std::{collections::BTreeSet, mem, path::Path};

use serde::{Deserialize, Serialize};
use tidegate_base::{AccountId, text::escape_multiline};
use tidegate_policy_analysis::escalation::{AttackSurface, NotExamined, StartKind, widenings};

use super::{
    EscalationArgs,
    results::{Comparison, Results, Row},
};
use crate::{BoxError, commands::report::usage_error, files};

const ACCEPTED: &str = "every path in the baseline was reviewed and is acceptable";
const UNKNOWN: &str = "the principals in the baseline's `unknown` list were reviewed by hand";
const HIDDEN: &str = "the SCPs and RCPs, which you may not read, are unchanged if their checksum \
                      is, and no tag that only they test has changed";

/// The accepted results of one search.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Baseline {
    goal: String,
    #[serde(rename = "ways")]
    surface: AttackSurface,
    #[serde(default)]
    not_examined: BTreeSet<NotExamined>,
    /// The principals whose unknown result is accepted.
    #[serde(default)]
    unknown: BTreeSet<String>,
}

impl Baseline {
    /// Reads the file, which must be for the same goal. It may be missing only for an update.
    pub(super) fn read(path: &Path, args: &EscalationArgs) -> Result<Self, BoxError> {
        let account = args.in_account.map_or_default(|id| format!(" in {id}"));
        let goal = args.goal_name() + &account;
        let name = path.display();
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

    /// Accepts exactly `surface` and the unexamined steps in `results`, and writes the file.
    pub(super) fn update(
        &mut self,
        results: &Results,
        surface: &AttackSurface,
        accept_unknown: bool,
        path: &Path,
    ) -> Result<(), BoxError> {
        self.surface.clone_from(surface);
        let outsiders = outsiders(results);
        self.not_examined =
            results.crossings().filter(|step| !outsiders.contains(&step.from)).cloned().collect();
        let unknown = results.rows.iter().filter(|row| row.is_acceptable_unknown());
        let unknown = unknown.map(|row| row.principal.clone());
        self.unknown = unknown.filter(|arn| accept_unknown || self.unknown.contains(arn)).collect();
        let text = serde_json::to_string_pretty(self)? + "\n";
        Ok(files::write(path, &escape_multiline(&text))?)
    }

    /// Returns `true` if the unknown result of `row` is accepted. A user or role must also be
    /// recorded, or nothing would show that it gains more.
    fn accepts_unknown(&self, row: &Row) -> bool {
        let is_external = matches!(row.kind, StartKind::Federated | StartKind::Outside);
        row.is_acceptable_unknown()
            && self.unknown.contains(&row.principal)
            && (is_external || self.surface.contains(&row.principal))
    }

    /// Compares `surface` with the accepted one, and marks the results that no change concerns.
    pub(super) fn apply(
        &self,
        results: &mut Results,
        surface: &AttackSurface,
        args: &EscalationArgs,
        principals: &[String],
        should_continue: &dyn Fn() -> bool,
    ) {
        let outsiders = outsiders(results);
        select(results, principals);
        let changes = widenings(&self.surface, surface, &args.goal(), principals, should_continue);
        let changed: BTreeSet<&String> = changes.iter().map(|change| &change.subject).collect();
        for row in &mut results.rows {
            row.accepted = self.accepts_unknown(row)
                || row.outcome.path().is_some() && !changed.contains(&row.principal);
        }
        results.entrances.retain(|entrance| changed.contains(&entrance.role));
        for crossing in &mut results.not_examined {
            let step = &crossing.step;
            crossing.accepted = outsiders.contains(&step.from) || self.not_examined.contains(step);
        }
        let unknown = results.shown().filter(|row| row.limit().is_some()).count();
        let new = changes.len() + unknown + results.crossings().count();
        results.assumptions = mem::take(&mut results.assumptions)
            .and(ACCEPTED)
            .and_all((!self.unknown.is_empty()).then_some(UNKNOWN))
            .and_all(surface.has_hidden_guardrails().then_some(HIDDEN));
        results.baseline = Some(Comparison { new, changes, is_outdated: self.surface != *surface });
    }
}

/// Returns the principals of other accounts. The surface covers the roles that trust them.
fn outsiders(results: &Results) -> BTreeSet<String> {
    let rows = results.rows.iter().filter(|row| row.kind == StartKind::Outside);
    rows.map(|row| row.principal.clone()).collect()
}

/// Keeps the results that concern `principals`, unless there are none.
fn select(results: &mut Results, principals: &[String]) {
    if principals.is_empty() {
        return;
    }
    results.rows.retain(|row| principals.contains(&row.principal));
    results.not_examined.retain(|crossing| {
        let account = AccountId::digits_in_arn(&crossing.step.to).unwrap_or("*");
        results.rows.iter().any(|row| row.unexamined_accounts.contains(account))
    });
}
