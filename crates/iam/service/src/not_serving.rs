//! The causes for which a node refuses requests, or asks not to receive any.

use core::fmt;

use crate::ServiceError;

/// The key of the cause in an error's details.
pub const CAUSE_DETAIL: &str = "cause";

/// Defines [`NotServing`] from rows of variant, protobuf number, name and description.
macro_rules! causes {
    ($($variant:ident = $number:literal, $name:literal, $description:literal;)*) => {
        /// Why a node does not serve. If several causes apply, a node reports the lowest.
        ///
        /// The discriminants match `NotServingCause` in `proto/tidegate/common/v1`. `Display`
        /// writes the text that follows the node's name in a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i32)]
        pub enum NotServing {
            $(#[doc = concat!("The node ", $description, ".")] $variant = $number,)*
        }

        impl NotServing {
            /// All causes, in numeric order.
            pub const ALL: [Self; [$($number),*].len()] = [$(Self::$variant),*];

            /// Returns the name used in an error's details.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl fmt::Display for NotServing {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$variant => $description,)*
                })
            }
        }
    };
}

causes! {
    UntrustedStore = 1, "UNTRUSTED_STORE", "does not trust its store";
    ReplacingStore = 2, "REPLACING_STORE", "must replace its store and resync";
    Removed = 3, "REMOVED", "was permanently removed from the cluster";
    RolledBack = 4, "ROLLED_BACK", "was started from an old copy of its store and must resync";
    DuplicateNode = 5, "DUPLICATE_NODE", "is stopping because another node is running with its ID";
    WrongClusterKey = 6, "WRONG_CLUSTER_KEY",
        "is stopping because its peers use a different cluster key";
    Leaving = 7, "LEAVING", "is leaving the cluster";
    NotJoined = 8, "NOT_JOINED", "has not joined its cluster yet";
    CatchingUp = 9, "CATCHING_UP",
        "has a new or restored store and is fetching the missing records";
    DiscardedEntries = 10, "DISCARDED_ENTRIES",
        "has changes that a recovery discarded and must resync";
    RestoringDenials = 11, "RESTORING_DENIALS",
        "is restoring the quarantines and session revocations of its old store";
    Starting = 12, "STARTING", "has just started and is asking its peers for changes";
    UnsupportedVersion = 13, "UNSUPPORTED_VERSION", "does not support the apply version";
    StuckCatchingUp = 14, "STUCK_CATCHING_UP",
        "has a new or restored store and is fetching the missing records, but is stuck";
    Stuck = 15, "STUCK", "is stuck";
    LogReplay = 16, "LOG_REPLAY", "did not shut down cleanly and is waiting for a leader";
    DiskStalled = 17, "DISK_STALLED", "has a stalled disk";
    DiskFull = 18, "DISK_FULL", "has a full disk";
    Stopping = 19, "STOPPING", "is shutting down";
    Decommissioning = 20, "DECOMMISSIONING", "is being decommissioned";
    Drained = 21, "DRAINED", "is drained";
    NotListed = 22, "NOT_LISTED", "is not a member of the cluster";
    NoOperatorAccount = 23, "NO_OPERATOR_ACCOUNT", "has not received the operator's account yet";
    NeverSynced = 24, "NEVER_SYNCED", "has not caught up with the voters yet";
    TooStale = 25, "TOO_STALE", "exceeds the staleness limit";
    WrongClock = 26, "WRONG_CLOCK", "has a wrong clock";
}

impl NotServing {
    /// Returns the cause with the given [name](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.name() == name)
    }
}

impl ServiceError {
    /// Records why the node does not serve the request.
    #[must_use]
    pub fn with_cause(self, cause: NotServing) -> Self {
        self.with_detail(CAUSE_DETAIL, cause.name())
    }

    /// Returns why the node does not serve the request, if that is what the error is about.
    pub fn not_serving(&self) -> Option<NotServing> {
        let (_, name) = self.details.iter().find(|(key, _)| *key == CAUSE_DETAIL)?;
        NotServing::from_name(name)
    }
}
