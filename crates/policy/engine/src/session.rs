//! Condition keys of temporary credentials.

use core::time::Duration;

use crate::{
    Context, ProviderClaims, UnixMillis, Value,
    global_keys::{self, Source},
};

/// The condition keys of a session. Long-term credentials have none, so for them
/// `aws:MultiFactorAuthPresent` is absent rather than false.
///
/// The request context cannot supply these keys. To set keys that have no setter, as a simulator
/// does, use [`SessionContext::from_context`].
///
/// ```
/// use core::time::Duration;
/// use tidegate_policy::{SessionContext, UnixMillis, Value};
///
/// let issued = UnixMillis(1_767_225_600_000);
/// let session = SessionContext::new(issued).with_mfa(Duration::from_secs(90));
/// assert_eq!(session.get("aws:TokenIssueTime"), Some(&Value::from("2026-01-01T00:00:00Z")));
/// assert_eq!(session.get("aws:MultiFactorAuthAge"), Some(&Value::from("90")));
/// assert_eq!(session.get("s3:prefix"), None);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionContext {
    keys: Context,
}

impl SessionContext {
    /// The condition key that identifies an application's user in a decision.
    pub const SUBJECT_KEY: &'static str = global_keys::TIDEGATE_SUBJECT;

    /// Creates a session issued at `issued`, without MFA.
    pub fn new(issued: UnixMillis) -> Self {
        let keys = Context::default()
            .with(global_keys::TOKEN_ISSUE_TIME, issued.to_string())
            .with(global_keys::MULTI_FACTOR_AUTH_PRESENT, false);
        Self { keys }
    }

    /// Extracts the session keys from `context`. Returns `None` if there are none, as for long-term
    /// credentials.
    pub fn from_context(context: &Context) -> Option<Self> {
        context.select(Self::is_session_key).map(|keys| Self { keys })
    }

    /// Marks the session as authenticated with MFA `age` ago.
    #[must_use]
    pub fn with_mfa(mut self, age: Duration) -> Self {
        self.keys.insert(global_keys::MULTI_FACTOR_AUTH_PRESENT, true);
        self.keys.insert(global_keys::MULTI_FACTOR_AUTH_AGE, age.as_secs().to_string());
        self
    }

    /// Sets the source identity, which persists across role chaining.
    #[must_use]
    pub fn with_source_identity(mut self, name: &str) -> Self {
        self.keys.insert(global_keys::SOURCE_IDENTITY, name);
        self
    }

    /// Sets the ARN or domain of the identity provider that authenticated the session.
    #[must_use]
    pub fn with_federated_provider(mut self, provider: &str) -> Self {
        self.keys.insert(global_keys::FEDERATED_PROVIDER, provider);
        self
    }

    /// Adds an identity provider claim, such as `saml:sub` or `accounts.google.com:aud`. Claims
    /// take precedence over the request context, which supplies such keys while a trust policy is
    /// evaluated and no session exists yet.
    #[must_use]
    pub fn with_claim(mut self, key: &str, values: impl Into<Value>) -> Self {
        self.keys.insert(key, values);
        self
    }

    /// Declares which keys are an identity provider's claims, and which of those are unknown.
    #[must_use]
    pub fn with_provider_claims(mut self, claims: Option<ProviderClaims>) -> Self {
        self.keys.set_provider_claims(claims);
        self
    }

    /// Returns the description of the identity provider's claims, if the session has one.
    pub fn provider_claims(&self) -> Option<&ProviderClaims> {
        self.keys.provider_claims()
    }

    /// Marks the session as a member account's root session from `AssumeRoot`.
    #[must_use]
    pub fn with_assumed_root(mut self) -> Self {
        self.keys.insert(global_keys::ASSUMED_ROOT, true);
        self
    }

    /// Returns the values of `key`, or `None` if it is absent.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.keys.get(key)
    }

    /// Iterates over the lowercase keys and their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.keys.iter()
    }

    /// Like `get`, for a key that is already lowercase.
    pub(crate) fn get_lower(&self, key: &str) -> Option<&Value> {
        self.keys.get_lower(key)
    }

    /// Returns `true` if `key` can only come from a session.
    fn is_session_key(key: &str) -> bool {
        global_keys::lookup_plain(key).is_some_and(|global| global.source == Source::Session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mfa_present_is_false_without_mfa() {
        let session = SessionContext::new(UnixMillis(0));
        assert_eq!(session.get("AWS:multifactorauthpresent"), Some(&Value::from("false")));
        assert_eq!(session.get("aws:MultiFactorAuthAge"), None);
    }

    #[test]
    fn from_context_keeps_only_session_keys() {
        let context = Context::default().with("aws:username", "bob").with("aws:SourceIp", "::1");
        assert_eq!(SessionContext::from_context(&context), None);
        let context = context.with("AWS:SourceIdentity", "ada");
        let session = SessionContext::from_context(&context).unwrap();
        assert_eq!(session, SessionContext::default().with_source_identity("ada"));
    }
}
