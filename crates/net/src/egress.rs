//! Outbound HTTP(S) to hosts outside the cluster, such as identity providers and audit sinks.
//!
//! Accounts choose these URLs, so every request is bounded in time and size, follows no redirects,
//! and connects only to permitted addresses.

mod address;
mod fetch;
mod proxy;
mod trust;

pub use address::{is_loopback, is_private};
pub use fetch::{Credentials, FetchError, Fetcher};
pub use proxy::{HostPattern, ProxyConfig, ProxyUrl};
