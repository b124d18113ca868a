//! Formats the differences between two policies or accounts, as JSON or as text.

use std::{
    collections::BTreeSet,
    fmt::{self, Write as _},
    sync::Arc,
};

use serde_json::{Value as Json, json};
use tidegate_base::text::escape;
use tidegate_policy::Value;
use tidegate_policy_analysis::reachability::{
    AccessChange, Comparison, Difference, Outcome, SearchLimit, Witness,
};

use super::losses;
use crate::commands::policy::who_can::verdict_json;

/// Converts an example request to JSON.
pub(crate) fn witness_json(witness: &Witness) -> Json {
    let mut context = serde_json::Map::new();
    for (key, value) in witness.context_entries() {
        let value = match value {
            Value::One(value) => value.into(),
            Value::Many(values) => values.into(),
        };
        context.insert(key, value);
    }
    json!({
        "principal": &*witness.principal.arn,
        "action": witness.action.as_str(),
        "resource": witness.resource,
        "resource_account": witness.resource_account.map(|account| account.to_string()),
        "has_boundary": witness.has_boundary,
        "context": context,
    })
}

pub(super) fn change_name(change: AccessChange) -> &'static str {
    match change {
        AccessChange::Widened => "widened",
        AccessChange::Narrowed => "narrowed",
    }
}

pub(super) fn difference_json(difference: &Difference) -> Json {
    json!({
        "change": change_name(difference.change),
        "principals": difference.callers.iter().map(|name| &**name).collect::<Vec<_>>(),
        "actions": difference.actions,
        "resources": difference.resources,
        "assumption": difference.assumption,
        "before": verdict_json(&difference.before),
        "after": verdict_json(&difference.after),
        "witness": witness_json(&difference.witness),
    })
}

pub(super) fn to_json(comparison: &Comparison) -> Json {
    let result_json = |change| {
        json!({
            "result": comparison.outcome(change).name(),
            "reason": comparison.unknown_reason(change).map(SearchLimit::description),
        })
    };
    let unknown = comparison.unknown_principals.iter();
    let unknown = unknown.map(|(arn, why)| json!({"principal": &**arn, "reason": why.to_string()}));
    json!({
        "unknown_principals": unknown.collect::<Vec<_>>(),
        "not_widened": result_json(AccessChange::Widened),
        "not_narrowed": result_json(AccessChange::Narrowed),
        "differences": comparison.differences.iter().map(difference_json).collect::<Vec<_>>(),
        "losses": losses::to_json(&comparison.losses()),
        "limits": comparison.limits.iter().map(|limit| limit.description()).collect::<Vec<_>>(),
    })
}

/// Maximum number of items shown in a list in text output.
const MAX_LISTED: usize = 6;

/// Joins the first few items, followed by a count of the rest.
pub(crate) fn truncated_list(list: &[String]) -> String {
    let listed =
        list.iter().take(MAX_LISTED).map(|item| escape(item)).collect::<Vec<_>>().join(", ");
    match list.len().checked_sub(MAX_LISTED) {
        None | Some(0) => listed,
        Some(more) => format!("{listed} and {more} more"),
    }
}

/// Names the first few actions, and counts the rest. The count is a lower bound, because for a
/// wildcard, the comparison lists only the actions that apply to its example.
fn action_list(actions: &[String]) -> String {
    let count = actions.len();
    let services: BTreeSet<&str> =
        actions.iter().filter_map(|action| action.split(':').next()).collect();
    if services.len() > MAX_LISTED {
        let services = services.len();
        return format!("at least {count} actions in {services} services; `-o json` lists them");
    }

    let Some((first, rest @ [_, ..])) = actions.split_at_checked(MAX_LISTED) else {
        return truncated_list(actions);
    };
    let list = format!("{} and at least {} more", truncated_list(first), rest.len());
    if services.len() > 1 {
        let services = services.into_iter().map(escape).collect::<Vec<_>>().join(", ");
        format!("{list} ({services})")
    } else {
        list
    }
}

/// Describes new access. `callers` and `assumption` must already be escaped.
pub(super) fn write_gain(
    out: &mut String,
    difference: &Difference,
    callers: &str,
    assumption: Option<&str>,
) -> fmt::Result {
    writeln!(out, "newly allowed: {}", action_list(&difference.actions))?;
    writeln!(out, "  on       {}", truncated_list(&difference.resources))?;
    writeln!(out, "  by       {callers}")?;
    if let Some(assumption) = assumption {
        writeln!(out, "  applies  {assumption}")?;
    }
    writeln!(out, "  before   {}", escape(&difference.before.to_string()))?;
    writeln!(out, "  after    {}", escape(&difference.after.to_string()))?;
    writeln!(out, "  example  {}", escape(&difference.witness.to_string()))?;
    Ok(())
}

pub(super) fn to_text(comparison: &Comparison) -> Result<String, fmt::Error> {
    let mut out = String::new();
    let list = |names: &[Arc<str>]| {
        truncated_list(&names.iter().map(ToString::to_string).collect::<Vec<_>>())
    };
    for gain in comparison.of(AccessChange::Widened) {
        write_gain(&mut out, gain, &list(&gain.callers), gain.assumption)?;
    }
    losses::write(&mut out, &comparison.losses(), |loss| losses::Labels {
        resources: truncated_list(&loss.resources),
        principals: list(&loss.principals),
        place: None,
    })?;

    for (arn, reason) in &comparison.unknown_principals {
        writeln!(out, "unknown for {}: {}", escape(arn), escape(&reason.to_string()))?;
    }
    if !comparison.differences.is_empty() && !comparison.limits.is_empty() {
        let limits: Vec<&str> = comparison.limits.iter().map(|limit| limit.description()).collect();
        writeln!(out, "there may be more examples: {}", limits.join(", "))?;
    }

    let is_proved = |change| comparison.outcome(change) == Outcome::Proved;
    if is_proved(AccessChange::Widened) && is_proved(AccessChange::Narrowed) {
        writeln!(out, "equal: no request is decided differently")?;
    } else {
        let widened = summary(comparison, AccessChange::Widened);
        let narrowed = summary(comparison, AccessChange::Narrowed);
        writeln!(out, "{widened}, {narrowed}")?;
    }
    Ok(out)
}

/// Counts the differences in one direction.
fn summary(comparison: &Comparison, change: AccessChange) -> String {
    let name = change_name(change);
    if let Some(reason) = comparison.unknown_reason(change) {
        return format!("unknown whether {name} ({})", reason.description());
    }
    match comparison.of(change).count() {
        0 => format!("0 {name} (proved)"),
        count => format!("{count} {name}"),
    }
}
