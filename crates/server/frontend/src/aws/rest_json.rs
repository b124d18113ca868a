//! The codec of the AWS REST-JSON protocol, which IAM Access Analyzer uses.

use futures::future::BoxFuture;
use http::{StatusCode, request::Parts};
use tidegate_api::{
    ApiError, ClusterContext, Context, Operation, Service,
    authenticate::read_aws_signature,
    pipeline::Codec,
    registry::{Route, access_analyzer},
    request::{Payload, split_endpoint_path},
};
use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::{AwsError, Code, Fields, RestError, RestOperation};

use super::{HttpResponse, response, set_header, set_metadata_headers};

const CONTENT_TYPE: &str = "application/json";
/// The request members that are recorded. AWS marks the documents of the checks as sensitive.
const RECORDED_MEMBERS: [&str; 5] =
    ["locale", "maxResults", "policyType", "resourceType", "validatePolicyResourceType"];

fn operation_path(parts: &Parts) -> &str {
    split_endpoint_path(parts.uri.path()).1
}

fn find_operation(parts: &Parts) -> Option<RestOperation> {
    RestOperation::find(parts.method.as_str(), operation_path(parts))
}

/// Returns true if the request has the path of an operation, or is signed for the service.
pub(super) fn is_rest_json(parts: &Parts) -> bool {
    let is_signed_for_service = || {
        read_aws_signature(parts, &[]).is_ok_and(|s| s.service == Service::AccessAnalyzer.name())
    };
    !operation_path(parts).trim_matches('/').is_empty()
        && (find_operation(parts).is_some() || is_signed_for_service())
}

/// One REST-JSON request.
pub(super) struct RestJsonCodec {
    operation: Option<RestOperation>,
    route: Option<&'static Route<access_analyzer::Handler>>,
}

impl RestJsonCodec {
    /// Looks up the operation that the method and path name.
    pub(super) fn route(parts: &Parts) -> (Operation, Self) {
        let operation = find_operation(parts);
        let name = operation.map(RestOperation::name);
        let route = name.and_then(access_analyzer::find);
        let unsupported = || Operation::unsupported(Service::AccessAnalyzer, name);
        (route.map_or_else(unsupported, |route| route.operation), Self { operation, route })
    }
}

impl Codec for RestJsonCodec {
    type Input = (access_analyzer::Handler, Fields);
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Self::Input, ApiError> {
        let operation = self.operation.ok_or_else(|| {
            invalid("UnknownOperationException", "No operation has this HTTP method and path.")
        })?;
        let route = self.route.ok_or_else(|| {
            let message = format!(
                "The operation {} is not supported. Tidegate supports only ValidatePolicy, \
                 CheckNoNewAccess, CheckAccessNotGranted and CheckNoPublicAccess.",
                operation.name()
            );
            validation_error("notSupported", message)
        })?;
        let query = cx.head().parts.uri.query().unwrap_or_default();
        let input = operation.input(query, &payload.bytes()).map_err(input_error)?;
        let recorded = RECORDED_MEMBERS
            .iter()
            .fold(Fields::new(), |fields, name| fields.with_some(name, input.probe(name).cloned()));
        cx.audit().request_fields(&recorded);
        Ok((route.handler, input))
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (handler, input): Self::Input,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            let output = handler(cx, &input).await?;
            set_metadata_headers(cx)?;
            Ok(response(StatusCode::OK, CONTENT_TYPE, output.to_string()))
        })
    }
}

/// Returns a `ValidationException` with one of the service model's reasons.
fn validation_error(reason: &str, message: String) -> ApiError {
    invalid(RestError::VALIDATION, message).with_detail("exception_reason", reason).into()
}

fn input_error(error: AwsError) -> ApiError {
    match error.code {
        Code::ValidationError => invalid(RestError::VALIDATION, error.message).into(),
        _ => validation_error("cannotParse", error.message),
    }
}

pub(super) fn encode_error(error: &ApiError) -> HttpResponse {
    let reason = error.exception_reason();
    let RestError { status, name, body } = RestError::new(error.aws(), error.exception(), reason);
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = response(status, CONTENT_TYPE, body);
    set_header(&mut response, "x-amzn-errortype", name.to_owned());
    response
}
