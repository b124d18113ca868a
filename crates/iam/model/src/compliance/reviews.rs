//! Access reviews: campaigns in which reviewers keep or revoke each identity's access.
//!
//! A review stores one [`Item`] per identity, with a fingerprint of its access at the start. An
//! open review is always read together with the account's current state (see [`Entry`]), so a
//! decision counts only while the access still has the fingerprint that the reviewer saw.
//!
//! Decisions change nobody's access. Sign-off applies the revocations with the signer's own
//! permissions, and fixes the digest of the result.

mod access;
mod commands;
mod decider;
mod entries;
mod records;
mod result;

pub(crate) use access::{CUT_OFF_POLICY, CUT_OFF_POLICY_NAME, CUT_OFF_TRUST_POLICY, Inspector};
pub use commands::{
    AssignItems, ChangeReview, CloseReview, DecideItems, DecidedItem, PutSchedule, ReviewChange,
    StartReview,
};
pub use decider::Decider;
pub use entries::{Entry, Verdict};
pub use records::{
    Access, Change, Counts, Decision, IdentityKind, Item, Review, ReviewState, Reviewer, Schedule,
    Scope, Usage,
};
pub use result::{result_digest, result_lines};

/// Maximum number of identities in a review when it starts.
pub const ITEMS_MAX: usize = 10_000;
/// Maximum number of items in one command, which keeps it and its audit record within a log entry.
pub const BATCH_MAX: usize = 200;
/// Maximum number of reviews retained per account.
pub const REVIEWS_MAX: usize = 12;
/// Maximum number of reviewers of a review or schedule.
pub const REVIEWERS_MAX: usize = 20;
