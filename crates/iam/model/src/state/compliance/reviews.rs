//! Reads access reviews, and combines their stored items with the current state of the identities.

pub(crate) mod access;
pub(crate) mod decider;
pub(crate) mod result;

use std::collections::BTreeMap;

use self::access::{CUT_OFF_TRUST_POLICY, Identity, Inspector};
use crate::{
    AccountState, ResourceKind,
    record::{
        Role,
        compliance::{
            administrator::{Administrator, AdministratorStatus, Basis},
            reviews::{
                Access, Change, Counts, Decision, Item, Review, ReviewState, Reviewer, Schedule,
                Scope,
            },
        },
        resource::ResourceBody,
        sign_in::DAY_MILLIS,
    },
};

/// The fingerprint of an identity that no longer exists.
const DELETED: &str = "deleted";

/// The outcome of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not decided, or changed since it was decided.
    Pending,
    Keep,
    Revoke,
}

/// An item with its identity's access: the current access while the review is open, and afterward
/// the access that was decided on.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The stored item, or the one to store for a new identity.
    pub item: Item,
    pub access: Access,
    /// A hash of the identity's own policies, attributes and credentials.
    pub fingerprint: String,
    pub change: Change,
    /// `true` if the administrator status is greater than it was at the latest decision.
    pub has_escalated: bool,
}

impl Entry {
    /// Returns `None` if the identity is not part of the open `review`.
    fn open(review: &Review, stored: Option<&Item>, current: Option<Identity>) -> Option<Self> {
        let Some(Identity { id, arn, kind, access, fingerprint }) = current else {
            let (access, fingerprint) = (Access::default(), DELETED.to_owned());
            return Some(Self {
                item: stored?.clone(),
                access,
                fingerprint,
                change: Change::Deleted,
                has_escalated: false,
            });
        };
        // An identity cannot escape a review by leaving its scope.
        if stored.is_none() && !review.scope().includes(kind) {
            return None;
        }
        let item = Item { id, arn, kind: kind.into(), ..stored.cloned().unwrap_or_default() };
        let was_modified = item.decision.as_ref().is_some_and(|d| d.change() == Change::Modified);
        let change = if item.baseline.is_empty() {
            Change::Created
        } else if was_modified || item.baseline != fingerprint {
            Change::Modified
        } else {
            Change::Unchanged
        };
        Some(Self { item, access, fingerprint, change, has_escalated: false })
    }

    fn closed(item: &Item) -> Option<Self> {
        let decision = item.decision.as_ref()?;
        Some(Self {
            item: item.clone(),
            access: decision.access.clone(),
            fingerprint: decision.fingerprint.clone(),
            change: decision.change(),
            has_escalated: false,
        })
    }

    /// Adds the result of the path search to an entry of an open review. A change to another
    /// identity can open a path, so this can invalidate a decision whose fingerprint still matches.
    pub fn set_administrator(&mut self, found: Administrator) {
        let found = if self.change == Change::Deleted { Basis::NoPath.into() } else { found };
        self.has_escalated = self.item.has_escalated(&found);
        if self.has_escalated && self.change == Change::Unchanged {
            self.change = Change::Modified;
        }
        self.access.administrator = found;
    }

    /// Returns the fingerprint that reviewers see, which also has the administrator status.
    pub fn listed_fingerprint(&self) -> String {
        self.fingerprint_with(self.access.administrator.status())
    }

    fn fingerprint_with(&self, status: AdministratorStatus) -> String {
        format!("{}{}", self.fingerprint, status as u8)
    }

    /// Returns `true` if a reviewer who saw `listed` saw this access, and at least this status.
    /// A lower status is accepted, because a search may have finished in the meantime.
    pub(crate) fn was_listed_as(&self, listed: &str) -> bool {
        [AdministratorStatus::No, AdministratorStatus::Unknown, AdministratorStatus::Yes]
            .into_iter()
            .filter(|seen| *seen >= self.access.administrator.status())
            .any(|seen| self.fingerprint_with(seen) == listed)
    }

    /// Returns the decision, unless the access has changed since.
    pub fn current_decision(&self) -> Option<&Decision> {
        let decision = self.item.decision.as_ref().filter(|_| !self.has_escalated);
        decision.filter(|decision| decision.fingerprint == self.fingerprint)
    }

    /// Returns the outcome.
    pub fn verdict(&self) -> Verdict {
        match self.current_decision() {
            None => Verdict::Pending,
            Some(decision) if decision.revoke => Verdict::Revoke,
            Some(_) => Verdict::Keep,
        }
    }

    /// Returns the assigned reviewer. Without an explicit assignment, the identity's unique ID
    /// selects one of the review's reviewers other than the identity itself.
    pub fn reviewer<'a>(&'a self, review: &'a Review) -> Option<&'a Reviewer> {
        self.item.reviewer.as_ref().or_else(|| {
            let mut others = review.reviewers.iter().filter(|r| r.id != self.item.id);
            let sum: usize = self.item.id.bytes().map(usize::from).sum();
            let index = sum.checked_rem(others.clone().count())?;
            others.nth(index)
        })
    }
}

impl<'a> FromIterator<&'a Entry> for Counts {
    fn from_iter<I: IntoIterator<Item = &'a Entry>>(entries: I) -> Self {
        let mut counts = Self::default();
        for entry in entries {
            match entry.verdict() {
                Verdict::Pending => counts.pending += 1,
                Verdict::Keep => counts.keep += 1,
                Verdict::Revoke => counts.revoke += 1,
            }
            counts.changed += u32::from(entry.change != Change::Unchanged);
        }
        counts
    }
}

impl Inspector<'_> {
    /// Returns the entry of one identity in the open `review`.
    pub(crate) fn entry(&mut self, review: &Review, id: &str) -> Option<Entry> {
        Entry::open(review, self.account.review_item(review, id), self.identity(id))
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
    /// Returns a review's entries, sorted by ARN and unique ID. For an open review, this inspects
    /// every user and role, but leaves [`Entry::set_administrator`] to the caller.
    pub fn review_entries(&self, review: &Review) -> Vec<Entry> {
        let mut entries = Vec::new();
        if review.state() == ReviewState::Open {
            let mut stored: BTreeMap<_, _> =
                self.review_items(review).map(|item| (item.id.as_str(), item)).collect();
            let mut inspector = Inspector::new(self);
            let mut identities: Vec<_> = self.users().map(|u| inspector.user(&u.value)).collect();
            identities.extend(self.roles().map(|role| inspector.role(&role.value)));
            for identity in identities {
                let item = stored.remove(identity.id.as_str());
                entries.extend(Entry::open(review, item, Some(identity)));
            }
            entries.extend(stored.into_values().filter_map(|i| Entry::open(review, Some(i), None)));
        } else {
            entries.extend(self.review_items(review).filter_map(Entry::closed));
        }
        entries.sort_by(|a, b| (&a.item.arn, &a.item.id).cmp(&(&b.item.arn, &b.item.id)));
        entries
    }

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

    /// Returns the stored items of a review.
    pub fn review_items<'a>(&'a self, review: &Review) -> impl Iterator<Item = &'a Item> + use<'a> {
        self.resources_with_prefix(ResourceKind::ReviewItem, review.item_name(""))
            .filter_map(|stored| as_item(stored.value.body.as_ref()))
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

impl Role {
    /// Returns `true` if the role still has the trust policy that a revocation gave it.
    pub(crate) fn is_revoked(&self) -> bool {
        self.trust_policy == CUT_OFF_TRUST_POLICY
    }
}
