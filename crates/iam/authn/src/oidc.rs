//! `OpenID` Connect ID token validation.
//!
//! Validation has three steps, so that keys are never fetched for a token that is invalid anyway:
//! [`IdentityToken::parse`] extracts the issuer, [`IdentityToken::check`] validates the claims
//! against the account's provider and the time, and [`CheckedToken::verify`] verifies the
//! signature.

mod claims;
mod duplicates;
mod keys;
mod userinfo;

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::{Map, Value};
use tidegate_base::{UnixMillis, text::trim_credential};

use crate::{FederatedIdentity, JwkError, JwkSet, Jws, JwsError};

use claims::{claim_values, condition_keys, display_name};
use duplicates::Duplicate;
pub use keys::{JwksAction, JwksCacheEntry, JwksCachePolicy};
pub use userinfo::UserinfoError;

/// Allowed clock skew between an issuer and the cluster, in seconds (AWS,
/// `CreateOpenIDConnectProvider`: a five-minute window).
pub const CLOCK_SKEW_SECONDS: u64 = 300;
/// Maximum length of a subject (`OpenID` Connect Core, section 2).
const SUBJECT_CHARS_MAX: usize = 255;

/// The session tags claim, which is also the prefix of the flattened form.
const TAGS_CLAIM: &str = "https://aws.amazon.com/tags";
const SOURCE_IDENTITY_CLAIM: &str = "https://aws.amazon.com/source_identity";

/// An invalid ID token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// The input is not a JWT.
    #[error(
        "The ID Token provided is not a valid JWT. (You may see this error if you sent an Access \
         Token)"
    )]
    Malformed,
    /// The signature algorithm is not supported.
    #[error("The signature algorithm {0} of the token is not supported")]
    Algorithm(String),
    /// A required claim is missing or invalid.
    #[error("Missing a required claim: {0}")]
    MissingClaim(&'static str),
    /// The audience is not one of the provider's client ids.
    #[error("Incorrect token audience")]
    Audience,
    /// The issuer does not match the provider.
    #[error("Incorrect token issuer")]
    Issuer,
    /// The token has expired, even allowing for clock skew.
    #[error(
        "Token expired: current date/time {now} must be before the expiration date/time {expires}"
    )]
    Expired {
        /// The current time, in seconds since the Unix epoch.
        now: u64,
        /// The expiration time, in seconds since the Unix epoch.
        expires: u64,
    },
    /// The token is not valid yet.
    #[error("Token is not valid yet: current date/time {now} must be after {from}")]
    NotYetValid {
        /// The current time, in seconds since the Unix epoch.
        now: u64,
        /// The start of validity, in seconds since the Unix epoch.
        from: u64,
    },
    /// The session tags, source identity or another claim is invalid.
    #[error("{0}")]
    Claim(String),
    /// The issuer has no matching key.
    #[error(
        "Couldn't retrieve verification key from your identity provider, please reference \
         AssumeRoleWithWebIdentity documentation for requirements"
    )]
    UnknownKey,
    /// The signature is invalid.
    #[error("The signature of the token is not valid")]
    Signature,
}

impl From<JwsError> for OidcError {
    fn from(e: JwsError) -> Self {
        match e {
            JwsError::Algorithm(name) => Self::Algorithm(name),
            JwsError::Malformed | JwsError::Critical => Self::Malformed,
        }
    }
}

impl From<JwkError> for OidcError {
    fn from(e: JwkError) -> Self {
        match e {
            JwkError::Unknown => Self::UnknownKey,
            JwkError::Signature => Self::Signature,
        }
    }
}

/// An issuer's discovery document (`OpenID` Connect Discovery, section 3).
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub struct Discovery {
    /// The issuer URL, as it appears in tokens.
    pub issuer: String,
    /// The URL of the issuer's key set.
    pub jwks_uri: String,
    /// The URL at which users sign in.
    pub authorization_endpoint: Option<String>,
    /// The URL that redeems authorization codes.
    pub token_endpoint: Option<String>,
    // These have no type, so that a malformed one does not make the issuer's keys unavailable.
    #[serde(default)]
    userinfo_endpoint: Value,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Value,
}

impl Discovery {
    /// Parses the discovery document of `issuer`. Returns `None` if it is invalid or names another
    /// issuer.
    pub fn parse(json: &[u8], issuer: &str) -> Option<Self> {
        let discovery: Self = serde_json::from_slice(json).ok()?;
        (discovery.issuer.trim_end_matches('/') == issuer.trim_end_matches('/'))
            .then_some(discovery)
    }

    /// Returns the URL that serves a user's claims in exchange for an access token.
    pub fn userinfo_endpoint(&self) -> Option<&str> {
        self.userinfo_endpoint.as_str()
    }

    /// Returns `true` if clients can authenticate to the token endpoint with `method`. A provider
    /// that lists no method has `client_secret_basic`.
    pub fn offers_client_authentication(&self, method: &str) -> bool {
        match self.token_endpoint_auth_methods_supported.as_array() {
            Some(offered) if !offered.is_empty() => offered.iter().any(|each| each == method),
            _ => method == "client_secret_basic",
        }
    }
}

/// A parsed ID token that has not been validated.
#[derive(Clone, Debug)]
pub struct IdentityToken {
    jws: Jws,
    claims: Map<String, Value>,
    issuer: String,
}

impl IdentityToken {
    /// Parses a token and extracts its issuer. Whitespace around it is ignored, because clients
    /// send a token file as it is.
    pub fn parse(token: &str) -> Result<Self, OidcError> {
        let jws = Jws::parse(trim_credential(token))?;
        let claims: Map<String, Value> = jws.claims()?;
        let issuer = claims.get("iss").and_then(Value::as_str).filter(|i| !i.is_empty());
        let issuer = issuer.ok_or(OidcError::MissingClaim("iss"))?.to_owned();
        Ok(Self { jws, claims, issuer })
    }

    /// Returns the unverified issuer URL.
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Returns the unverified `iat` claim.
    pub fn issued_at(&self) -> Option<UnixMillis> {
        self.seconds("iat").ok().map(|seconds| UnixMillis(seconds.saturating_mul(1000)))
    }

    /// Returns the `nonce` claim.
    pub fn nonce(&self) -> Option<&str> {
        self.claims.get("nonce")?.as_str()
    }

    /// Returns a string member of an object-valued claim.
    pub fn nested_string(&self, claim: &str, member: &str) -> Option<&str> {
        self.claims.get(claim)?.get(member)?.as_str()
    }

    /// Returns the underlying JWS, for key selection.
    pub fn jws(&self) -> &Jws {
        &self.jws
    }

    fn text(&self, claim: &'static str) -> Result<&str, OidcError> {
        let text = self.claims.get(claim).and_then(Value::as_str).filter(|t| !t.is_empty());
        text.ok_or(OidcError::MissingClaim(claim))
    }

    /// Returns a time claim in whole seconds since the Unix epoch.
    fn seconds(&self, claim: &'static str) -> Result<u64, OidcError> {
        match self.claims.get(claim) {
            Some(Value::Number(n)) => n.as_u64().or_else(|| truncate_seconds(n.as_f64()?)),
            _ => None,
        }
        .ok_or(OidcError::MissingClaim(claim))
    }

    /// Returns the effective audiences, which are registered client ids: `azp` if present,
    /// otherwise the distinct matches in `aud`, in their order.
    fn audiences(&self, client_ids: &[String]) -> Result<Vec<String>, OidcError> {
        let audiences = match self.claims.get("aud") {
            Some(Value::String(one)) => vec![one.as_str()],
            Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        let authorized_party = self.claims.get("azp").and_then(Value::as_str);
        if audiences.is_empty() && authorized_party.is_none() {
            return Err(OidcError::MissingClaim("aud"));
        }
        let mut candidates = match authorized_party {
            Some(authorized_party) => vec![authorized_party],
            None => audiences,
        };
        let mut unmatched: BTreeSet<&str> = client_ids.iter().map(String::as_str).collect();
        candidates.retain(|candidate| unmatched.remove(candidate));
        Ok(candidates.into_iter().map(str::to_owned).collect())
    }

    /// Validates the claims against the provider's configuration and the time. `name` is the
    /// provider's URL without the scheme.
    pub fn check(
        self,
        name: &str,
        client_ids: &[String],
        now: UnixMillis,
    ) -> Result<CheckedToken, OidcError> {
        let scheme = self.issuer.split_once("://").map(|(_, rest)| rest);
        let issuer = scheme.unwrap_or(&self.issuer);
        if issuer != name && issuer.trim_end_matches('/') != name {
            return Err(OidcError::Issuer);
        }
        let subject = self.text("sub")?.to_owned();
        if subject.chars().count() > SUBJECT_CHARS_MAX {
            return Err(OidcError::MissingClaim("sub"));
        }
        let audiences = self.audiences(client_ids)?;
        let audience = audiences.first().ok_or(OidcError::Audience)?.clone();
        let now = now.0 / 1000;
        let expires = self.seconds("exp")?;
        if now >= expires.saturating_add(CLOCK_SKEW_SECONDS) {
            return Err(OidcError::Expired { now, expires });
        }
        let not_before = match self.claims.get("nbf") {
            Some(_) => self.seconds("iat")?.max(self.seconds("nbf")?),
            None => self.seconds("iat")?,
        };
        if now.saturating_add(CLOCK_SKEW_SECONDS) < not_before {
            return Err(OidcError::NotYetValid { now, from: not_before });
        }
        let mut identity = FederatedIdentity {
            subject,
            issuer: self.issuer.clone(),
            audience,
            ..FederatedIdentity::default()
        };
        self.read_tags(&mut identity)?;
        if let Some(source) = self.claims.get(SOURCE_IDENTITY_CLAIM) {
            let source = source.as_str().ok_or(OidcError::MissingClaim(SOURCE_IDENTITY_CLAIM))?;
            identity.source_identity = Some(source.to_owned());
        }
        if let Some(message) = identity.validation_error() {
            return Err(OidcError::Claim(message));
        }
        Ok(CheckedToken { token: self, provider: name.to_owned(), identity, audiences })
    }

    /// Reads session tags in both formats that AWS supports: nested and flattened.
    fn read_tags(&self, identity: &mut FederatedIdentity) -> Result<(), OidcError> {
        let invalid = || OidcError::MissingClaim(TAGS_CLAIM);
        let one = |value: &Value| match claim_values(value).as_deref() {
            Some([one]) => Ok(one.clone()),
            _ => Err(invalid()),
        };
        if let Some(nested) = self.claims.get(TAGS_CLAIM) {
            let nested = nested.as_object().ok_or_else(invalid)?;
            if let Some(tags) = nested.get("principal_tags") {
                for (key, value) in tags.as_object().ok_or_else(invalid)? {
                    identity.tags.push((key.clone(), one(value)?));
                }
            }
            if let Some(keys) = nested.get("transitive_tag_keys") {
                identity.transitive_tag_keys = claim_values(keys).ok_or_else(invalid)?;
            }
        }
        for (claim, value) in &self.claims {
            match claim.strip_prefix(TAGS_CLAIM).and_then(|rest| rest.strip_prefix('/')) {
                Some("transitive_tag_keys") => {
                    identity.transitive_tag_keys.extend(claim_values(value).ok_or_else(invalid)?);
                }
                Some(tag) => {
                    let key = tag.strip_prefix("principal_tags/").ok_or_else(invalid)?;
                    identity.tags.push((key.to_owned(), one(value)?));
                }
                None => {}
            }
        }
        Ok(())
    }
}

/// A token whose claims are valid but whose signature has not been verified.
#[derive(Clone, Debug)]
pub struct CheckedToken {
    token: IdentityToken,
    /// The provider's URL without the scheme.
    provider: String,
    /// The identity without its condition keys, which are built only for a genuine token.
    identity: FederatedIdentity,
    /// The provider's client ids that the token is for.
    audiences: Vec<String>,
}

impl CheckedToken {
    /// Returns the underlying JWS, for key selection.
    pub fn jws(&self) -> &Jws {
        &self.token.jws
    }

    /// Verifies the signature with the issuer's keys and returns the identity.
    ///
    /// # Errors
    ///
    /// `UnknownKey` or `Signature`; `Claim` if a member is duplicated or the tags were left out.
    pub fn verify(self, keys: &JwkSet) -> Result<FederatedIdentity, OidcError> {
        self.verify_with(|jws| keys.verify(jws))
    }

    /// Like [`Self::verify`], for a caller that caches the results of [`JwkSet::verify`].
    pub fn verify_with(
        self,
        verify: impl FnOnce(&Jws) -> Result<(), JwkError>,
    ) -> Result<FederatedIdentity, OidcError> {
        verify(&self.token.jws)?;
        if let Duplicate(Some(name)) = self.token.jws.claims()? {
            return Err(OidcError::Claim(format!("The token has the member {name:.128} twice")));
        }
        let claims =
            condition_keys(&self.token.claims, &self.provider, &self.identity, self.audiences)?;
        let display_name = display_name(&self.token.claims);
        Ok(FederatedIdentity { claims, display_name, ..self.identity })
    }
}

/// Returns a certificate's IAM thumbprint: the hex-encoded SHA-1 of its DER encoding.
pub fn certificate_thumbprint(der: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY, der))
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the range is checked first"
)]
fn truncate_seconds(seconds: f64) -> Option<u64> {
    (seconds.is_finite() && (0.0..1e15).contains(&seconds)).then_some(seconds as u64)
}

#[cfg(test)]
mod tests;
