//! Lists the condition keys that a policy, a condition or a list of patterns reads.
//!
//! Variables are read as AWS reads them. [`CompiledPolicy::referenced_keys`] also lists those that
//! the evaluator's strict rules would find.

use std::sync::Arc;

use tidegate_policy::{
    CompiledPolicy,
    internals::{Condition, Key, Template, TemplatePart},
};

/// Iterates over the keys that a policy uses in conditions and as variables.
pub(crate) fn keys(policy: &Arc<CompiledPolicy>) -> impl Iterator<Item = &Key> {
    policy.statements().iter().flat_map(|statement| {
        let resources = statement.resources.iter().flat_map(|element| variables(&element.patterns));
        statement.conditions.iter().flat_map(condition_keys).chain(resources)
    })
}

/// Iterates over the keys of a condition's variables, and then its own key.
pub(crate) fn condition_keys(condition: &Condition) -> impl Iterator<Item = &Key> {
    variables(condition.templates()).chain([&condition.key])
}

/// Iterates over the keys of the variables in `templates`.
pub(crate) fn variables(templates: &[Template]) -> impl Iterator<Item = &Key> {
    templates.iter().flat_map(parts).filter_map(|part| match part {
        TemplatePart::Variable { key, .. } => key.as_ref(),
        TemplatePart::Pattern(_) | TemplatePart::Escape(_) => None,
    })
}

fn parts(template: &Template) -> &[TemplatePart] {
    match template {
        Template::Plain(_) => &[],
        Template::Parts(parts) => parts,
    }
}
