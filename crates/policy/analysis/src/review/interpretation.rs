//! The two interpretations of policies that contain placeholders.
//!
//! In the *literal* interpretation, a placeholder is a name that differs from all others. In the
//! *worst case*, it has whatever value allows the most. A finding that only the worst case has is
//! unknown.
//!
//! Both edit the JSON of a policy, because a placeholder can make it invalid for the parser.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use tidegate_policy::{Operator, wildcard_matches};

use super::{Placeholders, UNKNOWN_ACCOUNT, versions::Versions};
use crate::{glob::Glob, snapshot::Snapshot};

/// The prefix that makes a valid ARN of a resource that is not known at all.
pub(super) const UNKNOWN_ARN: &str = "arn:aws:unknown:::";

/// The elements of a statement, by name.
type JsonStatement = Map<String, Value>;

/// Returns the literal interpretation. The edited form of a `sensitive` policy is sensitive too.
pub(super) fn literal(snapshot: &Snapshot, sensitive: &mut BTreeSet<String>) -> Snapshot {
    edit_statements(snapshot, sensitive, &make_literal).snapshot
}

fn make_literal(statement: &mut JsonStatement) {
    for (element, value) in statement {
        for text in strings(value).filter(|text| !Placeholders::is_known(text)) {
            if element.ends_with("Action") {
                // Without its service, the action is invalid, and so the policy is unknown.
                *text = text.replace(':', " ");
            } else if element.ends_with("Resource") && !text.starts_with("arn:") {
                text.insert_str(0, UNKNOWN_ARN);
            }
        }
    }
}

/// Returns the worst case, or `None` if it is the same as the literal interpretation.
pub(super) fn worst_case(
    snapshots: Versions<&Snapshot>,
    sensitive: &mut BTreeSet<String>,
) -> Option<Versions<Snapshot>> {
    let widener = Widener::new(snapshots.after);
    let widen = |statement: &mut JsonStatement| widener.widen(statement);
    let after = edit_statements(snapshots.after, sensitive, &widen);
    if !after.is_changed {
        return None;
    }
    // An unchanged statement must be edited in the same way in both versions.
    let before = edit_statements(snapshots.before, sensitive, &widen);
    Some(Versions { before: before.snapshot, after: after.snapshot })
}

struct EditedSnapshot {
    snapshot: Snapshot,
    is_changed: bool,
}

/// Applies `edit` to every statement in a snapshot.
fn edit_statements(
    snapshot: &Snapshot,
    sensitive: &mut BTreeSet<String>,
    edit: &dyn Fn(&mut JsonStatement),
) -> EditedSnapshot {
    // Many principals share a document, so each is edited only once.
    let mut edited_documents = BTreeMap::<String, Option<String>>::new();
    let snapshot = snapshot.map_policies(&mut |slot, policy| {
        let text = policy.text()?;
        let edited =
            edited_documents.entry(text.to_owned()).or_insert_with(|| edit_document(text, edit));
        let edited = edited.as_ref()?;
        if sensitive.contains(text) {
            sensitive.insert(edited.clone());
        }
        policy.with_text(edited, slot.kind)
    });
    EditedSnapshot { snapshot, is_changed: edited_documents.values().any(Option::is_some) }
}

/// Returns the edited document, or `None` if `edit` changes nothing.
fn edit_document(text: &str, edit: &dyn Fn(&mut JsonStatement)) -> Option<String> {
    let original: Value = serde_json::from_str(text).ok()?;
    let mut document = original.clone();
    for statement in items(document.get_mut("Statement")?).filter_map(Value::as_object_mut) {
        edit(statement);
    }
    (document != original).then(|| document.to_string())
}

/// Iterates over a list, or over a single value in its place.
fn items(value: &mut Value) -> impl Iterator<Item = &mut Value> {
    match value {
        Value::Array(list) => list.iter_mut(),
        single => core::slice::from_mut(single).iter_mut(),
    }
}

fn strings(value: &mut Value) -> impl Iterator<Item = &mut String> {
    items(value).filter_map(|item| match item {
        Value::String(text) => Some(text),
        _ => None,
    })
}

/// Returns a pattern that matches every value of the placeholders in `text`.
fn as_pattern(text: &str) -> String {
    if text.starts_with(UNKNOWN_ARN) {
        return "*".to_owned();
    }
    let mut pattern = text.to_owned();
    for (word, _) in Placeholders::find(text) {
        pattern = pattern.replace(word, "*");
    }
    pattern
}

/// Edits statements into their worst case.
struct Widener<'a> {
    /// The ARNs of all users, roles, groups and managed policies.
    entities: BTreeSet<&'a str>,
    /// The entities whose ARN is only partly known, each with a pattern for it.
    partly_known: Vec<(&'a str, Glob)>,
}

impl<'a> Widener<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let mut entities = BTreeSet::new();
        for account in snapshot.accounts.values() {
            // The first member is the root user.
            entities.extend(account.members.iter().skip(1).map(|member| &*member.arn));
            entities.extend(account.groups.iter().map(|group| group.arn.as_str()));
            entities.extend(account.managed_policies.keys().map(String::as_str));
        }

        let mut partly_known = Vec::new();
        for arn in &entities {
            let pattern = as_pattern(arn).replace(UNKNOWN_ACCOUNT, "????????????");
            if pattern != *arn {
                partly_known.push((*arn, Glob::new(&pattern)));
            }
        }
        Self { entities, partly_known }
    }

    /// Makes an Allow match as much as it can, and a Deny as little.
    fn widen(&self, statement: &mut JsonStatement) {
        let effect = statement.get("Effect").and_then(Value::as_str);
        let is_allow = effect.is_some_and(|effect| effect.eq_ignore_ascii_case("Allow"));

        let permissive_element = if is_allow { "Resource" } else { "NotResource" };
        if let Some(resources) = statement.get_mut(permissive_element) {
            self.widen_resources(resources);
        }

        let had_unknown_condition = self.widen_conditions(statement, is_allow);
        if had_unknown_condition && !is_allow {
            // The condition may never be true, so the Deny gets an action that does not exist.
            statement.remove("NotAction");
            statement.insert("Action".to_owned(), "sts:None".into());
        }
    }

    fn widen_resources(&self, resources: &mut Value) {
        for text in strings(resources) {
            // Only the names in IAM and STS can turn access into a step toward administrator.
            let may_matter = Placeholders::is_arbitrary(text)
                || text.starts_with(UNKNOWN_ARN)
                || text.contains(":iam:");
            if may_matter && !self.entities.contains(text.as_str()) {
                *text = as_pattern(text);
            }
        }
        self.add_possible_matches(resources);
    }

    /// Removes the conditions whose key or value can be anything, and returns `true` if there were
    /// any. The other conditions are made to hold for the entities that they may name.
    fn widen_conditions(&self, statement: &mut JsonStatement, is_allow: bool) -> bool {
        let Some(Value::Object(operators)) = statement.get_mut("Condition") else { return false };
        let mut had_unknown = false;
        for (operator, tests) in operators.iter_mut() {
            let Value::Object(tests) = tests else { continue };
            tests.retain(|key, values| {
                let is_unknown = Placeholders::is_arbitrary(key)
                    || strings(values).any(|value| Placeholders::is_arbitrary(value));
                had_unknown |= is_unknown;
                !is_unknown
            });
            // More values allow more in a plain test of an Allow, and in a negated one of a Deny.
            if Operator::parse(operator).is_some_and(|operator| operator.negated != is_allow) {
                tests.values_mut().for_each(|values| self.add_possible_matches(values));
            }
        }

        operators.retain(|_, tests| !tests.as_object().is_some_and(Map::is_empty));
        if operators.is_empty() {
            statement.remove("Condition");
        }
        had_unknown
    }

    /// Adds each partly known entity to a list of patterns, if one of them may come to match it.
    fn add_possible_matches(&self, list: &mut Value) {
        let patterns: Vec<String> = strings(list).map(|text| text.clone()).collect();
        let mut extended = patterns.clone();
        for (arn, possible_arns) in &self.partly_known {
            let may_match = patterns.iter().any(|pattern| {
                !self.entities.contains(pattern.as_str())
                    && !possible_arns.is_trivially_disjoint(pattern)
                    && Glob::new(pattern).intersects(possible_arns)
            });
            if may_match && !patterns.iter().any(|pattern| wildcard_matches(pattern, arn)) {
                extended.push((*arn).to_owned());
            }
        }
        if extended.len() > patterns.len() {
            *list = extended.into();
        }
    }
}
