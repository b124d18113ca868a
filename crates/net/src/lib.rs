//! TODO

pub mod blocking;
pub mod connection;
pub mod connection_limiter;
pub mod egress;
pub mod fair_limiter;
pub mod fault_injection;
pub mod log_throttle;
pub mod platform;
pub mod proxy_protocol;
pub mod telemetry;
pub mod tls;
