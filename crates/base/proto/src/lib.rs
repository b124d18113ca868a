//! Tidegate's gRPC messages, clients and servers, for both the public API and the peer API.
//!
//! Each module is one protobuf package in `proto/`, such as `iam::v1` or `peer::v1`. Everything
//! in `generated/` is written by `cargo xtask generate`, so edit the `.proto` files instead.

#![allow(
    missing_docs,
    clippy::pedantic,
    clippy::large_enum_variant,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]

mod operation;

pub use operation::{DeclaredMethod, Operation};

/// The encoded file descriptor set, for server reflection.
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
    /// Types shared by all APIs.
    common = "tidegate.common.v1";
    /// Accounts, IAM entities and console sign-in.
    iam = "tidegate.iam.v1";
    /// Temporary credentials.
    sts = "tidegate.sts.v1";
    /// Authorization decisions.
    decision = "tidegate.decision.v1";
    /// Replication of an account to followers.
    follower = "tidegate.follower.v1";
    /// Authorization for gateways in front of other services.
    gateway = "tidegate.gateway.v1";
    /// Change sets, and the feed of changes.
    change = "tidegate.change.v1";
    /// Change propagation.
    propagation = "tidegate.propagation.v1";
    /// Cluster administration.
    cluster = "tidegate.cluster.v1";
    /// Quarantines and session revocation.
    region = "tidegate.region.v1";
    /// Cluster membership and account placement.
    membership = "tidegate.membership.v1";
    /// Workload identity.
    workload = "tidegate.workload.v1";
    /// Owners and policies of the resources behind a gateway.
    resource = "tidegate.resource.v1";
    /// Definitions of an account's own services.
    definition = "tidegate.definition.v1";
    /// Compliance controls, access reviews and evidence.
    compliance = "tidegate.compliance.v1";
    /// The audit log.
    audit = "tidegate.audit.v1";
    /// Node-to-node RPCs.
    peer = "tidegate.peer.v1";
}

impl core::fmt::Debug for iam::v1::CreatedAccessKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("CreatedAccessKey")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}

impl core::fmt::Debug for gateway::v1::Credential {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Credential")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

impl core::fmt::Debug for gateway::v1::MultiplexRequest {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("MultiplexRequest").field("method", &self.method).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for gateway::v1::SignedString {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // A chunk's string to sign contains the previous signature.
        f.debug_struct("SignedString").finish_non_exhaustive()
    }
}

// The parameters of a step can have a password, and its output a secret access key.

impl core::fmt::Debug for change::v1::Step {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Step").field("operation", &self.operation).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for change::v1::StepResult {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("StepResult").finish_non_exhaustive()
    }
}

// A link carries forwarded requests and derived signing keys as bytes.

impl core::fmt::Debug for peer::v1::Fragment {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Fragment").field("channel", &self.channel()).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for peer::v1::MethodCall {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("MethodCall").field("path", &self.path).finish_non_exhaustive()
    }
}

impl core::fmt::Debug for peer::v1::Answer {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Answer").field("refusal", &self.refusal).finish_non_exhaustive()
    }
}
