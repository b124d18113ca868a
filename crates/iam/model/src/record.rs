//! The first layer: keys and stored values. A record does not know the state that holds it.
//!
//! Records are Protobuf messages. Fields that a build does not know are preserved. See
//! [`crate::version`].

pub(crate) mod caller;
pub(crate) mod compliance;
pub(crate) mod federation;
pub(crate) mod key;
pub(crate) mod mfa;
pub(crate) mod node_local;
pub(crate) mod organization;
mod placement;
pub(crate) mod registered_resource;
pub(crate) mod resource;
pub(crate) mod sign_in;
pub(crate) mod version;

use std::sync::Arc;

pub use self::compliance::{
    ControlMinimum, Controls, DisableCause, Disabled, InactivityWarning, UserStatus,
};
pub use self::placement::{MemberLog, Placement, Roster, SignedRoster};
use prost::Message;

messages! {
    /// A key-value tag on an entity.
    Tag {
        key: String = (string, tag = "1");
        value: String = (string, tag = "2");
    }

    /// A reset of a Raft group's time. Times are in milliseconds since the Unix epoch.
    #[derive(Copy)]
    TimeReset {
        /// When the operator requested the reset.
        started: u64 = (uint64, tag = "1");
        /// The Raft group's time before the reset.
        previous: u64 = (uint64, tag = "2");
    }

    /// An account quota that is above its default.
    RaisedQuota {
        /// A [`crate::Quota::name`].
        name: String = (string, tag = "1");
        value: u32 = (uint32, tag = "2");
    }

    /// The role through which a management account administers an account that it creates.
    AccessRole {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "2");
        trusted_account: u64 = (uint64, tag = "3");
    }

    /// An IAM group.
    Group {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AGPA...`).
        id: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
    }

    /// A principal named in a trust or resource policy, bound to its unique ID.
    TrustedPrincipal {
        /// The principal as written in the policy: an ARN or a unique ID.
        name: String = (string, tag = "1");
        /// Unique ID: `AIDA...`, `AROA...`, or `AROA...:name` for a session.
        id: String = (string, tag = "2");
    }

    /// A managed policy's metadata. Its documents are stored as [`PolicyVersion`] records.
    Policy {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`ANPA...`).
        id: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
        description: String = (string, tag = "5");
        /// Number of the default version, such as 3 for `v3`.
        default_version: u32 = (uint32, tag = "6");
        /// Highest version number assigned so far. Numbers are never reused.
        last_version: u32 = (uint32, tag = "7");
        /// Time of the last update, in milliseconds since the Unix epoch.
        updated: u64 = (uint64, tag = "8");
        tags: Vec<Tag> = (message, repeated, tag = "9");
    }

    /// One version of a managed policy.
    PolicyVersion {
        /// Version number, such as 3 for `v3`.
        number: u32 = (uint32, tag = "1");
        /// Policy document, as submitted.
        document: String = (string, tag = "2");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "3");
    }

    /// An imported AWS managed policy, which takes the place of the built-in one in its account.
    AwsPolicy {
        /// The output of [`tidegate_policy::aws_managed::compress`].
        compressed: bytes::Bytes = (bytes = "bytes", tag = "1");
    }

    /// An inline policy.
    InlinePolicy {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        /// Policy document, as submitted.
        document: String = (string, tag = "2");
    }

    /// A policy attachment or group membership. The record's key identifies both ends.
    Edge {
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "1");
    }

    /// An access key.
    AccessKey {
        /// Access key ID (`AKIA...`).
        id: String = (string, tag = "1");
        /// Lowercase user name, or empty for the root user.
        user: String = (string, tag = "2");
        active: bool = (bool, tag = "3");
        /// The secret, sealed with a cluster key.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "4");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "5");
        /// The principals and access keys that created this key, in the same form as a session's
        /// lineage.
        creators: Vec<String> = (string, repeated, tag = "190");
        /// When the key was last made active again, in milliseconds since the Unix epoch, or 0.
        reactivated: u64 = (uint64, tag = "191");
        /// The warning that the key will be deactivated for inactivity.
        inactivity_warning: Option<InactivityWarning> = (message, optional, tag = "192");
        /// A random number that distinguishes an imported key from earlier keys with the same ID.
        /// It is 0 for a generated key.
        import_id: u64 = (uint64, tag = "193");
    }

    /// A period that the audit log does not cover, in milliseconds since the Unix epoch.
    #[derive(Copy)]
    AuditGap {
        start: u64 = (uint64, tag = "1");
        end: u64 = (uint64, tag = "2");
    }

    /// A development-mode clock that is either frozen or offset from wall-clock time.
    #[derive(Copy)]
    VirtualClock {
        /// Offset from wall-clock time while running, in milliseconds. Can be negative.
        ahead: i64 = (sint64, tag = "1");
        /// The frozen time in milliseconds since the Unix epoch, or 0 if the clock is running.
        frozen: u64 = (uint64, tag = "2");
    }

    /// The apply version of a Raft group. Defaults to 1 if the record is absent.
    #[derive(Copy)]
    ApplyVersion {
        /// See [`crate::version`].
        version: u32 = (uint32, tag = "1");
    }

    /// A removed or evicted node. Its ID is never assigned to another node.
    DepartedNode {
        /// The node's last record.
        node: Option<Node> = (message, optional, tag = "1");
        /// Removal time, in milliseconds since the Unix epoch.
        removed_at: u64 = (uint64, tag = "2");
        /// `true` if the node was evicted, not permanently removed. It can rejoin and upload the
        /// records that only it has.
        can_rejoin: bool = (bool, tag = "3");
    }

    /// A node's signing key. It is kept after the node leaves, so that old signatures can still be
    /// verified.
    SigningKey {
        node: u64 = (uint64, tag = "1");
        /// Sequence number among the node's keys, starting at 0.
        number: u32 = (uint32, tag = "2");
        /// Ed25519 public key (32 bytes).
        public: bytes::Bytes = (bytes = "bytes", tag = "3");
        /// Registration time, in milliseconds since the Unix epoch.
        registered: u64 = (uint64, tag = "4");
        /// `true` if sessions signed with this key are rejected.
        barred: bool = (bool, tag = "5");
        /// `true` if its sessions are accepted on every node, even though the node is not a voter.
        everywhere: bool = (bool, tag = "6");
        /// `true` if the node was revoked as compromised. Peers reject its requests and ignore its
        /// records.
        revoked: bool = (bool, tag = "7");
    }

    /// A node that is no longer a voter.
    #[derive(Copy)]
    FormerVoter {
        node: u64 = (uint64, tag = "1");
        /// Time it stopped being a voter, in milliseconds since the Unix epoch.
        until: u64 = (uint64, tag = "2");
    }

    /// The origin and progress of a migration, stored in the destination Raft group.
    MigrationSource {
        /// The source Raft group.
        from: u32 = (uint32, tag = "1");
        /// Log index of the fence in the source. The account has no later writes there.
        fence: u64 = (uint64, tag = "2");
        /// Offset added to this Raft group's log indexes to form revisions, so that they exceed all
        /// earlier ones.
        base: u64 = (uint64, tag = "3");
        /// Key of the last row received.
        up_to: Vec<u8> = (bytes = "vec", tag = "4");
        /// `true` once all rows have been received and the account is active here.
        installed: bool = (bool, tag = "5");
    }

    /// The point after which a source Raft group accepts no writes for a migrating account.
    Fence {
        /// The destination Raft group.
        to: u32 = (uint32, tag = "1");
        /// Log index of the fence.
        index: u64 = (uint64, tag = "2");
        /// Upper bound on the revisions assigned in this Raft group.
        base: u64 = (uint64, tag = "3");
        /// The placement epoch that the migration starts.
        epoch: u64 = (uint64, tag = "4");
    }

    /// The account that owns a custom access key ID.
    KeyOwner {
        account: u64 = (uint64, tag = "1");
    }

    /// The account that owns a root email address or an alias.
    EmailOwner {
        account: u64 = (uint64, tag = "1");
    }

    /// The enabled organization features.
    #[derive(Copy)]
    Features {
        /// The management account can manage root user credentials.
        root_credentials: bool = (bool, tag = "1");
        /// The management account can create task-scoped root sessions.
        root_sessions: bool = (bool, tag = "2");
    }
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
    /// The other users who were behind the creator's credentials, such as the one who assumed its
    /// role. They are recorded here because the links to them can be deleted.
    #[prost(string, repeated, tag = "181")]
    pub origins: Vec<String>,
    /// `None` until the status is first changed.
    #[prost(message, optional, boxed, tag = "90")]
    pub status: Option<Box<UserStatus>>,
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
    /// The lineages of the callers who wrote the trust policy's grants. See [`crate::authors`].
    #[prost(string, repeated, tag = "191")]
    pub trust_authors: Vec<String>,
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

impl Tag {
    /// Returns the key and the value in the form that the policy engine uses.
    pub fn to_pair(&self) -> (Arc<str>, Arc<str>) {
        (self.key.as_str().into(), self.value.as_str().into())
    }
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
    /// Port of the AWS endpoint on the host of `client_address`, or 0 if none was announced.
    #[prost(uint32, tag = "5")]
    pub aws_port: u32,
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
    /// The role to create with the account, kept until the account is active.
    #[prost(message, optional, tag = "20")]
    pub access_role: Option<AccessRole>,
    /// The account whose principal created this one, or 0 if the cluster did.
    #[prost(uint64, tag = "21")]
    pub creator_account: u64,
    /// The principals and access keys behind that request, as `creator_account` names them.
    #[prost(string, repeated, tag = "22")]
    pub creators: Vec<String>,
    /// For an account that an organization created, the account whose limit it counts against.
    #[prost(uint64, optional, tag = "30")]
    pub sponsor: Option<u64>,
    /// The number of accounts that this one can create, if an operator has set it.
    #[prost(uint32, optional, tag = "31")]
    pub account_limit: Option<u32>,
    /// Placement epoch. Each migration starts a greater one.
    #[prost(uint64, tag = "10")]
    pub epoch: u64,
    /// During a migration, the placement epoch of the source's copy.
    #[prost(uint64, tag = "32")]
    pub previous_epoch: u64,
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

impl AccountPlacement {
    /// Returns the AWS partition as it appears in ARNs.
    pub fn partition_name(&self) -> &str {
        if self.partition.is_empty() { "aws" } else { &self.partition }
    }
}
