//! The claims of an identity provider that a role session keeps, without the provider's prefix.
//!
//! The other claims are visible only while the role is being assumed. The code that issues sessions
//! and the linter both read these tables.

/// The claims that a session keeps from an `OpenID` Connect token.
pub const OIDC: [&str; 4] = ["sub", "aud", "amr", "oaud"];

/// The keys that a session keeps from a SAML assertion.
pub const SAML: [&str; 6] = ["aud", "iss", "sub", "sub_type", "namequalifier", "doc"];
