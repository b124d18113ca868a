//! Identity federation: the claims of a session's identity provider, and an account's settings for
//! issuing its own tokens.

use tidegate_policy::{ProviderClaims, SessionContext, Value};

use super::caller::ContextEntry;

messages! {
    /// The claims of a session's identity provider, as stored with the caller in the Raft log.
    Federation {
        /// ARN of the provider. Empty if the keys describe an EC2 instance in development mode.
        provider: String = (string, tag = "1");
        /// Condition keys, such as `saml:sub` or `accounts.google.com:aud`.
        keys: Vec<ContextEntry> = (message, repeated, tag = "2");
    }

    /// An account's outbound federation settings.
    Outbound {
        /// `true` if the account issues tokens.
        enabled: bool = (bool, tag = "1");
        /// Issuer URL of the account's tokens. It never changes.
        issuer: String = (string, tag = "2");
        /// Signing keys, newest first. Older keys stay published so that their tokens can still be
        /// verified.
        keys: Vec<OutboundKey> = (message, repeated, tag = "3");
    }

    /// A token signing key.
    OutboundKey {
        /// Key ID, as it appears in tokens.
        id: String = (string, tag = "1");
        /// `ES384` or `RS256`.
        algorithm: String = (string, tag = "2");
        /// The PKCS #8 private key, sealed with the cluster key and bound to the key ID.
        sealed: Vec<u8> = (bytes = "vec", tag = "3");
        /// The public key, as published in the JWK set.
        jwk: String = (string, tag = "4");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "5");
    }
}

impl Federation {
    /// Adds the provider and its claims to a session's context.
    pub fn add_claims(&self, mut session: SessionContext) -> SessionContext {
        if !self.provider.is_empty() {
            let entry = self.keys.iter().find(|entry| entry.key == ProviderClaims::UNKNOWN_KEY);
            let unknown = entry.map_or(&[][..], |entry| &entry.values);
            session = session
                .with_federated_provider(&self.provider)
                .with_provider_claims(Some(ProviderClaims::new(&self.provider, unknown)));
        }
        self.keys
            .iter()
            .fold(session, |s, entry| s.with_claim(&entry.key, to_condition_value(&entry.values)))
    }
}

/// Converts strings to a condition value. A single string becomes a scalar, so that it can be used
/// as a policy variable.
pub fn to_condition_value(values: &[String]) -> Value {
    match values {
        [one] => Value::One(one.clone()),
        many => Value::Many(many.to_vec()),
    }
}

impl Outbound {
    /// Returns the newest key for `algorithm`.
    pub fn signing_key(&self, algorithm: &str) -> Option<&OutboundKey> {
        self.keys.iter().find(|k| k.algorithm == algorithm)
    }
}
