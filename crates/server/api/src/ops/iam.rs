//! The IAM handlers. [`registry::aws`](crate::registry::aws) maps operations to them.
//!
//! Every write must be safe to retry: a replayed commit returns the reply of the first attempt, so
//! IDs and secrets in the output come from the reply, and a precondition that the first attempt
//! invalidated goes through `support::replay_or`.

pub(crate) mod account;
pub(crate) mod credentials;
pub(crate) mod extensions;
pub(crate) mod identities;
pub(crate) mod policies;
pub(crate) mod reports;
pub(crate) mod shapes;
pub(crate) mod support;
pub(crate) mod tags;
