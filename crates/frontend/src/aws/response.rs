//! What a handler gives back, and the HTTP answer that it becomes.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use tidegate_aws_protocol::{AwsError, Code, Fields, Service};

use super::headers;
use tidegate_api::context::Evidence;
use tidegate_cluster::cluster::Cluster;
use tidegate_net::telemetry::metrics::ReasonLabel;

/// The headers that SDKs in browsers send.
const PREFLIGHT_HEADERS: &str = "authorization, content-type, x-amz-date, x-amz-security-token, x-amz-content-sha256, x-amz-user-agent, amz-sdk-invocation-id, amz-sdk-request, x-tidegate-consistency, x-tidegate-token";

/// An answer of an operation, not yet on the wire.
#[derive(Debug)]
pub(super) struct Answered {
    pub(super) output: Fields,
    /// What it rests on; `None`: on nothing that changes.
    pub(super) evidence: Option<Evidence>,
}

/// What a handler gives.
pub(super) type Outcome = Result<Answered, AwsError>;

/// A fault of ours.
pub(super) fn internal(error: &(dyn core::error::Error + 'static)) -> AwsError {
    tracing::error!(error, "an answer to an AWS client could not be made");
    AwsError::new(
        Code::InternalFailure,
        "The request processing has failed because of an unknown error, exception or failure.",
    )
}

/// An id in the form that AWS's have.
pub(super) fn request_id(cluster: &Cluster) -> String {
    let id = tidegate_api::context::decision_id(cluster);
    let part = |from: usize, to: usize| id.get(from..to).unwrap_or_default();
    [part(0, 8), part(8, 12), part(12, 16), part(16, 20), part(20, 32)].join("-")
}

/// How an answer is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Form {
    /// As AWS's clients read it.
    #[default]
    Xml,
    /// Where the client asks STS for it.
    Json,
}

impl Form {
    /// The form that a request asks for.
    pub(super) fn wanted(headers: &HeaderMap) -> Self {
        let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        let is_json = |kind: &str| {
            let kind = kind.split(';').next().unwrap_or_default();
            kind.trim().eq_ignore_ascii_case("application/json")
        };
        let asks = accepted.is_some_and(|kinds| kinds.split(',').any(is_json));
        if asks { Self::Json } else { Self::Xml }
    }

    /// The form of a service's answers: IAM knows no JSON. Of a refused call the service may not be known.
    pub(super) fn of(self, service: Option<Service>) -> Self {
        if service == Some(Service::Iam) { Self::Xml } else { self }
    }
}

/// Says what the body is, and that pages of other origins may read it where it is of STS.
fn describe(response: &mut Response<Full<Bytes>>, service: Option<Service>, form: Form) {
    let headers = response.headers_mut();
    if form.of(service) == Form::Json {
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    if service == Some(Service::Sts) {
        let everybody = HeaderValue::from_static("*");
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, everybody);
    }
}

/// Answers what a browser asks before it lets a page of another origin call STS. It sends no cookies and
/// no credentials of its own along.
pub(super) fn preflight() -> Response<Full<Bytes>> {
    let mut response = response(StatusCode::OK, String::new());
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, PREFLIGHT_HEADERS),
        (header::ACCESS_CONTROL_MAX_AGE, "172800"),
    ];
    response
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

fn response(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response
}

/// An answer that went well.
pub(super) fn good(
    cluster: &Cluster,
    request_id: &str,
    (service, form): (Service, Form),
    body: String,
    evidence: Option<&Evidence>,
) -> Response<Full<Bytes>> {
    let mut response = response(StatusCode::OK, body);
    headers::write(cluster, response.headers_mut(), request_id, evidence);
    describe(&mut response, Some(service), form);
    response
}

/// A refusal.
pub(super) fn refused(
    cluster: &Cluster,
    request_id: &str,
    (service, form): (Option<Service>, Form),
    refusal: &AwsError,
) -> Response<Full<Bytes>> {
    let (code, status, _) = refusal.code.row();
    cluster.metrics.refused.get_or_create(&ReasonLabel { reason: code.to_owned() }).inc();
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = match form.of(service) {
        Form::Json => refusal.body_json(request_id),
        Form::Xml => refusal.body(service, request_id),
    };
    let mut response = response(status, body);
    headers::write(cluster, response.headers_mut(), request_id, None);
    describe(&mut response, service, form);
    if let Some(denial) = &refusal.denial {
        let mut nonce = [0; 12];
        cluster.platform.entropy(&mut nonce);
        headers::write_denial(response.headers_mut(), denial.encode(&cluster.cluster_key, nonce));
    }
    response
}
