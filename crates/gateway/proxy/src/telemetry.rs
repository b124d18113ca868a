//! The access log, metrics and health checks.

mod access_log;
pub(crate) mod admin;
mod metrics;
mod usage;

pub(crate) use access_log::AccessLog;
pub(crate) use metrics::Metrics;
pub(crate) use usage::Usage;
