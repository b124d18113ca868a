//! The gRPC types and services of Tidegate, generated from `proto/` by `cargo xtask generate`.
//! Only this file is written by hand.

#![allow(
    missing_docs,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]

/// All descriptors, for server reflection.
pub const FILE_DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");

macro_rules! areas {
    ($($(#[$doc:meta])* $area:ident = $package:literal;)*) => {
        $($(#[$doc])* pub mod $area {
            /// Version 1.
            pub mod v1 {
                include!(concat!("generated/", $package, ".rs"));
            }
        })*
    };
}

areas! {
    /// What every area shares.
    common = "tidegate.common.v1";
    /// Accounts and what is in them.
    iam = "tidegate.iam.v1";
    /// Temporary credentials.
    sts = "tidegate.sts.v1";
    /// Decisions.
    decision = "tidegate.decision.v1";
    /// How far changes have come.
    propagation = "tidegate.propagation.v1";
    /// The cluster itself.
    cluster = "tidegate.cluster.v1";
    /// Containing somebody, at any node.
    region = "tidegate.region.v1";
    /// Who belongs to the cluster, and which group has which account.
    membership = "tidegate.membership.v1";
    /// Roles for workloads.
    workload = "tidegate.workload.v1";
    /// The audit trail.
    audit = "tidegate.audit.v1";
    /// What nodes say to each other.
    peer = "tidegate.peer.v1";
}

impl core::fmt::Debug for iam::v1::CreatedAccessKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("CreatedAccessKey")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}
