//! The codec of the `OpenID` `AuthZEN` Authorization API. `tidegate_authzen` has the mapping.

use futures::future::BoxFuture;
use http::{
    HeaderName, HeaderValue, Method, StatusCode, header::ALLOW, request::Parts, uri::Authority,
};
use serde_json::Value;
use tidegate_api::{
    ApiError, ClusterContext, Context, Operation,
    decide::Decisions,
    ops,
    pipeline::Codec,
    registry::authzen::{ACCESS_EVALUATION, ACCESS_EVALUATIONS},
    request::{Payload, header},
};
use tidegate_authzen::{
    Account, CONTENT_TYPE, Endpoint, Metadata, Request, Route, check_content_type,
    discovery_document, encode_response, error_header, http_status,
};

use super::{HttpResponse, report_metadata, response, set_header};

/// A client's own ID for a request, which the response repeats.
pub(super) const REQUEST_ID_HEADER: HeaderName = HeaderName::from_static("x-request-id");

/// Returns true if the request's path belongs to this API.
pub(super) fn is_authzen(parts: &Parts) -> bool {
    Route::claims(parts.uri.path())
}

/// The destination of a request.
pub(super) enum Routed {
    /// An evaluation, for the pipeline.
    Operation(Operation, AuthzenCodec),
    /// A response that depends only on the URL and the method, and so needs no credentials.
    Response(HttpResponse),
}

/// Looks up the endpoint that the method and path name.
pub(super) fn route(parts: &Parts, is_secure: bool) -> Routed {
    let route = match Route::parse(parts.uri.path()) {
        Ok(route) => route,
        Err(error) => return Routed::Response(encode_error(&error.into())),
    };
    match (route.endpoint, &parts.method) {
        (Endpoint::Evaluation, &Method::POST) => {
            Routed::Operation(ACCESS_EVALUATION, AuthzenCodec { route })
        }
        (Endpoint::Evaluations, &Method::POST) => {
            Routed::Operation(ACCESS_EVALUATIONS, AuthzenCodec { route })
        }
        (Endpoint::Discovery, &Method::GET) => Routed::Response(discover(parts, &route, is_secure)),
        (Endpoint::Discovery, _) => Routed::Response(method_not_allowed("GET")),
        _ => Routed::Response(method_not_allowed("POST")),
    }
}

/// A client must reject metadata for another URL than it asked for, so the host is the request's.
fn discover(parts: &Parts, route: &Route, is_secure: bool) -> HttpResponse {
    let host = header(parts, "host").filter(|host| !host.contains('@'));
    let Some(host) = host.and_then(|host| host.parse::<Authority>().ok()) else {
        return encode_error(&ApiError::invalid("the Host header is missing or invalid"));
    };
    let scheme = if is_secure { "https" } else { "http" };
    let document = discovery_document(&format!("{scheme}://{host}{}", route.base));
    response(StatusCode::OK, CONTENT_TYPE, document.to_string())
}

fn method_not_allowed(allowed: &'static str) -> HttpResponse {
    let mut response = encode_error(&ApiError::invalid(format!("the method must be {allowed}")));
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

/// One request for an evaluation or a batch.
pub(super) struct AuthzenCodec {
    route: Route,
}

impl Codec for AuthzenCodec {
    type Input = Request;
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Request, ApiError> {
        check_content_type(header(&cx.head().parts, "content-type"))?;
        let caller = cx.caller()?;
        let account = Account { id: caller.account, partition: caller.state.partition() };
        Ok(Request::parse(&payload.bytes(), self.route.endpoint, &self.route.scope, account)?)
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        Request { mode, evaluations }: Request,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            let Decisions { results, metadata } = ops::authzen::evaluate(cx, evaluations).await?;
            report_metadata(cx, &metadata);
            let metadata = Metadata {
                decision_id: metadata.decision_id,
                node: cx.node().to_string(),
                staleness: metadata.staleness,
                token: metadata.token,
            };
            let body = encode_response(mode, results, metadata)?;
            Ok(response(StatusCode::OK, CONTENT_TYPE, body.to_string()))
        })
    }
}

/// Encodes an error as the specification requires: a status, and the message as a JSON string.
pub(super) fn encode_error(error: &ApiError) -> HttpResponse {
    let error = error.service();
    let status =
        StatusCode::from_u16(http_status(error)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = response(status, CONTENT_TYPE, Value::from(error.to_string()).to_string());
    set_header(&mut response, "x-tidegate-error", error.reason.row().0.to_owned());
    if let Some((name, value)) = error_header(status.as_u16()) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
