//! Authenticates the bearer of a token from `sts:GetWebIdentityToken`.
//!
//! The token names its principal with a sealed caller token, so it is only as valid as the access
//! key or session that requested it. A caller token alone proves nothing, because callers hand it
//! to services: the signature binds it to an audience and an expiration time.

use std::sync::Arc;

use serde_json::Value;
use tidegate_authn::{CLOCK_SKEW_SECONDS, ClusterKey, JwkSet, Jws};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{AccountState, CallerRef};
use tidegate_policy::Context;

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::{
        bearer_validity::{BearerValidity, check_expiry, unknown_key},
        cache::{CredentialCache, VerifiedBearer},
    },
    open_caller_token,
};

/// The claim that describes the principal.
pub const STS_CLAIM: &str = "https://sts.amazonaws.com/";
/// The member of that claim with the caller token, which only this cluster can read.
pub const CALLER_CLAIM: &str = "caller";

fn invalid(problem: &str) -> ServiceError {
    ServiceError::new(Reason::InvalidClientTokenId, format!("the bearer token {problem}"))
}

/// Verifies a token for `audience`, and returns its principal with the condition keys `context`.
///
/// # Errors
/// `InvalidClientTokenId` if the token is invalid, the issuer is disabled or the credentials that
/// requested the token are no longer valid; `ExpiredToken`; `Quarantined`; `SessionRevoked`;
/// `AccountFenced`.
pub fn authenticate_bearer(
    view: &View,
    key: &ClusterKey,
    cache: &CredentialCache,
    token: &str,
    audience: &str,
    now: UnixMillis,
    context: Context,
) -> Result<Caller, ServiceError> {
    let cached = cache.bearer(key, token, audience);
    let bearer = if let Some(bearer) = cached.filter(|bearer| is_current(bearer, view, now)) {
        bearer
    } else {
        let bearer = Arc::new(verify(view, key, token, audience, now)?);
        cache.insert_bearer(view, key, token, audience, Arc::clone(&bearer));
        bearer
    };
    let state = account_of(view, &bearer.reference)?;
    let caller = Caller::resolve(view, state, bearer.reference.clone(), now, context)?;
    Ok(Caller { bearer: Some(Arc::clone(&bearer.validity)), ..caller })
}

fn account_of<'v>(
    view: &'v View,
    reference: &CallerRef,
) -> Result<&'v Arc<AccountState>, ServiceError> {
    let account = AccountId::from_u64(reference.account).map_err(|_| unknown_key())?;
    view.find_account(account)?.ok_or_else(unknown_key)
}

/// Returns true if [`verify`] would accept the token again.
fn is_current(bearer: &VerifiedBearer, view: &View, now: UnixMillis) -> bool {
    let state = account_of(view, &bearer.reference).ok();
    let key = state.and_then(|state| bearer.validity.signing_key(state));
    key.is_some_and(|key| key.jwk == bearer.jwk)
        && check_lifetime(bearer.issued, bearer.validity.expires, now).is_ok()
}

/// Validates a token's claims, and verifies its signature with the account's current key.
fn verify(
    view: &View,
    key: &ClusterKey,
    token: &str,
    audience: &str,
    now: UnixMillis,
) -> Result<VerifiedBearer, ServiceError> {
    let malformed = |_| invalid("is not a valid JSON Web Token");
    let jws = Jws::parse(token).map_err(malformed)?;
    let claims: Value = jws.claims().map_err(malformed)?;
    let reference = claims
        .get(STS_CLAIM)
        .and_then(|claim| open_caller_token(claim.get(CALLER_CLAIM)?.as_str()?, key))
        .ok_or_else(|| invalid("was not issued by this cluster"))?;
    let (issued, expires) = check_claims(&claims, audience, now)?;
    let validity =
        BearerValidity { expires, algorithm: jws.algorithm.name(), key_id: jws.key_id.clone() };
    let state = account_of(view, &reference)?;
    let jwk = validity.signing_key(state).ok_or_else(unknown_key)?.jwk.clone();
    let keys = JwkSet::parse(format!(r#"{{"keys":[{jwk}]}}"#).as_bytes());
    if keys.is_none_or(|keys| keys.verify(&jws).is_err()) {
        return Err(invalid("has an invalid signature"));
    }
    Ok(VerifiedBearer { reference, issued, validity: Arc::new(validity), jwk })
}

/// Returns the issue time and the expiry in seconds since the Unix epoch, if the claims are valid.
fn check_claims(
    claims: &Value,
    audience: &str,
    now: UnixMillis,
) -> Result<(u64, u64), ServiceError> {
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
    check_lifetime(issued, expires, now)?;
    Ok((issued, expires))
}

fn check_lifetime(issued: u64, expires: u64, now: UnixMillis) -> Result<(), ServiceError> {
    check_expiry(expires, now)?;
    if issued > now.0 / 1000 + CLOCK_SKEW_SECONDS {
        return Err(invalid("was issued in the future"));
    }
    Ok(())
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
