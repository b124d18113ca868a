//! Prints lost access: each certain loss, and then one paragraph for each condition.

use std::fmt::{self, Write as _};

use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_policy_analysis::reachability::{AccessKind, Loss};

use crate::commands::policy::files::pluralize;

/// Maximum groups of principals shown for one condition.
const GROUPS_MAX: usize = 6;

/// The escaped texts that depend on the type of input.
pub(super) struct Labels {
    pub(super) resources: String,
    pub(super) principals: String,
    /// The accounts to which the loss is limited.
    pub(super) place: Option<String>,
}

/// Writes `losses`, in which those with the same context must be adjacent.
pub(super) fn write(
    out: &mut String,
    losses: &[Loss],
    labels: impl Fn(&Loss) -> Labels,
) -> fmt::Result {
    for group in losses.chunk_by(|a, b| !a.is_certain && a.context() == b.context()) {
        let Some(first) = group.first() else { continue };
        let Labels { resources, principals, place } = labels(first);

        if let Some(condition) = &first.condition {
            writeln!(out, "possibly lost {}", escape(condition))?;
            // An SCP has this effect on everyone, whatever their own policies allow.
            if first.kind == AccessKind::ResourcePolicy && place.is_none() {
                writeln!(out, "  by       {}", count_principals(group))?;
                continue;
            }
            for loss in group.iter().take(GROUPS_MAX) {
                writeln!(out, "  actions  {}", escape(&loss.actions))?;
                writeln!(out, "    by     {}", labels(loss).principals)?;
            }
            if let Some(rest @ [_, ..]) = group.get(GROUPS_MAX..) {
                writeln!(out, "  and by   {}", count_principals(rest))?;
            }
        } else {
            writeln!(out, "newly denied: {}", escape(&first.actions))?;
            writeln!(out, "  on       {resources}")?;
            writeln!(out, "  by       {principals}")?;
        }

        if let Some(place) = place {
            writeln!(out, "  applies  {place}")?;
        }
        writeln!(out, "  example  {}", escape(&first.witness.to_string()))?;
    }
    Ok(())
}

fn count_principals(losses: &[Loss]) -> String {
    let count: usize = losses.iter().map(|loss| loss.principals.len()).sum();
    format!("{}; `-o json` lists them", pluralize(count, "principal", "principals"))
}

pub(super) fn to_json(losses: &[Loss]) -> Value {
    let entries = losses.iter().map(|loss| {
        json!({
            "certain": loss.is_certain,
            "principals": loss.principals.iter().map(|name| &**name).collect::<Vec<_>>(),
            "summary": loss.actions,
            "resources": loss.resources,
            "condition": loss.condition,
            "assumption": loss.assumption,
        })
    });
    entries.collect()
}
