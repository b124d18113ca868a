//! The identity provider claims stored in a version 1 session token.

use prost::Message;

use crate::FederatedIdentity;

/// A condition key and its values.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FederationKey {
    /// The condition key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The key's values.
    #[prost(string, repeated, tag = "2")]
    pub values: Vec<String>,
}

/// An identity provider's claims about a session's subject.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SessionFederation {
    /// ARN of the provider.
    #[prost(string, tag = "1")]
    pub provider: String,
    /// The condition keys that the session retains.
    #[prost(message, repeated, tag = "2")]
    pub keys: Vec<FederationKey>,
}

impl SessionFederation {
    /// Extracts the claims that a session retains from an identity asserted by `provider`.
    pub fn new(provider: &str, identity: &FederatedIdentity) -> Self {
        let key = |(key, values): (&str, &[String])| FederationKey {
            key: key.to_owned(),
            values: values.to_vec(),
        };
        Self {
            provider: provider.to_owned(),
            keys: identity.claims.session_keys().map(key).collect(),
        }
    }
}
