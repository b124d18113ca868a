//! The console front end: checks a request's origin, finds the signed-in user, and lets
//! `tidegate-console` render the page. See `docs/adr/0020-build-the-console-as-an-api-client.md`.

mod agent;
mod history;
mod permissions;
mod reads;
mod replication;
mod requests;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Request, StatusCode, header, request::Parts};
use tidegate_api::{
    Api, ApiError,
    limits::read_body,
    request::Source,
    sign_in::{ConsoleUser, authenticate_user},
};
use tidegate_audit::Attribute;
use tidegate_aws_protocol::Code;
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, ClusterHandle, config::console::ConsoleConfig};
use tidegate_console::{CONTENT_SECURITY_POLICY, Reply};
use tidegate_net::{
    connection::{Acceptor, Handshake, PeerIdentity},
    fair_limiter::{Client, ClientLimiter, FairLimiter},
    forwarded::HttpProxies,
    http_server::{RequestBody, Server as HttpServer, Versions},
    tls::{NodeTls, TlsError},
};
use tokio::sync::watch;

use self::{agent::ConsoleAgent, history::History};
use crate::{
    http_server::{self, HttpResponse, response},
    sign_in::{self, BrowserRequest},
    signing::host,
};

/// Maximum form size. The largest policy fits even if fully percent-encoded.
const FORM_BYTES_MAX: usize = 256 << 10;
/// How long a form may take to arrive.
const FORM_TIMEOUT: Timeout = Timeout::from_secs(10);
/// Maximum concurrent page requests per tenant.
const PAGES_PER_TENANT_MAX: usize = 64;
/// Maximum concurrent page requests per user or role, so that one principal cannot prevent others
/// from setting a quarantine.
const PAGES_PER_PRINCIPAL_MAX: usize = 24;
/// Identity providers, brokers and the AWS CLI post to these paths, with credentials in the body.
const CROSS_ORIGIN_POST_PATHS: [&str; 3] = ["/saml/", "/federation", "/v1/token"];
/// The script sends this header with requests that the user did not initiate.
const PASSIVE_HEADER: &str = "x-tidegate-passive";
/// Every response has these headers. With `no-referrer`, forms would send `Origin: null`.
const SECURITY_HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The state that all console requests share.
struct Server {
    api: Arc<Api>,
    proxies: HttpProxies,
    history: Arc<History>,
    tenant_pages: FairLimiter,
    principal_pages: ClientLimiter,
}

/// Chooses the listener's handshake: plain, or TLS with the console's or the node's certificate.
///
/// # Errors
/// The console's certificate or key cannot be used.
pub fn handshake(settings: &ConsoleConfig, tls: Option<NodeTls>) -> Result<Handshake, TlsError> {
    let Some(tls) = tls.filter(|_| !settings.is_plain_http()) else {
        return Ok(Handshake::PlainClients);
    };
    match (&settings.certificate, &settings.key) {
        (Some(certificate), Some(key)) => Ok(Handshake::Clients(
            tls.with_console_certificate(certificate, key, &settings.host())?.aws,
        )),
        _ => Ok(Handshake::Clients(tls.aws)),
    }
}

/// Serves browsers until the node stops.
pub fn serve(
    api: Arc<Api>,
    acceptor: Acceptor,
    proxies: HttpProxies,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let server = Arc::new(Server {
            api,
            proxies,
            history: Arc::default(),
            tenant_pages: FairLimiter::new(PAGES_PER_TENANT_MAX),
            principal_pages: ClientLimiter::new(PAGES_PER_PRINCIPAL_MAX),
        });
        let pages = pages(Arc::clone(&server));
        tokio::select! {
            biased;
            () = http_server::serve(pages, http_server::STREAMS_MAX, acceptor, stop) => {}
            () = server.history.follow(&server.api.cluster) => {}
        }
    })
}

fn pages(server: Arc<Server>) -> HttpServer {
    HttpServer::new(Versions::Http1And2, move |request, peer| {
        let server = Arc::clone(&server);
        async move {
            let settings = &server.api.cluster.config.console;
            Ok(with_security_headers(server.handle(request, &peer).await, settings))
        }
    })
}

impl Server {
    async fn handle(&self, request: Request<RequestBody>, peer: &PeerIdentity) -> HttpResponse {
        let api = &self.api;
        let peer = &match peer.client(&self.proxies, &request) {
            Ok(client) => client,
            Err(error) => return text_response(StatusCode::BAD_REQUEST, error.to_string()),
        };
        let (parts, body) = request.into_parts();
        if let Some(rejection) = check_origin(&api.cluster, &parts, peer) {
            return rejection;
        }
        if let Some(asset) = tidegate_console::asset(parts.uri.path()) {
            let mut response = response(StatusCode::OK, asset.content_type, asset.text);
            let lifetime = HeaderValue::from_static("public, max-age=31536000, immutable");
            response.headers_mut().insert(header::CACHE_CONTROL, lifetime);
            return response;
        }
        let source = Source::direct(Some(peer));
        let body = read_body(body, &source, FORM_BYTES_MAX, FORM_TIMEOUT.get());
        let browser_request = match body.await {
            Ok(body) => BrowserRequest { parts, body, peer: peer.clone() },
            Err(error) => {
                return text_response(
                    body_status(&error),
                    "The form is too large or was not received in time.",
                );
            }
        };
        if let Some(response) = Box::pin(sign_in::serve(api, &browser_request)).await {
            return response;
        }
        let is_active = !browser_request.parts.headers.contains_key(PASSIVE_HEADER);
        let user = authenticate_user(api, &browser_request.parts, &source, is_active);
        match Box::pin(user).await {
            Ok((user, cookies)) => {
                let mut response = self.page(&browser_request, &user).await;
                response.headers_mut().extend(cookies);
                response
            }
            Err(response) => response,
        }
    }

    async fn page(&self, browser_request: &BrowserRequest, user: &ConsoleUser) -> HttpResponse {
        let BrowserRequest { parts, body, peer } = browser_request;
        let form = match parts.method {
            Method::GET | Method::HEAD => None,
            Method::POST => Some(&body[..]),
            _ => {
                return text_response(
                    StatusCode::METHOD_NOT_ALLOWED,
                    "Only GET and POST are supported.",
                );
            }
        };
        let tenancy = self.api.tenancy(user.caller.account);
        if let Some(slot) = &peer.slot {
            slot.assign(tenancy, &user.caller.resolved.principal.entity_id);
        }
        let principal =
            Attribute::Principal.term(tenancy.account, &user.caller.reference.id).cast_unsigned();
        let Some(_permits) = self
            .principal_pages
            .try_acquire(Client::Principal(principal))
            .and_then(|permit| Some((permit, self.tenant_pages.try_acquire(tenancy)?)))
        else {
            return text_response(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many concurrent requests. Try again.",
            );
        };
        let query = parts.uri.query().unwrap_or_default();
        let request = tidegate_console::Request::new(parts.uri.path(), query, form);
        let agent = ConsoleAgent::new(&self.api, &self.history, browser_request, user);
        match tidegate_console::handle(&agent, &request).await {
            Reply::Page { status, html } => {
                let status =
                    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                response(status, "text/html; charset=utf-8", html)
            }
            Reply::Download { name, content_type, body } => {
                let mut response = response(StatusCode::OK, content_type, body);
                let value =
                    HeaderValue::try_from(format!("attachment; filename=\"{name}\"").into_bytes());
                let value = value.unwrap_or(HeaderValue::from_static("attachment"));
                response.headers_mut().insert(header::CONTENT_DISPOSITION, value);
                response
            }
            Reply::SeeOther(path) => see_other(path),
        }
    }
}

/// Redirects or rejects a request that uses another host name or scheme, or that another site sent.
fn check_origin(
    cluster: &ClusterHandle,
    parts: &Parts,
    peer: &PeerIdentity,
) -> Option<HttpResponse> {
    let settings = &cluster.config.console;
    if settings.is_plain_http()
        && !peer.address.is_loopback()
        && !Cluster::is_development(&cluster.views.load())
    {
        return Some(text_response(
            StatusCode::FORBIDDEN,
            "Remote access requires an https console.url.",
        ));
    }
    let is_downgraded = peer.is_plaintext_behind_proxy() && !settings.is_plain_http();
    let scheme = if settings.is_plain_http() || is_downgraded { "http" } else { "https" };
    let requested_origin = format!("{scheme}://{}", host(parts));
    let is_own = settings.is_own_origin(&requested_origin);
    if matches!(parts.method, Method::GET | Method::HEAD) {
        let path = parts.uri.path_and_query().map_or("", http::uri::PathAndQuery::as_str);
        return (!is_own)
            .then(|| see_other(format!("{}/{}", settings.url, path.trim_start_matches('/'))));
    }
    if is_downgraded {
        return Some(text_response(StatusCode::FORBIDDEN, "The console requires HTTPS."));
    }
    let is_same_origin =
        parts.headers.get(header::ORIGIN).is_some_and(|origin| *origin == requested_origin);
    let is_accepted = (is_own && is_same_origin)
        || CROSS_ORIGIN_POST_PATHS.iter().any(|path| parts.uri.path().starts_with(path));
    (!is_accepted).then(|| {
        text_response(StatusCode::FORBIDDEN, "Cross-origin form submissions are not allowed.")
    })
}

/// Returns the status for a form whose body could not be read.
fn body_status(error: &ApiError) -> StatusCode {
    match error.aws().code {
        Code::RequestEntityTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        _ => StatusCode::BAD_REQUEST,
    }
}

/// Adds the security headers that a response has not set itself.
fn with_security_headers(mut response: HttpResponse, settings: &ConsoleConfig) -> HttpResponse {
    let hsts = ("strict-transport-security", "max-age=31536000; includeSubDomains");
    for (name, value) in
        SECURITY_HEADERS.into_iter().chain((!settings.is_plain_http()).then_some(hsts))
    {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

fn text_response(status: StatusCode, text: impl Into<Bytes>) -> HttpResponse {
    response(status, "text/plain; charset=utf-8", text)
}

fn see_other(location: String) -> HttpResponse {
    let mut response = text_response(StatusCode::SEE_OTHER, "");
    let location =
        HeaderValue::try_from(location.into_bytes()).unwrap_or(HeaderValue::from_static("/"));
    response.headers_mut().insert(header::LOCATION, location);
    response
}
