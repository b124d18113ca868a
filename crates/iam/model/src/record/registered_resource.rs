//! Resources behind a gateway, such as S3 buckets, with their owners and resource policies.

mod arn;

use prost::{Message, Oneof};

pub use arn::ResourceArn;

/// Maximum number of registered resources per account, in any state.
pub const RESOURCES_MAX: usize = 1_000;
/// Maximum total size of an account's resource policies, in bytes.
pub const POLICY_BYTES_MAX: usize = 2 << 20;

/// The state of a registration. It only moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ClaimState {
    /// The ARN is reserved. If the upstream has the resource, it may be someone else's.
    Pending = 0,
    /// The upstream did not have the resource after the claim. If it does now, it is the owner's.
    Creating = 1,
    /// The resource exists and can be accessed.
    Active = 2,
}

/// A bucket's Block Public Access settings.
#[expect(clippy::struct_excessive_bools, reason = "the four settings of S3")]
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct PublicAccessBlock {
    #[prost(bool, tag = "1")]
    pub block_public_acls: bool,
    #[prost(bool, tag = "2")]
    pub ignore_public_acls: bool,
    /// Rejects a new policy if it is public.
    #[prost(bool, tag = "3")]
    pub block_public_policy: bool,
    /// Restricts a bucket with a public policy to its owner's account.
    #[prost(bool, tag = "4")]
    pub restrict_public_buckets: bool,
}

impl PublicAccessBlock {
    /// The settings of a new bucket.
    pub const ALL: Self = Self {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    };
}

/// A resource policy and the result of its analysis.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResourcePolicy {
    /// The document, as JSON. Empty for no policy.
    #[prost(string, tag = "1")]
    pub document: String,
    /// `false` only if the serving node proved that the policy grants no public access.
    #[prost(bool, tag = "2")]
    pub is_public: bool,
}

/// The directory's record of a resource.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Registration {
    #[prost(string, tag = "1")]
    pub arn: String,
    /// The owner's account ID.
    #[prost(uint64, tag = "2")]
    pub owner: u64,
    /// Unique ID of the claim, which every later change must present.
    #[prost(string, tag = "3")]
    pub claim_id: String,
    #[prost(enumeration = "ClaimState", tag = "4")]
    pub state: i32,
    /// Time of the claim, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub created: u64,
    #[prost(message, optional, tag = "6")]
    pub policy: Option<ResourcePolicy>,
    /// Set only for buckets.
    #[prost(message, optional, tag = "7")]
    pub public_access_block: Option<PublicAccessBlock>,
    /// `true` for a pending claim that only reserves the name of a deleted resource.
    #[prost(bool, tag = "8")]
    pub is_deleted: bool,
}

impl Registration {
    /// Returns `true` if the resource has a public policy.
    pub fn is_public(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.is_public)
    }

    /// Returns the policy document, or an empty string if there is none.
    pub fn document(&self) -> &str {
        self.policy.as_ref().map_or("", |policy| policy.document.as_str())
    }
}

/// Creates, changes or removes a [`Registration`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeRegistration {
    #[prost(string, tag = "1")]
    pub arn: String,
    /// The owner's account ID.
    #[prost(uint64, tag = "2")]
    pub owner: u64,
    /// The ID of the claim to change or, for [`RegistrationChange::Claim`], of the new claim.
    #[prost(string, tag = "3")]
    pub claim_id: String,
    #[prost(oneof = "RegistrationChange", tags = "4, 5, 6, 7, 8, 9, 10, 11")]
    pub change: Option<RegistrationChange>,
}

/// The change that a [`ChangeRegistration`] makes.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum RegistrationChange {
    /// Registers the resource: as active if `true` (adoption), and otherwise as pending.
    #[prost(bool, tag = "4")]
    Claim(bool),
    /// Moves a pending claim to [`ClaimState::Creating`]. The value is ignored.
    #[prost(bool, tag = "5")]
    Confirm(bool),
    /// Moves a confirmed claim to [`ClaimState::Active`]. The value is ignored.
    #[prost(bool, tag = "6")]
    Activate(bool),
    /// Removes the registration. If `true`, it must be pending.
    #[prost(bool, tag = "7")]
    Release(bool),
    /// Sets the policy, or removes it if the document is empty.
    #[prost(message, tag = "8")]
    Policy(ResourcePolicy),
    /// Replaces a bucket's Block Public Access settings.
    #[prost(message, tag = "9")]
    PublicAccessBlock(PublicAccessBlock),
    /// Removes a bucket's Block Public Access settings. The value is ignored.
    #[prost(bool, tag = "10")]
    RemovePublicAccessBlock(bool),
    /// Replaces the registration with a pending claim that has this ID and is marked as deleted.
    #[prost(string, tag = "11")]
    MarkDeleted(String),
}
