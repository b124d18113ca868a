//! The codec of AWS Organizations, which uses the JSON 1.1 protocol.

use futures::future::BoxFuture;
use http::{StatusCode, request::Parts};
use serde_json::json;
use tidegate_api::{
    ApiError, ClusterContext, Context, Operation, Service,
    authenticate::TARGET_HEADER,
    ops::organizations::{invalid_input, unsupported},
    pipeline::Codec,
    registry::{Route, aws::Handler, organizations},
    request::{Payload, header, joined_header},
};
use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::{Code, Fields, JsonInputError, JsonOperation};

use super::{
    HttpResponse,
    json::{CONTENT_TYPE, classify_error},
    response, set_metadata_headers,
};

/// Returns true if the request is for this service.
pub(super) fn is_organizations(parts: &Parts) -> bool {
    header(parts, TARGET_HEADER).is_some_and(|t| t.starts_with(JsonOperation::TARGET_PREFIX))
}

/// One request for AWS Organizations.
pub(super) struct OrganizationsCodec {
    operation: Option<JsonOperation>,
    route: Option<&'static Route<Handler>>,
}

impl OrganizationsCodec {
    /// Looks up the operation that the target header names.
    pub(super) fn route(parts: &Parts) -> (Operation, Self) {
        let target = joined_header(parts, TARGET_HEADER).unwrap_or_default();
        let operation = JsonOperation::find(&target);
        let name = operation.map(JsonOperation::name);
        let route = name.and_then(organizations::find);
        let placeholder = || Operation::unsupported(Service::Organizations, name);
        (route.map_or_else(placeholder, |route| route.operation), Self { operation, route })
    }
}

impl Codec for OrganizationsCodec {
    type Input = (Handler, Fields);
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Self::Input, ApiError> {
        let operation = self.operation.ok_or_else(|| {
            invalid("UnknownOperationException", "X-Amz-Target does not name an operation.")
        })?;
        let route = self.route.ok_or_else(|| unsupported(operation.name()))?;
        let input = operation.input(&payload.bytes()).map_err(|error| match error {
            JsonInputError::Malformed(message) => invalid("SerializationException", message).into(),
            JsonInputError::Invalid { reason, message } => invalid_input(reason, message),
        })?;
        cx.audit().request_fields(&input);
        Ok((route.handler, input))
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (handler, input): Self::Input,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            let output = handler(cx, &input).await?;
            cx.audit().response_fields(&output);
            set_metadata_headers(cx)?;
            Ok(response(StatusCode::OK, CONTENT_TYPE, JsonOperation::encode(&output)))
        })
    }
}

pub(super) fn encode_error(error: &ApiError) -> HttpResponse {
    let (status, common_name) = classify_error(error);
    let name = error.exception().unwrap_or(match error.aws().code {
        Code::ConcurrentModification => "ConcurrentModificationException",
        Code::InvalidInput | Code::ValidationError => "InvalidInputException",
        Code::LimitExceeded => "ConstraintViolationException",
        Code::MalformedPolicyDocument => "MalformedPolicyDocumentException",
        Code::Throttling => "TooManyRequestsException",
        _ if status.is_server_error() => "ServiceException",
        _ => common_name,
    });
    let message = &error.aws().message;
    let body = match error.exception_reason() {
        Some(reason) => json!({ "__type": name, "Message": message, "Reason": reason }),
        None => json!({ "__type": name, "Message": message }),
    };
    response(status, CONTENT_TYPE, body.to_string())
}
