//! Decisions on requests for which the values of some condition keys are unknown.
//!
//! Evaluating such a key as absent would disable a `Deny` on it, and satisfy an `Allow` with
//! `IfExists` or a negated operator. Instead, a request is evaluated under an [`Assumption`]. If
//! both assumptions give the same result, the values do not matter.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    Assumption, CompiledPolicy, PolicySet, Request, StatementEffect, UnknownKeys,
    condition::Condition,
    key::Key,
    statement::CompiledStatement,
    template::{Template, TemplatePart},
};

/// The steps that inspecting a statement takes, besides matching it.
const STATEMENT_STEPS: usize = 16;

/// Returns the key's lowercase name if one of `patterns` matches it.
fn find<'k>(patterns: &[String], key: &'k Key, request: &Request<'_>) -> Option<&'k str> {
    let (Key::Context(name) | Key::ResourceTag(name)) = key else { return None };
    request.budget.spend(patterns.len());
    let matches = |pattern: &String| match pattern.strip_suffix('*') {
        Some(prefix) => {
            name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
                && !is_asserted_claim(name, request)
        }
        None => name.eq_ignore_ascii_case(pattern),
    };
    patterns.iter().any(matches).then_some(&**name)
}

/// Returns `true` if the lowercase key `name` is one of the claims that a trust policy is tested
/// with. A wildcard stands only for the claims that are missing.
fn is_asserted_claim(name: &str, request: &Request<'_>) -> bool {
    let context = request.context;
    context.provider_claims().is_some_and(|claims| claims.name(name).is_some())
        && request.budget.spend(context.lookup_cost())
        && context.get_lower(name).is_some()
}

impl UnknownKeys {
    /// The entry of `undetermined` that makes the resource unknown too. It can then be any text
    /// that starts with the part of the request's resource before the first `*`.
    pub const RESOURCE: &'static str = "tidegate:resource";

    /// Returns `true` if the resource is unknown.
    pub fn includes_resource(&self) -> bool {
        self.undetermined.iter().any(|key| key == Self::RESOURCE)
    }

    /// Returns `true` if a statement with `effect` is assumed to apply, or `None` if all of `keys`
    /// are known.
    pub(crate) fn assume<'k>(
        &self,
        keys: impl Iterator<Item = &'k Key>,
        assumption: Assumption,
        effect: StatementEffect,
        request: &Request<'_>,
    ) -> Option<bool> {
        let is_deny = effect == StatementEffect::Deny;
        let mut applies = None;
        for key in keys {
            if find(&self.undetermined, key, request).is_some() {
                return Some(is_deny == (assumption == Assumption::Worst));
            }
            if find(&self.inherited, key, request).is_some() {
                applies = Some(!is_deny);
            }
        }
        applies
    }
}

impl Request<'_> {
    /// Returns the known prefix of the resource and the assumption, if the resource is unknown.
    #[inline]
    pub(crate) fn unknown_resource(&self) -> Option<(&str, Assumption)> {
        let (unknown, assumption) = self.context.unknown_keys()?;
        let prefix = || self.resource.split('*').next().unwrap_or_default();
        unknown.includes_resource().then(|| (prefix(), *assumption))
    }
}

impl Template {
    /// Returns `false` only if no text that starts with `prefix` matches.
    pub(crate) fn may_match_prefix(&self, prefix: &str) -> bool {
        self.head().bytes().zip(prefix.bytes()).all(|(own, other)| own == other)
    }

    /// Returns `true` if the last character is the wildcard `*`.
    pub(crate) fn is_open_ended(&self) -> bool {
        match self {
            Self::Plain(text) => text.ends_with('*'),
            Self::Parts(parts) => {
                matches!(parts.last(), Some(TemplatePart::Pattern(text)) if text.ends_with('*'))
            }
        }
    }

    /// Iterates over the keys of the variables.
    pub(crate) fn variable_keys(&self) -> impl Iterator<Item = &Key> {
        let parts: &[TemplatePart] = match self {
            Self::Plain(_) => &[],
            Self::Parts(parts) => parts,
        };
        parts.iter().filter_map(|part| match part {
            TemplatePart::Variable { key, .. } => key.as_ref(),
            TemplatePart::Pattern(_) | TemplatePart::Escape(_) => None,
        })
    }
}

impl Condition {
    /// Iterates over the condition's key and the keys of its variables.
    pub(crate) fn referenced_keys(&self) -> impl Iterator<Item = &Key> {
        let templates = self.templates().iter().chain(self.strict_templates());
        core::iter::once(&self.key).chain(templates.flat_map(Template::variable_keys))
    }
}

impl CompiledStatement {
    /// Iterates over the keys of the variables in the resource patterns.
    pub(crate) fn resource_keys(&self) -> impl Iterator<Item = &Key> {
        let patterns = self.resources.iter().flat_map(|element| &element.patterns);
        let strict = self.strict_resources.as_deref().unwrap_or_default();
        patterns.chain(strict).flat_map(Template::variable_keys)
    }
}

impl PolicySet {
    /// Returns the undetermined keys, in lowercase, of the statements that can apply to `request`.
    /// These are the statements of the set and of `resource`.
    pub fn missing_keys(
        &self,
        resource: Option<&Arc<CompiledPolicy>>,
        request: &Request<'_>,
    ) -> Vec<String> {
        let Some((unknown, _)) = request.context.unknown_keys() else { return Vec::new() };
        let patterns = &unknown.undetermined;
        let mut missing = BTreeSet::new();
        for statement in self.all().chain(resource).flat_map(|policy| policy.statements()) {
            if !request.budget.spend(STATEMENT_STEPS) {
                break;
            }
            let in_resources = statement.resource_keys();
            let mut keys: Vec<_> =
                in_resources.filter_map(|k| find(patterns, k, request)).collect();
            let has_unknown_resource = !keys.is_empty();
            let in_conditions = statement.conditions.iter().flat_map(Condition::referenced_keys);
            keys.extend(in_conditions.filter_map(|key| find(patterns, key, request)));
            if !keys.is_empty()
                && statement.covers_action(request)
                && statement.match_principal(request.principal, self.boundary.is_some()).is_some()
                && (has_unknown_resource || statement.covers_resource(request))
            {
                missing.extend(keys);
            }
        }
        missing.into_iter().map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests;
