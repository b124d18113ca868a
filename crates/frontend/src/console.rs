//! The console front end: checks a request's origin, finds the signed-in user, and lets
//! `tidegate-console` render the page. See `docs/adr/0020-build-the-console-as-an-api-client.md`.

mod agent;
mod calls;
mod history;
mod offers;
mod pulse;
mod reads;

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::Stream;
use http::{HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::Full;
use hyper::body::Incoming;
use tidegate_api::ApiError;
use tidegate_audit::Attribute;
use tidegate_aws_protocol::Code;
use tidegate_cluster::{Cluster, config::console::Console};
use tidegate_console::{CONTENT_SECURITY_POLICY, Reply};
use tidegate_net::{
    connection::{Accepted, Greeting, PeerIdentity},
    fair_limiter::FairLimiter,
    tls::{NodeTls, TlsError},
};
use tokio::sync::watch;

use self::{agent::Agent, history::History};
use crate::{
    http_server,
    sign_in::{self, Person, Visit},
    state::Frontend,
};

/// Bytes of a form. The longest policy fits when each of its bytes is percent-encoded.
const FORM_BYTES_MAX: usize = 256 << 10;
/// How long a form may take to arrive.
const FORM_WAIT_MAX: Duration = Duration::from_secs(10);
/// Concurrent page requests of one account.
const PAGES_AT_ONCE_MAX: usize = 64;
/// The same for one user or role, so that none can prevent the others from setting a quarantine.
const PAGES_OF_PRINCIPAL_MAX: usize = 24;
/// Identity providers and the AWS CLI post to these paths. Their proof is in the body.
const FOREIGN_POSTS: [&str; 2] = ["/saml/", "/v1/token"];
/// The script sends this header with requests that the user did not initiate.
const PASSIVE: &str = "x-tidegate-passive";
/// Every response has these headers. With `no-referrer`, forms would send `Origin: null`.
const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

type HttpResponse = Response<Full<Bytes>>;

/// The state that all console requests share.
struct Server {
    frontend: Arc<Frontend>,
    history: Arc<History>,
    account_pages: Arc<FairLimiter>,
    principal_pages: Arc<FairLimiter>,
}

/// Chooses the listener's handshake: plain, or TLS with the console's or the node's certificate.
///
/// # Errors
/// The console's certificate or key cannot be used.
pub fn greeting(settings: &Console, tls: Option<NodeTls>) -> Result<Greeting, TlsError> {
    let Some(tls) = tls.filter(|_| !settings.is_plain()) else { return Ok(Greeting::Plain) };
    match (&settings.certificate, &settings.key) {
        (Some(certificate), Some(key)) => {
            tls.presenting(certificate, key, &settings.host()).map(Greeting::Aws)
        }
        _ => Ok(Greeting::Aws(tls)),
    }
}

/// Serves browsers until the node stops.
pub async fn serve(
    frontend: Arc<Frontend>,
    incoming: impl Stream<Item = io::Result<Accepted>> + Send,
    stop: watch::Receiver<bool>,
) {
    let server = Arc::new(Server {
        frontend,
        history: Arc::default(),
        account_pages: FairLimiter::new(PAGES_AT_ONCE_MAX),
        principal_pages: FairLimiter::new(PAGES_OF_PRINCIPAL_MAX),
    });
    tokio::select! {
        biased;
        () = http_server::serve(handler(Arc::clone(&server)), incoming, stop) => {}
        () = server.history.follow(&server.frontend.api.cluster) => {}
    }
}

fn handler(server: Arc<Server>) -> http_server::Handler {
    Arc::new(move |request, peer| {
        let server = Arc::clone(&server);
        Box::pin(async move {
            let settings = &server.frontend.api.cluster.config.console;
            with_security_headers(server.handle(request, &peer).await, settings)
        })
    })
}

impl Server {
    async fn handle(&self, request: Request<Incoming>, peer: &PeerIdentity) -> HttpResponse {
        let api = &self.frontend.api;
        let (parts, body) = request.into_parts();
        if let Some(rejection) = misdirected(&api.cluster, &parts, peer) {
            return rejection;
        }
        if let Some(asset) = tidegate_console::asset(parts.uri.path()) {
            let mut response = typed(StatusCode::OK, asset.content_type, asset.text);
            let lifetime = HeaderValue::from_static("public, max-age=31536000, immutable");
            response.headers_mut().insert(header::CACHE_CONTROL, lifetime);
            return response;
        }
        let body = api.limits.read_body(body, peer.address, FORM_BYTES_MAX, FORM_WAIT_MAX);
        let visit = match body.await {
            Ok(body) => Visit { parts, body, peer: peer.clone() },
            Err(error) => {
                return plain(body_status(&error), "The form is too large, or did not arrive.");
            }
        };
        if let Some(response) = Box::pin(sign_in::serve(&self.frontend, &visit)).await {
            return response;
        }
        let is_active = !visit.parts.headers.contains_key(PASSIVE);
        match Box::pin(sign_in::person(&self.frontend, &visit, is_active)).await {
            Ok((person, cookie)) => {
                let mut response = self.page(&visit, &person).await;
                response.headers_mut().extend(cookie.map(|cookie| (header::SET_COOKIE, cookie)));
                response
            }
            Err(response) => response,
        }
    }

    async fn page(&self, visit: &Visit, person: &Person) -> HttpResponse {
        let Visit { parts, body, peer } = visit;
        let form = match parts.method {
            Method::GET | Method::HEAD => None,
            Method::POST => Some(&body[..]),
            _ => return plain(StatusCode::METHOD_NOT_ALLOWED, "Pages take GET and POST."),
        };
        let account = person.caller.account.as_u64();
        if let Some(place) = &peer.place {
            place.belongs_to(account);
        }
        let principal =
            Attribute::Principal.term(account, &person.caller.reference.id).cast_unsigned();
        let Some(_permits) = self
            .principal_pages
            .take(principal)
            .and_then(|own| Some((own, self.account_pages.take(account)?)))
        else {
            return plain(StatusCode::TOO_MANY_REQUESTS, "Too many pages at once. Try again.");
        };
        let query = parts.uri.query().unwrap_or_default();
        let request = tidegate_console::Request::new(parts.uri.path(), query, form);
        let agent = Agent::new(&self.frontend.api, &self.history, visit, person);
        match tidegate_console::answer(&agent, &request).await {
            Reply::Page { status, html } => {
                let status =
                    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                typed(status, "text/html; charset=utf-8", html)
            }
            Reply::SeeOther(path) => see_other(path),
        }
    }
}

/// Returns the host that the browser requested.
fn host(parts: &Parts) -> &str {
    let of_header = || parts.headers.get(header::HOST)?.to_str().ok();
    parts.uri.authority().map(http::uri::Authority::as_str).or_else(of_header).unwrap_or_default()
}

/// Redirects or rejects a request that uses another host name, or that another site sent.
fn misdirected(cluster: &Cluster, parts: &Parts, peer: &PeerIdentity) -> Option<HttpResponse> {
    let settings = &cluster.config.console;
    if settings.is_plain()
        && !peer.address.is_loopback()
        && !Cluster::development(&cluster.views.load())
    {
        return Some(plain(StatusCode::FORBIDDEN, "Other machines need a console.url with https."));
    }
    let scheme = if settings.is_plain() { "http" } else { "https" };
    let called = format!("{scheme}://{}", host(parts));
    let is_own = settings.is_own_origin(&called);
    if matches!(parts.method, Method::GET | Method::HEAD) {
        let path = parts.uri.path_and_query().map_or("", http::uri::PathAndQuery::as_str);
        return (!is_own)
            .then(|| see_other(format!("{}/{}", settings.url, path.trim_start_matches('/'))));
    }
    let is_from_here = parts.headers.get(header::ORIGIN).is_some_and(|origin| *origin == called);
    let is_accepted = (is_own && is_from_here)
        || FOREIGN_POSTS.iter().any(|path| parts.uri.path().starts_with(path));
    (!is_accepted)
        .then(|| plain(StatusCode::FORBIDDEN, "This form does not come from the console."))
}

/// Returns the status for a form whose body could not be read.
fn body_status(error: &ApiError) -> StatusCode {
    match error.aws().code {
        Code::RequestEntityTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::Throttling => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::BAD_REQUEST,
    }
}

/// Adds the security headers that a response has not set itself.
fn with_security_headers(mut response: HttpResponse, settings: &Console) -> HttpResponse {
    let only_tls = ("strict-transport-security", "max-age=31536000; includeSubDomains");
    for (name, value) in HEADERS.into_iter().chain((!settings.is_plain()).then_some(only_tls)) {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

fn typed(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn plain(status: StatusCode, text: &'static str) -> HttpResponse {
    typed(status, "text/plain; charset=utf-8", text)
}

fn see_other(location: String) -> HttpResponse {
    let mut response = plain(StatusCode::SEE_OTHER, "");
    let location = HeaderValue::try_from(location).unwrap_or(HeaderValue::from_static("/"));
    response.headers_mut().insert(header::LOCATION, location);
    response
}
