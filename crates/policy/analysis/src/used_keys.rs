//! Lists the condition keys that a policy reads.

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

pub(crate) fn condition_keys(condition: &Condition) -> impl Iterator<Item = &Key> {
    variables(condition.templates()).chain([&condition.key])
}

pub(crate) fn variables(templates: &[Template]) -> impl Iterator<Item = &Key> {
    let parts = templates.iter().filter_map(|template| match template {
        Template::Plain(_) => None,
        Template::Parts(parts) => Some(parts.iter()),
    });
    parts.flatten().filter_map(|part| match part {
        TemplatePart::Variable { key, .. } => key.as_ref(),
        _ => None,
    })
}
