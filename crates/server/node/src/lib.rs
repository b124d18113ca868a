//! One node of a Tidegate cluster: wiring, startup, supervision and shutdown.
//!
//! This crate has no request or replication logic. [`Node::start`] opens the layers below it
//! (cluster, controllers, audit log, API, front ends) in order and spawns their tasks.
//!
//! Invariants:
//! - Every long-lived task is supervised. If one panics or returns early, `/livez` fails and
//!   [`Node::failed`] resolves; the owner of the node must then end the process.
//! - The operating system is reached only through `tidegate_net::platform::Platform`, so the same
//!   node runs in the simulator.

mod development;
mod error;
mod health;
mod listeners;
mod node;
mod seed;
mod serve;
mod service_session;
mod startup;
mod supervisor;

pub use development::{AccountLookup, DelayedViews, PrincipalCredentials, SessionIssuer};
pub use error::{NodeFailure, StartError};
pub use node::Node;
pub use seed::{SeedAccount, SeedKey};
pub use service_session::ServiceSession;
pub use supervisor::TaskFailure;
pub use tidegate_api::{
    ApiError,
    dummy_keys::DummyKey,
    history,
    observer::{Observation, ObservedRequest},
    serve_status,
};
pub use tidegate_service::{AssumeRoleAsService, AuthorizationResponse, ServiceError};
