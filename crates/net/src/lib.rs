//! Sockets, TLS, connection limits, HTTP and telemetry. Knows nothing about cluster state.
//!
//! All network access, wall-clock time and entropy come from [`platform::Platform`], so the
//! simulator can run the layers above deterministically.
//!
//! | area | modules |
//! |---|---|
//! | runtime | [`platform`], [`blocking`], [`held_ports`], [`dual_stack`], [`local_user`] |
//! | inbound | [`connection`], [`http_server`], [`tls`], [`proxy_protocol`], [`forwarded`] |
//! | outbound | [`egress`], [`http_client`], [`fault_injection`] |
//! | limits | [`budget`], [`slot`], [`fair_limiter`] |
//! | observability | [`telemetry`], [`log_throttle`] |
//!
//! # Invariants
//!
//! - Every listener bounds its connections, their memory and the duration of a handshake.
//! - A peer's identity comes from its certificate, never from its messages.
//! - A peer connection is closed when the CA of its certificate is no longer trusted.
//! - A node's outbound requests connect only to addresses that were checked after name resolution,
//!   or to names that the operator lets a proxy resolve.

pub mod blocking;
pub mod budget;
pub mod connection;
pub mod dual_stack;
pub mod egress;
pub mod fair_limiter;
pub mod fault_injection;
pub mod forwarded;
pub mod held_ports;
pub mod http_client;
pub mod http_server;
mod linger;
pub mod local_user;
pub mod log_throttle;
mod meter;
pub mod platform;
pub mod proxy_protocol;
mod rejection_log;
pub mod slot;
pub mod telemetry;
pub mod tls;
