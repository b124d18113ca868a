//! A node's announcement that it serves `Watch`.

use prost::Message;

/// Makes all nodes keep tombstones for the whole grace period, however many there are.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct WatchLease {
    /// The end of the lease, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub until: u64,
}
