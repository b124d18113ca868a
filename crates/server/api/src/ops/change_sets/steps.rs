//! The codec of a step, which converts between JSON and the input and output of a handler.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::{Map, Value};
use tidegate_aws_protocol::{Fields, OperationRef, Service, output_object};

use crate::{
    context::{ClusterContext, Context, StepHandler},
    error::ApiError,
    operation::Operation,
};

type FieldsHandler = for<'a> fn(&'a Context, &'a Fields) -> BoxFuture<'a, Result<Fields, ApiError>>;
type MessageHandler =
    for<'a> fn(&'a ClusterContext, Bytes) -> BoxFuture<'a, Result<Bytes, ApiError>>;

/// The fields of a request that set options. A step that ignored one would mislead its caller.
const OPTIONS: [&str; 4] = ["consistency", "request_id", "validate_only", "etag"];

/// The gRPC methods by path.
static METHODS: LazyLock<BTreeMap<String, MethodDescriptor>> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(tidegate_proto::FILE_DESCRIPTORS).unwrap_or_default();
    let mut methods = BTreeMap::new();
    for service in pool.services() {
        for method in service.methods() {
            methods.insert(format!("/{}/{}", service.full_name(), method.name()), method);
        }
    }
    methods
});

/// An operation that a step names.
#[derive(Clone, Copy)]
pub(crate) struct StepRoute {
    pub(crate) operation: Operation,
    pub(crate) kind: StepKind,
}

/// The handler of a [`StepRoute`].
#[derive(Clone, Copy)]
pub(crate) enum StepKind {
    /// An operation of AWS IAM.
    Iam(FieldsHandler),
    /// The gRPC method with this path.
    Rpc(&'static str, MessageHandler),
}

/// A step of a request.
pub(super) struct StepCall {
    pub(super) route: StepRoute,
    pub(super) parameters: String,
}

impl StepHandler for StepCall {
    fn operation(&self) -> Operation {
        self.route.operation
    }

    fn run<'a>(&'a self, cx: &'a ClusterContext) -> BoxFuture<'a, Result<Value, ApiError>> {
        Box::pin(async move {
            let parameters = parse_object(&self.parameters)?;
            match self.route.kind {
                StepKind::Iam(handler) => {
                    let input = decode_fields(cx, parameters)?;
                    let output = handler(cx, &input).await?;
                    cx.audit().response_fields(&output);
                    Ok(output_object(&output))
                }
                StepKind::Rpc(path, handler) => {
                    let method = METHODS.get(path).ok_or_else(no_model)?;
                    let output = handler(cx, decode_message(cx, method, parameters)?).await?;
                    let output = DynamicMessage::decode(method.output(), output)
                        .map_err(ApiError::internal)?;
                    cx.audit().response_message(&output);
                    serde_json::to_value(&output).map_err(ApiError::internal)
                }
            }
        })
    }
}

fn no_model() -> ApiError {
    ApiError::internal("the operation of a step has no model")
}

/// Parses a step's parameters, which can be empty. The error does not quote them.
fn parse_object(text: &str) -> Result<Map<String, Value>, ApiError> {
    serde_json::from_str(if text.is_empty() { "{}" } else { text })
        .map_err(|_| ApiError::invalid("The parameters are not a JSON object."))
}

/// Records parameters that could not be decoded. The error can quote an invalid value, which the
/// redactor must have seen.
fn record_invalid(cx: &Context, parameters: &Value) {
    cx.audit().request(|redactor| match redactor.filter_json("", parameters) {
        Some(Value::Object(members)) => members,
        _ => Map::new(),
    });
}

fn decode_fields(cx: &Context, parameters: Map<String, Value>) -> Result<Fields, ApiError> {
    let operation = Service::Iam.api().operation(cx.operation().name).ok_or_else(no_model)?;
    let input = OperationRef { service: Service::Iam, operation }.input_object(&parameters);
    let input = input.inspect_err(|_| record_invalid(cx, &Value::Object(parameters)))?;
    cx.audit().request_fields(&input);
    cx.audit().check_size()?;
    Ok(input)
}

fn decode_message(
    cx: &Context,
    method: &MethodDescriptor,
    parameters: Map<String, Value>,
) -> Result<Bytes, ApiError> {
    let parameters = Value::Object(parameters);
    let request = DynamicMessage::deserialize(method.input(), &parameters).map_err(|error| {
        record_invalid(cx, &parameters);
        ApiError::invalid(format!("invalid parameters: {error}"))
    })?;
    cx.audit().request_message(&request);
    if let Some(option) = OPTIONS.into_iter().find(|name| request.has_field_by_name(name)) {
        return Err(ApiError::invalid(format!("a step cannot have its own `{option}`")));
    }
    cx.audit().check_size()?;
    Ok(request.encode_to_vec().into())
}
