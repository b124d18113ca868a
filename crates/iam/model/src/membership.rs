//! Commands for cluster membership and account migration.
//!
//! A migration has five idempotent steps, driven by the leader of the source Raft group:
//!
//! 1. [`MigrateAccount`]: the directory records the destination under a new placement epoch and
//!    keeps the source as the previous group.
//! 2. [`FenceAccount`]: the source stops accepting writes for the account.
//! 3. [`AdoptAccount`]: the destination receives all rows and idempotency records in chunks. The
//!    account becomes active there with the last chunk.
//! 4. [`AccountMoved`]: the directory records that the destination has the whole account.
//! 5. [`ReleaseAccount`]: once every node serves the account from the destination's state, the
//!    source deletes its rows in chunks. [`AccountReleased`] then completes the migration.

use prost::Message;

/// Registers a node's signing key. Only the node itself can propose this.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AddSigningKey {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Ed25519 public key (32 bytes).
    #[prost(bytes = "bytes", tag = "2")]
    pub public: bytes::Bytes,
}

/// Controls whether a node's past and future sessions are accepted.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetIssuing {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// `true` if the node's sessions are accepted.
    #[prost(bool, tag = "2")]
    pub allowed: bool,
    /// `true` to accept the node's sessions on every node, even though it is not a voter.
    #[prost(bool, tag = "3")]
    pub everywhere: bool,
    /// `true` to permanently revoke the node as compromised.
    #[prost(bool, tag = "4")]
    pub revoke: bool,
}

/// Starts or stops draining a node. A draining node gives up leadership and redirects clients.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DrainNode {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// `true` to stop draining.
    #[prost(bool, tag = "2")]
    pub undrain: bool,
}

/// Adds a node or updates its addresses.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RegisterNode {
    #[prost(message, optional, tag = "1")]
    pub node: Option<crate::record::Node>,
    /// `true` to fail if the node is already registered.
    #[prost(bool, tag = "2")]
    pub must_be_new: bool,
}

/// Decommissions a node. A replacement takes over as voter, and the node is removed once its local
/// records have been replicated.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RetireNode {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// ID of the replacement voter, or 0 if the node is not a voter.
    #[prost(uint64, tag = "2")]
    pub replacement: u64,
}

/// Evicts a node that has been offline for too long. When it rejoins, it uploads the records that
/// only it has and then resyncs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EvictNode {
    #[prost(uint64, tag = "1")]
    pub node: u64,
}

/// Readmits an evicted node so that it can resync.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReadmitNode {
    #[prost(uint64, tag = "1")]
    pub node: u64,
}

/// Adds a Raft group for accounts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AddGroup {
    /// IDs of the voters. They must all be in one region, which becomes the home region.
    #[prost(uint64, repeated, tag = "1")]
    pub voters: Vec<u64>,
}

/// Starts migrating an account to another Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MigrateAccount {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The destination Raft group.
    #[prost(uint32, tag = "2")]
    pub group: u32,
}

/// Stops all writes to an account in the source Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FenceAccount {
    /// The new placement epoch.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The destination Raft group.
    #[prost(uint32, tag = "2")]
    pub to: u32,
}

/// One row of a migrating account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MigratedRow {
    /// The key, encoded without an epoch.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The stored bytes, including any fields that this build does not know.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub revision: u64,
}

/// Writes one chunk of a migrating account to the destination Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AdoptAccount {
    /// The new placement epoch.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The source Raft group.
    #[prost(uint32, tag = "2")]
    pub from: u32,
    /// Log index of the fence in the source.
    #[prost(uint64, tag = "3")]
    pub fence: u64,
    /// Upper bound on the account's existing revisions.
    #[prost(uint64, tag = "4")]
    pub base: u64,
    /// Last key of the previous chunk, or empty for the first chunk.
    #[prost(bytes = "vec", tag = "5")]
    pub after: Vec<u8>,
    /// Last key of this chunk.
    #[prost(bytes = "vec", tag = "6")]
    pub up_to: Vec<u8>,
    /// `true` for the final chunk.
    #[prost(bool, tag = "7")]
    pub is_last: bool,
    /// Rows, ordered by key.
    #[prost(message, repeated, tag = "8")]
    pub rows: Vec<MigratedRow>,
    /// Idempotency records in the source's encoding. They are sent after all rows.
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub requests: Vec<Vec<u8>>,
}

/// Reports that the destination Raft group has the whole account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccountMoved {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The new placement epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// Deletes rows of a migrated account from the source Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReleaseAccount {
    /// The placement epoch that ended.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// Keys of the rows, encoded without an epoch.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub keys: Vec<Vec<u8>>,
}

/// Reports that the source Raft group has deleted its copy of the account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccountReleased {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The new placement epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
}

/// A migration command for the source or destination Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Migrate {
    #[prost(oneof = "MigrationStep", tags = "1, 2, 3")]
    pub step: Option<MigrationStep>,
}

/// One step of an account migration.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MigrationStep {
    #[prost(message, tag = "1")]
    Fence(FenceAccount),
    #[prost(message, tag = "2")]
    Adopt(AdoptAccount),
    #[prost(message, tag = "3")]
    Release(ReleaseAccount),
}

/// A directory command that changes cluster membership or account placement.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeMembership {
    #[prost(oneof = "MembershipChange", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub change: Option<MembershipChange>,
}

/// A change to cluster membership or account placement.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum MembershipChange {
    #[prost(message, tag = "1")]
    Drain(DrainNode),
    #[prost(message, tag = "2")]
    Retire(RetireNode),
    #[prost(message, tag = "3")]
    Evict(EvictNode),
    #[prost(message, tag = "4")]
    Readmit(ReadmitNode),
    #[prost(message, tag = "5")]
    AddGroup(AddGroup),
    #[prost(message, tag = "6")]
    Move(MigrateAccount),
    #[prost(message, tag = "7")]
    Moved(AccountMoved),
    #[prost(message, tag = "8")]
    Released(AccountReleased),
}

impl From<MembershipChange> for crate::Command {
    fn from(change: MembershipChange) -> Self {
        Self::ChangeMembership(ChangeMembership { change: Some(change) })
    }
}

impl From<MigrationStep> for crate::Command {
    fn from(step: MigrationStep) -> Self {
        Self::Migrate(Migrate { step: Some(step) })
    }
}
