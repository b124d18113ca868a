//! The condition keys that come from an identity provider.
//!
//! Unlike at AWS, policies can test any claim. Two rules keep a claim from evading a `Deny`: a
//! condition on a claim that a session did not store is unknown, and so is a condition without a
//! set operator that holds for one of a claim's several values.

/// The namespace of an identity provider's condition keys, and the claims whose values are unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderClaims {
    /// The start of every key, in lowercase.
    prefix: String,
    unknown: Vec<String>,
    /// Whether `tidegate:Subject` is unknown, because it could stand for another provider's user.
    pub(crate) is_subject_shared: bool,
}

impl ProviderClaims {
    /// The name that stands for every claim that a session does not store.
    pub const ALL: &'static str = "*";

    /// The session key that names the unknown claims.
    pub const UNKNOWN_KEY: &'static str = "tidegate:UnknownClaims";

    /// Describes the claims of the provider with the ARN `provider`. `unknown` has the names of
    /// those that it asserted and the session did not store, without the [prefix](Self::prefix).
    pub fn new(provider: &str, unknown: &[String]) -> Self {
        let prefix = Self::prefix(provider).to_ascii_lowercase();
        Self { prefix, unknown: unknown.to_vec(), is_subject_shared: false }
    }

    /// Makes `tidegate:Subject` unknown, for a role whose other providers can assert the same one.
    #[must_use]
    pub fn with_shared_subject(self) -> Self {
        Self { is_subject_shared: true, ..self }
    }

    /// Returns the start of the condition keys of the provider with the ARN `provider`.
    pub fn prefix(provider: &str) -> String {
        let name = provider.split_once(":oidc-provider/").map_or("saml", |(_, name)| name);
        format!("{name}:")
    }

    /// Returns the name of the claim that the lowercase condition key refers to, if any.
    pub(crate) fn name<'k>(&self, key: &'k str) -> Option<&'k str> {
        key.strip_prefix(self.prefix.as_str())
    }

    /// Returns the names of the unknown claims.
    pub(crate) fn unknown(&self) -> &[String] {
        &self.unknown
    }
}

#[cfg(test)]
mod tests;
