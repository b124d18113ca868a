//! The steps that all requests share: routing, errors, CORS, the request ID and the access log.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use http::{
    HeaderName, HeaderValue, Method, Request,
    header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, REFERER, USER_AGENT, VARY},
    request::Parts,
};
use tidegate_gateway_protocol::{
    Error, ErrorKind,
    access_log::{Outcome, Record},
    s3::{self as protocol, encode_error, form::Reader},
    signature::{self, Authentication, Parsed},
};
use tidegate_mock_protocol::services::{BODY_BYTES_MAX, ErrorFormat};
use tidegate_net::{connection::PeerIdentity, http_server::RequestBody, slot::Slot};
use tracing::{Instrument, field::Empty};

use crate::{
    authorize,
    body::{self, ClientBody, Response},
    console_host, cors, form,
    limits::overloaded,
    moto,
    namespace::only_s3,
    relay, s3,
    s3_replies::version_2_region,
    state::{Gateway, RequestContext, is_access_key_id, now},
    test_suite::{self, MOTO_RESET},
    usage::Usage,
};

/// The number of characters of an error message that are logged.
const LOGGED_MESSAGE_CHARS: usize = 512;
/// The number of characters of a hint that are sent and logged.
const HINT_CHARS: usize = 2_048;
/// The response header that explains an error whose message is AWS's. Nodes use the same.
const HINT_HEADER: HeaderName = HeaderName::from_static("x-tidegate-hint");
const S3: &str = "s3";

/// Serves one request. The response has a `connection` header only if the body was not read.
pub(crate) async fn handle(
    gateway: Arc<Gateway>,
    peer: PeerIdentity,
    slot: Arc<Slot>,
    request: Request<RequestBody>,
) -> Response {
    let start = Instant::now();
    let (peer, identified) = match peer.client(&gateway.config.http_proxies, &request) {
        Ok(client) => (client, Ok(())),
        Err(error) => (peer, Err(Error::new(ErrorKind::InvalidRequest, error.to_string()))),
    };
    let _in_progress = gateway.requests.subscribe();
    let (mut head, incoming) = request.into_parts();
    console_host::remove_cookies(&gateway.config, &mut head.headers);
    let mut body = ClientBody::new(incoming, Arc::clone(&slot));
    let claim = Claim::read(&head);
    let service = claim.as_ref().map(|claim| claim.service.as_str());
    let mut cx = new_context(gateway, peer, Arc::clone(&slot), &head, claim.as_ref());
    let must_finish = Arc::clone(&cx.must_finish);
    let span = new_span(&cx.record);
    let mut cors_headers = None;
    let serve = async {
        identified?;
        console_host::check_origin(&cx.gateway.config, &head.headers)?;
        test_suite::reject_browsers(&cx.gateway.config, &head)?;
        if cx.record.service == S3 && !relay::handles(&head, service) {
            cors_headers = cors::response_headers(&cx.gateway, &head).await?;
        }
        route(&mut cx, &head, service, &mut body).await
    };
    let result = tokio::select! {
        biased;
        () = canceled(&slot, &must_finish) => Err(overloaded()),
        result = serve.instrument(span.clone()) => result,
    };
    let RequestContext { gateway, tenancy, mut record, .. } = cx;
    let result = match result {
        Ok(response) if record.service == S3 && response.status().as_u16() >= 400 => {
            gateway.upstream.identify_error(response, &record.request_id).await
        }
        result => result,
    };
    let mut response = result.unwrap_or_else(|error| fail(&mut record, &head, &error));

    let id_header = if record.service == S3 { "x-amz-request-id" } else { "x-amzn-requestid" };
    slot.hold(body::upstream_buffer_bytes(&response));
    let headers = response.headers_mut();
    if let Ok(id) = HeaderValue::from_str(&record.request_id) {
        headers.entry(id_header).or_insert(id);
    }
    if record.service == S3 {
        headers.extend(cors_headers.unwrap_or_default());
        headers.insert(VARY, HeaderValue::from_static(protocol::cors::VARY));
    }
    console_host::sandbox(&gateway.config, &head.headers, headers);
    headers.remove(CONNECTION);
    if !body.is_finished() {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    record.status = response.status().as_u16();
    record.duration_ms = (start.elapsed().as_secs_f64() * 1e6).round() / 1e3;
    span.record("operation", record.operation.as_str());
    span.record("outcome", record.outcome.name());
    span.record("status", record.status);
    gateway.metrics.observe(&record);
    record.bytes_in = body.received;
    let usage = Usage { gateway, account: tenancy.map(|tenancy| tenancy.account), record };
    if head.method == Method::HEAD { response } else { usage.measure(response) }
}

fn new_span(record: &Record) -> tracing::Span {
    tracing::info_span!(
        "gateway.request",
        request_id = record.request_id,
        operation = Empty,
        outcome = Empty,
        status = Empty,
    )
}

/// Completes when the request is evicted, unless it may have begun a change by then.
async fn canceled(slot: &Slot, must_finish: &AtomicBool) {
    slot.holder().evicted().await;
    if must_finish.load(Ordering::Relaxed) {
        pending::<()>().await;
    }
}

fn new_context(
    gateway: Arc<Gateway>,
    peer: PeerIdentity,
    slot: Arc<Slot>,
    head: &Parts,
    claim: Option<&Claim>,
) -> RequestContext {
    // Conditions must see every value, or an empty, repeated or non-ASCII header would evade them.
    let header = |name: HeaderName| {
        let values = head.headers.get_all(name).into_iter();
        let lines: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        (!lines.is_empty()).then(|| lines.join(","))
    };
    let service = match claim {
        Some(claim) => claim.service.as_str(),
        None if is_rpc(head) => "",
        None => S3,
    };
    let record = Record {
        time: now().to_string(),
        request_id: hex::encode_upper(rand::random::<[u8; 12]>()),
        source_ip: peer.address.to_string(),
        access_key_id: claim.and_then(|claim| claim.access_key_id.clone()),
        service: service.to_owned(),
        ..Record::default()
    };
    let (user_agent, referer) = (header(USER_AGENT), header(REFERER));
    RequestContext {
        gateway,
        peer,
        slot,
        must_finish: Arc::default(),
        is_read_only: service == S3 && head.method.is_safe(),
        tenancy: None,
        user_agent,
        referer,
        region: None,
        record,
        document: String::new(),
        is_allowed: false,
        upload_permissions: None,
        signed: None,
        development_feature: String::new(),
    }
}

async fn route(
    cx: &mut RequestContext,
    raw: &Parts,
    service: Option<&str>,
    body: &mut ClientBody,
) -> Result<Response, Error> {
    // No bucket is affected: `POST` on an object always has a query.
    if raw.method == Method::POST && raw.uri.path_and_query().is_some_and(|t| t == MOTO_RESET) {
        return Box::pin(test_suite::reset(cx)).await;
    }
    if relay::handles(raw, service) {
        return Box::pin(relay::handle(cx, raw, body)).await;
    }
    if raw.method == Method::OPTIONS && service.is_none_or(|service| service == S3) {
        return Box::pin(cors::preflight(cx, raw)).await;
    }
    let response = dispatch(cx, raw, body).await?;
    moto::check_response(&cx.gateway.upstream, &cx.record, response).await
}

/// Passes a request for the upstream to the handler for its kind of signature.
async fn dispatch(
    cx: &mut RequestContext,
    raw: &Parts,
    body: &mut ClientBody,
) -> Result<Response, Error> {
    let Parsed { authentication, head } = parse_signature(cx, raw)?;
    match authentication {
        Authentication::Anonymous if is_rpc(&head) => {
            Err(Error::new(ErrorKind::MissingAuthentication, "Missing Authentication Token"))
        }
        Authentication::Anonymous => match Reader::new(&head, &cx.gateway.config.domains)? {
            Some(reader) => Box::pin(form::handle(cx, raw, reader, body)).await,
            None => Box::pin(s3::handle(cx, raw, &head, None, body, None)).await,
        },
        Authentication::S3(signature) => {
            S3.clone_into(&mut cx.record.service);
            Box::pin(s3::handle(cx, raw, &head, Some(&signature), body, None)).await
        }
        Authentication::NeedsBody(signature) => {
            cx.record.service = format!("{:.64}", signature.credential().service);
            let gateway = Arc::clone(&cx.gateway);
            if let Some(mock) = &gateway.mock {
                return mock.serve(cx, raw, &head, signature, body).await;
            }
            // Only an authenticated client learns how the gateway is configured.
            let signature = signature.with_body(&body.read_all(BODY_BYTES_MAX).await?);
            Box::pin(authorize::authenticate(cx, &signature)).await?;
            Err(only_s3())
        }
    }
}

fn parse_signature(cx: &mut RequestContext, raw: &Parts) -> Result<Parsed, Error> {
    let region = version_2_region(&cx.gateway);
    let Some(region) = region.filter(|_| signature::is_version_2(raw) && !is_rpc(raw)) else {
        return signature::parse(raw, now());
    };
    let parsed = protocol::parse_version_2(raw, &cx.gateway.config.domains, region, now())?;
    if let Authentication::S3(signature) = &parsed.authentication {
        cx.note_access_key(Some(signature));
    }
    Ok(parsed)
}

/// Returns whether a request has the form of the JSON, CBOR or Query protocol, unlike one for S3.
fn is_rpc(head: &Parts) -> bool {
    let content_type = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let is_form = content_type.is_some_and(|value| value.starts_with(b"application/x-www-form"));
    ["x-amz-target", "smithy-protocol"].iter().any(|name| head.headers.contains_key(*name))
        || (head.method == Method::POST && head.uri == "/" && is_form)
}

/// Records an error, and encodes it in the format of the request's service.
fn fail(record: &mut Record, head: &Parts, error: &Error) -> Response {
    let message = record.error.as_ref().unwrap_or(&error.message);
    let mark = if message.chars().count() > LOGGED_MESSAGE_CHARS { "..." } else { "" };
    record.error = Some(message.chars().take(LOGGED_MESSAGE_CHARS).chain(mark.chars()).collect());
    record.outcome = match (error.kind, record.outcome) {
        (ErrorKind::Unavailable | ErrorKind::Service(500.., _), _) => Outcome::Failed,
        // An authorized operation can have an error as its result, such as `NoSuchBucketPolicy`.
        (ErrorKind::Service(..), outcome) | (_, outcome @ Outcome::Denied) => outcome,
        _ => Outcome::Rejected,
    };
    let (code, mut response) = if record.service == S3 {
        let encoded = encode_error(error, &record.request_id);
        let mut response = s3::xml_response(encoded.body);
        *response.status_mut() = encoded.status;
        (encoded.code, response)
    } else {
        let format = ErrorFormat::new(&record.service, head);
        (format.code(error.kind).1, body::buffered(format.encode(error, &record.request_id)))
    };
    record.error_code = Some(code.to_owned());
    if !error.hint.is_empty() {
        let hint: String = error.hint.chars().take(HINT_CHARS).collect();
        let printable = hint.replace(|c: char| !c.is_ascii() || c.is_ascii_control(), "?");
        if let Ok(value) = HeaderValue::from_str(&printable) {
            response.headers_mut().insert(HINT_HEADER, value);
        }
        record.hint = Some(hint);
    }
    response
}

/// The unverified credential scope of a request. It is read leniently, because it selects the
/// format in which even a malformed signature is reported.
struct Claim {
    /// `None` unless it has the form of an ID, so that a misplaced secret is not logged.
    access_key_id: Option<String>,
    service: String,
}

impl Claim {
    fn read(head: &Parts) -> Option<Self> {
        let credential = if let Some(header) = head.headers.get(AUTHORIZATION) {
            let (_, rest) = header.to_str().ok()?.split_once("Credential=")?;
            rest.split([',', ' ']).next()?.to_owned()
        } else {
            let mut parameters = head.uri.query()?.split('&');
            let value = parameters.find_map(|text| text.strip_prefix("X-Amz-Credential="))?;
            value.replace("%2F", "/").replace("%2f", "/")
        };
        let (id, service) = (credential.split('/').next()?, credential.rsplit('/').nth(1)?);
        Some(Self {
            access_key_id: is_access_key_id(id).then(|| id.to_owned()),
            service: format!("{service:.64}"),
        })
    }
}
