//! Words that stand for values which are known only after a change is applied.
//!
//! The evaluator matches text, so an unknown part of a name or policy needs some. A placeholder is
//! a word that no real name contains. Only this module knows its spelling.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use tidegate_policy::{ConditionEntry, Statement};

/// The ID that stands for an account which the input does not identify. AWS never assigns it.
pub const UNKNOWN_ACCOUNT: &str = "000000000000";

const PREFIX: &str = "tgzq";
/// The length of a placeholder: the prefix, one letter for its kind, and ten hexadecimal digits.
const LEN: usize = 15;

/// The values that a placeholder can stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlaceholderKind {
    /// Part of a resource's name, ID or region. It has no wildcard, quote or policy variable.
    Name,
    /// Any text, including `*`. As an element of a list, any number of values.
    Any,
}

/// The placeholders of one change. Each is a lowercase word that is valid in any resource name.
#[derive(Clone, Debug, Default)]
pub struct Placeholders(BTreeMap<String, String>);

impl Placeholders {
    /// Returns the placeholder for the value named `label`, such as `aws_kms_key.main.key_id`. It
    /// depends only on the arguments.
    pub fn insert(&mut self, kind: PlaceholderKind, label: &str) -> String {
        let mut hash = 0;
        for byte in Sha256::digest(label).into_iter().take(5) {
            hash = hash << 8 | u64::from(byte);
        }
        let letter = if kind == PlaceholderKind::Name { 'n' } else { 'a' };
        let word = format!("{PREFIX}{letter}{hash:010x}");
        self.0.insert(word.clone(), label.to_owned());
        word
    }

    /// Iterates over the placeholders in `text`.
    pub fn find(text: &str) -> impl Iterator<Item = (&str, PlaceholderKind)> {
        text.match_indices(PREFIX).filter_map(|(start, _)| {
            let word = text.get(start..start + LEN)?;
            let (letter, digits) = word.strip_prefix(PREFIX)?.split_at_checked(1)?;
            let kind = match letter {
                "n" => PlaceholderKind::Name,
                "a" => PlaceholderKind::Any,
                _ => return None,
            };
            digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then_some((word, kind))
        })
    }

    /// Returns `true` if `text` has no placeholder.
    pub fn is_known(text: &str) -> bool {
        Self::find(text).next().is_none()
    }

    /// Returns `true` if `text` has a placeholder of the kind [`PlaceholderKind::Any`].
    pub fn is_arbitrary(text: &str) -> bool {
        Self::find(text).any(|(_, kind)| kind == PlaceholderKind::Any)
    }

    /// Returns `true` if the key or a value of a condition can be any text.
    pub(crate) fn is_arbitrary_condition(condition: &ConditionEntry) -> bool {
        Self::is_arbitrary(&condition.key)
            || condition.values.iter().any(|value| Self::is_arbitrary(value))
    }

    /// Returns `true` if any element of a statement has a value that can be any text.
    pub(crate) fn has_arbitrary_value(statement: &Statement) -> bool {
        let principals = statement.principals.listed().iter().map(|(_, name)| name);
        let mut values =
            principals.chain(statement.actions.listed()).chain(statement.resources.listed());
        values.any(|value| Self::is_arbitrary(value))
            || statement.conditions.iter().any(Self::is_arbitrary_condition)
    }

    /// Replaces each placeholder in `text` with its label in angle brackets.
    pub fn display(&self, text: &str) -> String {
        let mut shown = text.to_owned();
        for (word, _) in Self::find(text) {
            let label = self.0.get(word).map_or("unknown", String::as_str);
            shown = shown.replace(word, &format!("<{label}>"));
        }
        shown
    }
}
