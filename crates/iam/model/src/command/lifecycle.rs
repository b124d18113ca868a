//! Commands for closing accounts, reserving custom access key IDs and batching.

use prost::Message;

use super::Envelope;

/// Reserves an access key ID that does not encode its account, so that it is unique across
/// accounts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReserveAccessKey {
    #[prost(uint64, tag = "1")]
    pub account: u64,
    #[prost(string, tag = "2")]
    pub id: String,
}

/// Closes an account, after which its credentials are no longer accepted. Followed by
/// [`EraseAccount`] and [`ForgetAccount`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CloseAccount {
    #[prost(uint64, tag = "1")]
    pub account: u64,
}

/// Deletes some of an account's records from its Raft group, starting with the account record. The
/// reply is `Done(true)` once none are left.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EraseAccount {
    /// Maximum number of records to delete.
    #[prost(uint32, tag = "1")]
    pub records_max: u32,
}

/// Removes a closed and erased account from the directory, along with its email address and
/// reserved access key IDs.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ForgetAccount {
    #[prost(uint64, tag = "1")]
    pub account: u64,
}

/// Commands that are applied atomically. Only the cluster itself can propose a batch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Batch {
    /// The commands, in order. Batches cannot be nested.
    #[prost(message, repeated, tag = "1")]
    pub commands: Vec<Envelope>,
}
