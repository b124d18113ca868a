//! Authenticates the bearer of a token from `sts:GetWebIdentityToken`.
//!
//! The token names its principal with a sealed caller token, so it is only as valid as the access
//! key or session that requested it. A caller token alone proves nothing, because callers hand it
//! to services: the signature binds it to an audience and an expiration time.

use std::sync::Arc;

use serde_json::Value;
use tidegate_authn::{CLOCK_SKEW_SECONDS, ClusterKey, JwkSet, Jws};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::CallerRef;
use tidegate_policy::Context;

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::bearer_validity::{BearerValidity, check_expiry, unknown_key},
    open_caller_token,
};

/// The claim that describes the principal.
pub const STS_CLAIM: &str = "https://sts.amazonaws.com/";
/// The member of that claim with the caller token, which only this cluster can read.
pub const CALLER_CLAIM: &str = "caller";

fn invalid(problem: &str) -> ServiceError {
    ServiceError::new(Reason::InvalidClientTokenId, format!("the bearer token {problem}"))
}

/// A token whose audience and lifetime are valid, but whose signature has not been verified.
#[derive(Debug)]
pub struct BearerToken {
    jws: Jws,
    reference: CallerRef,
    validity: BearerValidity,
}

impl BearerToken {
    /// Parses a token and validates its claims.
    ///
    /// # Errors
    /// `ExpiredToken`; `InvalidClientTokenId` for any other problem.
    pub fn parse(
        token: &str,
        audience: &str,
        key: &ClusterKey,
        now: UnixMillis,
    ) -> Result<Self, ServiceError> {
        let malformed = |_| invalid("is not a valid JSON Web Token");
        let jws = Jws::parse(token).map_err(malformed)?;
        let claims: Value = jws.claims().map_err(malformed)?;
        let reference = claims
            .get(STS_CLAIM)
            .and_then(|claim| open_caller_token(claim.get(CALLER_CLAIM)?.as_str()?, key))
            .ok_or_else(|| invalid("was not issued by this cluster"))?;
        let expires = check_claims(&claims, audience, now)?;
        let validity =
            BearerValidity { expires, algorithm: jws.algorithm.name(), key_id: jws.key_id.clone() };
        Ok(Self { jws, reference, validity })
    }

    /// Returns true if the public key `jwk` verifies the token's signature.
    pub fn is_signed_by(&self, jwk: &str) -> bool {
        let keys = JwkSet::parse(format!(r#"{{"keys":[{jwk}]}}"#).as_bytes());
        keys.is_some_and(|keys| keys.verify(&self.jws).is_ok())
    }

    /// Returns the token's principal. `is_signed_by` is [`Self::is_signed_by`], or a cache of it.
    ///
    /// # Errors
    /// `InvalidClientTokenId` if the signature is invalid, the issuer is disabled or the
    /// credentials that requested the token are no longer valid; `Quarantined`; `SessionRevoked`;
    /// `AccountFenced`.
    pub fn authenticate(
        &self,
        view: &View,
        is_signed_by: impl FnOnce(&str) -> bool,
        now: UnixMillis,
        context: Context,
    ) -> Result<Caller, ServiceError> {
        let account = AccountId::from_u64(self.reference.account).map_err(|_| unknown_key())?;
        let state = view.find_account(account)?.ok_or_else(unknown_key)?;
        if !is_signed_by(&self.validity.signing_key(state).ok_or_else(unknown_key)?.jwk) {
            return Err(invalid("has an invalid signature"));
        }
        let caller = Caller::resolve(view, state, self.reference.clone(), now, context)?;
        Ok(Caller { bearer: Some(Arc::new(self.validity.clone())), ..caller })
    }
}

/// Returns the expiry in seconds since the Unix epoch, if the claims are valid.
fn check_claims(claims: &Value, audience: &str, now: UnixMillis) -> Result<u64, ServiceError> {
    let has_audience = match claims.get("aud") {
        Some(Value::String(one)) => one == audience,
        Some(Value::Array(many)) => many.iter().any(|one| one.as_str() == Some(audience)),
        _ => false,
    };
    if !has_audience {
        return Err(invalid(&format!("does not have the audience `{audience}`")));
    }
    let seconds = |name: &str| claims.get(name).and_then(Value::as_u64);
    let (issued, expires) =
        seconds("iat").zip(seconds("exp")).ok_or_else(|| invalid("has no lifetime"))?;
    check_expiry(expires, now)?;
    if issued > now.0 / 1000 + CLOCK_SKEW_SECONDS {
        return Err(invalid("was issued in the future"));
    }
    Ok(expires)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_need_the_audience_and_a_current_lifetime() {
        let check = |claims: Value| {
            check_claims(&claims, "app", UnixMillis(1_000_000)).err().map(|error| error.reason)
        };
        let invalid = Some(Reason::InvalidClientTokenId);
        assert_eq!(check(json!({ "aud": "app", "iat": 900, "exp": 1001 })), None);
        assert_eq!(check(json!({ "aud": ["other", "app"], "iat": 1300, "exp": 1400 })), None);
        assert_eq!(check(json!({ "aud": "app2", "iat": 900, "exp": 1001 })), invalid);
        assert_eq!(check(json!({ "aud": [], "iat": 900, "exp": 1001 })), invalid);
        assert_eq!(check(json!({ "iat": 900, "exp": 1001 })), invalid);
        assert_eq!(check(json!({ "aud": "app", "iat": 900 })), invalid);
        assert_eq!(check(json!({ "aud": "app", "iat": 1301, "exp": 1400 })), invalid);
        let expired = json!({ "aud": "app", "iat": 900, "exp": 1000 });
        assert_eq!(check(expired), Some(Reason::ExpiredToken));
    }
}
