//! Maps OIDC and SAML validation errors to AWS errors.

use tidegate_authn::{OidcError, SamlError};

use super::{AwsError, Code};

impl From<OidcError> for AwsError {
    fn from(e: OidcError) -> Self {
        let code = match e {
            OidcError::Expired { .. } => Code::ExpiredTokenException,
            OidcError::Malformed
            | OidcError::Algorithm(_)
            | OidcError::MissingClaim(_)
            | OidcError::Audience
            | OidcError::Issuer
            | OidcError::NotYetValid { .. }
            | OidcError::Claim(_)
            | OidcError::UnknownKey
            | OidcError::Signature => Code::InvalidIdentityToken,
        };
        Self::new(code, e.to_string())
    }
}

impl From<SamlError> for AwsError {
    fn from(e: SamlError) -> Self {
        let code = match e {
            SamlError::Expired => Code::ExpiredTokenException,
            SamlError::Rejected => Code::IdpRejectedClaim,
            SamlError::Malformed(_)
            | SamlError::Signature
            | SamlError::Issuer
            | SamlError::Audience
            | SamlError::Recipient
            | SamlError::NotYetValid
            | SamlError::Attribute(_) => Code::InvalidIdentityToken,
        };
        Self::new(code, e.to_string())
    }
}
