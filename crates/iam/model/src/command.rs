//! Commands that change an account or the directory, as stored in the Raft log.
//!
//! Commands are Protobuf messages, and fields are only ever added. Values are stored as the caller
//! sent them and validated when the command is applied.

/// Values of [`CallerRef::kind`].
pub mod caller_kind;
/// Values of [`SetClock::run`].
pub mod clock_run;
mod lifecycle;
mod objects;
mod reply;
mod wire;

use bytes::Bytes;
use prost::{Message, Oneof};

pub use crate::apply::time_reset::ResetTime;
pub use crate::membership::RegisterNode;
pub use crate::registered_resource::ChangeRegistration;
pub use crate::version::{AnnounceNode, RaiseVersion};
pub use lifecycle::{Batch, CloseAccount, EraseAccount, ForgetAccount, ReserveAccessKey};
pub use objects::{Attach, ChangeResource, ChangeTags, Delete, ObjectKind, PutBoundary, PutInline};
pub use reply::{OutcomeResult, Reply};

use crate::{
    federation, membership, mfa, node_local, record, recovery, resource, secrets, sign_in,
};

macro_rules! commands {
    ($(
        $(#[$doc:meta])*
        $name:ident { $($(#[$field_doc:meta])* $field:ident : $type:ty = $attr:tt);* $(;)? }
    )*) => {
        $($(#[$doc])* #[derive(Clone, PartialEq, Eq, Message)]
        pub struct $name { $($(#[$field_doc])* #[prost $attr] pub $field: $type,)* })*
    };
}

commands! {
    /// Creates a user.
    CreateUser {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AIDA...`).
        id: String = (string, tag = "3");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "4");
        tags: Vec<record::Tag> = (message, repeated, tag = "5");
    }
    /// Changes a user's name or path.
    UpdateUser {
        name: String = (string, tag = "1");
        /// New name, or empty to keep the current one.
        new_name: String = (string, tag = "2");
        /// New path, or empty to keep the current one.
        new_path: String = (string, tag = "3");
        /// Expected etag, or empty for an unconditional update.
        etag: String = (string, tag = "4");
    }
    /// Creates an IAM group.
    CreateGroup {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AGPA...`).
        id: String = (string, tag = "3");
    }
    /// Adds a user to an IAM group, or removes the user from it.
    Membership {
        group: String = (string, tag = "1");
        user: String = (string, tag = "2");
        /// `true` to add, `false` to remove.
        member: bool = (bool, tag = "3");
    }
    /// Creates a role.
    CreateRole {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "3");
        /// Trust policy document, as JSON.
        trust_policy: String = (string, tag = "4");
        description: String = (string, tag = "5");
        /// Maximum session duration in seconds, or 0 for the default.
        session_seconds_max: u32 = (uint32, tag = "6");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "7");
        tags: Vec<record::Tag> = (message, repeated, tag = "8");
        /// Principals in the trust policy that belong to other accounts, as resolved by the serving
        /// node.
        principals: Vec<record::TrustedPrincipal> = (message, repeated, tag = "190");
    }
    /// Updates a role's trust policy, description or maximum session duration.
    UpdateRole {
        name: String = (string, tag = "1");
        /// New trust policy, or empty to keep the current one.
        trust_policy: String = (string, tag = "2");
        /// New description, or `None` to keep the current one.
        description: Option<String> = (string, optional, tag = "3");
        /// New maximum session duration in seconds, or 0 to keep the current one.
        session_seconds_max: u32 = (uint32, tag = "4");
        /// Expected etag, or empty for an unconditional update.
        etag: String = (string, tag = "5");
        /// `true` for `UpdateRoleDescription`, which requires a different permission than
        /// `UpdateRole`.
        description_only: bool = (bool, tag = "6");
        /// See [`CreateRole::principals`].
        principals: Vec<record::TrustedPrincipal> = (message, repeated, tag = "190");
    }
    /// Creates a managed policy with its first version.
    CreatePolicy {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`ANPA...`).
        id: String = (string, tag = "3");
        document: String = (string, tag = "4");
        description: String = (string, tag = "5");
        tags: Vec<record::Tag> = (message, repeated, tag = "6");
    }
    /// Adds a version to a managed policy.
    CreatePolicyVersion {
        arn: String = (string, tag = "1");
        document: String = (string, tag = "2");
        /// `true` to make this the default version.
        set_default: bool = (bool, tag = "3");
    }
    /// Sets the default version of a managed policy, or deletes a version.
    PolicyVersion {
        /// ARN of the policy.
        arn: String = (string, tag = "1");
        /// Version number, such as 3 for `v3`.
        version: u32 = (uint32, tag = "2");
        /// `true` to delete the version, `false` to make it the default.
        delete: bool = (bool, tag = "3");
    }
    /// Creates an access key.
    CreateAccessKey {
        /// User name, or empty for the root user.
        user: String = (string, tag = "1");
        /// Access key ID (`AKIA...`).
        id: String = (string, tag = "2");
        /// The secret, sealed with a cluster key.
        sealed_secret: Vec<u8> = (bytes = "vec", tag = "3");
    }
    /// Activates, deactivates or deletes an access key.
    UpdateAccessKey {
        /// User name, or empty for the root user.
        user: String = (string, tag = "1");
        /// Access key ID (`AKIA...`).
        id: String = (string, tag = "2");
        /// New status. Ignored if `delete` is set.
        active: bool = (bool, tag = "3");
        /// `true` to delete the key.
        delete: bool = (bool, tag = "4");
    }
    /// Creates an account in its Raft group. Follows [`ReserveAccount`].
    InitAccount {
        name: String = (string, tag = "1");
        /// Email address of the root user.
        email: String = (string, tag = "2");
        /// The root user's first access key.
        root_key: Option<record::AccessKey> = (message, optional, tag = "3");
        /// AWS partition, or empty for `aws`.
        partition: String = (string, tag = "120");
        /// The cluster-wide minimum for controls, if one was set.
        control_minimum: Option<crate::compliance::ControlMinimum> =
            (message, optional, tag = "310");
    }
    /// Bootstraps the cluster. The directory must be empty.
    CreateCluster {
        cluster: Option<record::Cluster> = (message, optional, tag = "1");
        nodes: Vec<record::Node> = (message, repeated, tag = "2");
        /// The initial Raft groups, starting with the directory.
        placements: Vec<record::Placement> = (message, repeated, tag = "3");
        /// The operator account.
        operator: Option<record::AccountPlacement> = (message, optional, tag = "4");
    }
    /// Removes a node from the cluster.
    RemoveNode {
        /// Node ID.
        node: u64 = (uint64, tag = "1");
    }
    /// Assigns new voters to Raft groups. Each group's leader makes the change and reports
    /// completion with [`VotersChanged`].
    ChangeVoters {
        /// Raft groups to change, or empty for all.
        groups: Vec<u32> = (uint32, repeated, tag = "1");
        /// Node IDs of the new voters.
        voters: Vec<u64> = (uint64, repeated, tag = "2");
    }
    /// Reports that a Raft group's voters now match its placement.
    VotersChanged {
        group: u32 = (uint32, tag = "1");
        /// The value of [`record::Placement::changes`] that this report completes.
        change: u64 = (uint64, tag = "2");
    }
    /// Sets the virtual clock of a cluster in development mode.
    SetClock {
        /// Milliseconds to advance the clock by.
        advance: u64 = (uint64, tag = "1");
        /// One of [`clock_run`].
        run: u32 = (uint32, tag = "2");
        /// The proposer's wall-clock time, in milliseconds since the Unix epoch.
        wall_time: u64 = (uint64, tag = "3");
    }
    /// Reserves an account ID and email address in the directory.
    ReserveAccount {
        /// Placement of the account, which is not yet active.
        placement: Option<record::AccountPlacement> = (message, optional, tag = "1");
    }
    /// Marks an account as active after its Raft group has created it.
    ActivateAccount {
        account: u64 = (uint64, tag = "1");
    }
    /// Imports node-local records into an account's Raft log. Only the cluster itself can propose
    /// this.
    ImportLocalRecords {
        /// Quarantines to import.
        quarantines: Vec<node_local::Quarantine> = (message, repeated, tag = "1");
        /// Session revocations to import.
        revocations: Vec<node_local::SessionRevocation> = (message, repeated, tag = "2");
        /// IDs of imported quarantines to remove because the nodes that wrote them were revoked.
        withdrawn: Vec<String> = (string, repeated, tag = "3");
        /// The latest time by which quarantines and lifts expire, in milliseconds since the Unix
        /// epoch. The Raft group's time may be ahead.
        expiry_time: Option<u64> = (uint64, optional, tag = "4");
    }
    /// Lifts quarantines.
    LiftQuarantine {
        /// The quarantines to lift, as the caller read them.
        quarantines: Vec<node_local::Quarantine> = (message, repeated, tag = "1");
        /// `true` if the caller is a cluster operator. The proposing leader determines this from
        /// the directory.
        by_operator: bool = (bool, tag = "2");
    }
    /// Creates a service-linked role.
    CreateServiceLinkedRole {
        /// Service principal, such as `autoscaling.amazonaws.com`.
        service: String = (string, tag = "1");
        /// Custom suffix for the role name, or empty.
        suffix: String = (string, tag = "2");
        description: String = (string, tag = "3");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "4");
    }
    /// Deletes a service-linked role.
    DeleteServiceLinkedRole {
        name: String = (string, tag = "1");
        /// Unique suffix of the deletion task ID.
        task: String = (string, tag = "2");
    }
    /// Reserves an alias for an account in the directory.
    ReserveAlias {
        alias: String = (string, tag = "1");
        account: u64 = (uint64, tag = "2");
    }
    /// Releases an account's alias reservations, unless they were renewed in the meantime.
    ReleaseAlias {
        /// Alias to release, or empty to release all except `keep`.
        alias: String = (string, tag = "1");
        account: u64 = (uint64, tag = "2");
        /// Only reservations made at or before this directory log index are released.
        up_to: u64 = (uint64, tag = "3");
        /// Alias to keep when releasing all, or empty to keep none.
        keep: String = (string, tag = "4");
    }
    /// Enables or disables organization features. Fields that are `None` are left unchanged.
    ChangeFeatures {
        /// Allows the management account to manage root user credentials.
        root_credentials: Option<bool> = (bool, optional, tag = "1");
        /// Allows the management account to create task-scoped root sessions.
        root_sessions: Option<bool> = (bool, optional, tag = "2");
    }
    /// Records that a complete backup has been stored.
    RecordBackup {
        /// The machine's time, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
    }
    /// Resumes delivery to the audit sinks of a restored cluster.
    ResumeSinks {}
    /// A caller's identity, as stored in the Raft log.
    CallerRef {
        /// One of [`caller_kind`].
        kind: u32 = (uint32, tag = "1");
        /// The caller's account ID.
        account: u64 = (uint64, tag = "2");
        /// For a session, the unique ID of its role (`AROA...`) or user (`AIDA...`). Empty for the
        /// root user.
        id: String = (string, tag = "3");
        /// ID of the access key that signed the request. For a session, this is the temporary key.
        access_key: String = (string, tag = "4");
        /// Session name.
        session: String = (string, tag = "5");
        /// Session expiry, in milliseconds since the Unix epoch.
        expires: u64 = (uint64, tag = "6");
        /// Session policies, as JSON.
        session_policies: Vec<String> = (string, repeated, tag = "7");
        /// `true` if the session is restricted by session policies.
        has_session_policies: bool = (bool, tag = "8");
        /// The principals and access keys that the session derives from, as unique IDs or `root`.
        lineage: Vec<String> = (string, repeated, tag = "20");
        /// Session issue time, in milliseconds since the Unix epoch.
        issued: u64 = (uint64, tag = "21");
        /// The identity provider's claims, if the session is federated.
        federation: Option<federation::Federation> = (message, optional, tag = "45");
        /// Session tags, including inherited ones.
        session_tags: Vec<record::Tag> = (message, repeated, tag = "40");
        /// Keys of the session tags that are passed on through role chaining.
        transitive_tag_keys: Vec<String> = (string, repeated, tag = "41");
        /// Source identity, which is passed on through role chaining. Empty if not set.
        source_identity: String = (string, tag = "42");
        /// Time of the session's MFA authentication, in milliseconds since the Unix epoch.
        mfa_at: Option<u64> = (uint64, optional, tag = "43");
        /// Milliseconds by which `issued` was moved forward to fall after a session revocation
        /// time.
        issued_ahead: u64 = (uint64, tag = "191");
        /// The length of [`record::Account::time_resets`] when the session was issued.
        time_resets: u64 = (uint64, tag = "192");
    }
    /// A condition key and its values, as captured by the serving node.
    ContextEntry {
        key: String = (string, tag = "1");
        values: Vec<String> = (string, repeated, tag = "2");
    }
    /// Compact encoding of a request's condition keys.
    CompactContext {
        /// `aws:EpochTime` and `aws:CurrentTime`, or 0 if they are absent or stored in `others`.
        epoch_seconds: u64 = (uint64, tag = "1");
        /// `aws:SecureTransport`: 0 if absent, 1 if false, 2 if true.
        secure: u32 = (uint32, tag = "2");
        /// `aws:ViaAWSService`: 0 if absent, 1 if false, 2 if true.
        via_service: u32 = (uint32, tag = "3");
        /// `aws:RequestedRegion`, or empty.
        region: String = (string, tag = "4");
        /// `aws:SourceIp`, or empty.
        source_ip: String = (string, tag = "5");
        /// `aws:UserAgent`, or empty.
        user_agent: String = (string, tag = "6");
        /// All other keys.
        others: Vec<ContextEntry> = (message, repeated, tag = "7");
    }
    /// A command with its caller and request metadata. This is the payload of a Raft log entry.
    Envelope {
        /// Idempotency key, or empty if retries are not deduplicated.
        request_id: String = (string, tag = "1");
        /// ID of the account to change.
        account: u64 = (uint64, tag = "2");
        caller: Option<CallerRef> = (message, optional, tag = "3");
        /// W3C `traceparent` of the request.
        trace: String = (string, tag = "5");
        /// Encoded [`CompactContext`]. It is decoded lazily because few policies need it.
        request_context: Bytes = (bytes = "bytes", tag = "6");
        /// Encoded audit event for the request. It does not affect the state.
        audit: Bytes = (bytes = "bytes", tag = "7");
        command: Option<Command> = (oneof = "Command", tags = "16, 17, 300, \
             18, 19, 20, 21, 22, 23, \
             24, 25, 26, 27, 28, 29, 30, 31, 40, 41, 42, 43, 44, 45, 46, 60, 61, 70, 71, 72, 80, \
             310, 311, \
             81, 82, 83, 84, 90, 100, 101, 102, 103, 104, 120, 121, 122, 123, 124, 130, 131, \
             140, 141, 150, 180, 181, 182, 183, 200, 210, 211, 220, 230, 250, 251, \
             320, 330");
    }
    /// The result of applying a command.
    Outcome {
        result: Option<OutcomeResult> = (oneof = "OutcomeResult", tags = "1, 2");
        /// `true` if this is the stored outcome of an earlier command with the same request ID.
        is_replay: bool = (bool, tag = "3");
    }
    /// A successful reply and its revision.
    VersionedReply {
        reply: Option<Reply> = (
            oneof = "Reply",
            tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 45, 140, 230"
        );
        /// Log index at which the entity last changed. Used as its etag.
        revision: u64 = (uint64, tag = "16");
    }
}

/// An operation on an account or the directory. See each payload type for details.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Command {
    #[prost(message, tag = "16")]
    CreateUser(CreateUser),
    #[prost(message, tag = "17")]
    UpdateUser(UpdateUser),
    #[prost(message, tag = "300")]
    ChangeUserStatus(crate::compliance::ChangeUserStatus),
    #[prost(message, tag = "18")]
    Delete(Delete),
    #[prost(message, tag = "19")]
    CreateGroup(CreateGroup),
    #[prost(message, tag = "20")]
    Membership(Membership),
    #[prost(message, tag = "21")]
    CreateRole(CreateRole),
    #[prost(message, tag = "22")]
    UpdateRole(UpdateRole),
    #[prost(message, tag = "23")]
    PutBoundary(PutBoundary),
    #[prost(message, tag = "24")]
    CreatePolicy(CreatePolicy),
    #[prost(message, tag = "25")]
    CreatePolicyVersion(CreatePolicyVersion),
    #[prost(message, tag = "26")]
    PolicyVersion(PolicyVersion),
    #[prost(message, tag = "27")]
    Attach(Attach),
    #[prost(message, tag = "28")]
    PutInline(PutInline),
    #[prost(message, tag = "29")]
    CreateAccessKey(CreateAccessKey),
    #[prost(message, tag = "30")]
    UpdateAccessKey(UpdateAccessKey),
    #[prost(message, tag = "31")]
    InitAccount(InitAccount),
    #[prost(message, tag = "40")]
    CreateCluster(Box<CreateCluster>),
    #[prost(message, tag = "41")]
    RegisterNode(RegisterNode),
    #[prost(message, tag = "42")]
    RemoveNode(RemoveNode),
    #[prost(message, tag = "43")]
    ReserveAccount(ReserveAccount),
    #[prost(message, tag = "44")]
    ActivateAccount(ActivateAccount),
    #[prost(message, tag = "45")]
    ChangeVoters(ChangeVoters),
    #[prost(message, tag = "46")]
    VotersChanged(VotersChanged),
    #[prost(message, tag = "60")]
    ImportLocalRecords(ImportLocalRecords),
    #[prost(message, tag = "320")]
    ExpireIdentity(crate::compliance::ExpireIdentity),
    #[prost(message, tag = "61")]
    LiftQuarantine(LiftQuarantine),
    #[prost(message, tag = "70")]
    ChangeResource(ChangeResource),
    #[prost(message, tag = "71")]
    ChangeTags(ChangeTags),
    #[prost(message, tag = "72")]
    UpdateGroup(resource::UpdateGroup),
    #[prost(message, tag = "100")]
    CreateServiceLinkedRole(CreateServiceLinkedRole),
    #[prost(message, tag = "101")]
    DeleteServiceLinkedRole(DeleteServiceLinkedRole),
    #[prost(message, tag = "102")]
    ReserveAlias(ReserveAlias),
    #[prost(message, tag = "103")]
    ReleaseAlias(ReleaseAlias),
    #[prost(message, tag = "104")]
    ChangeFeatures(ChangeFeatures),
    #[prost(message, tag = "90")]
    ChangeOutbound(federation::ChangeOutbound),
    #[prost(message, tag = "120")]
    ReserveAccessKey(ReserveAccessKey),
    #[prost(message, tag = "121")]
    CloseAccount(CloseAccount),
    #[prost(message, tag = "122")]
    EraseAccount(EraseAccount),
    #[prost(message, tag = "200")]
    SetQuota(crate::SetQuota),
    #[prost(message, tag = "310")]
    ChangeControls(crate::compliance::ChangeControls),
    #[prost(message, tag = "311")]
    SetControlMinimum(crate::compliance::SetControlMinimum),
    #[prost(message, tag = "123")]
    ForgetAccount(ForgetAccount),
    #[prost(message, tag = "124")]
    Batch(Batch),
    #[prost(message, tag = "80")]
    EnableMfaDevice(mfa::EnableMfaDevice),
    #[prost(message, tag = "81")]
    ResyncMfaDevice(mfa::ResyncMfaDevice),
    #[prost(message, tag = "82")]
    DeactivateMfaDevice(mfa::DeactivateMfaDevice),
    #[prost(message, tag = "83")]
    UseMfaCode(mfa::UseMfaCode),
    #[prost(message, tag = "84")]
    ChangePassword(mfa::ChangePassword),
    #[prost(message, tag = "130")]
    AddSigningKey(membership::AddSigningKey),
    #[prost(message, tag = "131")]
    SetIssuing(membership::SetIssuing),
    #[prost(message, tag = "150")]
    SetClock(SetClock),
    #[prost(message, tag = "140")]
    ChangeMembership(membership::ChangeMembership),
    #[prost(message, tag = "141")]
    Migrate(membership::Migrate),
    #[prost(message, tag = "181")]
    RaiseVersion(RaiseVersion),
    #[prost(message, tag = "182")]
    AnnounceNode(AnnounceNode),
    #[prost(message, tag = "183")]
    Reseal(secrets::Reseal),
    #[prost(message, tag = "180")]
    RecoverGroups(recovery::RecoverGroups),
    #[prost(message, tag = "210")]
    SignIn(Box<sign_in::SignIn>),
    #[prost(message, tag = "211")]
    ChangeSignIn(sign_in::ChangeSignIn),
    #[prost(message, tag = "330")]
    ChangeReview(crate::compliance::reviews::ChangeReview),
    #[prost(message, tag = "220")]
    ResetTime(ResetTime),
    #[prost(message, tag = "230")]
    ChangeRegistration(ChangeRegistration),
    #[prost(message, tag = "250")]
    RecordBackup(RecordBackup),
    #[prost(message, tag = "251")]
    ResumeSinks(ResumeSinks),
}
