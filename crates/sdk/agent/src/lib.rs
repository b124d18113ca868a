//! `tidegate agent`: a sidecar that serves the decision API and `AuthZEN` from a follower.
//!
//! The agent holds no user's secret, so it cannot verify signatures. It listens only on a Unix
//! socket or a loopback address, and authenticates callers by the socket's permissions or by a
//! token. `docs/guides/agent.md` describes its use.
//!
//! # Invariants
//!
//! - The agent's credentials are used only for the methods of the decision API. It forwards
//!   messages and consistency tokens to nodes, and never a path or any other header.
//! - Every request names its principal. None defaults to the agent's own identity.
//! - A request's body is read only after the request is authenticated.
//! - A stream never answers from older state than it has already reported, whether the follower or
//!   a node decided.

mod access;
mod authzen;
mod config;
mod decisions;
mod grpc;
mod listener;
mod metrics;
mod response;
mod router;
mod server;
mod stream;

pub use config::{Config, StartError};
pub use server::Server;
