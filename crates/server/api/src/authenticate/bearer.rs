//! Authenticates by a bearer token from `sts:GetWebIdentityToken`.

use tidegate_policy::Context;
use tidegate_service::{Caller, Reason, ServiceError, authenticate_bearer};

use crate::{
    operation::Flag,
    request::{Protocol, RequestHead, header, joined_header},
    state::Api,
};

/// Returns the token in the value of an `Authorization` header, if its scheme is `Bearer`.
pub fn bearer_token(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

/// Returns the request's bearer token if its operation accepts one, or `None` if the request needs
/// a valid signature.
///
/// # Errors
/// A gRPC request has a token that is not accepted, or has no credentials although a token is
/// enough. AWS requests fail as they do in AWS, for their signature.
pub(super) fn accepted_token(head: &RequestHead) -> Result<Option<String>, ServiceError> {
    // No such operation needs a voter, and a token does not protect a request from a forwarder.
    let is_accepted = head.operation.has(Flag::Bearer) && !head.is_forwarded();
    if is_accepted && let Some(authorization) = joined_header(&head.parts, "authorization") {
        let token = bearer_token(&authorization).filter(|token| !token.is_empty());
        if token.is_none() && head.protocol == Protocol::Grpc && !authorization.starts_with("AWS4")
        {
            let message = "the `authorization` header has neither a signature nor a token; sign \
                           the request, or send `Bearer` and the output of `tidegate key token`";
            return Err(ServiceError::new(Reason::IncompleteSignature, message));
        }
        return Ok(token.map(str::to_owned));
    }
    if head.protocol != Protocol::Grpc {
        return Ok(None);
    }
    match header(&head.parts, "authorization") {
        None if is_accepted => {
            let message = "the request is not signed: the `authorization` header is missing; sign \
                           it, or send `Bearer` and the output of `tidegate key token`";
            Err(ServiceError::new(Reason::MissingAuthenticationToken, message))
        }
        Some(authorization) if bearer_token(authorization).is_some() => {
            let message = "this method does not accept a bearer token; sign the request";
            Err(ServiceError::new(Reason::IncompleteSignature, message))
        }
        _ => Ok(None),
    }
}

/// Verifies a token for `audience`, and returns its principal with the condition keys `context`.
/// A token does not cover the request that carries it, so use the caller only for decisions.
///
/// It needs no secret of the account, so a read replica runs it by itself.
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
    let (view, key) = (cluster.views.load(), cluster.cluster_key());
    let caller = authenticate_bearer(&view, key, &api.credentials, token, audience, now, context)?;
    api.usage.record_bearer(&caller, now);
    Ok(caller)
}
