//! Combines a review's stored items with the current state of their identities.

use std::collections::BTreeMap;

use super::{
    access::{Identity, Inspector},
    records::{Access, Change, Counts, Decision, Item, Review, ReviewState, Reviewer},
};
use crate::AccountState;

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
    /// A hash of everything that determines the access.
    pub fingerprint: String,
    pub change: Change,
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
        Some(Self { item, access, fingerprint, change })
    }

    fn closed(item: &Item) -> Option<Self> {
        let decision = item.decision.as_ref()?;
        Some(Self {
            item: item.clone(),
            access: decision.access.clone(),
            fingerprint: decision.fingerprint.clone(),
            change: decision.change(),
        })
    }

    /// Returns the decision, unless the access has changed since.
    pub fn current_decision(&self) -> Option<&Decision> {
        self.item.decision.as_ref().filter(|decision| decision.fingerprint == self.fingerprint)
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

impl AccountState {
    /// Returns a review's entries, sorted by ARN and unique ID. For an open review, this inspects
    /// every user and role.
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
}
