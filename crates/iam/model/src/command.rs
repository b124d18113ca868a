//! The third layer: the commands that change an account or the directory.
//!
//! One file per feature holds its commands' messages and their implementations of `Apply`,
//! `ApplyToGroup` or `ApplyToDirectory`. The list at the end of this file assigns the tags, and
//! `declaration` has the apply version and the [effects](Effect) of each command.
//!
//! Commands are Protobuf messages, and fields are only ever added. Values are stored as the caller
//! sent them and validated when the command is applied.

pub(crate) mod account;
mod authorize;
mod content;
mod declaration;
pub(crate) mod directory;
mod effect;
mod envelope;
pub(crate) mod group;
mod outcome;
pub(crate) mod retry;
mod touched;
mod undeclared;

use bytes::Bytes;
use prost::Oneof;

use self::{
    account::{Apply, ApplyContext, ApplyResult},
    content::Content,
    declaration::{Declaration, Declare},
    directory::{ApplyToDirectory, not_for_directory},
    group::{ApplyToGroup, GroupResult, LogEntry},
};
pub use self::{
    account::{
        access_keys::*, authentication::*, controls::*, delete::*, erase::*, federation::*,
        grants::*, groups::*, import::*, inactivity::*, mfa::*, object_kind::*, policies::*,
        quarantines::*, quotas::*, resources::*, reviews::*, roles::*, secrets::*,
        service_linked::*, sign_in::*, tags::*, user_status::*, users::*,
    },
    authorize::*,
    content::*,
    directory::{
        access_keys::*, accounts::*, cluster::*, membership::*, organizations::messages::*,
        recovery::*, registry::*, spares::*, voters::*,
    },
    effect::*,
    envelope::*,
    group::{batch::*, change_set::*, init::*, migration::*, time_reset::*, version::*},
    outcome::*,
};
pub use crate::record::caller::{CallerRef, ContextEntry, caller_kind};
use crate::{AccountState, DirectoryState, GroupState, Rejection, RequiredPermission};

/// Generates [`Command`], [`Envelope`] and the dispatch to each command's trait.
macro_rules! commands {
    (
        impl Apply { $($a:ident($a_type:ty) = $a_tag:tt,)* }
        impl ApplyToGroup { $($g:ident($g_type:ty) = $g_tag:tt,)* }
        impl ApplyToDirectory { $($d:ident($d_type:ty) = $d_tag:tt,)* }
    ) => {
        /// An operation on an account or the directory. See each payload type for details.
        #[derive(Clone, PartialEq, Eq, Oneof)]
        pub enum Command {
            $(#[prost(message, tag = $a_tag)] $a($a_type),)*
            $(#[prost(message, tag = $g_tag)] $g($g_type),)*
            $(#[prost(message, tag = $d_tag)] $d($d_type),)*
        }

        messages! {
            /// A command with its caller and request metadata: the payload of a Raft log entry.
            Envelope {
                /// Idempotency key, or empty if retries are not deduplicated.
                request_id: String = (string, tag = "1");
                /// ID of the account to change.
                account: u64 = (uint64, tag = "2");
                caller: Option<CallerRef> = (message, optional, tag = "3");
                /// W3C `traceparent` of the request.
                trace: String = (string, tag = "5");
                /// Encoded [`CompactContext`]. It is decoded lazily, as few policies need it.
                request_context: Bytes = (bytes = "bytes", tag = "6");
                /// Encoded audit event for the request. It does not affect the state.
                audit: Bytes = (bytes = "bytes", tag = "7");
                /// The [`guardrail_digest`](crate::permissions::guardrail_digest) of what the
                /// serving node checked SCPs and RCPs against. Empty if the caller has none.
                guardrail_digest: Bytes = (bytes = "bytes", tag = "8");
                command: Option<Command> = (
                    oneof = "Command",
                    tags($($a_tag,)* $($g_tag,)* $($d_tag),*)
                );
            }
        }

        impl Command {
            /// The names of the commands that change one account.
            #[cfg(test)]
            const ACCOUNT_COMMANDS: &[&str] = &[$(stringify!($a)),*];

            /// Returns the permissions that the command requires in this account. An empty list
            /// means that only the cluster itself can run it.
            pub fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
                match self {
                    $(Self::$a(c) => c.permissions(account),)*
                    _ => Vec::new(),
                }
            }

            fn declare(&self) -> Option<Declaration<'_>> {
                match self {
                    $(Self::$a(c) => c.declare(),)*
                    $(Self::$g(c) => c.declare(),)*
                    $(Self::$d(c) => c.declare(),)*
                }
            }

            fn content(&self) -> Content<'_> {
                match self {
                    $(Self::$a(c) => c.content(),)*
                    _ => Content::default(),
                }
            }

            fn clear_generated(&mut self) {
                match self {
                    $(Self::$a(c) => c.clear_generated(),)*
                    $(Self::$g(c) => c.clear_generated(),)*
                    $(Self::$d(c) => c.clear_generated(),)*
                }
            }

            fn apply_to_account(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
                match self {
                    $(Self::$a(c) => c.apply(cx),)*
                    _ => Err(Rejection::invalid("This command belongs to the directory.")),
                }
            }

            fn apply_to_group(&self, to: &GroupState, entry: LogEntry<'_>) -> Option<GroupResult> {
                match self {
                    $(Self::$g(c) => Some(c.apply(to, entry)),)*
                    _ => None,
                }
            }

            fn apply_to_directory(&self, to: &DirectoryState, entry: LogEntry<'_>) -> GroupResult {
                match self {
                    $(Self::$g(c) => c.apply_to_directory(to, entry),)*
                    $(Self::$d(c) => to.run(entry, &|cx| c.apply(cx)),)*
                    _ => Err(not_for_directory()),
                }
            }
        }
    };
}

// Every command, under the trait that it implements. The tags are stored in the Raft log.
commands! {
    impl Apply {
        CreateUser(CreateUser) = 16,
        UpdateUser(UpdateUser) = 17,
        Delete(Delete) = 18,
        CreateGroup(CreateGroup) = 19,
        Membership(Membership) = 20,
        CreateRole(CreateRole) = 21,
        UpdateRole(UpdateRole) = 22,
        PutBoundary(PutBoundary) = 23,
        CreatePolicy(CreatePolicy) = 24,
        CreatePolicyVersion(CreatePolicyVersion) = 25,
        PolicyVersion(PolicyVersion) = 26,
        Attach(Attach) = 27,
        PutInline(PutInline) = 28,
        CreateAccessKey(CreateAccessKey) = 29,
        UpdateAccessKey(UpdateAccessKey) = 30,
        ImportLocalRecords(ImportLocalRecords) = 60,
        LiftQuarantine(LiftQuarantine) = 61,
        ChangeResource(ChangeResource) = 70,
        ChangeTags(ChangeTags) = 71,
        UpdateGroup(UpdateGroup) = 72,
        EnableMfaDevice(EnableMfaDevice) = 80,
        ResyncMfaDevice(ResyncMfaDevice) = 81,
        DeactivateMfaDevice(DeactivateMfaDevice) = 82,
        UseMfaCode(UseMfaCode) = 83,
        ChangePassword(ChangePassword) = 84,
        ChangeOutbound(ChangeOutbound) = 90,
        CreateServiceLinkedRole(CreateServiceLinkedRole) = 100,
        DeleteServiceLinkedRole(DeleteServiceLinkedRole) = 101,
        EraseAccount(EraseAccount) = 122,
        Reseal(Reseal) = 183,
        SetQuota(SetQuota) = 200,
        ImportAccessKey(ImportAccessKey) = 201,
        SignIn(Box<SignIn>) = 210,
        ChangeSignIn(ChangeSignIn) = 211,
        ChangeUserStatus(ChangeUserStatus) = 300,
        ChangeControls(ChangeControls) = 310,
        ExpireIdentity(ExpireIdentity) = 320,
        ChangeReview(ChangeReview) = 330,
        ImportRecord(ImportRecord) = 340,
    }

    impl ApplyToGroup {
        InitAccount(InitAccount) = 31,
        Batch(Batch) = 124,
        Migrate(Migrate) = 141,
        RaiseVersion(RaiseVersion) = 181,
        ResetTime(ResetTime) = 220,
        ChangeSet(ChangeSet) = 360,
    }

    impl ApplyToDirectory {
        CreateCluster(Box<CreateCluster>) = 40,
        RegisterNode(RegisterNode) = 41,
        RemoveNode(RemoveNode) = 42,
        ReserveAccount(ReserveAccount) = 43,
        ActivateAccount(ActivateAccount) = 44,
        ChangeVoters(ChangeVoters) = 45,
        VotersChanged(VotersChanged) = 46,
        ClaimLogs(ClaimLogs) = 132,
        RecordRoster(Box<RecordRoster>) = 133,
        ReserveAlias(ReserveAlias) = 102,
        ReleaseAlias(ReleaseAlias) = 103,
        ChangeFeatures(ChangeFeatures) = 104,
        ReserveAccessKey(ReserveAccessKey) = 120,
        CloseAccount(CloseAccount) = 121,
        ForgetAccount(ForgetAccount) = 123,
        ReopenAccount(ReopenAccount) = 125,
        ExpireAccount(ExpireAccount) = 126,
        AddSigningKey(AddSigningKey) = 130,
        SetIssuing(SetIssuing) = 131,
        ChangeMembership(ChangeMembership) = 140,
        SetClock(SetClock) = 150,
        RecoverGroups(RecoverGroups) = 180,
        AnnounceNode(AnnounceNode) = 182,
        ChangeRegistration(ChangeRegistration) = 230,
        RecordBackup(RecordBackup) = 250,
        ResumeSinks(ResumeSinks) = 251,
        SetControlMinimum(SetControlMinimum) = 311,
        ChangeOrganization(ChangeOrganization) = 350,
        PlaceAccount(PlaceAccount) = 351,
        RemoveMember(RemoveMember) = 352,
        SetAccountLimit(SetAccountLimit) = 353,
    }
}

#[cfg(test)]
mod tests;
