//! Removes sensitive values from a report, and gives placeholders their names.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_policy::{PolicyDocument, PolicyKind};

use super::{
    change::Change,
    placeholders::{Placeholders, UNKNOWN_ACCOUNT},
    reading::UNKNOWN_ARN,
};
use crate::escalation::Rule;

pub(super) const SENSITIVE: &str = "(sensitive)";
/// A shorter value is removed only where it is a whole word.
const SUBSTRING_LEN_MIN: usize = 4;

/// A filter for the text of a report.
pub struct Redactor {
    values: BTreeSet<String>,
    /// The statements of sensitive policies.
    rules: BTreeSet<Rule>,
    /// The principals, resources and condition values of sensitive policies.
    parts: BTreeSet<String>,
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
        let (mut values, mut rules, mut parts) =
            (sensitive.clone(), BTreeSet::new(), BTreeSet::new());
        for text in sensitive {
            let kinds = [PolicyKind::Identity, PolicyKind::ServiceControl, PolicyKind::Resource];
            let document =
                kinds.into_iter().find_map(|kind| PolicyDocument::parse(text, kind).ok());
            if let Some(document) = &document {
                rules
                    .extend(document.statements().iter().map(|s| Rule::new(s, document.version())));
            }
            // Any field of other JSON, such as a stored secret, can end up in a policy.
            let json = serde_json::from_str(text).unwrap_or_default();
            add_strings(&json, if document.is_some() { &mut parts } else { &mut values });
        }
        let (placeholders, stand_ins) = (change.placeholders.clone(), change.stand_ins.clone());
        Self { values, rules, parts, placeholders, stand_ins }
    }

    pub(super) fn hides(&self, rule: &Rule) -> bool {
        self.rules.contains(rule)
    }

    /// Filters a name, or a value from a statement that is not hidden.
    pub(super) fn value(&self, text: &str) -> String {
        self.filter(text, self.values.iter())
    }

    /// Filters text that can quote any policy.
    pub fn prose(&self, text: &str) -> String {
        self.filter(text, self.values.iter().chain(&self.parts))
    }

    fn filter<'a>(&self, text: &str, secrets: impl Iterator<Item = &'a String>) -> String {
        // In reverse order, an ARN comes before its prefixes.
        let stand_ins = self.stand_ins.iter().rev();
        let text = stand_ins.fold(text.to_owned(), |text, (arn, name)| text.replace(arn, name));
        let is_word = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_alphanumeric);
        // Values can overlap, so all are located before any is replaced.
        let mut hidden = BTreeSet::new();
        for secret in secrets {
            for (start, _) in text.match_indices(secret.as_str()) {
                let end = start + secret.len();
                if secret.len() >= SUBSTRING_LEN_MIN
                    || !(is_word(start.wrapping_sub(1)) || is_word(end))
                {
                    hidden.extend(start..end);
                }
            }
        }
        let mut shown = String::new();
        for (at, character) in text.char_indices() {
            if !hidden.contains(&at) {
                shown.push(character);
            } else if !shown.ends_with(SENSITIVE) {
                shown.push_str(SENSITIVE);
            }
        }
        let shown =
            if Placeholders::is_known(&shown) { shown } else { shown.replace(UNKNOWN_ARN, "") };
        self.placeholders.display(&shown).replace(&format!(":{UNKNOWN_ACCOUNT}:"), ":<account>:")
    }
}

/// Collects the strings in a JSON value, apart from the vocabulary of the policy language.
fn add_strings(value: &Value, all: &mut BTreeSet<String>) {
    const VOCABULARY: [&str; 5] = ["Version", "Sid", "Effect", "Action", "NotAction"];
    match value {
        Value::String(text) => {
            // An example has only the fixed parts of a pattern.
            let parts = text.split(['*', '?']).filter(|p| p.len() >= SUBSTRING_LEN_MIN);
            all.extend(parts.map(str::to_owned));
        }
        Value::Array(items) => items.iter().for_each(|item| add_strings(item, all)),
        Value::Object(members) => {
            let members = members.iter().filter(|(key, _)| !VOCABULARY.contains(&key.as_str()));
            members.for_each(|(_, member)| add_strings(member, all));
        }
        _ => {}
    }
}
