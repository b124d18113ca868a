//! The state of a follower: a process that decides for one account without being a cluster member.
//!
//! A node projects its [`View`](crate::View) into [`Entry`] values: the account's records with
//! [`snapshot`] or [`project`], and everything else with a [`Projector`]. The follower passes them
//! to a [`Fold`], which yields a [`Replica`] at each checkpoint. See
//! `docs/adr/0035-stream-a-projection-to-followers.md`.
//!
//! # Invariants
//!
//! - An entry contains only allowlisted fields of one account, and no secret. Of its
//!   organization, it contains only the account's path and the policies in effect for it.
//! - Unless [`Replica::needs_node`] selects a request, [`decide`](crate::decide()) has the same
//!   result on the replica as on the view that it was projected from. The exception is a quarantine
//!   that an earlier node reported and this one has not received: it stays in effect.

pub(crate) mod cursor;
mod fold;
pub(crate) mod membership;
pub(crate) mod profile;
mod projection;
mod projector;
mod replica;

pub use cursor::Cursor;
pub use fold::{Fold, FoldError};
pub use profile::{AuditSelector, NodeSettings};
pub use projection::{Entry, project, snapshot};
pub use projector::Projector;
pub use replica::{NeedsNode, Replica};

/// Maximum length of a follower's name, in bytes.
pub const NAME_BYTES_MAX: usize = 128;
/// Maximum number of consistency tokens in one message from a follower.
pub const TOKENS_PER_MESSAGE_MAX: usize = 64;
/// Maximum number of uses in one message from a follower.
pub const USES_PER_MESSAGE_MAX: usize = 1_000;

#[cfg(test)]
mod tests;
