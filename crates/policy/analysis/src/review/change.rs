//! The input of a review.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::PolicyKind;

use super::Placeholders;
use crate::snapshot::Snapshot;

/// Some accounts before and after a change. Both snapshots have the same accounts.
///
/// Names and policies in `after` can contain placeholders. A policy that is hidden altogether has a
/// placeholder as its text. The review itself reports hidden, invalid and missing policies.
#[derive(Clone, Debug, Default)]
pub struct Change {
    pub before: Snapshot,
    pub after: Snapshot,
    /// The accounts of which the input has all users and roles.
    pub exported: BTreeSet<AccountId>,
    /// The sources of the differences between the snapshots.
    pub origins: Vec<Origin>,
    /// The changes that the snapshots do not express.
    pub unexamined: Vec<UnexaminedChange>,
    /// The changes that may take access away, although the snapshots keep it.
    pub possible_losses: Vec<UnexaminedChange>,
    /// The Block Public Access settings that are switched off.
    pub disabled_public_access_blocks: Vec<DisabledPublicAccessBlock>,
    pub unplaced: Vec<UnplacedPolicy>,
    /// The ARNs of the users, roles and groups that may have more policies than the input shows.
    pub partial: BTreeSet<String>,
    /// Display names by ARN, for principals that stand for others, such as a permission set's role.
    pub stand_ins: BTreeMap<String, String>,
    /// The ARNs of the buckets that the accounts own. Such an ARN does not name its account.
    pub buckets: BTreeSet<String>,
    pub placeholders: Placeholders,
    /// A digest of everything that the source shows about each resource, by address.
    pub fingerprints: BTreeMap<String, String>,
    /// Values that a report must not contain. Each is a string, or the text of a whole policy.
    pub sensitive: BTreeSet<String>,
    /// Statements that the result relies on, as lowercase clauses.
    pub assumptions: Vec<String>,
}

impl Change {
    /// Returns `true` if the snapshots express the whole change.
    pub fn is_complete(&self) -> bool {
        self.unexamined.is_empty() && self.unplaced.is_empty()
    }
}

/// A changed resource in the source, and one thing that it changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The resource's name in the source, such as `module.app.aws_iam_role.worker`.
    pub address: String,
    /// The ARN of a user, role, group, managed policy or resource. For a change to the SCPs, RCPs
    /// or position of an account, its ID.
    pub subject: String,
    /// The name of an inline policy, the ARN of an attached policy or joined group, or the `Sid` of
    /// a statement that is managed on its own. `None` for the subject itself.
    pub part: Option<String>,
}

/// A change that may affect access, and that cannot be analyzed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnexaminedChange {
    pub address: String,
    /// A lowercase clause that says what was not examined, and what to do about it.
    pub reason: String,
    /// Everything that changes, if it is known. It is never printed, but an acceptance is bound to
    /// it. A gap without it cannot be accepted.
    pub content: Option<String>,
}

/// Settings of S3 Block Public Access, or of a similar feature, that a change switches off.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DisabledPublicAccessBlock {
    pub address: String,
    /// The ARN of the resource that the settings protected, or the ID of the account.
    pub resource: String,
    /// The names of the settings, such as `block_public_policy`.
    pub settings: BTreeSet<String>,
}

/// A changed SCP or RCP whose accounts are not all in the input.
#[derive(Clone, Debug)]
pub struct UnplacedPolicy {
    pub address: String,
    pub kind: PolicyKind,
    /// A noun phrase for the accounts that it applies to, such as `ou-ab12-cd34ef56`.
    pub target: String,
    /// Its text before and after the change, where it applies to the target.
    pub versions: [Option<String>; 2],
}
