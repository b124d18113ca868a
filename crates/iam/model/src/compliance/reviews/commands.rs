//! The command that changes access reviews.

use prost::{Message, Oneof};

use super::records::{Scope, Usage};
use crate::{Command, resource::messages};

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

impl ChangeReview {
    /// Clears the values that the serving node looked up.
    pub(crate) fn clear_generated(&mut self) {
        if let Some(ReviewChange::Decide(decide)) = &mut self.change {
            for item in &mut decide.items {
                item.usage = Usage::default();
            }
        }
    }
}
