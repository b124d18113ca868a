//! The stored form of reviews, their items and schedules. Times are in milliseconds since the Unix
//! epoch.

use std::sync::Arc;

use prost::{Enumeration, Message};

use crate::{
    AccountState, ResourceKind,
    record::Role,
    resource::{ResourceBody, messages},
    sign_in::DAY_MILLIS,
};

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

    pub(super) fn includes(self, kind: IdentityKind) -> bool {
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

/// Numbers of items.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Counts {
    #[prost(uint32, tag = "1")]
    pub pending: u32,
    #[prost(uint32, tag = "2")]
    pub keep: u32,
    #[prost(uint32, tag = "3")]
    pub revoke: u32,
    /// Items that changed during the review. They are also counted in one of the other fields.
    #[prost(uint32, tag = "4")]
    pub changed: u32,
}

impl Counts {
    /// Returns the number of items.
    pub fn total(self) -> u32 {
        self.pending + self.keep + self.revoke
    }
}

/// An identity's activity, as known to one node.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Usage {
    /// The latest known activity, or 0 if none is known.
    #[prost(uint64, tag = "1")]
    pub last_used: u64,
    /// `false` if later activity may be missing.
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
}

messages! {
    /// The body of a [`ResourceKind::AccessReview`]. The resource name is the ID.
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
        /// See [`super::result_digest`]. Set at sign-off.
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
    /// The body of a [`ResourceKind::ReviewItem`]. The resource name is `REVIEW/IDENTITY`.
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
        /// See [`AccountState::is_administrator`].
        is_administrator: bool = (bool, tag = "9");
        /// `true` for a disabled user, and for a role that a review has cut off.
        is_disabled: bool = (bool, tag = "10");
    }
    /// The body of a [`ResourceKind::ReviewSchedule`]. The resource name is the scope.
    Schedule {
        scope: i32 = (enumeration = "Scope", tag = "1");
        interval_days: u32 = (uint32, tag = "2");
        due_days: u32 = (uint32, tag = "3");
        reviewers: Vec<Reviewer> = (message, repeated, tag = "4");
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

fn as_review(body: Option<&ResourceBody>) -> Option<&Review> {
    match body? {
        ResourceBody::AccessReview(review) => Some(review),
        _ => None,
    }
}

fn as_item(body: Option<&ResourceBody>) -> Option<&Item> {
    match body? {
        ResourceBody::ReviewItem(item) => Some(item),
        _ => None,
    }
}

impl AccountState {
    /// Returns the retained reviews, oldest first.
    pub fn reviews(&self) -> impl DoubleEndedIterator<Item = &Review> {
        let stored = self.resources(ResourceKind::AccessReview);
        let mut reviews: Vec<_> = stored.filter_map(|r| as_review(r.value.body.as_ref())).collect();
        reviews.sort_by_key(|review| review.id);
        reviews.into_iter()
    }

    /// Looks up a review by its decimal ID.
    pub fn review(&self, id: &str) -> Option<&Review> {
        as_review(self.resource(ResourceKind::AccessReview, id)?.value.body.as_ref())
    }

    /// Looks up a role by its unique ID.
    pub fn reviewed_role(&self, id: &str) -> Option<&Role> {
        Some(&self.role(self.role_ids.get(id)?)?.value)
    }

    /// Returns the latest sign-off of a retained review that has an item for the identity `id`.
    pub fn last_reviewed(&self, id: &str) -> Option<u64> {
        let reviews = self.reviews().filter(|review| self.review_item(review, id).is_some());
        reviews.filter_map(Review::signed_off).max()
    }

    pub(crate) fn review_item(&self, review: &Review, id: &str) -> Option<&Item> {
        let stored = self.resource(ResourceKind::ReviewItem, &review.item_name(id))?;
        as_item(stored.value.body.as_ref()).filter(|item| item.id == id)
    }

    pub(crate) fn review_items<'a>(
        &'a self,
        review: &Review,
    ) -> impl Iterator<Item = &'a Item> + use<'a> {
        let (kind, prefix) = (ResourceKind::ReviewItem, review.item_name(""));
        self.resources
            .range((kind, Arc::<str>::from(prefix.as_str()))..)
            .take_while(move |((k, name), _)| *k == kind && name.starts_with(&prefix))
            .filter_map(|(_, stored)| as_item(stored.value.body.as_ref()))
    }

    /// Returns an open review that shares identities with `scope`.
    pub(crate) fn overlapping_review(&self, scope: Scope) -> Option<&Review> {
        self.reviews().find(|review| {
            review.state() == ReviewState::Open
                && (scope.covers(review.scope()) || review.scope().covers(scope))
        })
    }

    /// Returns the review schedules, beginning with that of [`Scope::All`].
    pub fn review_schedules(&self) -> impl Iterator<Item = &Schedule> {
        self.resources(ResourceKind::ReviewSchedule).filter_map(|r| match &r.value.body {
            Some(ResourceBody::ReviewSchedule(schedule)) => Some(schedule),
            _ => None,
        })
    }

    /// Returns the time of a schedule's next review: one interval after the start of the latest
    /// review that covers its scope, or `now` if there is none.
    pub fn next_review_time(&self, schedule: &Schedule, now: u64) -> u64 {
        // A start time in the future is left over from a wrong clock, and must not delay reviews.
        let latest = self.reviews().rev().find(|review| {
            review.scope().covers(schedule.scope()) && review.started <= now + DAY_MILLIS
        });
        latest.map_or(now, |review| Review::due_time(review.started, schedule.interval_days))
    }

    /// Returns a schedule whose next review should start at `now`.
    pub fn due_review_schedule(&self, now: u64) -> Option<&Schedule> {
        self.review_schedules().find(|schedule| {
            self.next_review_time(schedule, now) <= now
                && self.overlapping_review(schedule.scope()).is_none()
        })
    }
}
