//! Removes sensitive values from a report, and gives placeholders their names.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_policy::{PolicyDocument, PolicyKind};

use super::{Placeholders, UNKNOWN_ACCOUNT, change::Change, interpretation::UNKNOWN_ARN};
use crate::escalation::Rule;

/// The text that replaces a sensitive value.
pub(super) const SENSITIVE: &str = "(sensitive)";
/// A shorter value is removed only where it is a whole word.
const SUBSTRING_LEN_MIN: usize = 4;

/// A filter for the text of a report.
pub struct Redactor {
    /// The sensitive values, which are removed from all text.
    values: BTreeSet<String>,
    /// The statements of sensitive policies.
    rules: BTreeSet<Rule>,
    /// The principals, resources and condition values of sensitive policies. They are removed only
    /// from prose, because a policy that is not sensitive can have them too.
    policy_parts: BTreeSet<String>,
    placeholders: Placeholders,
    stand_ins: BTreeMap<String, String>,
}

impl core::fmt::Debug for Redactor {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Redactor").finish_non_exhaustive()
    }
}

impl Redactor {
    pub(super) fn new(change: &Change, sensitive: &BTreeSet<String>) -> Self {
        let mut values = sensitive.clone();
        let mut rules = BTreeSet::new();
        let mut policy_parts = BTreeSet::new();
        for text in sensitive {
            let json = serde_json::from_str(text).unwrap_or_default();
            if let Some(document) = parse_any_kind(text) {
                for statement in document.statements() {
                    rules.insert(Rule::new(statement, document.version()));
                }
                collect_strings(&json, &mut policy_parts);
            } else {
                // Any field of other JSON, such as a stored secret, can end up in a policy.
                collect_strings(&json, &mut values);
            }
        }
        Self {
            values,
            rules,
            policy_parts,
            placeholders: change.placeholders.clone(),
            stand_ins: change.stand_ins.clone(),
        }
    }

    /// Returns `true` if a statement belongs to a sensitive policy.
    pub(super) fn hides(&self, rule: &Rule) -> bool {
        self.rules.contains(rule)
    }

    /// Filters a name, or a value from a statement that is not hidden.
    pub(super) fn value(&self, text: &str) -> String {
        self.filter(text, self.values.iter())
    }

    /// Filters text that can quote any policy.
    pub fn prose(&self, text: &str) -> String {
        self.filter(text, self.values.iter().chain(&self.policy_parts))
    }

    fn filter<'a>(&self, text: &str, secrets: impl Iterator<Item = &'a String>) -> String {
        let mut text = text.to_owned();
        // In reverse order, an ARN comes before its prefixes.
        for (arn, name) in self.stand_ins.iter().rev() {
            text = text.replace(arn, name);
        }
        text = replace_secrets(&text, secrets);
        if !Placeholders::is_known(&text) {
            text = text.replace(UNKNOWN_ARN, "");
        }
        self.placeholders.display(&text).replace(&format!(":{UNKNOWN_ACCOUNT}:"), ":<account>:")
    }
}

fn parse_any_kind(text: &str) -> Option<PolicyDocument> {
    let kinds = [PolicyKind::Identity, PolicyKind::ServiceControl, PolicyKind::Resource];
    kinds.into_iter().find_map(|kind| PolicyDocument::parse(text, kind).ok())
}

/// Replaces each run of `secrets` in `text` with [`SENSITIVE`].
fn replace_secrets<'a>(text: &str, secrets: impl Iterator<Item = &'a String>) -> String {
    let is_alphanumeric =
        |offset: usize| text.as_bytes().get(offset).is_some_and(u8::is_ascii_alphanumeric);

    // Secrets can overlap, so all are located before any is replaced.
    let mut hidden_offsets = BTreeSet::new();
    for secret in secrets {
        for (start, _) in text.match_indices(secret.as_str()) {
            let end = start + secret.len();
            let continues_word = start.checked_sub(1).is_some_and(is_alphanumeric);
            let is_whole_word = !continues_word && !is_alphanumeric(end);
            if secret.len() >= SUBSTRING_LEN_MIN || is_whole_word {
                hidden_offsets.extend(start..end);
            }
        }
    }

    let mut shown = String::new();
    for (offset, character) in text.char_indices() {
        if !hidden_offsets.contains(&offset) {
            shown.push(character);
        } else if !shown.ends_with(SENSITIVE) {
            shown.push_str(SENSITIVE);
        }
    }
    shown
}

/// Collects the strings in a JSON value, apart from the vocabulary of the policy language.
fn collect_strings(value: &Value, strings: &mut BTreeSet<String>) {
    const VOCABULARY: [&str; 5] = ["Version", "Sid", "Effect", "Action", "NotAction"];
    match value {
        Value::String(text) => {
            // An example of a request has only the fixed parts of a pattern.
            let parts = text.split(['*', '?']).filter(|part| part.len() >= SUBSTRING_LEN_MIN);
            strings.extend(parts.map(str::to_owned));
        }
        Value::Array(items) => {
            for item in items {
                collect_strings(item, strings);
            }
        }
        Value::Object(members) => {
            for (key, member) in members {
                if !VOCABULARY.contains(&key.as_str()) {
                    collect_strings(member, strings);
                }
            }
        }
        _ => {}
    }
}
