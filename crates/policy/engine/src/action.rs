//! Action names of the form `service:Name`, compared case-insensitively.

use core::{cmp::Ordering, fmt};

use crate::action_matcher::{ActionPrefix, Initials};

/// A concrete action without wildcards, such as `s3:GetObject`.
#[derive(Clone)]
pub struct Action {
    text: Box<str>,
    lower: Box<str>,
    prefix: ActionPrefix,
    initial: Initials,
    colon: usize,
}

/// Error returned for an invalid action name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid action `{0}`: expected `service:Name` with letters, digits and hyphens, and no \
     wildcards"
)]
pub struct ActionError(String);

/// Maximum action length in characters, far above that of any AWS action.
const ACTION_MAX: usize = 256;

impl Action {
    /// Parses an action. Fails unless `text` has the form `service:Name` without wildcards.
    pub fn parse(text: &str) -> Result<Self, ActionError> {
        let invalid = || ActionError(text.chars().take(ACTION_MAX).collect());
        let (service, name) = text.split_once(':').ok_or_else(invalid)?;
        let well_formed = |s: &str| {
            !s.is_empty()
                && s.bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_' || b == b'.')
        };
        if text.len() > ACTION_MAX || !well_formed(service) || !well_formed(name) {
            return Err(invalid());
        }
        Ok(Self::new(text, service.len()))
    }

    /// Returns a placeholder for use where the action is irrelevant.
    pub fn placeholder() -> Self {
        Self::new("any:Thing", 3)
    }

    fn new(text: &str, colon: usize) -> Self {
        let lower: Box<str> = text.to_ascii_lowercase().into();
        Self {
            text: text.into(),
            prefix: ActionPrefix::new(&lower),
            initial: Initials::from_action(lower.get(colon + 1..).unwrap_or_default()),
            lower,
            colon,
        }
    }

    /// Returns the first letter of the action name, as a set.
    pub(crate) fn initial(&self) -> Initials {
        self.initial
    }

    /// Returns the first bytes of the lowercased action.
    pub(crate) fn prefix(&self) -> &ActionPrefix {
        &self.prefix
    }

    /// Returns the action as written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the lowercased action, which is the form matched against policies.
    pub fn lower(&self) -> &str {
        &self.lower
    }

    /// Returns the lowercased service prefix.
    pub fn service(&self) -> &str {
        self.lower.get(..self.colon).unwrap_or_default()
    }

    /// Returns `true` if the organization or the cluster, rather than a resource's policy, lets
    /// this action reach another account.
    pub fn needs_no_resource_policy(&self) -> bool {
        self.lower() == "sts:assumeroot" || matches!(self.service(), "organizations" | "tidegate")
    }

    /// Returns the action name as written, without the service prefix.
    pub fn name(&self) -> &str {
        self.text.get(self.colon + 1..).unwrap_or_default()
    }
}

impl PartialEq for Action {
    fn eq(&self, other: &Self) -> bool {
        self.lower == other.lower
    }
}
impl Eq for Action {}
impl core::hash::Hash for Action {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.lower.hash(state);
    }
}
impl PartialOrd for Action {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Action {
    fn cmp(&self, other: &Self) -> Ordering {
        self.lower.cmp(&other.lower)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_but_preserves_case() {
        let action = Action::parse("S3:getObject").unwrap();
        assert_eq!(action, Action::parse("s3:GetObject").unwrap());
        assert_eq!((action.service(), action.name()), ("s3", "getObject"));
        for bad in ["", "s3", "s3:", ":Get", "s3:Get*", "s3:Get:Object", "s3:Get Object"] {
            assert!(Action::parse(bad).is_err(), "{bad}");
        }
    }
}
