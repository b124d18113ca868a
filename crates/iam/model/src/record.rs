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
        /// Set if the key is a service account of its user. No command changes it.
        service_account: Option<Box<ServiceAccount>> = (message, optional, boxed, tag = "194");
    }

    /// The restrictions of an imported key that works only through a gateway. Such a key acts as
    /// its user, so everything that stops or restricts the user applies to it.
    ServiceAccount {
        /// The user's unique ID.
        owner_id: String = (string, tag = "1");
        /// The IDs of the user's own keys at the time of the import. The service account derives
        /// from them as a session would, so their quarantines cover it. Deactivating or deleting
        /// one of them deactivates it.
        owner_keys: Vec<String> = (string, repeated, tag = "2");
        /// A policy that must also allow each request, or empty for none.
        policy: String = (string, tag = "3");
        /// When the key expires, in milliseconds since the Unix epoch.
        end_date: Option<u64> = (uint64, optional, tag = "4");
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
        /// `true` if the node was revoked as compromised. Peers reject its requests and accept no
        /// more of its records.
        revoked: bool = (bool, tag = "7");
        /// `true` if an operator has lifted all quarantines of the revoked node.
        quarantines_lifted: bool = (bool, tag = "8");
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
    /// An account.
    Account {
        /// Account ID.
        id: u64 = (uint64, tag = "1");
        name: String = (string, tag = "2");
        /// Email address of the root user.
        email: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
        /// AWS partition, or empty for `aws`.
        partition: String = (string, tag = "120");
        /// Directory log index of the latest alias reservation that was applied. Earlier
        /// reservations are superseded.
        aliases_up_to: u64 = (uint64, tag = "160");
        /// Quotas that an operator has raised.
        quotas: Vec<RaisedQuota> = (message, repeated, tag = "200");
        /// The resets of the time of the account's Raft group, oldest first.
        time_resets: Vec<TimeReset> = (message, repeated, tag = "220");
    }
    /// An IAM user.
    User {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AIDA...`).
        id: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "5");
        tags: Vec<Tag> = (message, repeated, tag = "6");
        /// The creator's unique ID. For a session this is `ID:name`, and for the root user it is
        /// the account ID.
        created_by: String = (string, tag = "180");
        /// The other users who were behind the creator's credentials, such as the one who assumed
        /// its role. They are recorded here because the links to them can be deleted.
        origins: Vec<String> = (string, repeated, tag = "181");
        /// `None` until the status is first changed.
        status: Option<Box<UserStatus>> = (message, optional, boxed, tag = "90");
    }
    /// A role.
    Role {
        /// Name, in its original case.
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "3");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "4");
        /// Trust policy document, as submitted.
        trust_policy: String = (string, tag = "5");
        description: String = (string, tag = "6");
        /// Maximum session duration, in seconds.
        session_seconds_max: u32 = (uint32, tag = "7");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "8");
        tags: Vec<Tag> = (message, repeated, tag = "9");
        /// Unique IDs of the users, roles and sessions named in the trust policy.
        ///
        /// A principal that is missing here is matched by name. That happens when a seed file names
        /// a principal that does not exist yet.
        trusted: Vec<TrustedPrincipal> = (message, repeated, tag = "190");
        /// The lineages of the callers who wrote the trust policy's grants. See [`crate::authors`].
        trust_authors: Vec<String> = (string, repeated, tag = "191");
        /// Changes whenever the role is restored after an access review revoked it, and is 0 until
        /// then. Sessions that were chained from the role in another epoch stay ended.
        epoch: u64 = (uint64, tag = "192");
    }
    /// Cluster-wide settings.
    Cluster {
        id: String = (string, tag = "1");
        name: String = (string, tag = "2");
        /// `true` if the cluster was created in development mode. This cannot be changed.
        development: bool = (bool, tag = "3");
        /// ID of the operator account.
        operator: u64 = (uint64, tag = "4");
        /// Creation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "5");
        /// The virtual clock, if one was set. Development mode only.
        clock: Option<VirtualClock> = (message, optional, tag = "150");
        /// ID of the cluster whose backup this one was restored from, or empty if it was
        /// bootstrapped.
        restored_from: String = (string, tag = "192");
        /// Time of that backup, in milliseconds since the Unix epoch.
        backup_taken: u64 = (uint64, tag = "193");
        /// Time of this cluster's last complete backup, in milliseconds since the Unix epoch, or 0.
        last_backup: u64 = (uint64, tag = "210");
        /// `true` from a restore until an operator resumes delivery to the audit sinks.
        sinks_paused: bool = (bool, tag = "211");
        /// The periods whose audit events a restore may have lost, oldest first.
        audit_gaps: Vec<AuditGap> = (message, repeated, tag = "212");
        /// Nodes that were revoked before a restore. Their IDs now belong to other nodes.
        formerly_revoked: Vec<u64> = (uint64, repeated, tag = "213");
        /// The minimum for every account's controls, if one was set.
        control_minimum: Option<ControlMinimum> = (message, optional, tag = "310");
        /// Time of the restore, in milliseconds since the Unix epoch, or 0 if there was none.
        restored_at: u64 = (uint64, tag = "214");
    }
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

messages! {
    /// A cluster member.
    Node {
        /// Node ID.
        id: u64 = (uint64, tag = "1");
        region: String = (string, tag = "2");
        /// Address that peers connect to.
        peer_address: String = (string, tag = "3");
        /// Address that clients connect to.
        client_address: String = (string, tag = "4");
        /// One of [`node_state`].
        state: u32 = (uint32, tag = "10");
        /// Highest apply version that the node has announced support for, or 0 if it has not
        /// announced one.
        apply_version_max: u32 = (uint32, tag = "180");
        /// IDs of the sealing keys that the node has announced, newest first.
        sealing_keys: Vec<u32> = (fixed32, repeated, tag = "183");
        /// True if the node is configured as a standby and has proved that it has the sealing key.
        standby: bool = (bool, tag = "184");
        /// Port of the AWS endpoint on the host of `client_address`, or 0 if none was announced.
        aws_port: u32 = (uint32, tag = "5");
        /// Set if an operator has named the node as a spare.
        spare: Option<Spare> = (message, optional, tag = "185");
    }

    /// The role of a read replica that takes over from a dead voter.
    #[derive(Copy)]
    Spare {
        /// For how long a voter must be dead, in milliseconds.
        replace_after: u64 = (uint64, tag = "1");
        /// The voter that the node is replacing, or 0.
        replaces: u64 = (uint64, tag = "2");
    }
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

messages! {
    /// An account's directory entry: its Raft group and lifecycle state.
    AccountPlacement {
        account: u64 = (uint64, tag = "1");
        /// The Raft group that stores the account.
        group: u32 = (uint32, tag = "2");
        /// Email address of the root user, in its original case.
        email: String = (string, tag = "3");
        name: String = (string, tag = "4");
        /// `true` once the account exists in its Raft group. Until then, the directory leader
        /// drives the creation.
        active: bool = (bool, tag = "5");
        /// The root user's first access key, kept until the account is active.
        root_key: Option<AccessKey> = (message, optional, tag = "6");
        /// Reservation time, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "7");
        /// The role to create with the account, kept until the account is active.
        access_role: Option<AccessRole> = (message, optional, tag = "20");
        /// The account whose principal created this one, or 0 if the cluster did.
        creator_account: u64 = (uint64, tag = "21");
        /// The principals and access keys behind that request, as `creator_account` names them.
        creators: Vec<String> = (string, repeated, tag = "22");
        /// For an account that an organization created, the account whose limit it counts against.
        sponsor: Option<u64> = (uint64, optional, tag = "30");
        /// The number of accounts that this one can create, if an operator has set it.
        account_limit: Option<u32> = (uint32, optional, tag = "31");
        /// Placement epoch. Each migration starts a greater one.
        epoch: u64 = (uint64, tag = "10");
        /// During a migration, the placement epoch of the source's copy.
        previous_epoch: u64 = (uint64, tag = "32");
        /// The source Raft group during a migration, or 0 otherwise.
        previous: u32 = (uint32, tag = "11");
        /// During a migration, `true` once the destination has the whole account. The source
        /// must still delete its copy.
        moved: bool = (bool, tag = "12");
        /// AWS partition, or empty for `aws`.
        partition: String = (string, tag = "120");
        /// `true` if the account is closed or being deleted. Its credentials are not accepted.
        closing: bool = (bool, tag = "121");
        /// Time the deletion finished in milliseconds since the Unix epoch, or 0. The record then
        /// only prevents reuse of the account ID.
        closed: u64 = (uint64, tag = "190");
        /// Voters of the account's former Raft groups whose sessions may still be valid.
        former_voters: Vec<FormerVoter> = (message, repeated, tag = "200");
        /// The destination of a migration that has not started, or 0. That Raft group has no part
        /// in the account yet, so the request can be canceled.
        requested_group: u32 = (uint32, tag = "210");
        /// For an account that its organization has closed, the time until which it is kept and can
        /// be reopened, in milliseconds since the Unix epoch. Otherwise 0. Since apply version 3.
        reopenable_until: u64 = (uint64, tag = "211");
    }
}

impl AccountPlacement {
    /// Returns `true` if the account is closed, but not being deleted yet.
    pub fn is_suspended(&self) -> bool {
        self.reopenable_until != 0
    }

    /// Returns `true` if a migration has started, and the destination may lack some of the account.
    pub fn is_in_transit(&self) -> bool {
        self.previous != 0 && !self.moved
    }

    /// Returns the AWS partition as it appears in ARNs.
    pub fn partition_name(&self) -> &str {
        if self.partition.is_empty() { "aws" } else { &self.partition }
    }
}
