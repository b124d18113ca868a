//! The results of commands.

use prost::Oneof;
use tidegate_replica::Record;

use super::CreatedAccount;
use crate::{
    Rejection,
    record::{
        self, AccessKey, Account, AccountPlacement, Group, Node, Placement, Policy, Role, User,
        federation::Outbound,
        organization::{ControlPolicy, Member, Organization, OrganizationalUnit},
        registered_resource::Registration,
        resource::Resource,
    },
};

/// The value that a successful command returns.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Reply {
    /// An acknowledgment without an entity. The meaning of the flag depends on the command.
    #[prost(bool, tag = "1")]
    Done(bool),
    #[prost(message, tag = "2")]
    User(User),
    #[prost(message, tag = "3")]
    Group(Group),
    #[prost(message, tag = "4")]
    Role(Role),
    #[prost(message, tag = "5")]
    Policy(Policy),
    #[prost(message, tag = "6")]
    PolicyVersion(record::PolicyVersion),
    #[prost(message, tag = "7")]
    AccessKey(AccessKey),
    #[prost(message, tag = "8")]
    Account(Account),
    /// An account's entry in the directory.
    #[prost(message, tag = "9")]
    AccountPlacement(AccountPlacement),
    #[prost(message, tag = "10")]
    Node(Node),
    /// An instance profile, identity provider or other resource.
    #[prost(message, tag = "20")]
    Resource(Resource),
    /// An account's outbound federation settings.
    #[prost(message, tag = "45")]
    Outbound(Outbound),
    /// A Raft group's entry in the directory.
    #[prost(message, tag = "140")]
    Placement(Placement),
    /// A resource behind a gateway, without its policy document.
    #[prost(message, tag = "230")]
    Registration(Registration),
    /// An organization, without its services.
    #[prost(message, tag = "350")]
    Organization(Organization),
    /// A unit of an organization.
    #[prost(message, tag = "351")]
    OrganizationalUnit(OrganizationalUnit),
    /// An SCP or RCP, without its document.
    #[prost(message, tag = "352")]
    ControlPolicy(ControlPolicy),
    /// An account's place in an organization.
    #[prost(message, tag = "353")]
    Member(Member),
    /// The result of creating an account in an organization.
    #[prost(message, tag = "354")]
    CreatedAccount(CreatedAccount),
    /// The result of a change set.
    #[prost(message, tag = "360")]
    ChangeSet(StepReplies),
}

/// A reply or a rejection.
#[expect(clippy::large_enum_variant, reason = "the large variant is the common case")]
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum OutcomeResult {
    #[prost(message, tag = "1")]
    Reply(VersionedReply),
    #[prost(message, tag = "2")]
    Rejection(Rejection),
}

messages! {
    /// The result of applying a command.
    Outcome {
        result: Option<OutcomeResult> = (oneof = "OutcomeResult", tags = "1, 2");
        /// `true` if this is the stored outcome of an earlier command with the same request ID.
        is_replay: bool = (bool, tag = "3");
        /// `true` for a replay that must not reveal a secret that the earlier command created,
        /// because it has other credentials or is late.
        withholds_secrets: bool = (bool, tag = "4");
    }

    /// A successful reply and its revision.
    VersionedReply {
        reply: Option<Reply> = (
            oneof = "Reply",
            tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 20, 45, 140, 230, 350, 351, 352, 353, 354, 360"
        );
        /// Log index at which the entity last changed. Used as its etag.
        revision: u64 = (uint64, tag = "16");
    }

    /// The replies to the steps of a change set.
    StepReplies {
        /// The replies in order. They share the set's revision, and have none of their own.
        replies: Vec<VersionedReply> = (message, repeated, tag = "1");
    }
}

/// The effects and result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplyOutput {
    /// Changed records, which are replicated to all nodes.
    pub records: Vec<Record>,
    /// The result for the caller.
    pub outcome: Outcome,
}

impl Outcome {
    /// Creates an outcome from the result of a command.
    pub fn new(result: Result<VersionedReply, Rejection>) -> Self {
        let result = match result {
            Ok(reply) => OutcomeResult::Reply(reply),
            Err(rejection) => OutcomeResult::Rejection(rejection),
        };
        Self { result: Some(result), is_replay: false, withholds_secrets: false }
    }

    /// Converts the outcome into a `Result`. An empty outcome becomes a rejection.
    pub fn into_result(self) -> Result<VersionedReply, Rejection> {
        match self.result {
            Some(OutcomeResult::Reply(reply)) => Ok(reply),
            Some(OutcomeResult::Rejection(rejection)) => Err(rejection),
            None => Err(Rejection::invalid("the outcome is empty")),
        }
    }
}
