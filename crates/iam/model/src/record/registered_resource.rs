//! Resources behind a gateway, such as S3 buckets, with their owners and resource policies.

pub(crate) mod arn;

use prost::Message as _;
use tidegate_replica::sha256;

use super::TrustedPrincipal;

/// Maximum number of registered resources per account, in any state.
pub const RESOURCES_MAX: usize = 1_000;
/// Maximum total size of an account's resource policies, as stored, in bytes.
pub const POLICY_BYTES_MAX: usize = 2 << 20;
/// Maximum total size of the CORS configurations of an account's buckets, in bytes.
pub const CORS_BYTES_MAX: usize = 2 << 20;
/// How long a bucket's uploads stay suspended unless that is renewed, in milliseconds.
pub const SUSPENSION_MILLIS: u64 = 20_000;

/// The state of a registration. It only moves forward, except in a restore or when
/// its account is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ClaimState {
    /// The ARN is reserved. If the upstream has the resource, it may be someone else's.
    Pending = 0,
    /// The upstream did not have the resource after the claim. If it does now, it is the owner's.
    Creating = 1,
    /// The resource exists and can be accessed.
    Active = 2,
    /// The bucket's account was closed. Nobody can access the bucket or claim its name until an
    /// operator reassigns or deletes it. While the account can be reopened, its other resources
    /// have this state too.
    Orphaned = 3,
}

messages! {
    /// A resource policy and the result of its analysis.
    ResourcePolicy {
        /// The document, as JSON. Empty for no policy.
        document: String = (string, tag = "1");
        /// `false` only if the serving node proved that the policy grants no public access.
        is_public: bool = (bool, tag = "2");
        /// Unique IDs of the users, roles and sessions that the document names by ARN.
        principals: Vec<TrustedPrincipal> = (message, repeated, tag = "3");
        /// The lineages of the callers who wrote its grants, relative to the owner's account. See
        /// [`crate::authors`].
        authors: Vec<String> = (string, repeated, tag = "4");
    }

    /// The directory's record of a resource.
    Registration {
        arn: String = (string, tag = "1");
        /// The owner's account ID.
        owner: u64 = (uint64, tag = "2");
        /// Unique ID of the claim, which every later change must present.
        claim_id: String = (string, tag = "3");
        state: i32 = (enumeration = "ClaimState", tag = "4");
        /// Time of the claim, in milliseconds since the Unix epoch.
        created: u64 = (uint64, tag = "5");
        policy: Option<ResourcePolicy> = (message, optional, tag = "6");
        /// Set only for buckets.
        public_access_block: Option<PublicAccessBlock> = (message, optional, tag = "7");
        /// `true` for a pending claim that only reserves the name of a deleted resource.
        is_deleted: bool = (bool, tag = "8");
        /// A bucket's `CORSConfiguration` document, as XML. Empty for none.
        cors_configuration: String = (string, tag = "9");
        /// The store that has the bucket, if that is known.
        binding: Option<StoreBinding> = (message, optional, tag = "10");
        /// Time at which a bucket's record was restored from a backup, or 0 if it is confirmed.
        restored_at: u64 = (uint64, tag = "11");
        /// Time until which a bucket gets no new objects because it is being deleted, or 0.
        suspended_until: u64 = (uint64, tag = "12");
        /// `true` if a policy has been deleted, which an import must not bring back. It is set from
        /// apply version 3.
        has_deleted_policy: bool = (bool, tag = "20");
    }

    /// The location of a bucket.
    StoreBinding {
        /// The ID that gateways derive from the store.
        store_id: String = (string, tag = "1");
        /// The bucket's creation date as the store reports it. Empty if it is unknown.
        creation_date: String = (string, tag = "2");
        /// Time at which this was recorded, in milliseconds since the Unix epoch.
        recorded_at: u64 = (uint64, tag = "3");
    }
}

/// A bucket's Block Public Access settings.
#[expect(clippy::struct_excessive_bools, reason = "the four settings of S3")]
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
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

impl Registration {
    /// Returns `true` if the resource has a public policy.
    pub fn is_public(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| policy.is_public)
    }

    /// Returns a hash that identifies the current policy, or its absence.
    pub fn policy_digest(&self) -> [u8; 32] {
        sha256(&self.policy.as_ref().map_or_default(ResourcePolicy::encode_to_vec))
    }

    /// Returns `true` if the bucket must get no new objects at `now`.
    pub fn are_uploads_suspended(&self, now: u64) -> bool {
        now < self.suspended_until
    }

    /// Returns the record that remains when the owner's account is closed, if any.
    ///
    /// Only buckets remain. Any other resource has its owner in its ARN, so no other account can
    /// take it over, or access it without a policy.
    pub(crate) fn after_closure(&self) -> Option<Self> {
        arn::ResourceArn::parse(&self.arn).ok().filter(arn::ResourceArn::is_bucket)?;
        match self.state() {
            // A deleted bucket's name stays reserved until every node knows of the deletion.
            ClaimState::Pending => self.is_deleted.then(|| self.clone()),
            ClaimState::Creating | ClaimState::Active | ClaimState::Orphaned => Some(Self {
                state: ClaimState::Orphaned.into(),
                policy: None,
                public_access_block: Some(PublicAccessBlock::ALL),
                cors_configuration: String::new(),
                ..self.clone()
            }),
        }
    }

    /// Returns the record for a cluster that is restored at `now` from a backup that was started at
    /// `backup_taken`. A bucket may have been deleted since, and its name taken by another account.
    #[must_use]
    pub fn restored(mut self, backup_taken: u64, now: u64) -> Self {
        if !arn::ResourceArn::parse(&self.arn).is_ok_and(|arn| arn.is_bucket()) {
            return self;
        }
        if self.state() < ClaimState::Active {
            // If the store has the bucket now, it need not be the claimant's.
            return Self { state: ClaimState::Pending.into(), binding: None, ..self };
        }
        // A date in whole seconds could also be that of a bucket that was created after the backup.
        if let Some(binding) = &mut self.binding
            && !binding.creation_date.contains('.')
            && backup_taken < binding.recorded_at.saturating_add(1000)
        {
            binding.creation_date.clear();
        }
        Self { restored_at: now, ..self }
    }
}
