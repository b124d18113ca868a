//! Formats the results for a terminal.

use std::collections::BTreeMap;

use tidegate_base::{ArnRef, text::escape};
use tidegate_policy_analysis::escalation::{Entrance, Outcome, Path, Step, Widening};

use super::results::{Results, Row};
use crate::commands::policy::files::pluralize;

/// Maximum entries in the ranking and in the list of unexamined steps, by default.
const LIST_MAX: usize = 10;
/// The column at which lists of names wrap.
const WIDTH: usize = 100;

/// Returns the text. Each line is escaped here, so the functions below need not escape anything.
pub(super) fn render(results: &Results, all: bool) -> String {
    let limit = if all || results.baseline.is_some() { usize::MAX } else { LIST_MAX };
    let (already, mut paths): (Vec<_>, Vec<_>) = results.paths().partition(|(row, path)| {
        let is_plain = path.exceptions.is_empty() && path.conditions().is_empty();
        row.has_goal_already() && is_plain && !row.has_failed_replay()
    });
    let (public, private): (Vec<_>, Vec<_>) =
        results.entrances.iter().partition(|entrance| entrance.is_public);
    let heading = format!("already have {}:", results.goal);
    let mut sections = vec![entrances("Anyone on the internet", &public, &results.goal)];
    sections.extend(results.changes().map(describe_change));
    sections.push(entrances("federated or outside principals", &private, &results.goal));
    sections.push(section(heading, names(already.iter().map(|(row, _)| *row))));

    paths.sort_by_key(|(row, _)| (row.onward, label(&row.outcome)));
    sections.extend(paths.iter().map(|(row, path)| describe_path(row, path, &results.goal, limit)));

    let mut unknown: BTreeMap<String, Vec<&Row>> = BTreeMap::new();
    for (row, reason) in results.shown().filter_map(|row| Some((row, row.limit()?))) {
        let scope = if row.onward { " for other accounts" } else { "" };
        let scope = if row.beyond { " beyond the exceptions or conditions" } else { scope };
        unknown.entry(format!("unknown{scope}, because {reason}:")).or_default().push(row);
    }
    sections.extend(unknown.into_iter().map(|(heading, rows)| section(heading, names(rows))));

    let no_path = results.rows.iter().filter(|row| row.outcome == Outcome::NoPath);
    let (closed, open): (Vec<_>, Vec<_>) = no_path.partition(|r| r.unexamined_accounts.is_empty());
    if all {
        sections.push(section("no path:", names(closed)));
    }
    if all || results.baseline.is_none() {
        let heading = "no path, unless it leads through an account that was not read:";
        sections.push(section(heading, names(open)));
    }

    let (anywhere, named): (Vec<_>, Vec<_>) = results.crossings().partition(|step| step.to == "*");
    let heading = "may assume roles in other accounts, which were not examined:";
    sections.push(section(heading, list(anywhere.iter().map(|step| step.from.as_str()))));
    let crossings = named.iter().map(|c| format!("  {} may assume {}", caller(&c.from), c.to));
    let heading = "not examined, because the other account was not read:";
    sections.push(section(heading, shorten(crossings.collect(), limit)));

    let ranking = results.ranking().into_iter().map(|(id, paths)| format!("{paths:>5}  {id}"));
    if paths.len() > 1 {
        sections.push(section("paths  statement", shorten(ranking.collect(), limit)));
    }
    sections.push([totals(results), results.caveats()].concat());
    sections.retain(|lines| !lines.is_empty());
    sections.join(&String::new()).iter().map(|line| escape(line) + "\n").collect()
}

/// Lists the roles that `who` can assume.
fn entrances(who: &str, entrances: &[&Entrance], goal: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for entrance in entrances {
        let doubt = if entrance.is_unknown { " (unknown)" } else { "" };
        lines.push(format!("  {}{doubt}", entrance.role));
        lines.extend(entrance.principals.iter().map(|name| format!("     from {}", caller(name))));
        lines.extend(entrance.conditions.iter().map(|text| format!("     if {text}")));
        lines.extend(entrance.denies.iter().map(|text| format!("     limited by: {text}")));
    }
    section(format!("{who} can assume these roles, which lead to {goal}:"), lines)
}

fn describe_change(change: &Widening) -> Vec<String> {
    let label = if change.is_unknown { "may be wider than" } else { "is not covered by" };
    let mut lines = vec![format!("{} {label} the baseline: {}", change.subject, change.reason)];
    lines.extend(change.removed.iter().map(|line| format!("  - {line}")));
    lines.extend(change.added.iter().map(|line| format!("  + {line}")));
    lines
}

/// Adds a heading to lines, unless there are none.
fn section(heading: impl Into<String>, mut lines: Vec<String>) -> Vec<String> {
    if !lines.is_empty() {
        lines.insert(0, heading.into());
    }
    lines
}

fn shorten(mut lines: Vec<String>, limit: usize) -> Vec<String> {
    if lines.len() > limit {
        let omitted = lines.drain(limit..).len();
        lines.push(format!("  and {omitted} more; pass --all to list them"));
    }
    lines
}

/// Splits an ARN into its account and its resource. Other names have no account.
pub(super) fn split_arn(name: &str) -> Option<(&str, &str)> {
    ArnRef::parse(name).map(|arn| (arn.account, arn.resource))
}

fn caller(principal: &str) -> &str {
    if principal == "*" { "any outside account" } else { principal }
}

fn names<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Vec<String> {
    list(rows.into_iter().map(|row| row.principal.as_str()))
}

/// Lists principals by account, several to a line.
fn list<'a>(principals: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut lines = Vec::<String>::new();
    let mut previous = "";
    for principal in principals {
        let (account, name) = split_arn(principal).unwrap_or(("outside", principal));
        match lines.last_mut() {
            Some(line) if account == previous && line.len() + 2 + name.len() <= WIDTH => {
                line.extend([", ", name]);
            }
            _ => lines.push(format!("  {account:<12}  {name}")),
        }
        previous = account;
    }
    lines
}

/// Returns the rank and the name of an outcome that has a path.
fn label(outcome: &Outcome) -> (u8, &'static str) {
    if outcome.path().is_some_and(|path| path.steps.is_empty()) {
        return (0, "existing access");
    }
    match outcome {
        Outcome::Certain(_) => (1, "certain"),
        Outcome::Conditional(_) => (2, "conditional"),
        _ => (3, "possible"),
    }
}

fn describe_path(row: &Row, path: &Path, goal: &str, limit: usize) -> Vec<String> {
    let (_, result) = label(&row.outcome);
    let scope = if row.onward { ", on to another account" } else { "" };
    let scope = if row.beyond { ", beyond the exceptions" } else { scope };
    let verdict = match &row.replay {
        None => "",
        Some(_) if row.confirmed => ", confirmed on Tidegate",
        Some(replay) if replay.has_failed() => ", but the replay failed",
        Some(_) => ", not confirmed",
    };
    let name = caller(&row.principal);
    let mut lines = vec![format!("{name}: {result}{scope}{verdict}")];

    // Names in the principal's own account are shown without the start of their ARN.
    let own = split_arn(&row.principal).and_then(|(_, name)| row.principal.strip_suffix(name));
    let own = format!(" {}", own.unwrap_or_default());
    let mut add = |title: String, step: &Step, replayed: Option<String>| {
        lines.push(title.replace(&own, " "));
        let statements = step.statements.iter().map(|id| format!("     allowed by {id}"));
        lines.extend(statements.map(|line| line.replace(&own, " ")));
        lines.extend(step.conditions.iter().map(|need| format!("     {}", need.phrase())));
        lines.extend(replayed.map(|outcome| format!("     {outcome}")));
    };
    let replay = row.replay.as_ref();
    for (index, step) in path.steps.iter().enumerate() {
        let actor = if step.credentials.is_none() && step.actor == row.principal {
            String::new()
        } else {
            format!("as {}, ", caller(&step.actor))
        };
        let replayed = replay.and_then(|replay| replay.steps.get(index));
        let technique = step.technique.as_ref().map_or_default(|id| format!(" [{id}]"));
        let title = format!("{:>3}. {actor}{step}{technique}", index + 1);
        add(title, step, replayed.map(ToString::to_string));
    }
    let title = if path.exceptions.is_empty() {
        format!("  => {} has {goal}", path.end.actor)
    } else {
        format!("  => {} is an administrator with exceptions", path.end.actor)
    };
    add(title, &path.end, replay.map(|replay| replay.goal.to_string()));
    let exceptions = path.exceptions.iter().map(|text| format!("     except {text}"));
    lines.extend(shorten(exceptions.collect(), limit));
    lines
}

/// Counts the further rows that `is_selected` selects. Returns `None` if there are none.
fn further_totals(results: &Results, scope: &str, is_selected: fn(&Row) -> bool) -> Option<String> {
    let rows = results.rows.iter().filter(|row| is_selected(row) && !row.has_goal_already());
    let found = rows.clone().filter(|row| row.limit().is_none()).count();
    let unknown = rows.count() - found;
    (found + unknown > 0).then(|| format!("{scope}: {found} with a path, {unknown} unknown"))
}

fn totals(results: &Results) -> Vec<String> {
    let summary = results.summary();
    let mut lines = vec![format!(
        "{}: {} with the access already, {} certain, {} conditional, {} possible, {} unknown, \
         {} with no path",
        pluralize(summary.principals, "principal", "principals"),
        summary.already,
        summary.certain,
        summary.conditional,
        summary.possible,
        summary.unknown,
        summary.no_path,
    )];
    lines.extend(further_totals(results, "beyond the exceptions", |row| row.beyond));
    lines.extend(further_totals(results, "on to another account", |row| row.onward));

    let count = |test: fn(&Row) -> bool| results.rows.iter().filter(|row| test(row)).count();
    if count(|row| row.replay.is_some()) > 0 {
        let confirmed = count(|row| row.confirmed);
        let failed = count(Row::has_failed_replay);
        let rest = count(|row| row.outcome.path().is_some()) - confirmed - failed;
        lines.push(format!(
            "replay: {confirmed} confirmed on Tidegate, {rest} not fully replayed, {failed} failed"
        ));
    }
    if let Some(comparison) = &results.baseline {
        lines.push(match comparison.new {
            0 => "baseline: nothing new".to_owned(),
            new => {
                format!("baseline: {}, shown above", pluralize(new, "new result", "new results"))
            }
        });
        if results.shown().any(Row::is_acceptable_unknown) {
            let flags = "--update-baseline --accept-unknown";
            lines.push(format!("baseline: review the unknown results, then pass {flags}"));
        }
        if comparison.is_outdated && comparison.new == 0 {
            lines.push("baseline: an accepted path has changed or is gone; update the file".into());
        }
    }
    lines
}
