//! The door for browsers: it checks where a request comes from, finds the person, and has
//! `tidegate-console` draw the page. See `docs/adr/0141-the-console-is-a-client.md`.

mod agent;
mod calls;
mod history;
mod pulse;
mod reads;

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::Stream;
use http::{HeaderValue, Method, Request, Response, StatusCode, header, request::Parts};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use tidegate_audit::Attribute;
use tidegate_authn::Secret;
use tidegate_console::{CONTENT_SECURITY_POLICY, Reply};
use tidegate_service::Caller;
use tokio::sync::watch;

use self::{agent::Agent, history::History};
use crate::{aws, grpc, sign_in};
use tidegate_cluster::{cluster::Cluster, config::console::Console};
use tidegate_net::{
    connection::{Accepted, Greeting, PeerIdentity},
    fair_limiter::FairLimiter,
    tls::{NodeTls, TlsError},
};

/// Bytes of a form. The longest policy fits when each of its bytes is percent-encoded.
const FORM_BYTES_MAX: usize = 256 << 10;
/// How long a form may take to arrive.
const FORM_WAIT_MAX: Duration = Duration::from_secs(10);
/// Pages that are drawn for one account at a time.
const PAGES_AT_ONCE_MAX: usize = 64;
/// The same for one user or role, so that nobody keeps the others from a quarantine.
const PAGES_OF_PRINCIPAL_MAX: usize = 24;
/// Identity providers and the AWS CLI post to these paths. Their proof is in the body.
const FOREIGN_POSTS: [&str; 2] = ["/saml/", "/v1/token"];
/// The script sends this header with requests that the person has not asked for.
const PASSIVE: &str = "x-tidegate-passive";
/// Every answer has these headers. With `no-referrer`, forms would send `Origin: null`.
const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

type Answer = Response<Full<Bytes>>;

/// A browser's request with its whole body.
pub(crate) struct Visit {
    pub(crate) parts: Parts,
    pub(crate) body: Bytes,
    pub(crate) peer: PeerIdentity,
}

/// Somebody who has signed in, with temporary credentials that the browser never gets.
pub(crate) struct Person {
    pub(crate) caller: Caller,
    pub(crate) access_key_id: String,
    pub(crate) secret: Secret,
    pub(crate) token: String,
}

/// The parts that all visits share.
struct Door {
    cluster: Arc<Cluster>,
    grpc: grpc::InnerDoor,
    history: History,
    pages: Arc<FairLimiter>,
    own_pages: Arc<FairLimiter>,
}

/// Chooses how the listener greets browsers.
pub(crate) fn greeting(settings: &Console, tls: Option<NodeTls>) -> Result<Greeting, TlsError> {
    let Some(tls) = tls.filter(|_| !settings.is_plain()) else { return Ok(Greeting::Plain) };
    match (&settings.certificate, &settings.key) {
        (Some(certificate), Some(key)) => {
            tls.presenting(certificate, key, &settings.host()).map(Greeting::Aws)
        }
        _ => Ok(Greeting::Aws(tls)),
    }
}

/// Serves browsers until the node stops.
pub(crate) async fn serve(
    cluster: Arc<Cluster>,
    incoming: impl Stream<Item = io::Result<Accepted>> + Send,
    stop: watch::Receiver<bool>,
) {
    let door = Arc::new(Door {
        grpc: grpc::inner_door(&cluster),
        cluster,
        history: History::default(),
        pages: FairLimiter::new(PAGES_AT_ONCE_MAX),
        own_pages: FairLimiter::new(PAGES_OF_PRINCIPAL_MAX),
    });
    tokio::select! {
        () = aws::serve_http(handler(Arc::clone(&door)), incoming, stop) => {}
        () = door.history.follow(&door.cluster) => {}
    }
}

fn handler(door: Arc<Door>) -> aws::Handler {
    Arc::new(move |request, peer| {
        let door = Arc::clone(&door);
        Box::pin(
            async move { secured(door.answer(request, &peer).await, &door.cluster.config.console) },
        )
    })
}

impl Door {
    async fn answer(&self, request: Request<Incoming>, peer: &PeerIdentity) -> Answer {
        let (parts, body) = request.into_parts();
        if let Some(refusal) = misdirected(&self.cluster, &parts, peer) {
            return refusal;
        }
        if let Some(asset) = tidegate_console::asset(parts.uri.path()) {
            let mut answer = typed(StatusCode::OK, asset.content_type, asset.text);
            let lifetime = HeaderValue::from_static("public, max-age=31536000, immutable");
            answer.headers_mut().insert(header::CACHE_CONTROL, lifetime);
            return answer;
        }
        let visit = match read_body(&self.cluster, body, peer).await {
            Ok(body) => Visit { parts, body, peer: peer.clone() },
            Err(status) => return plain(status, "The form is too large, or did not arrive."),
        };
        if let Some(answer) = Box::pin(sign_in::serve(&self.cluster, &visit)).await {
            return answer;
        }
        let is_active = !visit.parts.headers.contains_key(PASSIVE);
        match Box::pin(sign_in::person(&self.cluster, &visit, is_active)).await {
            Ok((person, cookie)) => {
                let mut answer = self.page(&visit, &person).await;
                answer.headers_mut().extend(cookie.map(|cookie| (header::SET_COOKIE, cookie)));
                answer
            }
            Err(answer) => answer,
        }
    }

    async fn page(&self, visit: &Visit, person: &Person) -> Answer {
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
        let Some(_shares) =
            self.own_pages.take(principal).and_then(|own| Some((own, self.pages.take(account)?)))
        else {
            return plain(StatusCode::TOO_MANY_REQUESTS, "Too many pages at once. Try again.");
        };
        let query = parts.uri.query().unwrap_or_default();
        let request = tidegate_console::Request::new(parts.uri.path(), query, form);
        let agent = Agent { door: self, cluster: &self.cluster, visit, person };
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

/// The host that the browser has called.
fn host(parts: &Parts) -> &str {
    let of_header = || parts.headers.get(header::HOST)?.to_str().ok();
    parts.uri.authority().map(http::uri::Authority::as_str).or_else(of_header).unwrap_or_default()
}

/// Answers a request that calls the console by another name, or that another site has sent.
fn misdirected(cluster: &Cluster, parts: &Parts, peer: &PeerIdentity) -> Option<Answer> {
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
    let is_taken = (is_own && is_from_here)
        || FOREIGN_POSTS.iter().any(|path| parts.uri.path().starts_with(path));
    (!is_taken).then(|| plain(StatusCode::FORBIDDEN, "This form does not come from the console."))
}

async fn read_body(
    cluster: &Cluster,
    body: Incoming,
    peer: &PeerIdentity,
) -> Result<Bytes, StatusCode> {
    let place = cluster.arrivals.take(peer.address).ok_or(StatusCode::TOO_MANY_REQUESTS)?;
    tokio::select! {
        biased;
        collected = Limited::new(body, FORM_BYTES_MAX).collect() => match collected {
            Ok(collected) => Ok(collected.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => Err(StatusCode::PAYLOAD_TOO_LARGE),
            Err(_) => Err(StatusCode::BAD_REQUEST),
        },
        () = place.gone() => Err(StatusCode::TOO_MANY_REQUESTS),
        () = tokio::time::sleep(FORM_WAIT_MAX) => Err(StatusCode::REQUEST_TIMEOUT),
    }
}

/// Adds the security headers that an answer has not set itself.
fn secured(mut answer: Answer, settings: &Console) -> Answer {
    let only_tls = ("strict-transport-security", "max-age=31536000; includeSubDomains");
    for (name, value) in HEADERS.into_iter().chain((!settings.is_plain()).then_some(only_tls)) {
        answer.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    answer
}

fn typed(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    answer.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    answer
}

fn plain(status: StatusCode, text: &'static str) -> Answer {
    typed(status, "text/plain; charset=utf-8", text)
}

fn see_other(location: String) -> Answer {
    let mut answer = plain(StatusCode::SEE_OTHER, "");
    let location = HeaderValue::try_from(location).unwrap_or(HeaderValue::from_static("/"));
    answer.headers_mut().insert(header::LOCATION, location);
    answer
}
