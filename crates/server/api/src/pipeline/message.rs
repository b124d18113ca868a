//! The pipeline for a decision that arrives as a message on an authenticated stream.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::HeaderMap;
use tidegate_service::{Caller, Reason, ServiceError};

use super::{Measurement, Outcome, Response, admit, count_error, limit};
use crate::{context::ClusterContext, error::ApiError, request::RequestHead, state::Api};

/// A handler that takes and returns an encoded message.
pub(crate) type UnaryHandler =
    for<'a> fn(&'a ClusterContext, Bytes) -> BoxFuture<'a, Result<Bytes, ApiError>>;

/// A call to a unary method whose kind is `Decision`. Such a call has no audit record of its own.
pub(crate) struct StreamedCall<'a> {
    /// The head of the stream, with the method's registry row.
    pub(crate) head: Arc<RequestHead>,
    pub(crate) handler: UnaryHandler,
    /// The stream's caller, which has just been revalidated.
    pub(crate) caller: Caller,
    pub(crate) payload: Bytes,
    /// The consistency tokens to wait for, separated by commas.
    pub(crate) tokens: Option<&'a str>,
    pub(crate) timeout: Option<Duration>,
}

impl StreamedCall<'_> {
    /// Returns the encoded response. Returns `None` if the call must be forwarded, which is
    /// impossible because it has no signature for a voter to verify.
    pub(crate) async fn run(self, api: &Arc<Api>) -> Result<Option<Bytes>, ApiError> {
        let Self { head, handler, mut caller, payload, tokens, timeout } = self;
        let (wait_max, started) = (api.cluster.config.wait_max(), api.cluster.platform.monotonic());
        let timeout = timeout.map_or(wait_max, |timeout| timeout.min(wait_max));
        let measurement = Measurement::new(&api.cluster, &head, started);
        // A wait ends before the call is canceled, so that it can report its own reason.
        let cx = ClusterContext::new(api, &head, started + timeout * 15 / 16);
        let call = async {
            if let Some(tokens) = tokens {
                admit::wait_for_tokens(api, &cx, tokens).await?;
                caller.revalidate(&api.cluster.views.load(), cx.now())?;
            }
            cx.set_caller(Box::new(caller), None);
            let _permit = limit(api, &cx)?;
            let output = handler(&cx, payload).await?;
            cx.require_authorization()?;
            Ok::<_, ApiError>(output)
        };
        // The client cannot cancel a single message, as it does a unary call that takes too long.
        let result = tokio::time::timeout(timeout, call).await.unwrap_or_else(|_| {
            Err(ServiceError::new(Reason::Overloaded, "the call did not finish in time").into())
        });
        let response = Response {
            outcome: result.map_or_else(Outcome::Error, Outcome::Success),
            headers: HeaderMap::new(),
            is_authenticated: true,
            redirect: cx.forward_target().map(|target| target.group),
        };
        measurement.finish(&response);
        match (response.outcome, response.redirect) {
            (Outcome::Success(output), None) => Ok(Some(output)),
            (Outcome::Error(error), None) => {
                count_error(api, &error);
                Err(error)
            }
            _ => Ok(None),
        }
    }
}
