//! Adds the claims from a provider's userinfo endpoint to an identity (`OpenID` Connect Core,
//! section 5.3).
//!
//! The response is not signed, and often includes attributes that users can edit. It therefore
//! supplies only a fixed list of claims, and never replaces a claim of the ID token.

use serde_json::{Map, Value};

use super::{
    Duplicate,
    claims::{claim_values, display_name, omitted_claims, unverified_email},
};
use crate::FederatedIdentity;

/// Maximum size of a response, which has room for about 800 groups that are named by GUIDs.
const USERINFO_BYTES_MAX: usize = 32 << 10;
/// The claims that describe a user's authorizations (RFC 9068, section 2.2.3.1).
const MEMBERSHIP_CLAIMS: [&str; 3] = ["groups", "roles", "entitlements"];
/// The second of these describes the first, so they must not come from different addresses.
const EMAIL_CLAIMS: [&str; 2] = ["email", "email_verified"];

/// An unusable userinfo response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserinfoError {
    /// The response exceeds the size limit.
    #[error("the response exceeds {} KiB", USERINFO_BYTES_MAX >> 10)]
    TooLarge,
    /// The response is not a JSON object, or is ambiguous.
    #[error("the response is not a JSON object with unique members")]
    Malformed,
    /// The response describes another user, or none.
    #[error("its sub claim differs from the ID token's")]
    Subject,
}

impl FederatedIdentity {
    /// Adds the claims of the userinfo response `json` that the ID token lacks. Those that userinfo
    /// may not supply become unknown. `provider` is the provider's URL without the scheme.
    pub fn add_userinfo(&mut self, provider: &str, json: &str) -> Result<(), UserinfoError> {
        if json.len() > USERINFO_BYTES_MAX {
            return Err(UserinfoError::TooLarge);
        }
        let userinfo: Map<String, Value> =
            serde_json::from_str(json).map_err(|_| UserinfoError::Malformed)?;
        if !matches!(serde_json::from_str(json), Ok(Duplicate(None))) {
            return Err(UserinfoError::Malformed);
        }
        if userinfo.get("sub").and_then(Value::as_str) != Some(&self.subject) {
            return Err(UserinfoError::Subject);
        }

        let key = |claim: &str| format!("{provider}:{claim}");
        let email = userinfo.get("email").and_then(claim_values);
        let is_signed_email = |(name, values): (&str, &[String])| {
            name == key("email") && email.as_deref() == Some(values)
        };
        let accepts_email = self.claims.iter().any(is_signed_email)
            || !EMAIL_CLAIMS.iter().any(|claim| self.claims.contains(&key(claim)));
        let mut added = Vec::new();
        for (claim, value) in userinfo.iter().filter(|(_, value)| !value.is_null()) {
            let is_accepted = MEMBERSHIP_CLAIMS.contains(&claim.as_str())
                || accepts_email && EMAIL_CLAIMS.contains(&claim.as_str());
            added.push((key(claim), if is_accepted { claim_values(value) } else { None }));
        }
        added.extend(omitted_claims(&userinfo).into_iter().map(|claim| (key(claim), None)));
        added.retain(|(key, _)| !self.claims.contains(key));
        for (key, values) in added {
            self.claims.add(key, values);
        }

        self.update_display_name(provider, userinfo);
        self.has_userinfo = true;
        Ok(())
    }

    /// Takes the display name from `userinfo` if the ID token has no usable one. Either of them can
    /// report that the email address is unverified.
    fn update_display_name(&mut self, provider: &str, mut userinfo: Map<String, Value>) {
        let key = format!("{provider}:email_verified");
        let is_unverified = |(name, values): (&str, &[String])| {
            name == key && values.iter().any(|value| !value.eq_ignore_ascii_case("true"))
        };
        if self.claims.iter().any(is_unverified) {
            userinfo.insert("email_verified".to_owned(), Value::Bool(false));
        }
        if self.display_name.is_empty()
            || unverified_email(&userinfo).as_ref() == Some(&self.display_name)
        {
            self.display_name = display_name(&userinfo);
        }
    }
}
