//! The codec of the AWS Query protocol, which IAM and STS use.

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts};
use tidegate_api::{
    Api, ApiError, ClusterContext, Context, Flag, Operation,
    pipeline::Codec,
    registry::{Route, aws},
    request::Payload,
};
use tidegate_audit::redaction;
use tidegate_aws_protocol::{AwsError, Code, Fields, Form, OperationRef, Service};

use super::{HttpResponse, response, scope, set_header, set_metadata_headers};

/// How a response is encoded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Format {
    /// Determines the XML namespace; `None` until the request is known to be for that service.
    service: Option<Service>,
    accepts_json: bool,
}

impl Format {
    /// STS responds in JSON on request; IAM never does.
    fn is_json(self) -> bool {
        self.accepts_json && self.service != Some(Service::Iam)
    }

    fn response(self, status: StatusCode, body: String) -> HttpResponse {
        let content_type = if self.is_json() { "application/json" } else { "text/xml" };
        let mut response = response(status, content_type, body);
        if self.service == Some(Service::Sts) {
            let any_origin = HeaderValue::from_static("*");
            response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, any_origin);
        }
        response
    }
}

fn accepts_json(headers: &HeaderMap) -> bool {
    let is_json = |range: &str| {
        range.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json")
    };
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|ranges| ranges.split(',').any(is_json))
}

/// One Query request.
pub(super) struct QueryCodec {
    /// An error is reported only after authentication.
    request: Result<(OperationRef, Form), AwsError>,
    route: Option<&'static Route<aws::Handler>>,
    format: Format,
}

impl QueryCodec {
    /// Parses the form and looks up its operation.
    pub(super) fn route(parts: &Parts, body: &[u8]) -> (Operation, Self) {
        let form = core::str::from_utf8(body)
            .map_err(|_| AwsError::new(Code::MalformedQueryString, "the body is not UTF-8"))
            .and_then(|body| Ok(Form::parse(&[parts.uri.query().unwrap_or_default(), body])?));
        let action = form.as_ref().ok().and_then(|form| form.text("Action")).unwrap_or_default();
        // Without a signature, only the action identifies the service.
        let unsigned = aws::find(Service::Sts.into(), action)
            .filter(|route| route.operation.has(Flag::Unsigned));
        let service = if unsigned.is_some() { Service::Sts } else { scope(parts, body) };
        let request =
            form.and_then(|form| Ok((OperationRef::from_form(&form, Some(service))?, form)));
        let name =
            request.as_ref().ok().map(|(operation_ref, _)| operation_ref.operation.name.as_str());
        let route = unsigned.or_else(|| aws::find(service.into(), name?));
        let operation = route
            .map_or_else(|| Operation::unsupported(service.into(), name), |route| route.operation);
        let format = Format { service: Some(service), accepts_json: accepts_json(&parts.headers) };
        (operation, Self { request, route, format })
    }

    /// Returns the format of an error, depending on whether the request was authenticated.
    pub(super) fn error_format(&self) -> impl Fn(bool) -> Format + use<> {
        let is_unsigned = self.route.is_some_and(|route| route.operation.has(Flag::Unsigned));
        let format = self.format;
        move |is_authenticated| Format {
            service: format.service.filter(|_| is_authenticated || is_unsigned),
            ..format
        }
    }
}

impl Codec for QueryCodec {
    type Input = (OperationRef, Fields);
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, _: Payload) -> Result<Self::Input, ApiError> {
        let (operation_ref, form) = self.request.as_ref().map_err(AwsError::clone)?;
        let input = operation_ref.input(form);
        match &input {
            Ok(input) => cx.audit().request_fields(input),
            // The error message repeats the invalid value, which the redactor must have seen.
            Err(_) => cx.audit().request(|redactor| {
                let redact = |(name, text)| {
                    let name = redaction::member_name(name);
                    redactor.filter_text(&name, text).map(|value| (name, value))
                };
                let texts = form.texts().filter(|(name, _)| !matches!(*name, "Action" | "Version"));
                texts.filter_map(redact).collect()
            }),
        }
        Ok((*operation_ref, input?))
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (operation_ref, input): Self::Input,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            let route = self.route.ok_or_else(|| {
                let message =
                    format!("The operation {} is not supported.", operation_ref.operation.name);
                ApiError::new(Code::UnsupportedOperation, message)
            })?;
            let output = (route.handler)(cx, &input).await?;
            set_metadata_headers(cx)?;
            cx.audit().response_fields(&output);
            let request_id = &cx.head().request_id;
            let body = if self.format.is_json() {
                operation_ref.encode_json(&output, request_id)
            } else {
                operation_ref.encode_xml(&output, request_id)
            };
            Ok(self.format.response(StatusCode::OK, body.map_err(ApiError::internal)?))
        })
    }
}

pub(super) fn encode_error(
    api: &Api,
    error: &ApiError,
    format: Format,
    request_id: &str,
) -> HttpResponse {
    let error = error.aws();
    let status = StatusCode::from_u16(error.code.row().1);
    let body = if format.is_json() {
        error.body_json(request_id)
    } else {
        error.body(format.service, request_id)
    };
    let mut response = format.response(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), body);
    // Sent in a header, because clients show the body's message to users.
    if let Some(denial) = &error.denial {
        let mut nonce = [0; 12];
        api.cluster.platform.entropy(&mut nonce);
        if let Some(message) = denial.encode(api.cluster.cluster_key(), nonce) {
            set_header(&mut response, "x-tidegate-authorization-message", message);
        }
    }
    response
}
