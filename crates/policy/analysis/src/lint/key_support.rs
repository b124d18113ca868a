//! Lints for condition keys that the statement's actions do not support.

use std::collections::BTreeSet;

use super::{
    Diagnostics, LintCode,
    view::{SpannedCondition, SpannedStr, StatementView},
};
use tidegate_policy::{
    catalog::{self, Catalog, CatalogAction, ConditionKey},
    global_keys,
    internals::{Comparison, Qualifier},
};

/// The only global keys that the reference lists per action.
const PER_ACTION_GLOBAL_KEYS: [&str; 3] =
    ["aws:RequestTag/${TagKey}", "aws:ResourceTag/${TagKey}", "aws:TagKeys"];

/// An action pattern and the catalog actions that it matches.
type ExpandedAction<'a> = (SpannedStr<'a>, &'a [&'a CatalogAction<'a>]);

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let Some(actions) = view.positive_actions() else { return };
    if view.conditions.is_empty() {
        return;
    }
    let expanded: Vec<ExpandedAction<'_>> =
        actions.iter().copied().zip(view.expanded_actions.iter().map(Vec::as_slice)).collect();
    // An unknown action might support any key.
    if expanded.iter().any(|(_, covered)| covered.is_empty()) {
        return;
    }
    for condition in &view.conditions {
        let key = condition.key.text;
        let known = view
            .catalog
            .condition_key(key)
            .filter(|known| is_listed_by_action(view.catalog, known, key));
        if let Some(known) = known {
            check_key(view, condition, known, &expanded, diagnostics);
        }
    }
}

fn check_key(
    view: &StatementView<'_>,
    condition: &SpannedCondition<'_>,
    key: ConditionKey,
    expanded: &[ExpandedAction<'_>],
    diagnostics: &mut Diagnostics,
) {
    let unsupported: Vec<&ExpandedAction<'_>> = expanded
        .iter()
        .filter(|(_, covered)| !covered.iter().any(|action| action.supports_key(&key)))
        .collect();
    let is_irrelevant = unsupported.len() == expanded.len();
    let is_required = requires_key(condition);
    let (untagged, others): (Vec<&ExpandedAction<'_>>, Vec<_>) = unsupported
        .into_iter()
        .partition(|(_, covered)| is_required && lacks_tag_key(view.catalog, covered, key));
    let code = if view.allows() {
        LintCode::AllowWithUnsupportedTagConditionKeyForService
    } else {
        LintCode::DenyWithUnsupportedTagConditionKeyForService
    };
    for &(action, _) in untagged {
        diagnostics.add(code, action);
        diagnostics.relate(condition.key.span);
    }
    if is_irrelevant && !others.is_empty() {
        diagnostics.add(LintCode::IrrelevantConditionKey, condition.key);
    } else if is_required && view.allows() {
        for &(action, _) in others {
            diagnostics.add(LintCode::UnsupportedActionForConditionKey, action);
        }
    }
}

/// Returns `true` if `key` is a global tag key that no action of these services supports.
fn lacks_tag_key(catalog: &Catalog<'_>, actions: &[&CatalogAction], key: ConditionKey) -> bool {
    let prefixes: BTreeSet<&str> = actions.iter().map(|action| action.service).collect();
    // The reference lists no keys for the tagging API, but AWS managed policies rely on them.
    if prefixes.contains("tag") {
        return false;
    }
    let services = prefixes.into_iter().filter_map(|prefix| catalog.service(prefix));
    PER_ACTION_GLOBAL_KEYS.contains(&key.name)
        && !services.flat_map(catalog::Service::actions).any(|action| action.supports_key(&key))
}

/// Returns `true` if the condition is false when its key is absent.
fn requires_key(condition: &SpannedCondition<'_>) -> bool {
    let operator = condition.entry.operator;
    let present = match operator.comparison {
        Comparison::Null => {
            condition.values.iter().all(|value| value.text.eq_ignore_ascii_case("false"))
        }
        _ => !operator.negated || operator.qualifier == Qualifier::ForAnyValue,
    };
    present && !operator.if_exists && operator.qualifier != Qualifier::ForAllValues
}

/// Returns `true` if the reference lists which actions support the key. Some service keys are not
/// listed for any action.
fn is_listed_by_action(catalog: &Catalog<'_>, known: &ConditionKey, key: &str) -> bool {
    if global_keys::lookup(key).is_some() {
        return PER_ACTION_GLOBAL_KEYS.contains(&known.name);
    }
    let service = known.name.split(':').next().and_then(|prefix| catalog.service(prefix));
    service.is_some_and(|service| service.actions().iter().any(|action| action.supports_key(known)))
}
