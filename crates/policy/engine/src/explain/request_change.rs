//! Finds request changes that satisfy or avoid a condition, such as using MFA, another Region or
//! the correct external ID.

use crate::{
    ConditionEntry, PolicySet, Request,
    global_keys::{self, Source},
    key::Key,
    operator::{Comparison, Qualifier},
    statement::CompiledStatement,
};

use super::{
    change::{Change, KeySource, RequestChange, WhatIf},
    compare::ElementComparison,
    location::ReparsedPolicy,
};

/// Searches for a context value that changes the result of one of a statement's conditions.
#[derive(Clone, Copy)]
pub(super) struct RequestChangeSearch<'a> {
    pub(super) parsed: &'a ReparsedPolicy<'a>,
    pub(super) index: usize,
    pub(super) statement: &'a CompiledStatement,
    pub(super) request: &'a Request<'a>,
}

impl RequestChangeSearch<'_> {
    /// Returns a request change that makes the condition pass (if `should_apply`) or fail.
    pub(super) fn find(self, compared: &ElementComparison, should_apply: bool) -> Option<Change> {
        let statement = self.parsed.statement(self.index)?;
        let entry = statement.conditions.get(compared.condition_index)?;
        let source = key_source(&entry.key)?;
        self.request.budget.check().ok()?;
        let candidates = self.candidates(entry, compared);
        self.request.budget.retain(candidates.len()).then_some(())?;
        candidates.into_iter().find_map(|(value, pattern)| {
            let key = entry.key.to_string();
            let find = Change::Request(RequestChange { key, value, pattern, key_source: source });
            let empty = PolicySet::default();
            let what_if = WhatIf::new(&empty, self.request, core::slice::from_ref(&find))?;
            let applies = self
                .statement
                .condition_passes(compared.condition_index, &what_if.request(self.request));
            (applies == should_apply).then_some(find)
        })
    }

    /// Returns candidate values, starting with those in the policy.
    fn candidates(
        self,
        entry: &ConditionEntry,
        compared: &ElementComparison,
    ) -> Vec<CandidateValue> {
        let listed = compared.resolved.as_ref().unwrap_or(&compared.expected);
        let plain = |value: String| (Some(value), None);
        let from_pattern = |value: String, listed: &String| {
            let pattern = (value != *listed).then(|| listed.clone());
            (Some(value), pattern)
        };
        match entry.operator.comparison {
            // The caller cannot choose the time.
            Comparison::Date(_) => Vec::new(),
            // Only presence matters, so prefer a value that another condition expects.
            Comparison::Null => self
                .values_from_other_conditions(entry)
                .into_iter()
                .map(plain)
                .chain([(None, None)])
                .collect(),
            Comparison::Bool => ["true", "false"].map(|word| plain(word.to_owned())).into(),
            Comparison::Numeric(_) => {
                listed.iter().flat_map(|text| with_neighbors(text)).map(plain).collect()
            }
            Comparison::IpAddress => {
                let address = |text: &String| {
                    text.split('/').next().map(|a| from_pattern(a.to_owned(), text))
                };
                listed.iter().filter_map(address).collect()
            }
            _ => listed.iter().map(|text| from_pattern(example_match(text), text)).collect(),
        }
    }

    /// Returns the values that the policy's other conditions list for the same key.
    fn values_from_other_conditions(self, entry: &ConditionEntry) -> Vec<String> {
        let statements = (0..).map_while(|index| self.parsed.statement(index));
        let entries = statements.flat_map(|statement| &statement.conditions);
        let same = entries.filter(|other| {
            other.key.eq_ignore_ascii_case(&entry.key)
                && other.operator.comparison != Comparison::Null
                && other.operator.qualifier == Qualifier::None
        });
        same.flat_map(|other| &other.values).map(|value| example_match(value)).collect()
    }
}

/// A candidate value (`None` for any value) and the broader policy pattern it came from, if any.
type CandidateValue = (Option<String>, Option<String>);

/// Returns the source of a key, or `None` for keys that cannot be chosen, such as identity and
/// time.
fn key_source(key: &str) -> Option<KeySource> {
    match Key::new(key) {
        Key::PrincipalTag(_) => Some(KeySource::PrincipalTag),
        Key::ResourceTag(..) => Some(KeySource::ResourceTag),
        Key::Session(_) if global_keys::is(key, global_keys::TOKEN_ISSUE_TIME) => None,
        Key::Session(_) => Some(KeySource::Session),
        Key::Context(_) if global_keys::source(key) == Some(Source::Clock) => None,
        Key::Context(_) => Some(KeySource::Request),
        _ => None,
    }
}

/// Returns a number and its neighbors, for inequality operators.
fn with_neighbors(text: &str) -> Vec<String> {
    let integer = text.parse::<i64>().ok();
    let near = integer.into_iter().flat_map(|n| [n.saturating_sub(1), n.saturating_add(1)]);
    core::iter::once(text.to_owned()).chain(near.map(|n| n.to_string())).collect()
}

/// Returns a string that matches `pattern`.
fn example_match(pattern: &str) -> String {
    pattern.replace('*', "").replace('?', "x")
}
