//! Envoy's external authorization: decides an HTTP request for the holder of a bearer token.

mod path;
mod route;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use tidegate_net::forwarded::{self, HttpProxies, UnknownClient};
use tidegate_policy::{UnknownKeys, global_keys};
use tidegate_service::{Caller, Reason};

// Public so that they can be fuzzed.
pub use self::{path::RequestPath, route::Route};
use super::{count_failure, count_rejection, decide};
use crate::{
    authenticate::{bearer_token, verify_bearer},
    condition_keys::HEADER_KEYS,
    consistency::ConsistencyMetadata,
    context::ClusterContext,
    decide::AuthorizationRequest,
    error::ApiError,
};

/// A client's HTTP request, as Envoy describes it.
#[derive(Default)]
pub struct ClientRequest {
    /// The `context_extensions` of the route that matched.
    pub settings: BTreeMap<String, String>,
    /// The request target: the path and query, still encoded.
    pub target: String,
    /// The headers, by lowercase name. Repeated values are joined with commas.
    pub headers: BTreeMap<String, String>,
    /// The address of Envoy's peer, which may be a proxy; `None` if it did not connect over IP.
    pub address: Option<IpAddr>,
    /// True if the connection to Envoy uses TLS and the scheme is `https`.
    pub is_secure: bool,
}

impl core::fmt::Debug for ClientRequest {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // The headers contain the token.
        f.debug_struct("ClientRequest").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// The result of a check.
#[derive(Debug)]
pub enum Verdict {
    /// Envoy forwards the request.
    Allow {
        /// The ARN of the user, role session or root user.
        principal: String,
        /// The consistency metadata of the decision.
        metadata: ConsistencyMetadata,
    },
    /// Envoy responds to the client.
    Reject {
        /// The status of that response.
        status: StatusCode,
        /// Its body, which reveals nothing about policies.
        message: String,
    },
}

fn reject(status: StatusCode, message: impl Into<String>) -> Verdict {
    Verdict::Reject { status, message: message.into() }
}

fn forbidden() -> Verdict {
    reject(StatusCode::FORBIDDEN, "access denied")
}

/// Decides a request.
///
/// # Errors
/// Only a failure of this node. Envoy can be configured to forward a request after an error, so
/// everything that a client can cause is a [`Verdict::Reject`].
pub async fn check(cx: &ClusterContext, request: &ClientRequest) -> Result<Verdict, ApiError> {
    let invalid = |status, message: String| {
        count_rejection(cx, &ApiError::invalid(message.as_str()))?;
        Ok(reject(status, message))
    };
    let route = match Route::parse(&request.settings) {
        Ok(route) => route,
        Err(problem) => {
            return invalid(StatusCode::INTERNAL_SERVER_ERROR, format!("invalid route: {problem}"));
        }
    };
    let path = match RequestPath::parse(&request.target) {
        Ok(path) => path,
        Err(problem) => return invalid(StatusCode::BAD_REQUEST, problem.to_owned()),
    };
    let context = match request.condition_keys(&route.proxies) {
        Ok(context) => context,
        Err(problem) => return invalid(StatusCode::BAD_REQUEST, problem.to_string()),
    };
    let authorization = request.headers.get("authorization");
    let Some(token) = authorization.and_then(|value| bearer_token(value)) else {
        return Ok(reject(StatusCode::UNAUTHORIZED, "the request has no bearer token"));
    };
    let mut caller = match authenticate(cx, token, route.audience) {
        Ok(caller) => caller,
        Err(error) => {
            count_failure(cx, "", &error);
            return to_rejection(cx, error, unauthorized());
        }
    };
    // Every account issues tokens, for any audience, and writes its own policies.
    let Some(resource) = route.resource(&path).filter(|_| caller.account == route.account) else {
        return Ok(forbidden());
    };
    let request = AuthorizationRequest {
        as_caller: true,
        action: route.action.to_owned(),
        resource,
        context,
        unknown_keys: Some(Arc::new(unknown_keys(route.action, request.address))),
        ..AuthorizationRequest::default()
    };
    match decide(cx, &mut caller, request, &route.consistency).await {
        Ok((outcome, metadata)) if outcome.decision.is_allowed() => {
            Ok(Verdict::Allow { principal: caller.resolved.principal.arn.to_string(), metadata })
        }
        Ok(_) => Ok(forbidden()),
        Err(error) => to_rejection(cx, error, forbidden()),
    }
}

/// Returns the keys that only the upstream knows: tags, and the keys of the action's service.
/// Treating them as absent would disable a `Deny` on them.
fn unknown_keys(action: &str, address: Option<IpAddr>) -> UnknownKeys {
    let service = action.split_once(':').map_or(action, |(service, _)| service);
    let mut undetermined = vec![
        format!("{service}:*"),
        format!("{}*", global_keys::REQUEST_TAG),
        format!("{}*", global_keys::RESOURCE_TAG),
        global_keys::TAG_KEYS.to_owned(),
    ];
    if address.is_none() {
        undetermined.push(global_keys::SOURCE_IP.to_owned());
    }
    UnknownKeys { undetermined, inherited: Vec::new() }
}

fn authenticate(cx: &ClusterContext, token: &str, audience: &str) -> Result<Caller, ApiError> {
    let (api, keys) = (cx.api()?, cx.condition_keys(cx.node_region()));
    Ok(verify_bearer(api, token, audience, keys)?)
}

fn unauthorized() -> Verdict {
    reject(StatusCode::UNAUTHORIZED, "the bearer token is not valid")
}

/// Converts the client's failure to a rejection. The node's failure fails the call.
fn to_rejection(
    cx: &ClusterContext,
    error: ApiError,
    default: Verdict,
) -> Result<Verdict, ApiError> {
    if error.is_node_failure() {
        return Err(error);
    }
    count_rejection(cx, &error)?;
    Ok(match error.service().reason {
        Reason::Overloaded | Reason::LimitExceeded => {
            reject(StatusCode::SERVICE_UNAVAILABLE, "the request could not be authorized")
        }
        Reason::Quarantined => forbidden(),
        Reason::ExpiredToken | Reason::InvalidClientTokenId | Reason::SessionRevoked => {
            unauthorized()
        }
        _ => default,
    })
}

impl ClientRequest {
    /// Returns the client's address, and whether it uses TLS. The client is Envoy's peer, unless
    /// that is one of `proxies`.
    fn client(&self, proxies: &HttpProxies) -> Result<(Option<IpAddr>, bool), UnknownClient> {
        let Some(peer) = self.address.filter(|peer| proxies.contains(*peer)) else {
            return Ok((self.address, self.is_secure));
        };
        // A header that HTTP does not allow counts as missing.
        let parse = |(reported, name): (&str, &'static str)| {
            let value = HeaderValue::from_bytes(self.headers.get(reported)?.as_bytes()).ok()?;
            Some((HeaderName::from_static(name), value))
        };
        let names = forwarded::HEADERS.map(|name| (name, name)).into_iter();
        let headers: HeaderMap = names.chain([(":authority", "host")]).filter_map(parse).collect();
        proxies.check_host(&Uri::default(), &headers)?;
        let client = proxies.client(peer, &headers)?;
        Ok((client.map(|client| client.address), client.is_some_and(|client| client.is_secure)))
    }

    fn condition_keys(
        &self,
        proxies: &HttpProxies,
    ) -> Result<Vec<(String, Vec<String>)>, UnknownClient> {
        let (address, is_secure) = self.client(proxies)?;
        let connection = [
            (global_keys::SECURE_TRANSPORT, Some(is_secure.to_string())),
            (global_keys::SOURCE_IP, address.map(|address| address.to_canonical().to_string())),
        ];
        let headers = HEADER_KEYS.map(|(key, name)| (key, self.headers.get(name).cloned()));
        let keys = connection.into_iter().chain(headers);
        Ok(keys.filter_map(|(key, value)| Some((key.to_owned(), vec![value?]))).collect())
    }
}
