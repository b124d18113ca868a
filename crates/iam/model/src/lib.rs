//! The replicated data model: IAM entities, commands, and the state machine that applies them.
//!
//! A Raft group's state is a persistent (structurally shared) value that changes only by merging
//! key-value *records*. Applying a [`Command`] produces records and has no other effect. A
//! restarting node merges the records in its store, and a read replica merges those it receives by
//! gossip. The view used for authorization decisions is therefore just a clone of the state, and is
//! identical on every node.
//!
//! - [`GroupState`] is the state of one Raft group, with an [`AccountState`] per account.
//! - [`DirectoryState`] is the cluster-wide directory of nodes, Raft groups and accounts.
//! - [`Envelope`] is a command with its caller, as stored in the Raft log.
//! - [`Rejection`] is the reason that a command failed.
//!
//! # Invariants
//!
//! - Replaying a command's records yields the same state as applying the command.
//! - A rejected command changes nothing and emits no records.
//! - Applying is deterministic: it uses no clock, randomness or unordered map. Times, ids and
//!   secrets are part of the command.
//! - Every command is authorized again at its own log index.

mod apply;
mod caller;
pub mod command;
pub mod compliance;
mod directory;
pub mod federation;
#[cfg(test)]
mod golden;
mod idempotency;
pub mod ids;
mod key;
pub mod membership;
pub mod mfa;
pub mod node_local;
pub mod permissions;
mod quota;
pub mod record;
pub mod recovery;
pub mod registered_resource;
mod rejection;
mod request_context;
pub mod resource;
pub mod secrets;
pub mod service_linked;
pub mod sign_in;
mod state;
pub mod trusted;
mod validate;
pub mod version;

pub use apply::{check_command, no_such_resource};
pub use caller::ResolvedCaller;
pub use command::{CallerRef, Command, Envelope, ObjectKind, Outcome, Reply};
pub use directory::{DirectoryState, RegisteredResource, check_resource_policy};
pub use key::{EntityKind, Key};
pub use permissions::{Collection, RequiredPermission, TargetResource};
pub use quota::*;
pub use rejection::{Rejection, RejectionKind};
pub use request_context::encode_context;
pub use resource::ResourceKind;
pub use state::{
    AccountState, ApplyOutput, BadRecord, Entity, GroupState, LocalPlacement, LocalRow, PolicyState,
};
pub use validate::{
    DUPLICATE_TAG_KEYS, check_control_characters, check_documents, check_reserved_tags,
};
