//! Replies to commands.

use prost::Oneof;

use super::VersionedReply;
use crate::{
    federation, record, registered_resource::Registration, rejection::Rejection, resource,
};

/// The value that a successful command returns.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Reply {
    /// An acknowledgment without an entity. The meaning of the flag depends on the command.
    #[prost(bool, tag = "1")]
    Done(bool),
    #[prost(message, tag = "2")]
    User(record::User),
    #[prost(message, tag = "3")]
    Group(record::Group),
    #[prost(message, tag = "4")]
    Role(record::Role),
    #[prost(message, tag = "5")]
    Policy(record::Policy),
    #[prost(message, tag = "6")]
    PolicyVersion(record::PolicyVersion),
    #[prost(message, tag = "7")]
    AccessKey(record::AccessKey),
    #[prost(message, tag = "8")]
    Account(record::Account),
    /// An account's entry in the directory.
    #[prost(message, tag = "9")]
    AccountPlacement(record::AccountPlacement),
    #[prost(message, tag = "10")]
    Node(record::Node),
    /// An instance profile, identity provider or other resource.
    #[prost(message, tag = "20")]
    Resource(resource::Resource),
    /// An account's outbound federation settings.
    #[prost(message, tag = "45")]
    Outbound(federation::Outbound),
    /// A Raft group's entry in the directory.
    #[prost(message, tag = "140")]
    Placement(record::Placement),
    /// A resource behind a gateway, without its policy document.
    #[prost(message, tag = "230")]
    Registration(Registration),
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
