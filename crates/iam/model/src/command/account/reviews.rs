//! Commands that start, assign, decide, close and schedule access reviews.

mod revocations;

use std::collections::BTreeSet;

use prost::Oneof;

use super::{Apply, ApplyContext, ApplyResult, kind_mismatch};
use crate::{
    AccountState, Command, EntityKind, Key, Rejection, RejectionKind, Reply, RequiredPermission,
    ResourceKind, TargetResource,
    record::{
        compliance::{
            administrator::Administrator,
            reviews::{
                BATCH_MAX, Counts, Decision, ITEMS_MAX, Item, REVIEWERS_MAX, REVIEWS_MAX, Review,
                ReviewState, Reviewer, Schedule, Scope, Usage,
            },
        },
        node_local::ROOT_ENTITY,
        resource::{Resource, ResourceBody},
    },
    state::compliance::reviews::{
        Entry, access::Inspector, decider::Decider, result::result_digest,
    },
};

const NAME_CHARS_MAX: usize = 128;
const REASON_CHARS_MAX: usize = 512;
const DUE_DAYS_DEFAULT: u32 = 30;
const DUE_DAYS_MAX: u32 = 365;
const INTERVAL_DAYS_MAX: u32 = 366;
/// Maximum number of stored items per review, including identities that were created during it.
const STORED_ITEMS_MAX: usize = 2 * ITEMS_MAX;
/// Maximum size of the values that one command writes. They reach other nodes in a single message.
const WRITTEN_BYTES_MAX: usize = 8 << 20;

fn check_text(name: &str, text: &str, max: usize) -> Result<String, Rejection> {
    if text.chars().count() > max || text.contains(char::is_control) {
        let message = format!("The {name} must be a single line of at most {max} characters.");
        return Err(Rejection::invalid(message));
    }
    Ok(text.trim().to_owned())
}

fn check_due_days(days: u32) -> Result<u32, Rejection> {
    match days {
        0 => Ok(DUE_DAYS_DEFAULT),
        1..=DUE_DAYS_MAX => Ok(days),
        _ => Err(Rejection::invalid(format!("A review must be due within {DUE_DAYS_MAX} days."))),
    }
}

fn conflict(message: String) -> Rejection {
    Rejection::new(RejectionKind::ConcurrentModification, message)
}

impl Apply for ChangeReview {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = match &self.change {
            None | Some(ReviewChange::StartScheduled(_)) => return Vec::new(),
            Some(ReviewChange::Start(_)) => "tidegate:StartAccessReview",
            Some(ReviewChange::Assign(_)) => "tidegate:AssignAccessReviewItems",
            Some(ReviewChange::Decide(_)) => "tidegate:DecideAccessReviewItems",
            Some(ReviewChange::SignOff(_)) => "tidegate:SignOffAccessReview",
            Some(ReviewChange::Cancel(_)) => "tidegate:CancelAccessReview",
            Some(ReviewChange::PutSchedule(_)) => "tidegate:PutAccessReviewSchedule",
        };
        let mut permissions = vec![RequiredPermission::new(action, TargetResource::wildcard())];
        let signed = account.review(&self.review);
        let signed = signed.filter(|_| matches!(self.change, Some(ReviewChange::SignOff(_))));
        // The signer must be allowed to make each revocation directly.
        for item in signed.into_iter().flat_map(|review| account.review_items(review)) {
            if !item.decision.as_ref().is_some_and(|decision| decision.revoke) {
                continue;
            }
            if let Some(user) = account.user_by_id(&item.id) {
                let target = TargetResource::user(account, &user.name);
                permissions.push(RequiredPermission::new("tidegate:DisableUser", target));
            } else if let Some(name) = account.role_ids.get(item.id.as_str()) {
                for action in ["iam:UpdateAssumeRolePolicy", "iam:PutRolePolicy"] {
                    let target = TargetResource::role(account, name);
                    permissions.push(RequiredPermission::new(action, target));
                }
            }
        }
        permissions
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let reply = match self.change.as_ref().ok_or_else(kind_mismatch)? {
            ReviewChange::Start(start) => cx.start_requested_review(start),
            ReviewChange::StartScheduled(_) => cx.start_scheduled_review(),
            ReviewChange::Assign(assign) => cx.assign_items(cx.open_review(self)?, assign),
            ReviewChange::Decide(decide) => cx.decide_items(cx.open_review(self)?, decide),
            ReviewChange::SignOff(close) => cx.sign_off_review(cx.open_review(self)?, close),
            ReviewChange::Cancel(close) => cx.cancel_review(cx.open_review(self)?, close),
            ReviewChange::PutSchedule(put) => cx.put_review_schedule(put),
        }?;
        let values = cx.changes.writes.iter().filter_map(|(_, value)| value.as_ref());
        if values.map(bytes::Bytes::len).sum::<usize>() > WRITTEN_BYTES_MAX {
            return Err(Rejection::limit("AccessReviewBytesPerRequest", WRITTEN_BYTES_MAX));
        }
        Ok(reply)
    }

    fn clear_generated(&mut self) {
        if let Some(ReviewChange::Decide(decide)) = &mut self.change {
            for item in &mut decide.items {
                item.usage = Usage::default();
                item.administrator = Administrator::default();
            }
        }
    }
}

messages! {
    /// Changes a review or a schedule.
    ChangeReview {
        /// The review's ID, if the change is to an existing one.
        review: String = (string, tag = "1");
        change: Option<ReviewChange> = (oneof = "ReviewChange", tags = "2, 3, 4, 5, 6, 7, 8");
    }

    /// Starts a review.
    StartReview {
        name: String = (string, tag = "1");
        scope: i32 = (enumeration = "Scope", tag = "2");
        /// The reviewers' ARNs.
        reviewers: Vec<String> = (string, repeated, tag = "3");
        /// Days until the review is due, or 0 for the default.
        due_days: u32 = (uint32, tag = "4");
    }

    /// Assigns items to a reviewer.
    AssignItems {
        /// The identities' unique IDs.
        ids: Vec<String> = (string, repeated, tag = "1");
        /// The reviewer's ARN.
        reviewer: String = (string, tag = "2");
    }

    /// Records the same decision for several items.
    DecideItems {
        items: Vec<DecidedItem> = (message, repeated, tag = "1");
        revoke: bool = (bool, tag = "2");
        reason: String = (string, tag = "3");
    }

    /// An item as the reviewer saw it.
    DecidedItem {
        id: String = (string, tag = "1");
        fingerprint: String = (string, tag = "2");
        /// Looked up by the serving node, because last-use data is not in the Raft log.
        usage: Usage = (message, required, tag = "3");
        /// Determined by the serving node, because the path search is expensive and reads SCPs.
        administrator: Administrator = (message, required, tag = "4");
    }

    /// Signs off or cancels a review.
    CloseReview {
        /// For a sign-off, the digest of the result that the signer saw.
        digest: String = (string, tag = "1");
        comment: String = (string, tag = "2");
    }

    /// Sets the schedule of a scope.
    PutSchedule {
        scope: i32 = (enumeration = "Scope", tag = "1");
        /// Days between reviews, or 0 to remove the schedule.
        interval_days: u32 = (uint32, tag = "2");
        /// Days until a review is due, or 0 for the default.
        due_days: u32 = (uint32, tag = "3");
        /// The reviewers' ARNs.
        reviewers: Vec<String> = (string, repeated, tag = "4");
    }
}

/// The operation of a [`ChangeReview`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ReviewChange {
    #[prost(message, tag = "2")]
    Start(StartReview),
    /// Starts a review if a schedule is due. Only the cluster itself proposes it.
    #[prost(bool, tag = "3")]
    StartScheduled(bool),
    #[prost(message, tag = "4")]
    Assign(AssignItems),
    #[prost(message, tag = "5")]
    Decide(DecideItems),
    #[prost(message, tag = "6")]
    SignOff(CloseReview),
    #[prost(message, tag = "7")]
    Cancel(CloseReview),
    #[prost(message, tag = "8")]
    PutSchedule(PutSchedule),
}

impl ReviewChange {
    /// Returns the command that makes this change. `review` is empty if it needs none.
    pub fn command(self, review: &str) -> Command {
        Command::ChangeReview(ChangeReview { review: review.to_owned(), change: Some(self) })
    }
}

impl<'a> ApplyContext<'a> {
    fn open_review(&self, c: &ChangeReview) -> Result<&'a Review, Rejection> {
        let review = self.account.review(&c.review);
        let review = review.ok_or_else(|| Rejection::no_such("access review", &c.review))?;
        if review.state() != ReviewState::Open {
            let message = format!("Access review {} is closed and cannot change.", review.id);
            return Err(Rejection::new(RejectionKind::UnmodifiableEntity, message));
        }
        Ok(review)
    }

    /// Resolves an ARN, `user/NAME`, `role/NAME` or `root`.
    fn find_reviewer(&self, text: &str) -> Result<Reviewer, Rejection> {
        let account = self.account;
        if text == ROOT_ENTITY || text == account.root_arn() {
            return Ok(Reviewer { id: ROOT_ENTITY.to_owned(), arn: account.root_arn() });
        }
        let named = match text.split_once('/') {
            Some(("user", name)) => Some((EntityKind::User, name)),
            Some(("role", name)) => Some((EntityKind::Role, name)),
            _ => account.find_entity_by_arn(text),
        };
        let reviewer = named.and_then(|(kind, name)| {
            let id = match kind {
                EntityKind::User => account.user(name)?.value.id.clone(),
                EntityKind::Role => account.role(name)?.value.id.clone(),
                EntityKind::Group => return None,
            };
            Some(Reviewer { id, arn: account.entity_arn(kind, name) })
        });
        reviewer.ok_or_else(|| {
            let message = format!("The reviewer {text:.700} is not a user or role of the account.");
            Rejection::not_found(message)
        })
    }

    fn find_reviewers(&self, arns: &[String]) -> Result<Vec<Reviewer>, Rejection> {
        if arns.len() > REVIEWERS_MAX {
            return Err(Rejection::limit("ReviewersPerAccessReview", REVIEWERS_MAX));
        }
        BTreeSet::from_iter(arns).into_iter().map(|arn| self.find_reviewer(arn)).collect()
    }

    fn put_review_record(&mut self, name: String, body: ResourceBody) -> Reply {
        let kind = body.kind();
        let created = self.account.resource(kind, &name).map_or(self.time, |r| r.value.created);
        self.put_resource(kind, Resource { name, created, body: Some(body), ..Resource::default() })
    }

    fn put_review(&mut self, review: Review) -> Reply {
        self.put_review_record(review.id.to_string(), ResourceBody::AccessReview(Box::new(review)))
    }

    fn put_item(&mut self, review: &Review, item: Item) {
        let name = review.item_name(&item.id);
        self.put_review_record(name, ResourceBody::ReviewItem(Box::new(item)));
    }

    fn delete_items(&mut self, review: &Review) {
        for item in self.account.review_items(review) {
            self.delete_named(ResourceKind::ReviewItem, &review.item_name(&item.id));
        }
    }

    fn start_requested_review(&mut self, c: &StartReview) -> ApplyResult {
        self.start_review(Review {
            name: check_text("name", &c.name, NAME_CHARS_MAX)?,
            scope: c.scope().into(),
            started_by: self.caller_arn(),
            due: Review::due_time(self.time, check_due_days(c.due_days)?),
            reviewers: self.find_reviewers(&c.reviewers)?,
            ..Review::default()
        })
    }

    fn start_scheduled_review(&mut self) -> ApplyResult {
        let account = self.account;
        let Some(schedule) = account.due_review_schedule(self.time) else {
            return Ok(Reply::Done(false));
        };
        let exists = |reviewer: &&Reviewer| {
            account.user_name(&reviewer.id).is_some()
                || account.role_ids.contains_key(reviewer.id.as_str())
        };
        self.start_review(Review {
            name: "Scheduled review".to_owned(),
            scope: schedule.scope,
            due: Review::due_time(self.time, schedule.due_days),
            reviewers: schedule.reviewers.iter().filter(exists).cloned().collect(),
            ..Review::default()
        })
    }

    fn start_review(&mut self, review: Review) -> ApplyResult {
        let account = self.account;
        if let Some(open) = account.overlapping_review(review.scope()) {
            let message = format!(
                "Access review {} is open and covers the same identities. Sign it off or cancel \
                 it first.",
                open.id
            );
            return Err(Rejection::duplicate(message));
        }
        let id = account.reviews().next_back().map_or(0, |latest| latest.id) + 1;
        let review = Review { id, started: self.time, ..review };
        // Count the users first, because inspecting all of a large account takes seconds.
        let entries = (account.users.len() <= ITEMS_MAX)
            .then(|| account.review_entries(&review))
            .filter(|entries| entries.len() <= ITEMS_MAX)
            .ok_or_else(|| Rejection::limit("IdentitiesPerAccessReview", ITEMS_MAX))?;
        for entry in entries {
            self.put_item(&review, Item { baseline: entry.fingerprint, ..entry.item });
        }
        self.make_room_for_review();
        Ok(self.put_review(review))
    }

    /// At the limit, deletes the oldest canceled review, or else the oldest that a later sign-off
    /// has superseded. At most five are open or the latest of their scope, so one is always found.
    fn make_room_for_review(&mut self) {
        let reviews: Vec<_> = self.account.reviews().collect();
        let is_superseded = |old: &&&Review| {
            old.state() == ReviewState::SignedOff
                && reviews.iter().any(|new| {
                    new.id > old.id && new.signed_off().is_some() && new.scope().covers(old.scope())
                })
        };
        let canceled = reviews.iter().find(|review| review.state() == ReviewState::Canceled);
        let oldest = canceled.or_else(|| reviews.iter().find(is_superseded));
        if let Some(oldest) = oldest.filter(|_| reviews.len() >= REVIEWS_MAX) {
            self.delete_items(oldest);
            self.delete_named(ResourceKind::AccessReview, &oldest.id.to_string());
        }
    }

    /// Returns the entries of a batch, in the order of `ids`.
    fn batch_entries(&self, review: &Review, ids: &[&String]) -> Result<Vec<Entry>, Rejection> {
        if !(1..=BATCH_MAX).contains(&ids.len()) || BTreeSet::from_iter(ids).len() < ids.len() {
            let message = format!("A request must have 1 to {BATCH_MAX} distinct items.");
            return Err(Rejection::invalid(message));
        }
        let account = self.account;
        let new = ids.iter().filter(|id| account.review_item(review, id).is_none()).count();
        if new > 0 && account.review_items(review).count() + new > STORED_ITEMS_MAX {
            return Err(Rejection::limit("ItemsPerAccessReview", STORED_ITEMS_MAX));
        }
        let mut inspector = Inspector::new(account);
        let entry = |id: &&String| {
            inspector.entry(review, id).ok_or_else(|| {
                Rejection::not_found(format!("Access review {} has no item {id:.128}.", review.id))
            })
        };
        ids.iter().map(entry).collect()
    }

    fn assign_items(&mut self, review: &Review, c: &AssignItems) -> ApplyResult {
        let reviewer = self.find_reviewer(&c.reviewer)?;
        for entry in self.batch_entries(review, &Vec::from_iter(&c.ids))? {
            if entry.item.id == reviewer.id {
                let message = format!("{} cannot review its own access.", reviewer.arn);
                return Err(Rejection::invalid(message));
            }
            self.put_item(review, Item { reviewer: Some(reviewer.clone()), ..entry.item });
        }
        Ok(Reply::Done(true))
    }

    fn decide_items(&mut self, review: &Review, c: &DecideItems) -> ApplyResult {
        let reason = check_text("reason", &c.reason, REASON_CHARS_MAX)?;
        if reason.is_empty() {
            return Err(Rejection::invalid("A decision requires a reason."));
        }
        let caller = self.caller.ok_or_else(kind_mismatch)?;
        let resolved = self.account.resolve(caller, self.time)?;
        let decider = Decider::new(self.account, caller, &resolved);
        let ids: Vec<_> = c.items.iter().map(|item| &item.id).collect();
        for (mut entry, seen) in self.batch_entries(review, &ids)?.into_iter().zip(&c.items) {
            entry.set_administrator(seen.administrator.clone());
            let arn = &entry.item.arn;
            if let Some(objection) = decider.objection(review, &entry) {
                return Err(Rejection::denied(format!("You cannot decide on {arn}: {objection}.")));
            }
            if !entry.was_listed_as(&seen.fingerprint) {
                return Err(conflict(format!(
                    "The access of {arn} has changed since it was listed. Review it again."
                )));
            }
            if c.revoke {
                self.check_revocable(&entry.item.id)?;
            }
            let decision = Decision {
                revoke: c.revoke,
                reason: reason.clone(),
                by: resolved.principal.arn.to_string(),
                time: self.time,
                fingerprint: entry.fingerprint,
                access: entry.access,
                usage: seen.usage,
                change: entry.change.into(),
            };
            self.put_item(review, Item { decision: Some(decision), ..entry.item });
        }
        Ok(Reply::Done(true))
    }

    fn closed_review(
        &self,
        review: &Review,
        state: ReviewState,
        c: &CloseReview,
    ) -> Result<Review, Rejection> {
        Ok(Review {
            state: state.into(),
            closed: self.time,
            closed_by: self.caller_arn(),
            comment: check_text("comment", &c.comment, REASON_CHARS_MAX)?,
            ..review.clone()
        })
    }

    fn sign_off_review(&mut self, review: &Review, c: &CloseReview) -> ApplyResult {
        let closed = self.closed_review(review, ReviewState::SignedOff, c)?;
        let entries = self.account.review_entries(review);
        let counts: Counts = entries.iter().collect();
        if let Some(first) = entries.iter().find(|entry| entry.current_decision().is_none()) {
            return Err(Rejection::invalid(format!(
                "Access review {} cannot be signed off: {} of {} items need a decision, such as \
                 {}.",
                review.id,
                counts.pending,
                counts.total(),
                first.item.arn
            )));
        }
        let digest = result_digest(self.account.id(), review, &entries);
        if digest != c.digest {
            return Err(conflict(format!(
                "The result of access review {} does not have the given digest, so it may have \
                 changed. Check it again.",
                review.id
            )));
        }
        self.apply_revocations(review, &entries)?;
        Ok(self.put_review(Review { digest, counts, ..closed }))
    }

    fn cancel_review(&mut self, review: &Review, c: &CloseReview) -> ApplyResult {
        let closed = self.closed_review(review, ReviewState::Canceled, c)?;
        self.delete_items(review);
        Ok(self.put_review(closed))
    }

    fn put_review_schedule(&mut self, c: &PutSchedule) -> ApplyResult {
        let (kind, scope): (_, Scope) = (ResourceKind::ReviewSchedule, c.scope());
        let name = scope.as_str().to_owned();
        if c.interval_days > INTERVAL_DAYS_MAX {
            let message = format!("The interval must be at most {INTERVAL_DAYS_MAX} days.");
            return Err(Rejection::invalid(message));
        }
        if c.interval_days > 0 {
            let schedule = Schedule {
                scope: scope.into(),
                interval_days: c.interval_days,
                due_days: check_due_days(c.due_days)?,
                reviewers: self.find_reviewers(&c.reviewers)?,
            };
            self.put_review_record(name, ResourceBody::ReviewSchedule(schedule));
        } else if self.account.resource(kind, &name).is_some() {
            self.changes.delete(Key::Resource(self.account_id, kind, name));
        }
        Ok(Reply::Done(true))
    }
}
