//! Stored record values.
//!
//! Records are Protobuf messages. Fields that a build does not know are preserved. See
//! [`crate::version`].

mod compliance;

pub use compliance::{
    ControlMinimum, Controls, DisableCause, Disabled, InactivityWarning, UserStatus,
};
use prost::Message;

/// A key-value tag on an entity.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Tag {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(string, tag = "2")]
    pub value: String,
}

/// An account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Account {
    /// Account ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    /// Email address of the root user.
    #[prost(string, tag = "3")]
    pub email: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created: u64,
    /// AWS partition, or empty for `aws`.
    #[prost(string, tag = "120")]
    pub partition: String,
    /// Directory log index of the latest alias reservation that was applied. Earlier reservations
    /// are superseded.
    #[prost(uint64, tag = "160")]
    pub aliases_up_to: u64,
    /// Quotas that an operator has raised.
    #[prost(message, repeated, tag = "200")]
    pub quotas: Vec<RaisedQuota>,
    /// The resets of the time of the account's Raft group, oldest first.
    #[prost(message, repeated, tag = "220")]
    pub time_resets: Vec<TimeReset>,
}

/// A reset of a Raft group's time. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TimeReset {
    /// When the operator requested the reset.
    #[prost(uint64, tag = "1")]
    pub started: u64,
    /// The Raft group's time before the reset.
    #[prost(uint64, tag = "2")]
    pub previous: u64,
}

/// An account quota that is above its default.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RaisedQuota {
    /// A [`crate::Quota::name`].
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(uint32, tag = "2")]
    pub value: u32,
}

/// An IAM user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct User {
    /// Name, in its original case.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub path: String,
    /// Unique ID (`AIDA...`).
    #[prost(string, tag = "3")]
    pub id: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created: u64,
    /// ARN of the permissions boundary, or empty for none.
    #[prost(string, tag = "5")]
    pub boundary: String,
    #[prost(message, repeated, tag = "6")]
    pub tags: Vec<Tag>,
    /// The creator's unique ID. For a session this is `ID:name`, and for the root user it is the
    /// account ID.
    #[prost(string, tag = "180")]
    pub created_by: String,
    /// `None` until the status is first changed.
    #[prost(message, optional, boxed, tag = "90")]
    pub status: Option<Box<UserStatus>>,
}

/// An IAM group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Group {
    /// Name, in its original case.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub path: String,
    /// Unique ID (`AGPA...`).
    #[prost(string, tag = "3")]
    pub id: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created: u64,
}

/// A principal named in a trust policy, bound to its unique ID.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TrustedPrincipal {
    /// The principal as written in the policy: an ARN or a unique ID.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Unique ID: `AIDA...`, `AROA...`, or `AROA...:name` for a session.
    #[prost(string, tag = "2")]
    pub id: String,
}

/// A role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Role {
    /// Name, in its original case.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub path: String,
    /// Unique ID (`AROA...`).
    #[prost(string, tag = "3")]
    pub id: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created: u64,
    /// Trust policy document, as submitted.
    #[prost(string, tag = "5")]
    pub trust_policy: String,
    #[prost(string, tag = "6")]
    pub description: String,
    /// Maximum session duration, in seconds.
    #[prost(uint32, tag = "7")]
    pub session_seconds_max: u32,
    /// ARN of the permissions boundary, or empty for none.
    #[prost(string, tag = "8")]
    pub boundary: String,
    #[prost(message, repeated, tag = "9")]
    pub tags: Vec<Tag>,
    /// Unique IDs of the users, roles and sessions named in the trust policy.
    ///
    /// A principal that is missing here is matched by name. That happens when a seed file names a
    /// principal that does not exist yet.
    #[prost(message, repeated, tag = "190")]
    pub trusted: Vec<TrustedPrincipal>,
}

/// A managed policy's metadata. Its documents are stored as [`PolicyVersion`] records.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Policy {
    /// Name, in its original case.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub path: String,
    /// Unique ID (`ANPA...`).
    #[prost(string, tag = "3")]
    pub id: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created: u64,
    #[prost(string, tag = "5")]
    pub description: String,
    /// Number of the default version, such as 3 for `v3`.
    #[prost(uint32, tag = "6")]
    pub default_version: u32,
    /// Highest version number assigned so far. Numbers are never reused.
    #[prost(uint32, tag = "7")]
    pub last_version: u32,
    /// Time of the last update, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "8")]
    pub updated: u64,
    #[prost(message, repeated, tag = "9")]
    pub tags: Vec<Tag>,
}

/// One version of a managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PolicyVersion {
    /// Version number, such as 3 for `v3`.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// Policy document, as submitted.
    #[prost(string, tag = "2")]
    pub document: String,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub created: u64,
}

/// An inline policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct InlinePolicy {
    /// Name, in its original case.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Policy document, as submitted.
    #[prost(string, tag = "2")]
    pub document: String,
}

/// A policy attachment or group membership. The record's key identifies both ends.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Edge {
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub created: u64,
}

/// An access key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccessKey {
    /// Access key ID (`AKIA...`).
    #[prost(string, tag = "1")]
    pub id: String,
    /// Lowercase user name, or empty for the root user.
    #[prost(string, tag = "2")]
    pub user: String,
    #[prost(bool, tag = "3")]
    pub active: bool,
    /// The secret, sealed with a cluster key.
    #[prost(bytes = "vec", tag = "4")]
    pub sealed_secret: Vec<u8>,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub created: u64,
    /// The principals and access keys that created this key, in the same form as a session's
    /// lineage.
    #[prost(string, repeated, tag = "190")]
    pub creators: Vec<String>,
    /// When the key was last made active again, in milliseconds since the Unix epoch, or 0.
    #[prost(uint64, tag = "191")]
    pub reactivated: u64,
    /// The warning that the key will be deactivated for inactivity.
    #[prost(message, optional, tag = "192")]
    pub inactivity_warning: Option<InactivityWarning>,
}

/// Cluster-wide settings.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cluster {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// `true` if the cluster was created in development mode. This cannot be changed.
    #[prost(bool, tag = "3")]
    pub development: bool,
    /// ID of the operator account.
    #[prost(uint64, tag = "4")]
    pub operator: u64,
    /// Creation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub created: u64,
    /// The virtual clock, if one was set. Development mode only.
    #[prost(message, optional, tag = "150")]
    pub clock: Option<VirtualClock>,
    /// ID of the cluster in which the organization was created, which policies refer to. Empty if
    /// that is this cluster.
    #[prost(string, tag = "191")]
    pub organization: String,
    /// ID of the cluster whose backup this one was restored from, or empty if it was bootstrapped.
    #[prost(string, tag = "192")]
    pub restored_from: String,
    /// Time of that backup, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "193")]
    pub backup_taken: u64,
    /// Time of this cluster's last complete backup, in milliseconds since the Unix epoch, or 0.
    #[prost(uint64, tag = "210")]
    pub last_backup: u64,
    /// `true` from a restore until an operator resumes delivery to the audit sinks.
    #[prost(bool, tag = "211")]
    pub sinks_paused: bool,
    /// The periods whose audit events a restore may have lost, oldest first.
    #[prost(message, repeated, tag = "212")]
    pub audit_gaps: Vec<AuditGap>,
    /// Nodes that were revoked before a restore. Their IDs now belong to other nodes.
    #[prost(uint64, repeated, tag = "213")]
    pub formerly_revoked: Vec<u64>,
    /// The minimum for every account's controls, if one was set.
    #[prost(message, optional, tag = "310")]
    pub control_minimum: Option<ControlMinimum>,
    /// Time of the restore, in milliseconds since the Unix epoch, or 0 if there was none.
    #[prost(uint64, tag = "214")]
    pub restored_at: u64,
}

/// A period that the audit log does not cover, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct AuditGap {
    #[prost(uint64, tag = "1")]
    pub start: u64,
    #[prost(uint64, tag = "2")]
    pub end: u64,
}

/// A development-mode clock that is either frozen or offset from wall-clock time.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct VirtualClock {
    /// Offset from wall-clock time while running, in milliseconds. Can be negative.
    #[prost(sint64, tag = "1")]
    pub ahead: i64,
    /// The frozen time in milliseconds since the Unix epoch, or 0 if the clock is running.
    #[prost(uint64, tag = "2")]
    pub frozen: u64,
}

impl VirtualClock {
    /// Returns the virtual time at `wall_time`. Both are in milliseconds since the Unix epoch.
    pub fn time_at(&self, wall_time: u64) -> u64 {
        if self.frozen > 0 { self.frozen } else { wall_time.saturating_add_signed(self.ahead) }
    }
}

/// A cluster member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Node {
    /// Node ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub region: String,
    /// Address that peers connect to.
    #[prost(string, tag = "3")]
    pub peer_address: String,
    /// Address that clients connect to.
    #[prost(string, tag = "4")]
    pub client_address: String,
    /// One of [`node_state`].
    #[prost(uint32, tag = "10")]
    pub state: u32,
    /// Highest apply version that the node has announced support for, or 0 if it has not announced
    /// one.
    #[prost(uint32, tag = "180")]
    pub apply_version_max: u32,
    /// IDs of the sealing keys that the node has announced, newest first.
    #[prost(fixed32, repeated, tag = "183")]
    pub sealing_keys: Vec<u32>,
    /// True if the node is configured as a standby and has proved that it has the sealing key.
    #[prost(bool, tag = "184")]
    pub standby: bool,
}

/// The apply version of a Raft group. Defaults to 1 if the record is absent.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ApplyVersion {
    /// See [`crate::version`].
    #[prost(uint32, tag = "1")]
    pub version: u32,
}

/// Values of [`Node::state`].
pub mod node_state {
    /// The node is in normal service.
    pub const ACTIVE: u32 = 0;
    /// The node gives up leadership and redirects clients.
    pub const DRAINING: u32 = 1;
    /// The node is draining, and is removed once it is no longer a voter and its local records have
    /// been replicated.
    pub const LEAVING: u32 = 2;
}

/// A removed or evicted node. Its ID is never assigned to another node.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DepartedNode {
    /// The node's last record.
    #[prost(message, optional, tag = "1")]
    pub node: Option<Node>,
    /// Removal time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub removed_at: u64,
    /// `true` if the node was evicted, not permanently removed. It can rejoin and upload the
    /// records that only it has.
    #[prost(bool, tag = "3")]
    pub can_rejoin: bool,
}

/// A node's signing key. It is kept after the node leaves, so that old signatures can still be
/// verified.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SigningKey {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Sequence number among the node's keys, starting at 0.
    #[prost(uint32, tag = "2")]
    pub number: u32,
    /// Ed25519 public key (32 bytes).
    #[prost(bytes = "bytes", tag = "3")]
    pub public: bytes::Bytes,
    /// Registration time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub registered: u64,
    /// `true` if sessions signed with this key are rejected.
    #[prost(bool, tag = "5")]
    pub barred: bool,
    /// `true` if its sessions are accepted on every node, even though the node is not a voter.
    #[prost(bool, tag = "6")]
    pub everywhere: bool,
    /// `true` if the node was revoked as compromised. Peers reject its requests and ignore its
    /// records.
    #[prost(bool, tag = "7")]
    pub revoked: bool,
}

/// A node that is no longer a voter.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FormerVoter {
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Time it stopped being a voter, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub until: u64,
}

/// The home region and voters of a Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Placement {
    #[prost(uint32, tag = "1")]
    pub group: u32,
    #[prost(string, tag = "2")]
    pub region: String,
    /// The voters. During a membership change, these are the target voters.
    #[prost(uint64, repeated, tag = "3")]
    pub voters: Vec<u64>,
    /// Outgoing voters during a membership change.
    #[prost(uint64, repeated, tag = "4")]
    pub leaving: Vec<u64>,
    /// Number of membership changes requested so far.
    #[prost(uint64, tag = "5")]
    pub changes: u64,
    /// Number of the latest completed membership change. All earlier ones are complete too.
    #[prost(uint64, tag = "6")]
    pub settled: u64,
    /// Index of the last log entry of each past generation. The length is the current generation.
    #[prost(uint64, repeated, tag = "180")]
    pub generation_ends: Vec<u64>,
    /// Former voters whose sessions may still be valid.
    #[prost(message, repeated, tag = "200")]
    pub former_voters: Vec<FormerVoter>,
}

impl Placement {
    /// Returns the current generation, which is the number of times the Raft group has been
    /// recovered.
    pub fn generation(&self) -> u32 {
        u32::try_from(self.generation_ends.len()).unwrap_or(u32::MAX)
    }

    /// Returns the current and outgoing voters.
    pub fn members(&self) -> impl Iterator<Item = u64> + '_ {
        self.voters.iter().chain(&self.leaving).copied()
    }
}

/// An account's directory entry: its Raft group and lifecycle state.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccountPlacement {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    /// The Raft group that stores the account.
    #[prost(uint32, tag = "2")]
    pub group: u32,
    /// Email address of the root user, in its original case.
    #[prost(string, tag = "3")]
    pub email: String,
    #[prost(string, tag = "4")]
    pub name: String,
    /// `true` once the account exists in its Raft group. Until then, the directory leader drives
    /// the creation.
    #[prost(bool, tag = "5")]
    pub active: bool,
    /// The root user's first access key, kept until the account is active.
    #[prost(message, optional, tag = "6")]
    pub root_key: Option<AccessKey>,
    /// Reservation time, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub created: u64,
    /// Placement epoch: the number of migrations started for this account.
    #[prost(uint64, tag = "10")]
    pub epoch: u64,
    /// The source Raft group during a migration, or 0 otherwise.
    #[prost(uint32, tag = "11")]
    pub previous: u32,
    /// During a migration, `true` once the destination has the whole account and only cleanup of
    /// the source remains.
    #[prost(bool, tag = "12")]
    pub moved: bool,
    /// AWS partition, or empty for `aws`.
    #[prost(string, tag = "120")]
    pub partition: String,
    /// `true` if the account is being deleted. Its credentials are no longer accepted.
    #[prost(bool, tag = "121")]
    pub closing: bool,
    /// Time the deletion finished in milliseconds since the Unix epoch, or 0. The record then only
    /// prevents reuse of the account ID.
    #[prost(uint64, tag = "190")]
    pub closed: u64,
    /// Voters of the account's former Raft groups whose sessions may still be valid.
    #[prost(message, repeated, tag = "200")]
    pub former_voters: Vec<FormerVoter>,
}

/// The origin and progress of a migration, stored in the destination Raft group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MigrationSource {
    /// The source Raft group.
    #[prost(uint32, tag = "1")]
    pub from: u32,
    /// Log index of the fence in the source. The account has no later writes there.
    #[prost(uint64, tag = "2")]
    pub fence: u64,
    /// Offset added to this Raft group's log indexes to form revisions, so that they exceed all
    /// earlier ones.
    #[prost(uint64, tag = "3")]
    pub base: u64,
    /// Key of the last row received.
    #[prost(bytes = "vec", tag = "4")]
    pub up_to: Vec<u8>,
    /// `true` once all rows have been received and the account is active here.
    #[prost(bool, tag = "5")]
    pub installed: bool,
}

/// The point after which a source Raft group accepts no writes for a migrating account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Fence {
    /// The destination Raft group.
    #[prost(uint32, tag = "1")]
    pub to: u32,
    /// Log index of the fence.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Upper bound on the revisions assigned in this Raft group.
    #[prost(uint64, tag = "3")]
    pub base: u64,
}

/// The account that owns a custom access key ID.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyOwner {
    #[prost(uint64, tag = "1")]
    pub account: u64,
}

/// The account that owns a root email address or an alias.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EmailOwner {
    #[prost(uint64, tag = "1")]
    pub account: u64,
}

/// The enabled organization features.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Features {
    /// The management account can manage root user credentials.
    #[prost(bool, tag = "1")]
    pub root_credentials: bool,
    /// The management account can create task-scoped root sessions.
    #[prost(bool, tag = "2")]
    pub root_sessions: bool,
}
