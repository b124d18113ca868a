//! The `[telemetry]` section.

use serde::{Deserialize, Serialize};
use tidegate_net::telemetry::trace::DEFAULT_SAMPLE_RATIO;

use super::ConfigError;

/// Settings for exporting traces.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// The OTLP gRPC endpoint for traces. Export is disabled if empty.
    pub otlp_endpoint: String,
    /// The fraction of requests without a `traceparent` header that are traced, from 0 to 1.
    pub sample_ratio: f64,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        Self { otlp_endpoint: String::new(), sample_ratio: DEFAULT_SAMPLE_RATIO }
    }
}

impl TelemetryConfig {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if (0.0..=1.0).contains(&self.sample_ratio) {
            return Ok(());
        }
        let reason = format!("must be between 0 and 1, but is {}", self.sample_ratio);
        Err(ConfigError::Value { key: "telemetry.sample_ratio", reason })
    }
}
