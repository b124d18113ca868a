//! SAML 2.0: verifies a signed response against a provider's metadata and extracts the identity.
//!
//! Only a strict profile is accepted: no DTD, no processing instructions, one assertion per
//! document, unique ids, exclusive canonicalization, SHA-2, and a signature that is a direct child
//! of the signed element. Values are read from the same nodes that were verified, never looked up
//! again, which prevents signature wrapping attacks.

mod canonical;
mod metadata;
mod recipient;
mod response;
mod signature;
mod xml;

pub use metadata::{MetadataError, SamlKey, SamlMetadata};
pub use recipient::saml_recipients;
pub use response::{SamlExpected, SamlIdentity, verify_saml};
pub use xml::XmlError;

/// An invalid SAML response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SamlError {
    /// The XML does not have the expected structure.
    #[error("Invalid SAML response: {0}")]
    Malformed(&'static str),
    /// The assertion is unsigned, or not signed by one of the provider's keys.
    #[error("Response signature invalid")]
    Signature,
    /// The provider reported that authentication failed.
    #[error("The identity provider reported that authentication failed")]
    Rejected,
    /// The issuer does not match the provider.
    #[error("Issuer not present in specified provider")]
    Issuer,
    /// The audience does not include this cluster.
    #[error("Response does not contain the required audience")]
    Audience,
    /// There is no bearer confirmation for this cluster.
    #[error("Response does not confirm its subject for this recipient")]
    Recipient,
    /// The response has expired or was issued too long ago.
    #[error("Token must be redeemed within 5 minutes of issuance")]
    Expired,
    /// The response is not valid yet.
    #[error("Response is not valid yet")]
    NotYetValid,
    /// A required attribute is missing, or an attribute is invalid.
    #[error("{0}")]
    Attribute(String),
}

/// A response that was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}")]
pub struct SamlRejection {
    /// The first check that failed.
    pub error: SamlError,
    /// The `NameID`, if the provider signed one. It is only for the audit log: the response does
    /// not authenticate its bearer.
    pub subject: Option<String>,
}

impl From<SamlError> for SamlRejection {
    fn from(error: SamlError) -> Self {
        Self { error, subject: None }
    }
}

#[cfg(test)]
mod tests;
