//! Trace sampling with a fixed upper bound on the export rate.
//!
//! Any client can send a `traceparent` header, even before it is authenticated, and can choose both
//! the sampled flag and the trace ID. Such traces therefore have their own small budget.

use std::{sync::Arc, time::Duration};

use opentelemetry::{
    Context, KeyValue,
    trace::{Link, SpanKind, TraceContextExt as _, TraceId},
};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, SamplingResult, ShouldSample};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Traces per second that clients can request from one process.
const CLIENT_TRACES_MAX: u32 = 10;
/// Spans per second that one process exports, whatever their origin.
const SPANS_MAX: u32 = 1_000;
const WINDOW: Duration = Duration::from_secs(1);

/// The samples taken in the current window.
#[derive(Debug, Default)]
struct Budget {
    window_start: Duration,
    client_traces: u32,
    spans: u32,
}

impl Budget {
    /// Returns true if one more span may be exported at the monotonic time `now`.
    fn take(&mut self, now: Duration, is_client_trace: bool) -> bool {
        if now >= self.window_start + WINDOW {
            *self = Self { window_start: now, ..Self::default() };
        }
        if self.spans >= SPANS_MAX || is_client_trace && self.client_traces >= CLIENT_TRACES_MAX {
            return false;
        }
        self.spans += 1;
        self.client_traces += u32::from(is_client_trace);
        true
    }
}

/// A sampler that follows a span's parent, or else a ratio, within a [`Budget`].
#[derive(Clone, Debug)]
pub(super) struct BoundedSampler {
    inner: Sampler,
    started: Instant,
    budget: Arc<Mutex<Budget>>,
}

impl BoundedSampler {
    pub(super) fn new(ratio: f64) -> Self {
        Self {
            inner: Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(ratio))),
            started: Instant::now(),
            budget: Arc::default(),
        }
    }
}

impl ShouldSample for BoundedSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let mut result = self.inner.should_sample(parent, trace_id, name, kind, attributes, links);
        // Only front ends create server spans. Other remote parents come from authenticated peers.
        let is_client_trace = *kind == SpanKind::Server
            && parent.is_some_and(|parent| parent.span().span_context().is_remote());
        if result.decision == SamplingDecision::RecordAndSample
            && !self.budget.lock().take(self.started.elapsed(), is_client_trace)
        {
            result.decision = SamplingDecision::Drop;
        }
        result
    }
}

#[cfg(test)]
mod tests;
