//! Records that any node can write without consensus, even while partitioned: quarantines, session
//! revocations and last-used times.
//!
//! A record's key includes the node and incarnation that wrote it, so every key has a single writer
//! and the newest record for a key wins. The cluster-wide value is the join over all writers,
//! computed by `NodeLocalState` as records arrive: the union of the quarantines, and each
//! writer's latest time.
//!
//! Lifting a quarantine is not a node-local write. It is a command in the account's Raft group that
//! names the quarantines to lift. Quarantines and lifts form a two-phase set
//! (`active_quarantines`), so their arrival order does not matter.

pub(crate) mod checkpoint;
pub(crate) mod follower;
pub(crate) mod key;
pub(crate) mod watch;

use prost::Message;
use tidegate_base::AccountId;

/// Maximum tolerated clock skew between nodes, in milliseconds.
///
/// This margin is added to quarantine expiries and session revocation times, so a smaller skew
/// weakens neither. A node with a larger skew must be fixed.
pub const CLOCK_SKEW_MAX_MILLIS: u64 = 30_000;
/// Maximum duration of a quarantine that expires, in milliseconds (seven days).
pub const QUARANTINE_MILLIS_MAX: u64 = 7 * 24 * 3_600_000;
/// Minimum duration of a quarantine in milliseconds (one minute).
pub const QUARANTINE_MILLIS_MIN: u64 = 60_000;
/// The [`Quarantine::until`] of a quarantine that lasts until it is lifted.
pub const NO_EXPIRY: u64 = u64::MAX;
/// Maximum length of a quarantine's reason, in characters.
pub const REASON_CHARS_MAX: usize = 512;

/// Values of [`Target::kind`].
pub mod target_kind {
    /// Every principal in the account.
    pub const ACCOUNT: u32 = 1;
    /// The root user.
    pub const ROOT_IN_LINEAGE: u32 = 2;
    /// A user with all its keys, or a role with all its sessions, by unique ID.
    pub const PRINCIPAL: u32 = 3;
    /// One long-term or temporary access key, by ID.
    pub const ACCESS_KEY: u32 = 4;
    /// Every account of a tenant, by the ID of its sponsor. The quarantine is stored in the
    /// operator's account, so that it does not depend on any account of the tenant.
    pub const TENANT: u32 = 5;
}

/// The account, principal or access key that a quarantine applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Target {
    /// One of [`target_kind`].
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// Unique ID, access key ID or sponsor. Empty for an account or its root user.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The target's ARN when it was quarantined, for display.
    #[prost(string, tag = "3")]
    pub arn: String,
}

/// A denial of all actions for a target.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Quarantine {
    /// Expiry in milliseconds since the Unix epoch, by the issuing node's clock, or [`NO_EXPIRY`].
    /// This field comes first so that the longer of two copies compares greater and wins.
    #[prost(uint64, tag = "1")]
    pub until: u64,
    #[prost(string, tag = "2")]
    pub id: String,
    /// The target's account, or the operator's if the target is a tenant.
    #[prost(uint64, tag = "3")]
    pub account: u64,
    #[prost(message, optional, tag = "4")]
    pub target: Option<Target>,
    #[prost(string, tag = "5")]
    pub reason: String,
    /// ARN of the caller that issued the quarantine.
    #[prost(string, tag = "6")]
    pub issuer: String,
    /// Issue time in milliseconds since the Unix epoch, by the issuing node's clock.
    #[prost(uint64, tag = "7")]
    pub issued: u64,
    /// The node that wrote the record.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    /// ARN of the issuer's user or role. Quotas use this because a role can choose any session
    /// name.
    #[prost(string, tag = "9")]
    pub issuer_principal: String,
    /// `true` if the root user is exempt. This is needed when the issuer is not allowed to
    /// quarantine the root user, because a session key ID does not reveal its owner.
    #[prost(bool, tag = "10")]
    pub excludes_root: bool,
    /// `true` if the quarantine had no expiry until its access key was deleted. `until` is then the
    /// time by which the key's sessions have expired. Only the account's Raft group sets this.
    #[prost(bool, tag = "11")]
    pub key_deleted: bool,
}

/// Revokes all sessions of a role that were issued before a given time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct SessionRevocation {
    /// The cutoff, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub before: u64,
    /// The role's unique ID.
    #[prost(string, tag = "2")]
    pub role: String,
    /// ARN of the caller that requested the latest revocation.
    #[prost(string, tag = "3")]
    pub issuer: String,
}

/// The time, region and service of the most recent use of a credential.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct LastUsed {
    /// Minutes since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub minute: u64,
    /// Region of the node that served the request.
    #[prost(string, tag = "2")]
    pub region: String,
    /// The service that the request was signed for.
    #[prost(string, tag = "3")]
    pub service: String,
}

/// The value that represents the root user where users and roles have a unique ID.
pub const ROOT_ENTITY: &str = "root";

/// Returns the name of the last-used record for an entity's use of a service, or of one action in
/// it. `entity` is a unique ID, or empty or [`ROOT_ENTITY`] for the root user.
pub fn last_access_key(entity: &str, service: &str, action: Option<&str>) -> String {
    let entity = if entity.is_empty() { ROOT_ENTITY } else { entity };
    match action {
        Some(action) => format!("{entity}/{service}:{action}"),
        None => format!("{entity}/{service}"),
    }
}

messages! {
    /// A record that a quarantine was lifted. It is written by the account's Raft group.
    Lift {
        /// The time until which a node may still have the quarantine. The record must be kept at
        /// least until then.
        until: u64 = (uint64, tag = "1");
        /// Time of the lift, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "2");
        /// The access key that signed the lift request.
        access_key: String = (string, tag = "3");
    }
}

impl Quarantine {
    /// Returns `true` if the quarantine is in effect at `now`, by the local clock.
    ///
    /// One whose issue time is more than the maximum duration in the future is not in effect yet.
    /// Clock skew cannot explain it, so a correct node did not write it.
    pub fn is_active(&self, now: u64) -> bool {
        let is_plausible = self.issued <= now.saturating_add(QUARANTINE_MILLIS_MAX);
        is_plausible && now <= self.until.saturating_add(CLOCK_SKEW_MAX_MILLIS)
    }

    /// Returns the expiry in milliseconds since the Unix epoch, or `None` if the quarantine lasts
    /// until it is lifted.
    pub fn expiry(&self) -> Option<u64> {
        (self.until != NO_EXPIRY).then_some(self.until)
    }

    /// Returns `true` if the quarantine was issued without an expiry (since apply version 3).
    pub fn is_open_ended(&self) -> bool {
        self.key_deleted || (self.until == NO_EXPIRY && !self.has_valid_duration())
    }

    /// Returns `true` if the quarantine expires at most [`QUARANTINE_MILLIS_MAX`] after its issue.
    pub(crate) fn has_valid_duration(&self) -> bool {
        self.until.saturating_sub(self.issued) <= QUARANTINE_MILLIS_MAX
    }

    /// Returns the access key's ID, if the target is one.
    pub fn access_key(&self) -> Option<&str> {
        let target = self.target.as_ref().filter(|target| target.kind == target_kind::ACCESS_KEY);
        target.map(|target| target.id.as_str())
    }

    /// Returns the account of the issuer, which determines who can lift the quarantine.
    pub fn issuer_account(&self) -> u64 {
        AccountId::in_arn(&self.issuer_principal).map_or(self.account, AccountId::as_u64)
    }

    /// Returns the sponsor, if the target is a tenant.
    pub fn tenant(&self) -> Option<AccountId> {
        self.target.as_ref().filter(|target| target.kind == target_kind::TENANT)?.id.parse().ok()
    }

    /// Returns `true` if the quarantine applies to the whole account.
    pub fn is_account_wide(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.kind == target_kind::ACCOUNT)
    }
}
