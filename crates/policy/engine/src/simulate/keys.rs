//! `GetContextKeysForCustomPolicy` and `GetContextKeysForPrincipalPolicy`.

use std::collections::BTreeSet;

use super::{SimulationError, SimulationSource};
use crate::{
    PolicyDocument, PolicyKind,
    document::{Statement, Version},
    key::Key,
};

/// A parsed key and its spelling in the policy.
pub(super) type NamedKey = (Key, Box<str>);

/// Returns the distinct condition keys that `policies` reference in conditions and variables, in
/// order of first use. Fails if the list is empty or a policy is invalid.
///
/// ```
/// use tidegate_policy::simulate::context_keys;
///
/// let policy = r#"{"Version":"2012-10-17", "Statement":{"Effect":"Allow","Action":"s3:*",
///     "Resource":"arn:aws:s3:::home/${aws:username}"}}"#;
/// assert_eq!(context_keys(&[policy.to_owned()])?, ["aws:username"]);
/// # Ok::<(), tidegate_policy::simulate::SimulationError>(())
/// ```
pub fn context_keys(policies: &[String]) -> Result<Vec<String>, SimulationError> {
    if policies.is_empty() {
        return Err(SimulationError::Empty("PolicyInputList".to_owned()));
    }
    Ok(names(&parse_policies(policies)?))
}

/// Like [`context_keys`], for a principal's identity-based policies followed by `policies`. Fails
/// if an input policy is invalid.
pub fn principal_context_keys(
    source: &SimulationSource,
    policies: &[String],
) -> Result<Vec<String>, SimulationError> {
    let own = source.policies.identity.iter().filter_map(|policy| policy.document());
    let documents: Vec<PolicyDocument> = own.chain(parse_policies(policies)?).collect();
    Ok(names(&documents))
}

fn parse_policies(policies: &[String]) -> Result<Vec<PolicyDocument>, SimulationError> {
    let document = |(n, text): (usize, &String)| {
        let parameter = format!("PolicyInputList.{}", n + 1);
        if text.is_empty() {
            return Err(SimulationError::Empty(parameter));
        }
        // Accept any kind of policy.
        let as_kind = |kind| PolicyDocument::parse(text, kind);
        as_kind(PolicyKind::Identity)
            .or_else(|source| as_kind(PolicyKind::Resource).map_err(|_| source))
            .or_else(|source| as_kind(PolicyKind::Trust).map_err(|_| source))
            .map_err(|source| SimulationError::InvalidPolicy { parameter, source: source.into() })
    };
    policies.iter().enumerate().map(document).collect()
}

fn names(documents: &[PolicyDocument]) -> Vec<String> {
    let mut found = DistinctKeys::default();
    for document in documents {
        for statement in document.statements() {
            for named_key in referenced_keys(statement, document.version()) {
                found.add(&named_key);
            }
        }
    }
    found.list.into_iter().map(|(_, name)| name.into_string()).collect()
}

/// Returns the keys that a statement references, including duplicates.
pub(super) fn referenced_keys(statement: &Statement, version: Version) -> Vec<NamedKey> {
    statement.referenced_keys(version).map(|name| (Key::new(name), name.into())).collect()
}

/// Keys in the order of their first use.
#[derive(Default)]
pub(super) struct DistinctKeys {
    pub(super) list: Vec<NamedKey>,
    seen: BTreeSet<Key>,
}

impl DistinctKeys {
    /// Adds a key unless it is already present.
    pub(super) fn add(&mut self, (key, name): &NamedKey) {
        if !self.seen.contains(key) {
            self.seen.insert(key.clone());
            self.list.push((key.clone(), name.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
