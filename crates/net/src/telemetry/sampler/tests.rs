//! Tests of trace sampling, through real spans.

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::SdkTracerProvider;
use tracing_subscriber::layer::SubscriberExt as _;

use super::*;
use crate::telemetry::trace::{set_remote_parent, traceparent};

const SAMPLED: Option<&str> = Some("00-00000000000000000000000000000001-00f067aa0ba902b7-01");
const UNSAMPLED: Option<&str> = Some("00-00000000000000000000000000000001-00f067aa0ba902b7-00");

fn install(ratio: f64) -> tracing::subscriber::DefaultGuard {
    let provider = SdkTracerProvider::builder().with_sampler(BoundedSampler::new(ratio)).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    tracing::subscriber::set_default(tracing_subscriber::registry().with(layer))
}

/// Returns how many of 2,000 spans are sampled.
fn count_sampled(kind: &str, parent: Option<&str>) -> u32 {
    let is_sampled = |_| {
        let span = tracing::info_span!("call", otel.kind = kind);
        set_remote_parent(&span, parent);
        u32::from(traceparent(&span).unwrap().ends_with("-01"))
    };
    (0..2_000).map(is_sampled).sum()
}

#[tokio::test(start_paused = true)]
async fn bounds_the_sampled_spans() {
    let cases = [
        (0.0, "server", None, 0),
        (1.0, "server", None, SPANS_MAX),
        (0.0, "server", SAMPLED, CLIENT_TRACES_MAX),
        // This trace ID would pass any ratio.
        (0.01, "server", UNSAMPLED, 0),
        (0.0, "internal", SAMPLED, SPANS_MAX),
    ];
    for (ratio, kind, parent, expected) in cases {
        let _guard = install(ratio);
        assert_eq!(count_sampled(kind, parent), expected, "{ratio} {kind} {parent:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn clients_exhaust_only_their_own_budget_for_one_window() {
    let _guard = install(1.0);
    assert_eq!(count_sampled("server", SAMPLED), CLIENT_TRACES_MAX);
    assert_eq!(count_sampled("server", None), SPANS_MAX - CLIENT_TRACES_MAX);
    tokio::time::advance(WINDOW).await;
    assert_eq!(count_sampled("server", SAMPLED), CLIENT_TRACES_MAX);
}
