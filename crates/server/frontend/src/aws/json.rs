//! The codec of the AWS JSON 1.1 protocol, which `CloudTrail` uses.

use futures::future::BoxFuture;
use http::{StatusCode, request::Parts};
use serde_json::{Value, json};
use tidegate_api::{
    ApiError, ClusterContext, Context, Operation, Service,
    authenticate::TARGET_HEADER,
    pipeline::Codec,
    registry::{Route, cloudtrail},
    request::{Payload, header, joined_header},
};
use tidegate_audit::redaction;
use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::Code;
use tidegate_policy::catalog;

use super::{HttpResponse, response};

pub(super) const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// The request members that are recorded. Others could pass for those of another operation.
const RECORDED_MEMBERS: [&str; 15] = [
    "Name",
    "TrailName",
    "trailNameList",
    "ResourceIdList",
    "LookupAttributes",
    "StartTime",
    "EndTime",
    "MaxResults",
    "EventCategory",
    "S3BucketName",
    "S3KeyPrefix",
    "EventSelectors",
    "IsMultiRegionTrail",
    "EnableLogFileValidation",
    "IncludeGlobalServiceEvents",
];

/// Returns true if the request uses this protocol.
pub(super) fn is_json(parts: &Parts) -> bool {
    header(parts, TARGET_HEADER).is_some_and(|target| target.contains("CloudTrail_20131101."))
}

/// One JSON request.
pub(super) struct JsonCodec {
    route: Option<&'static Route<cloudtrail::Handler>>,
}

impl JsonCodec {
    /// Looks up the operation that the target header names.
    pub(super) fn route(parts: &Parts) -> (Operation, Self) {
        let target = joined_header(parts, TARGET_HEADER).unwrap_or_default();
        let name = target.rsplit('.').next().unwrap_or_default();
        let route = cloudtrail::find(name);
        // Only AWS's own names are recorded: an invented one could pass for an alarm.
        let unsupported = || {
            let service = catalog::service(Service::CloudTrail.name());
            let mut actions = service.into_iter().flat_map(catalog::Service::actions);
            let known = actions.find(|action| action.name == name).map(|action| action.name);
            Operation::unsupported(Service::CloudTrail, known)
        };
        (route.map_or_else(unsupported, |route| route.operation), Self { route })
    }
}

impl Codec for JsonCodec {
    type Input = Value;
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Value, ApiError> {
        let input = serde_json::from_slice(&payload.bytes()).ok().filter(Value::is_object);
        let input = input.ok_or_else(|| {
            invalid("SerializationException", "The request body is not a JSON object.")
        })?;
        cx.audit().request(|redactor| {
            let redact = |member: &&str| {
                let name = redaction::member_name(member);
                redactor.filter_json(&name, input.get(member)?).map(|value| (name, value))
            };
            RECORDED_MEMBERS.iter().filter_map(redact).collect()
        });
        Ok(input)
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        input: Value,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            let route = self.route.ok_or_else(|| {
                invalid(
                    "UnsupportedOperationException",
                    "Tidegate does not support this operation. Use `tidegate sink create` to add \
                     a destination for audit records.",
                )
            })?;
            let output = (route.handler)(cx, &input).await?;
            Ok(response(StatusCode::OK, CONTENT_TYPE, output.to_string()))
        })
    }
}

/// Returns the HTTP status of an error and the name of its exception.
pub(super) fn classify_error(error: &ApiError) -> (StatusCode, &str) {
    let (code, _, is_client_error) = error.aws().code.row();
    let name = error.exception().unwrap_or(match error.aws().code {
        Code::AccessDenied => "AccessDeniedException",
        Code::InvalidClientTokenId => "UnrecognizedClientException",
        Code::SignatureDoesNotMatch => "InvalidSignatureException",
        Code::ExpiredToken => "ExpiredTokenException",
        Code::Throttling => "ThrottlingException",
        _ => code,
    });
    let status =
        if is_client_error { StatusCode::BAD_REQUEST } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, name)
}

pub(super) fn encode_error(error: &ApiError) -> HttpResponse {
    let (status, name) = classify_error(error);
    let body = json!({ "__type": name, "message": error.aws().message });
    response(status, CONTENT_TYPE, body.to_string())
}
