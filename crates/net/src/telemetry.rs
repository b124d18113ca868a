//! Prometheus metrics, logging and distributed tracing.

pub mod metrics;
mod sampler;
pub mod server;
pub mod stderr;
pub mod trace;
