//! The pipeline's codec for gRPC requests.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use prost_reflect::{DynamicMessage, Value};
use tidegate_api::{
    ApiError, ClusterContext, Context, Flag, Kind, audit,
    ops::wire::{self, MessageStream},
    pipeline::Codec,
    registry::{aws, rpc},
    request::Payload,
};
use tidegate_aws_protocol::Fields;
use tidegate_cluster::Cluster;

use super::{
    framing::{self, ResponseBody},
    routes::{Handler, Method},
    status, transcode,
};

/// The codec of one request.
pub(super) struct GrpcCodec {
    pub(super) cluster: Arc<Cluster>,
    /// `None` if the path is unknown.
    pub(super) method: Option<&'static Method>,
}

/// A handler together with its decoded input.
pub(super) enum Input {
    Unary(rpc::Call<Bytes, Bytes>, Bytes),
    ServerStreaming(rpc::Call<Bytes, MessageStream<Bytes>>, Bytes),
    Bidirectional(rpc::Call<MessageStream<Bytes>, MessageStream<Bytes>>, MessageStream<Bytes>),
    Transcoded(aws::Handler, Fields),
}

impl Codec for GrpcCodec {
    type Input = (&'static Method, Input);
    type Output = ResponseBody;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Self::Input, ApiError> {
        let method = self.method.ok_or_else(|| status::unimplemented("unknown method"))?;
        let input = match method.handler {
            Handler::Native(rpc::Handler::Unary(handler)) => {
                Input::Unary(handler, self.native_message(cx, method, &payload)?)
            }
            Handler::Native(rpc::Handler::ServerStreaming(handler)) => {
                Input::ServerStreaming(handler, self.native_message(cx, method, &payload)?)
            }
            Handler::Native(rpc::Handler::Bidirectional(handler)) => {
                let bytes_max = cx.config().limits.message_bytes_max;
                let slot = cx.head().source.slot.as_deref();
                Input::Bidirectional(handler, framing::messages(payload, bytes_max, slot))
            }
            Handler::Transcoded(model, handler) => {
                let request =
                    self.inspect(cx, method, framing::single_message(payload.bytes())?)?;
                Input::Transcoded(handler, transcode::request(model, &request)?)
            }
        };
        Ok((method, input))
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (method, input): Self::Input,
    ) -> BoxFuture<'a, Result<ResponseBody, ApiError>> {
        Box::pin(dispatch(cx, method, input))
    }
}

impl GrpcCodec {
    fn native_message(
        &self,
        cx: &Context,
        method: &Method,
        payload: &Payload,
    ) -> Result<Bytes, ApiError> {
        let message = framing::single_message(payload.bytes())?;
        // Reflection is too slow for decisions and for unauthenticated input.
        if method.operation.kind != Kind::Decision && !method.operation.has(Flag::Unsigned) {
            self.inspect(cx, method, message.clone())?;
        }
        Ok(message)
    }

    /// Decodes a request by reflection, records it for the audit log and applies its options.
    fn inspect(
        &self,
        cx: &Context,
        method: &Method,
        message: Bytes,
    ) -> Result<DynamicMessage, ApiError> {
        let malformed = |error| ApiError::invalid(format!("invalid message: {error}"));
        let request =
            DynamicMessage::decode(method.descriptor.input(), message).map_err(malformed)?;
        cx.audit().request_message(&request);
        for (field, value) in request.fields() {
            match (field.name(), value) {
                ("consistency", Value::Message(message)) => {
                    let message = message.transcode_to().map_err(malformed)?;
                    let consistency = wire::consistency(&self.cluster, Some(&message))?;
                    cx.update_options(|options| options.consistency = consistency);
                }
                ("request_id", Value::String(key)) => {
                    cx.update_options(|options| options.idempotency_key.clone_from(key));
                }
                ("validate_only", Value::Bool(dry_run)) => {
                    cx.update_options(|options| options.dry_run = *dry_run);
                }
                ("etag", Value::String(etag)) => {
                    cx.update_options(|options| options.etag.clone_from(etag));
                }
                _ => {}
            }
        }
        Ok(request)
    }
}

async fn dispatch(
    cx: &ClusterContext,
    method: &Method,
    input: Input,
) -> Result<ResponseBody, ApiError> {
    match input {
        Input::Unary(handler, request) => {
            let response = handler(cx, request).await?;
            if method.operation.records_response() {
                cx.audit().encoded_response(method.descriptor.output(), &response);
            }
            ResponseBody::unary(&response)
        }
        Input::ServerStreaming(handler, request) => {
            let mut responses = handler(cx, request).await?;
            let output = method.descriptor.output();
            // The audit record contains the first message of a stream.
            if method.operation.records_response() && audit::has_members(&output) {
                let Some(first) = responses.next().await else {
                    return Ok(ResponseBody::streaming(stream::empty().boxed()));
                };
                if let Ok(first) = &first {
                    cx.audit().encoded_response(output, first);
                }
                responses = stream::iter([first]).chain(responses).boxed();
            }
            Ok(ResponseBody::streaming(responses))
        }
        Input::Bidirectional(handler, requests) => {
            handler(cx, requests).await.map(ResponseBody::streaming)
        }
        Input::Transcoded(handler, input) => {
            let output = handler(cx, &input).await?;
            let response = transcode::to_message(&method.descriptor.output(), &output)?;
            let encoded = transcode::encode_response(cx, &response)?;
            cx.audit().response_message(&response);
            ResponseBody::unary(&encoded)
        }
    }
}
