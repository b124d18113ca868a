//! `Multiplex`: a gateway's calls on one stream. They run concurrently, and each fails on its own.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture};
use http::HeaderName;
use prost::Message as _;
use tidegate_authn::RequestSignature;
use tidegate_decision_protocol::to_wire_error;
use tidegate_proto::gateway::v1::{
    MultiplexRequest, MultiplexResponse, multiplex_response::Outcome,
};
use tidegate_service::{Caller, ServiceError, check_in, revalidate_session_token};
use tracing::Instrument as _;

use super::AUTHORIZE_ACTION;
use crate::{
    context::ClusterContext,
    error::ApiError,
    operation::Operation,
    ops::{
        inbox::{Event, Inbox},
        wire::MessageStream,
    },
    pipeline::{StreamedCall, UnaryHandler},
    request::{RequestHead, header},
    state::Api,
};

/// Reports `limits.message_bytes_max`, so that the gateway never exceeds it.
const BYTES_MAX_HEADER: HeaderName = HeaderName::from_static("x-tidegate-bytes-max");
/// The size of the largest response that is sent on the stream.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

#[derive(Clone)]
struct Method {
    path: &'static str,
    head: Arc<RequestHead>,
    handler: UnaryHandler,
}

struct FinishedCall {
    correlation_id: u64,
    /// The tokens that the call waited for.
    tokens: Option<String>,
    result: Result<Option<Bytes>, ApiError>,
}

struct StreamState {
    api: Arc<Api>,
    caller: Caller,
    /// The stream's signature, if it was made with temporary credentials.
    session: Option<RequestSignature>,
    methods: Vec<Method>,
    /// The last tokens that the view has covered. It never goes back, so they need no second check.
    covered_tokens: String,
    inbox: Inbox<MultiplexRequest, FinishedCall>,
}

/// Returns the responses to calls of `methods`, which are given with their paths.
pub(crate) fn multiplex(
    cx: &ClusterContext,
    input: MessageStream<MultiplexRequest>,
    methods: impl Iterator<Item = (&'static str, Operation, UnaryHandler)>,
) -> Result<MessageStream<MultiplexResponse>, ApiError> {
    cx.authorize_operator(AUTHORIZE_ACTION, "*")?;
    cx.set_header(BYTES_MAX_HEADER, &cx.config().limits.message_bytes_max.to_string());
    let (api, RequestHead { protocol, parts, source, .. }) = (cx.api()?, cx.head());
    let method = |(path, operation, handler)| {
        let head = RequestHead::new(*protocol, operation, parts.clone(), source.clone());
        Method { path, head: Arc::new(head), handler }
    };
    let signature = RequestSignature::parse(&|name: &str| header(parts, name))?;
    // The signature covers no message, so a captured one must not give lasting access.
    let validity = signature.remaining_validity(api.cluster.platform.real_wall());
    let input = input.take_until(tokio::time::sleep(validity)).boxed();
    let state = StreamState {
        api: Arc::clone(api),
        caller: cx.caller()?.clone(),
        session: signature.session_token.is_some().then_some(signature),
        methods: methods.map(method).collect(),
        covered_tokens: String::new(),
        inbox: Inbox::new(api, input),
    };
    let responses = futures::stream::try_unfold(Box::new(state), |mut state| async move {
        Ok(state.next_response().await?.map(|response| (response, state)))
    });
    Ok(responses.boxed())
}

impl StreamState {
    /// Returns the next response; `None` after the last.
    async fn next_response(&mut self) -> Result<Option<MultiplexResponse>, ApiError> {
        while let Some(event) = self.inbox.next(self.inbox.in_progress()).await? {
            match event {
                Event::Received(request) => {
                    self.check_credentials()?;
                    let (bytes, call) = (request.encoded_len(), self.call(request));
                    self.inbox.start(bytes, call);
                }
                Event::Finished(call) => return Ok(Some(self.respond(call)?)),
                Event::Idle => self.check_caller()?,
            }
        }
        Ok(None)
    }

    fn check_credentials(&mut self) -> Result<(), ServiceError> {
        let (api, view) = (&self.api, self.api.cluster.views.load());
        if let Some(signature) = &self.session {
            // Only the token names the node that issued it, which may have been evicted since.
            let (key, now) = (api.cluster.cluster_key(), api.cluster.platform.wall());
            revalidate_session_token(&view, key, &api.credentials, signature, now)?;
        }
        api.revalidate_caller(&mut self.caller, &view)
    }

    /// Fails if the caller may no longer hold the stream.
    fn check_caller(&mut self) -> Result<(), ServiceError> {
        self.check_credentials()?;
        check_in(&self.api.cluster.views.load(), &self.caller, AUTHORIZE_ACTION, "*")
    }

    fn call(&self, request: MultiplexRequest) -> BoxFuture<'static, FinishedCall> {
        let MultiplexRequest { correlation_id, method, payload, tokens, timeout_millis } = request;
        let method = self.methods.iter().find(|known| known.path == method).cloned();
        let tokens = (!tokens.is_empty() && tokens != self.covered_tokens).then_some(tokens);
        let (api, caller) = (Arc::clone(&self.api), self.caller.clone());
        Box::pin(async move {
            let Some(Method { path, head, handler }) = method else {
                let result = Err(ApiError::invalid("the stream does not carry this method"));
                return FinishedCall { correlation_id, tokens, result };
            };
            let call = StreamedCall {
                head,
                handler,
                caller,
                payload,
                tokens: tokens.as_deref(),
                timeout: (timeout_millis > 0).then(|| Duration::from_millis(timeout_millis.into())),
            };
            let node = api.cluster.me;
            let span = tracing::info_span!("call", otel.kind = "server", path, %node);
            let result = call.run(&api).instrument(span).await;
            FinishedCall { correlation_id, tokens, result }
        })
    }

    fn respond(&mut self, call: FinishedCall) -> Result<MultiplexResponse, ServiceError> {
        let FinishedCall { correlation_id, tokens, result } = call;
        if let (Some(tokens), Ok(_)) = (tokens, &result) {
            self.covered_tokens = tokens;
        }
        let outcome = match result {
            Ok(Some(payload)) if payload.len() > RESPONSE_BYTES_MAX => Outcome::TooLarge(true),
            Ok(Some(payload)) => Outcome::Payload(payload),
            Ok(None) => Outcome::MustForward(true),
            Err(error) => {
                // Each handler checks the caller's permission, so its loss appears as a failure.
                self.check_caller()?;
                Outcome::Error(to_wire_error(error.into()))
            }
        };
        Ok(MultiplexResponse { correlation_id, outcome: Some(outcome) })
    }
}
