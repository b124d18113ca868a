//! Collects the values that a report must not show.
//!
//! A plan has sensitive values in clear text. Next to each value is a mask of the same shape, which
//! is `true` where the value is sensitive.

use std::collections::BTreeSet;

use serde_json::Value as Raw;

use super::config::Config;
use super::instance::Instance;
use super::json::Json;
use super::parse::Plan;
use super::raw::{self, RawExt};
use crate::value::{Text, Value};

/// Returns the sensitive values in the resources, outputs and variables of a plan.
pub(super) fn known_values(plan: &Raw, config: &Config) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut add = |value: &Raw, mask: &Raw| collect(&value.into(), mask, &mut found);

    let resources = plan.at("resource_changes").items().iter();
    let resources = resources.chain(plan.at("resource_drift").items());
    let outputs = plan.at("output_changes").fields().map(|(_, change)| change);
    for change in resources.map(|entry| entry.at("change")).chain(outputs) {
        add(change.at("before"), change.at("before_sensitive"));
        add(change.at("after"), change.at("after_sensitive"));
    }

    for entry in raw::state_entries(plan) {
        add(entry.at("values"), entry.at("sensitive_values"));
    }
    for (_, output) in plan.at("prior_state").at("values").at("outputs").fields() {
        add(output.at("value"), output.at("sensitive"));
    }
    for value in config.sensitive_variables(&[]) {
        add(value, &Raw::Bool(true));
    }
    found
}

/// Adds the parts of `value` that are `true` in `mask` to `found`, as a report would show them.
pub(super) fn collect(value: &Value, mask: &Raw, found: &mut BTreeSet<String>) {
    let is_sensitive = *mask == true;
    match value {
        Value::String(_) | Value::Unknown(_) if is_sensitive => {
            let text = value.text().unwrap_or_default();
            if !text.is_empty() {
                found.insert(text.render());
                // A policy document turns `&{` into `${`.
                found.insert(text.replace("&{", "${").render());
            }
        }
        Value::Number(number) if is_sensitive => {
            found.insert(number.to_string());
        }
        Value::List(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(item, mask.get(index).unwrap_or(mask), found);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                if !is_sensitive {
                    collect(field, mask.at(name), found);
                } else if !is_keyword(value, name) {
                    collect(field, mask, found);
                }
            }
        }
        _ => {}
    }
}

/// Returns `true` if the field `name` of a `condition` or `principals` block is a keyword of IAM.
///
/// A mark on one value spreads to its whole set of such blocks. Hiding keywords such as
/// `StringEquals` would hide unrelated statements.
fn is_keyword(block: &Value, name: &str) -> bool {
    let is_policy_block =
        block.entries().any(|(name, _)| matches!(name.as_str(), "variable" | "identifiers"));
    // The author chooses the end of a key such as `aws:PrincipalTag/team`.
    let has_custom_part = block.get(name).text().is_some_and(|text| text.split('/').len() > 1);
    is_policy_block && matches!(name, "test" | "variable" | "type") && !has_custom_part
}

/// Returns the policies from the second plan that may include an unknown, sensitive argument of a
/// policy document.
///
/// If the second plan reads a document, it shows neither its arguments nor a mark on its JSON.
/// Such a policy is therefore recognized by the known actions of the sensitive statement.
pub(super) fn unmarked_policies(plan: &Plan) -> Vec<String> {
    let documents = plan.instances.values().filter(|instance| instance.is_document());
    let statements: Vec<_> = documents.flat_map(actions_of_sensitive_statements).collect();
    if statements.is_empty() {
        return Vec::new();
    }

    let mut policies = Vec::new();
    for instance in plan.instances.values() {
        let attributes = instance.deferred.iter().map(|name| instance.after().get(name));
        for text in attributes.flat_map(Value::string_leaves) {
            let Some(policy) = Json::parse_policy(text) else { continue };
            let strings = policy.texts();
            let has_all = |actions: &Vec<_>| actions.iter().all(|action| strings.contains(action));
            if statements.iter().any(has_all) {
                policies.push(text.render());
            }
        }
    }
    policies
}

/// Returns the known actions of each unknown part of a document's sensitive arguments. A part that
/// is not a statement has no actions, and so it matches every policy.
fn actions_of_sensitive_statements(document: &Instance) -> Vec<Vec<&Text>> {
    let mut statements = Vec::new();
    for (name, argument) in document.after().entries() {
        let mut masks = document.sensitive_masks.iter();
        let is_marked = masks.any(|mask| has_sensitive_unknown(argument, mask.at(name)));
        if is_marked || document.code.unmarked_blocks.contains(name) {
            let parts = argument.items().iter().filter(|part| part.has_unknown_leaf());
            statements.extend(parts.map(|part| part.get("actions").string_leaves()));
        }
    }
    statements
}

/// Returns `true` if an unknown part of `value` is `true` in `mask`.
fn has_sensitive_unknown(value: &Value, mask: &Raw) -> bool {
    if *mask == true {
        return value.has_unknown_leaf();
    }
    match value {
        Value::List(items) => {
            items.iter().zip(mask.items()).any(|(item, mask)| has_sensitive_unknown(item, mask))
        }
        _ => value.entries().any(|(name, field)| has_sensitive_unknown(field, mask.at(name))),
    }
}
