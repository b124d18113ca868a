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

/// An action pattern and the catalog actions that it matches.
struct ExpandedAction<'a> {
    pattern: SpannedStr<'a>,
    actions: &'a [&'a CatalogAction<'a>],
}

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    let Some(patterns) = view.positive_actions() else { return };
    // An unknown action might support any key.
    if view.conditions.is_empty() || view.expanded_actions.iter().any(Vec::is_empty) {
        return;
    }

    let expanded: Vec<ExpandedAction<'_>> = patterns
        .iter()
        .zip(&view.expanded_actions)
        .map(|(&pattern, actions)| ExpandedAction { pattern, actions })
        .collect();
    for condition in &view.conditions {
        if let Some(key) = view.catalog.condition_key(condition.key.text)
            && is_listed_by_action(view.catalog, &key)
        {
            check_key(view, condition, key, &expanded, diagnostics);
        }
    }
}

/// Reports the patterns that match no action which supports `key`.
fn check_key(
    view: &StatementView<'_>,
    condition: &SpannedCondition<'_>,
    key: ConditionKey,
    expanded: &[ExpandedAction<'_>],
    diagnostics: &mut Diagnostics,
) {
    let is_required = requires_key(condition);
    let tag_code = if view.allows() {
        LintCode::AllowWithUnsupportedTagConditionKeyForService
    } else {
        LintCode::DenyWithUnsupportedTagConditionKeyForService
    };

    let mut is_relevant = false;
    let mut unsupported = Vec::new();
    for &ExpandedAction { pattern, actions } in expanded {
        if actions.iter().any(|action| action.supports_key(&key)) {
            is_relevant = true;
        } else if is_required && lacks_tag_key(view.catalog, actions, key) {
            diagnostics.add(tag_code, pattern);
            diagnostics.relate(condition.key.span);
        } else {
            unsupported.push(pattern);
        }
    }

    if !is_relevant && !unsupported.is_empty() {
        diagnostics.add(LintCode::IrrelevantConditionKey, condition.key);
    } else if is_required && view.allows() {
        for pattern in unsupported {
            diagnostics.add(LintCode::UnsupportedActionForConditionKey, pattern);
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
    global_keys::lookup(key.name).is_some_and(|global| global.is_per_action)
        && !services.flat_map(catalog::Service::actions).any(|action| action.supports_key(&key))
}

/// Returns `true` if the condition is false when its key is absent.
fn requires_key(condition: &SpannedCondition<'_>) -> bool {
    let operator = condition.entry.operator;
    let needs_presence = match operator.comparison {
        Comparison::Null => {
            condition.values.iter().all(|value| value.text.eq_ignore_ascii_case("false"))
        }
        _ => !operator.negated || operator.qualifier == Qualifier::ForAnyValue,
    };
    needs_presence && !operator.if_exists && operator.qualifier != Qualifier::ForAllValues
}

/// Returns `true` if the reference lists which actions support the key. Some service keys are not
/// listed for any action.
fn is_listed_by_action(catalog: &Catalog<'_>, known: &ConditionKey) -> bool {
    if let Some(global) = global_keys::lookup(known.name) {
        return global.is_per_action;
    }
    let service = known.name.split(':').next().and_then(|prefix| catalog.service(prefix));
    service.is_some_and(|service| service.actions().iter().any(|action| action.supports_key(known)))
}
