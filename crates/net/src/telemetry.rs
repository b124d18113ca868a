//! Prometheus metrics, logging and distributed tracing.

pub mod metrics;
pub mod server;
pub mod trace;
