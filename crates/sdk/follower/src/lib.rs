//! Authorization decisions inside your own process.
//!
//! A [`Follower`] receives one account's policies from a node, keeps them up to date, and decides
//! with the same engine as the nodes. It is not a cluster member and receives no secrets.
//!
//! ```no_run
//! # async fn example(client: tidegate_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use tidegate_follower::{AuthorizationRequest, Follower};
//!
//! let limit = Duration::from_secs(60);
//! let follower = Follower::builder(client).max_staleness(limit).connect().await?;
//! let decision = follower.decide(&AuthorizationRequest {
//!     principal: "arn:aws:iam::123456789012:user/ada".into(),
//!     action: "shop:GetOrder".into(),
//!     resource: "arn:aws:shop::123456789012:order/17".into(),
//!     ..AuthorizationRequest::default()
//! })?;
//! println!("allowed: {}, at most {:?} old", decision.is_allowed(), decision.staleness());
//! # Ok(()) }
//! ```
//!
//! [`Follower::decide`] is synchronous and never contacts a node. [`Follower::authorize`] also
//! forwards the requests that only a node can decide. See `docs/guides/followers.md`.
//!
//! # Invariants
//!
//! - A local decision has the same result as one that the follower's credentials request from a
//!   node with the same state.
//! - No decision, local or forwarded, uses state that is older than the staleness limit.
//! - Time and jitter come only from `tokio::time` and the client, so a simulator can control them.

mod authorize;
mod builder;
mod decision;
mod follower;
mod local;
mod state;
mod stream;
mod task;
mod tokens;
mod uses;

pub use builder::Builder;
pub use decision::{DecideError, Decision};
pub use follower::{Follower, Status};
pub use tidegate_client::{CallError, Client, Credentials};
pub use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    decision::v1::{
        AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, BatchAuthorizeRequest,
        BatchAuthorizeResponse, ContextEntry, Effect, ExternalSubject,
    },
};
pub use tidegate_service::{Reason, ServiceError};
