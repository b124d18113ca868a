//! The request pipeline, the registry of operations and their handlers.
//!
//! A front end decodes a request and calls [`pipeline::run`], which authenticates, rate-limits,
//! executes or forwards, and audits it as specified by the operation's entry in the [`registry`].
//! The handler, in [`ops`], receives a [`Context`] and accesses account state through it.
//!
//! # Invariants
//!
//! - A request succeeds only after a permission check has passed, unless the registry exempts it.
//! - A change and its audit record commit in the same Raft log entry.
//! - A node serves every write that it has acknowledged, unless a propagation model delays it.
//! - Expensive operations never run on the serving threads.
//! - No code branches on an operation's name, and request state is always passed explicitly.

pub mod audit;
pub mod authenticate;
mod challenge;
pub mod condition_keys;
pub mod consistency;
pub mod context;
pub mod decide;
pub mod dummy_keys;
mod error;
pub mod followers;
pub mod forward;
pub mod history;
pub mod jwks_cache;
pub mod limits;
pub mod observer;
mod operation;
pub mod ops;
mod passwords;
pub mod pipeline;
pub mod registry;
pub mod relay;
pub mod request;
pub mod serve_status;
pub mod sign_in;
mod state;
mod text;
pub mod usage;

pub use context::{ClusterContext, Context};
pub use error::ApiError;
pub use operation::{Flag, Kind, Operation, Queue, Service};
pub use ops::propagation::read_followers;
pub use state::Api;
