//! Logging and tracing. One trace follows a change across nodes, from the write to a decision.

use std::{
    fmt,
    io::{self, IsTerminal},
};

use opentelemetry::{
    Context,
    propagation::{Extractor, Injector, TextMapPropagator},
    trace::TracerProvider as _,
};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, SpanExporter, WithExportConfig, WithTonicConfig,
};
use opentelemetry_sdk::{Resource, propagation::TraceContextPropagator, trace::SdkTracerProvider};
use tidegate_base::text::{escape, escape_multiline};
use tonic::transport::Endpoint;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    field::RecordFields,
    fmt::format::{DefaultFields, FormatFields, Writer},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

use super::{sampler::BoundedSampler, stderr};

/// The default fraction of traces that are exported.
pub const DEFAULT_SAMPLE_RATIO: f64 = 0.01;

const TRACEPARENT: &str = "traceparent";

/// A propagation carrier for the `traceparent` header only.
#[derive(Debug, Default)]
struct Traceparent(Option<String>);

impl Injector for Traceparent {
    fn set(&mut self, key: &str, value: String) {
        if key == TRACEPARENT {
            self.0 = Some(value);
        }
    }
}

impl Extractor for Traceparent {
    fn get(&self, key: &str) -> Option<&str> {
        if key == TRACEPARENT { self.0.as_deref() } else { None }
    }

    fn keys(&self) -> Vec<&str> {
        vec![TRACEPARENT]
    }
}

/// Returns the W3C `traceparent` of `span` to send to another node, or `None` if tracing is off.
pub fn traceparent(span: &Span) -> Option<String> {
    let mut carrier = Traceparent::default();
    TraceContextPropagator::new().inject_context(&span.context(), &mut carrier);
    carrier.0
}

/// Makes `span` a child of the remote span in `traceparent`. A malformed value is ignored.
pub fn set_remote_parent(span: &Span, traceparent: Option<&str>) {
    if let Some(text) = traceparent {
        let carrier = Traceparent(Some(text.to_owned()));
        let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &carrier);
        if span.set_parent(context).is_err() {
            tracing::trace!("failed to set span parent");
        }
    }
}

/// The crates whose spans are exported as traces.
const SPAN_FILTER: &str = "off,tidegate_net=info,tidegate_cluster=info,tidegate_audit_log=info,\
    tidegate_controllers=info,tidegate_api=info,tidegate_frontend=info,tidegate_node=info,\
    tidegate_gateway=info";

/// A guard that flushes pending traces on drop.
#[derive(Debug)]
pub struct Telemetry {
    provider: Option<SdkTracerProvider>,
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if let Some(provider) = self.provider.take()
            && let Err(error) = provider.shutdown()
        {
            tracing::debug!(%error, "failed to flush traces");
        }
    }
}

/// Formats the fields of a text log, so that a value cannot add lines or control a terminal.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape(&text))
    }
}

/// Passes log lines to [`stderr::write`]. Each write is a whole line.
struct LogWriter {
    /// JSON allows unprintable characters in strings, so they are escaped here.
    is_json: bool,
}

impl io::Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        stderr::write(if self.is_json { escape_multiline(&text).into() } else { text.into() });
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Installs logging to standard error, as JSON lines or plain text, and exports `sample_ratio` of
/// the traces to `otlp_endpoint` unless it is empty.
///
/// `filter` uses `RUST_LOG` syntax. Only the first call in a process has an effect.
pub fn install(
    filter: &str,
    json: bool,
    otlp_endpoint: &str,
    service: &str,
    sample_ratio: f64,
) -> Telemetry {
    // Spans have their own filter, so that a high log level does not suppress traces.
    let spans = || EnvFilter::new(SPAN_FILTER);
    let filter = || EnvFilter::try_new(filter).unwrap_or_else(|_| EnvFilter::new("info"));
    let use_color = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let writer = move || LogWriter { is_json: json };
    let log = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(use_color);
    let log: Box<dyn Layer<Registry> + Send + Sync> = if json {
        log.json().with_filter(filter()).boxed()
    } else {
        log.fmt_fields(EscapedFields).with_target(false).with_filter(filter()).boxed()
    };
    let provider = exporter(otlp_endpoint, service, sample_ratio);
    let traces = provider.as_ref().map(|p| {
        tracing_opentelemetry::layer().with_tracer(p.tracer("tidegate")).with_filter(spans())
    });
    let logs = tracing_subscriber::registry().with(log);
    // A layer that is `None` has no filter, so it would make the registry build every span.
    let installed = match traces {
        Some(traces) => logs.with(traces).try_init(),
        None => logs.try_init(),
    };
    if installed.is_err() {
        return Telemetry { provider: None };
    }
    Telemetry { provider }
}

fn exporter(endpoint: &str, service: &str, sample_ratio: f64) -> Option<SdkTracerProvider> {
    if endpoint.is_empty() {
        return None;
    }
    let mut builder = SpanExporter::builder().with_tonic().with_endpoint(endpoint);
    // The library interprets or rejects an endpoint of any other form.
    if let Ok(collector) = Endpoint::from_shared(endpoint.to_owned())
        && collector.uri().scheme_str() == Some("http")
    {
        let timeout = OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT;
        let connector = tidegate_dial::Connector { timeout };
        builder =
            builder.with_channel(collector.timeout(timeout).connect_with_connector_lazy(connector));
    }
    match builder.build() {
        Ok(exporter) => Some(
            SdkTracerProvider::builder()
                .with_sampler(BoundedSampler::new(sample_ratio))
                .with_batch_exporter(exporter)
                .with_resource(Resource::builder().with_service_name(service.to_owned()).build())
                .build(),
        ),
        Err(error) => {
            tracing::warn!(%error, endpoint, "failed to create trace exporter");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::TraceContextExt;

    use super::*;

    #[test]
    fn propagates_trace_context() {
        let provider = SdkTracerProvider::builder().build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let _guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
        let write = tracing::info_span!("write");
        let header = traceparent(&write).unwrap();
        let merge = tracing::info_span!("merge");
        set_remote_parent(&merge, Some(&header));
        let trace = |span: &Span| span.context().span().span_context().trace_id();
        assert_eq!(trace(&write), trace(&merge));
        let other = tracing::info_span!("other");
        set_remote_parent(&other, Some("not a traceparent"));
        assert_ne!(trace(&write), trace(&other));
    }
}
