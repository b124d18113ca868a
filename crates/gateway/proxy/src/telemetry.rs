//! The access log, metrics and health checks.

mod access_log;
pub(crate) mod admin;
mod metrics;

pub(crate) use access_log::AccessLog;
pub(crate) use metrics::Metrics;
