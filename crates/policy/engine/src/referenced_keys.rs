//! Lists the condition keys that a policy uses, in conditions and as variables.

use crate::{
    CompiledPolicy, PolicyDocument, Statement, Version, condition::Condition, key::Key,
    statement::CompiledStatement, template::variable_names,
};

impl PolicyDocument {
    /// Iterates over [`Statement::referenced_keys`] of each statement.
    pub fn referenced_keys(&self) -> impl Iterator<Item = &str> {
        self.statements.iter().flat_map(|statement| statement.referenced_keys(self.version))
    }
}

impl Statement {
    /// Iterates over the keys that the conditions test, as the policy spells them.
    pub fn condition_keys(&self) -> impl Iterator<Item = &str> {
        self.conditions.iter().map(|condition| &*condition.key)
    }

    /// Iterates over the keys in conditions and variables, as the policy spells them and with
    /// duplicates. `version` is the policy's, because only [`Version::V2012`] has variables.
    pub fn referenced_keys(&self, version: Version) -> impl Iterator<Item = &str> {
        let has_variables = version == Version::V2012;
        let resources = if has_variables { self.resources.listed() } else { &[] };
        let in_conditions = self.conditions.iter().flat_map(move |condition| {
            let expands = has_variables && condition.operator.supports_variables();
            let values = if expands { condition.values.as_slice() } else { &[] };
            core::iter::once(&*condition.key).chain(variables_in(values))
        });
        variables_in(resources).chain(in_conditions)
    }
}

fn variables_in(texts: &[Box<str>]) -> impl Iterator<Item = &str> {
    texts.iter().flat_map(|text| variable_names(text))
}

impl CompiledPolicy {
    /// Iterates over [`CompiledStatement::referenced_keys`] of each statement.
    pub fn referenced_keys(&self) -> impl Iterator<Item = &Key> {
        self.statements().iter().flat_map(CompiledStatement::referenced_keys)
    }
}

impl CompiledStatement {
    /// Iterates over the keys that evaluating the statement can read, with duplicates.
    pub fn referenced_keys(&self) -> impl Iterator<Item = &Key> {
        self.conditions.iter().flat_map(Condition::referenced_keys).chain(self.resource_keys())
    }
}

#[cfg(test)]
mod tests;
