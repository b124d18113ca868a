//! Authenticates by a bearer token from `sts:GetWebIdentityToken`.

use tidegate_authn::merkle;
use tidegate_policy::Context;
use tidegate_service::{BearerToken, Caller, ServiceError};

use crate::state::Api;

/// Returns the token in the value of an `Authorization` header, if its scheme is `Bearer`.
pub fn bearer_token(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Verifies a token for `audience`, and returns its principal with the condition keys `context`.
/// A token does not cover the request that carries it, so use the caller only for decisions.
///
/// Only the signature check is cached. It needs no secret, so a read replica runs it by itself.
///
/// # Errors
/// `InvalidClientTokenId`, `ExpiredToken`, `SessionRevoked` or `Quarantined` if the token is not
/// acceptable; `AccountFenced` if this node cannot tell.
pub fn verify_bearer(
    api: &Api,
    token: &str,
    audience: &str,
    context: Context,
) -> Result<Caller, ServiceError> {
    let (cluster, now) = (&api.cluster, api.cluster.platform.wall());
    let parsed = BearerToken::parse(token, audience, cluster.cluster_key(), now)?;
    let is_signed_by = |jwk: &str| {
        let digest = merkle::leaf([jwk.as_bytes(), token.as_bytes()]);
        if api.bearer_signatures.lock().contains(&digest) {
            return true;
        }
        let is_valid = parsed.is_signed_by(jwk);
        if is_valid {
            api.bearer_signatures.lock().insert(digest);
        }
        is_valid
    };
    let caller = parsed.authenticate(&cluster.views.load(), is_signed_by, now, context)?;
    api.usage.record_bearer(&caller, now);
    Ok(caller)
}
