//! The stored form of access reviews, their items and schedules. Times are in milliseconds since
//! the Unix epoch.
//!
//! A review stores one [`Item`] per identity, with a fingerprint of its access at the start. An
//! open review is always read together with the account's current state (see `Entry`), so a
//! decision counts only while the access still has the fingerprint that the reviewer saw.
//!
//! Decisions change nobody's access. Sign-off applies the revocations with the signer's own
//! permissions, and fixes the digest of the result.

use prost::Enumeration;

use super::administrator::Administrator;
use crate::record::sign_in::DAY_MILLIS;

/// Maximum number of identities in a review when it starts.
pub const ITEMS_MAX: usize = 10_000;
/// Maximum number of items in one command, which keeps it and its audit record within a log entry.
pub const BATCH_MAX: usize = 200;
/// Maximum number of reviews retained per account.
pub const REVIEWS_MAX: usize = 12;
/// Maximum number of reviewers of a review or schedule.
pub const REVIEWERS_MAX: usize = 20;

/// The identities that a review covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Scope {
    /// All users and roles.
    All = 0,
    /// Users other than service users.
    Users = 1,
    /// Service users and roles.
    Services = 2,
}

impl Scope {
    /// Returns the name used in results and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Users => "users",
            Self::Services => "services",
        }
    }

    /// Returns `true` if this scope contains every identity of `other`.
    pub fn covers(self, other: Self) -> bool {
        self == Self::All || self == other
    }

    pub(crate) fn includes(self, kind: IdentityKind) -> bool {
        self.covers(if kind == IdentityKind::User { Self::Users } else { Self::Services })
    }
}

/// The state of a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum ReviewState {
    Open = 0,
    SignedOff = 1,
    Canceled = 2,
}

/// The kind of a reviewed identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum IdentityKind {
    User = 0,
    ServiceUser = 1,
    Role = 2,
}

/// How an identity changed during a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum Change {
    Unchanged = 0,
    Modified = 1,
    /// It was created, or entered the scope.
    Created = 2,
    Deleted = 3,
}

messages! {
    /// Numbers of items.
    #[derive(Copy)]
    Counts {
        pending: u32 = (uint32, tag = "1");
        keep: u32 = (uint32, tag = "2");
        revoke: u32 = (uint32, tag = "3");
        /// Items that changed during the review. They are also counted in one of the other fields.
        changed: u32 = (uint32, tag = "4");
    }

    /// An identity's activity, as known to one node.
    #[derive(Copy)]
    Usage {
        /// The latest known activity, or 0 if none is known.
        last_used: u64 = (uint64, tag = "1");
        /// `false` if later activity may be missing.
        is_complete: bool = (bool, tag = "2");
    }

    /// The body of a `ResourceKind::AccessReview`. The resource name is the ID.
    Review {
        /// Counts up from 1 in each account.
        id: u64 = (uint64, tag = "1");
        name: String = (string, tag = "2");
        scope: i32 = (enumeration = "Scope", tag = "3");
        state: i32 = (enumeration = "ReviewState", tag = "4");
        started: u64 = (uint64, tag = "5");
        /// The caller's ARN, or empty if a schedule started the review.
        started_by: String = (string, tag = "6");
        due: u64 = (uint64, tag = "7");
        /// The reviewers of the items that were not assigned explicitly.
        reviewers: Vec<Reviewer> = (message, repeated, tag = "8");
        /// Time of the sign-off or cancellation, or 0 while the review is open.
        closed: u64 = (uint64, tag = "9");
        closed_by: String = (string, tag = "10");
        comment: String = (string, tag = "11");
        /// See `result_digest`. Set at sign-off.
        digest: String = (string, tag = "12");
        /// Set at sign-off.
        counts: Counts = (message, required, tag = "13");
    }

    /// A user, a role or the root user that items are assigned to.
    Reviewer {
        /// The unique ID, or `ROOT_ENTITY`.
        id: String = (string, tag = "1");
        /// The ARN at the time of the assignment.
        arn: String = (string, tag = "2");
    }

    /// The body of a `ResourceKind::ReviewItem`. The resource name is `REVIEW/IDENTITY`.
    Item {
        /// The identity's unique ID.
        id: String = (string, tag = "1");
        /// The ARN when the item was last written.
        arn: String = (string, tag = "2");
        kind: i32 = (enumeration = "IdentityKind", tag = "3");
        /// The fingerprint at the start, or empty if the identity was not in the review then.
        baseline: String = (string, tag = "4");
        /// An explicitly assigned reviewer.
        reviewer: Option<Reviewer> = (message, optional, tag = "5");
        /// The latest decision.
        decision: Option<Decision> = (message, optional, tag = "6");
    }

    /// A decision, with the facts that it was based on.
    Decision {
        revoke: bool = (bool, tag = "1");
        reason: String = (string, tag = "2");
        /// The caller's ARN.
        by: String = (string, tag = "3");
        time: u64 = (uint64, tag = "4");
        fingerprint: String = (string, tag = "5");
        access: Access = (message, required, tag = "6");
        usage: Usage = (message, required, tag = "7");
        change: i32 = (enumeration = "Change", tag = "8");
    }

    /// A bounded summary of an identity's permissions and credentials.
    Access {
        /// The first policies: an ARN or `inline:NAME`, and the group if it is inherited.
        policies: Vec<String> = (string, repeated, tag = "1");
        policy_count: u32 = (uint32, tag = "2");
        groups: Vec<String> = (string, repeated, tag = "3");
        boundary: String = (string, tag = "4");
        trust_policy: String = (string, tag = "5");
        /// IDs of the active access keys.
        access_keys: Vec<String> = (string, repeated, tag = "6");
        has_password: bool = (bool, tag = "7");
        has_mfa: bool = (bool, tag = "8");
        /// Unknown until `Entry::set_administrator` is called.
        administrator: Administrator = (message, required, tag = "9");
        /// `true` for a disabled user, and for a role that a review has cut off.
        is_disabled: bool = (bool, tag = "10");
    }

    /// The body of a `ResourceKind::ReviewSchedule`. The resource name is the scope.
    Schedule {
        scope: i32 = (enumeration = "Scope", tag = "1");
        interval_days: u32 = (uint32, tag = "2");
        due_days: u32 = (uint32, tag = "3");
        reviewers: Vec<Reviewer> = (message, repeated, tag = "4");
    }
}

impl Counts {
    /// Returns the number of items.
    pub fn total(self) -> u32 {
        self.pending + self.keep + self.revoke
    }
}

impl Item {
    /// Returns `true` if the item was decided with a lower administrator status than `current`.
    pub fn has_escalated(&self, current: &Administrator) -> bool {
        self.decision.as_ref().is_some_and(|d| d.access.administrator.status() < current.status())
    }
}

impl Review {
    /// Returns the time of the sign-off, if there was one.
    pub fn signed_off(&self) -> Option<u64> {
        (self.state() == ReviewState::SignedOff).then_some(self.closed)
    }

    /// Returns the resource name of the item for the identity `id`.
    pub(crate) fn item_name(&self, id: &str) -> String {
        format!("{}/{}", self.id, id.to_ascii_lowercase())
    }

    pub(crate) fn due_time(started: u64, due_days: u32) -> u64 {
        started.saturating_add(u64::from(due_days) * DAY_MILLIS)
    }
}
