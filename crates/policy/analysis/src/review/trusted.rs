//! The accounts and identity providers that a team declares as its own (ADR 49).
//!
//! Access for them is not external. A declaration never excuses public access, a dropped condition,
//! a wider subject or a path to administrator.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidegate_base::AccountId;
use tidegate_policy::{ConditionEntry, Operator, ProviderClaims, wildcard_matches};

use crate::shared_providers;

/// The declarations. The default trusts nobody.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Trusted {
    /// Account IDs.
    pub accounts: BTreeSet<String>,
    /// The ID of an organization. It covers the grants that test for it in a condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organization: Option<String>,
    pub providers: Vec<TrustedProvider>,
}

/// An OIDC or SAML provider, and the tokens from it that belong to the team.
///
/// Each value is a pattern, in which `*` and `?` are wildcards.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TrustedProvider {
    /// The name in the provider's ARN: an issuer's URL without `https://`, or a SAML provider's name.
    pub name: String,
    /// The values of the claim `aud`.
    pub audiences: Vec<String>,
    /// The values of the claim `sub`.
    pub subjects: Vec<String>,
}

/// Error for declarations that are malformed, or that would trust anyone.
#[derive(Debug, thiserror::Error)]
pub enum TrustedError {
    #[error(transparent)]
    Syntax(#[from] serde_json::Error),
    #[error("`{0}` is not an account ID of 12 digits")]
    Account(String),
    #[error("`{0}` is not the ID of an organization, such as `o-a1b2c3d4e5`")]
    Organization(String),
    #[error("`{0}` is not the name of a provider; give the part of its ARN after `-provider/`")]
    ProviderName(String),
    #[error("the provider `{0}` needs at least one audience and one subject; use \"*\" for any")]
    NoClaims(String),
    #[error(
        "anyone can get a token from `{0}` that matches its declaration; start each subject with \
         your own organization or repository"
    )]
    Public(String),
}

/// A claim that a declaration restricts.
pub(super) struct RestrictedClaim {
    /// The claim's name for a reader, such as `subject`.
    pub(super) noun: &'static str,
    /// Conditions of which a token with a value that is not declared meets none.
    pub(super) declared: Vec<ConditionEntry>,
}

impl Trusted {
    /// Parses declarations from JSON.
    ///
    /// # Errors
    ///
    /// Fails if the text is malformed, or if anyone can get a token that matches a declaration.
    pub fn parse(text: &str) -> Result<Self, TrustedError> {
        let trusted: Self = serde_json::from_str(text)?;
        if let Some(id) = trusted.accounts.iter().find(|id| id.parse::<AccountId>().is_err()) {
            return Err(TrustedError::Account(id.clone()));
        }
        if let Some(id) = &trusted.organization {
            let suffix = id.strip_prefix("o-").unwrap_or_default();
            if suffix.is_empty() || !suffix.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                return Err(TrustedError::Organization(id.clone()));
            }
        }
        for provider in &trusted.providers {
            let name = &provider.name;
            if name.is_empty() || name.starts_with("arn:") || name.starts_with("https://") {
                return Err(TrustedError::ProviderName(name.clone()));
            }
            if provider.audiences.is_empty() || provider.subjects.is_empty() {
                return Err(TrustedError::NoClaims(name.clone()));
            }
            if provider.admits_anyone_from(name) {
                return Err(TrustedError::Public(name.clone()));
            }
        }
        Ok(trusted)
    }

    /// Returns `true` if nothing is declared.
    pub fn is_empty(&self) -> bool {
        self.accounts.is_empty() && self.organization.is_none() && self.providers.is_empty()
    }

    /// Returns the declarations that cover a `Federated` principal, which is a provider's ARN or
    /// domain.
    pub(super) fn providers_for<'a>(
        &'a self,
        principal: &'a str,
    ) -> impl Iterator<Item = &'a TrustedProvider> {
        let name = principal.split_once("-provider/").map_or(principal, |(_, name)| name);
        self.providers.iter().filter(move |provider| {
            // A pattern can match a shared provider, which `parse` did not check it against.
            wildcard_matches(&provider.name, name) && !provider.admits_anyone_from(name)
        })
    }
}

impl TrustedProvider {
    /// Returns `true` if `name` is a provider that anyone can use, and this declaration does not
    /// single out some of its tenants.
    fn admits_anyone_from(&self, name: &str) -> bool {
        let Some(issuer) = shared_providers::issuer(name) else { return false };
        let names_tenants = |claim: &str, patterns: &[String]| {
            shared_providers::issuer_of_tenant_key(&format!("{issuer}:{claim}")).is_some()
                && patterns.iter().all(|pattern| match pattern.split_once(['*', '?', '$']) {
                    Some((head, _)) => shared_providers::names_tenant(head),
                    None => true,
                })
        };
        !names_tenants("aud", &self.audiences) && !names_tenants("sub", &self.subjects)
    }

    /// Returns the claims that this declaration restricts for the `Federated` `principal`.
    pub(super) fn restricted_claims(&self, principal: &str) -> Vec<RestrictedClaim> {
        let prefix = if principal.starts_with("arn:") {
            ProviderClaims::prefix(principal)
        } else {
            format!("{principal}:")
        };
        let mut claims = Vec::new();
        claims.extend(RestrictedClaim::new("subject", &format!("{prefix}sub"), &self.subjects));
        claims.extend(RestrictedClaim::new("audience", &format!("{prefix}aud"), &self.audiences));
        claims
    }
}

impl RestrictedClaim {
    /// Returns `None` if `patterns` allow any value.
    fn new(noun: &'static str, key: &str, patterns: &[String]) -> Option<Self> {
        if patterns.iter().any(|pattern| pattern == "*") {
            return None;
        }
        let mut declared = Vec::new();
        declared.extend(condition("ForAnyValue:StringLike", key, patterns));
        // This holds for a request without the claim. Every token has it, so those do not count.
        declared.extend(condition("ForAllValues:StringLike", key, patterns));
        Some(Self { noun, declared })
    }
}

fn condition(operator: &str, key: &str, values: &[String]) -> Option<ConditionEntry> {
    let values = values.iter().map(|value| value.as_str().into()).collect();
    Some(ConditionEntry { operator: Operator::parse(operator)?, key: key.into(), values })
}
