//! Applies a bucket's CORS rules to preflight requests and to other responses.

use http::{HeaderMap, Method, request::Parts};
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{
    Error,
    access_log::Outcome,
    s3::cors::{CrossOrigin, Rules, forbidden},
};
use tokio::time::timeout;

use crate::{
    authorize::invalid_response,
    body::{self, Response},
    config::s3_arn,
    limits::overloaded,
    state::{Gateway, RequestContext},
};

/// Maximum time for a look-up, including the wait for earlier ones.
const LOOKUP_TIMEOUT: Timeout = Timeout::from_secs(8);

async fn fetch(gateway: &Gateway, bucket: &str) -> Result<Rules, Error> {
    let resource = gateway.nodes.resource(&s3_arn(bucket), false).await?;
    match resource.map(|found| found.cors_configuration).filter(|text| !text.is_empty()) {
        Some(document) => Rules::parse(document.as_bytes()).map_err(|_| invalid_response()),
        None => Ok(Rules::default()),
    }
}

async fn look_up(gateway: &Gateway, request: &CrossOrigin) -> Result<Option<HeaderMap>, Error> {
    let headers = gateway.cors.headers(request, fetch(gateway, request.bucket()));
    timeout(LOOKUP_TIMEOUT.get(), Box::pin(headers)).await.map_err(|_| overloaded())?
}

/// Returns the CORS headers for whatever response an S3 request gets.
///
/// # Errors
/// The rules are unavailable. The request must then not be executed, because the browser would
/// hide its result, and could cache a response that lacks the headers.
pub(crate) async fn response_headers(
    gateway: &Gateway,
    head: &Parts,
) -> Result<Option<HeaderMap>, Error> {
    if head.method == Method::OPTIONS || !head.headers.contains_key(http::header::ORIGIN) {
        return Ok(None);
    }
    match CrossOrigin::parse(head, &gateway.config.domains) {
        Ok(request) => look_up(gateway, &request).await,
        Err(_) => Ok(None),
    }
}

/// Answers a preflight request, which is never authenticated.
pub(crate) async fn preflight(cx: &mut RequestContext, head: &Parts) -> Result<Response, Error> {
    "PreflightRequest".clone_into(&mut cx.record.operation);
    let request = CrossOrigin::parse(head, &cx.gateway.config.domains)?;
    let mut response = Response::new(body::full(""));
    *response.headers_mut() = look_up(&cx.gateway, &request).await?.ok_or_else(forbidden)?;
    cx.record.outcome = Outcome::Forwarded;
    Ok(response)
}
