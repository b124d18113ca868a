//! The workload for change sets and watches, which `tidegate check` and the simulator share.
//!
//! Each set gives several users a tag with its ID, and a policy that denies unless the tag has that
//! ID. A single decision therefore shows whether it was made on a part of a set.

use std::{collections::BTreeMap, fmt, time::Duration};

use crate::registers::WriteId;

/// The key of the tag that a set writes.
pub const TAG_KEY: &str = "change-set";

/// Returns the policy that the set `id` writes.
pub fn policy(id: WriteId) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[
        {{"Sid":"Whole{id}","Effect":"Allow","Action":"s3:GetObject","Resource":"*"}},
        {{"Sid":"Part{id}","Effect":"Deny","Action":"s3:GetObject","Resource":"*",
        "Condition":{{"StringNotEquals":{{"aws:PrincipalTag/{TAG_KEY}":"{id}"}}}}}}]}}"#
    )
}

/// The result of a change set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOutcome {
    /// It was acknowledged at this revision.
    Applied(u64),
    /// It was not acknowledged, and may still take effect.
    Unknown,
    /// Its last step cannot succeed, whatever the response was.
    Invalid,
}

/// An operation of the workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeEvent {
    /// A change set.
    Set {
        /// Unique ID of the set.
        id: WriteId,
        /// The ARNs of the entities that it changes.
        entities: Vec<String>,
        /// The result.
        outcome: SetOutcome,
    },
    /// A decision on the policy of a set.
    Decision {
        /// ID of the set.
        id: WriteId,
        /// True if the user's tag came from the same set.
        is_whole: bool,
    },
    /// A checkpoint of the session's watch. The event starts when its stream was opened, because
    /// the node may have sent it at any time since.
    Checkpoint {
        /// True if the watch began here, without a token or after a reset.
        is_first: bool,
        /// The highest revision of each ARN that was reported since the previous checkpoint.
        changes: BTreeMap<String, u64>,
        /// The checkpoint's staleness bound.
        staleness: Option<Duration>,
    },
}

impl ChangeEvent {
    /// Interprets the `Sid` of a decision's statement. Returns `None` unless it is of a [`policy`].
    pub fn from_sid(sid: &str) -> Option<Self> {
        let (id, is_whole) = match sid.strip_prefix("Whole") {
            Some(id) => (id, true),
            None => (sid.strip_prefix("Part")?, false),
        };
        Some(Self::Decision { id: id.parse().ok()?, is_whole })
    }
}

impl fmt::Display for ChangeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { id, outcome: SetOutcome::Applied(revision), .. } => {
                write!(f, "change set {id}, acknowledged at revision {revision}")
            }
            Self::Set { id, outcome: SetOutcome::Unknown, .. } => {
                write!(f, "change set {id}, not acknowledged")
            }
            Self::Set { id, outcome: SetOutcome::Invalid, .. } => {
                write!(f, "change set {id}, whose last step must fail")
            }
            Self::Decision { id, is_whole: true } => write!(f, "a decision saw change set {id}"),
            Self::Decision { id, is_whole: false } => {
                write!(f, "a decision saw the policy of change set {id} without its tag")
            }
            Self::Checkpoint { is_first: true, .. } => f.write_str("a watch began"),
            Self::Checkpoint { changes, staleness, .. } => {
                write!(f, "a checkpoint of a watch")?;
                if let Some(revision) = changes.values().max() {
                    write!(f, ", after changes up to revision {revision}")?;
                }
                match staleness {
                    Some(staleness) => write!(f, ", at most {staleness:?} old"),
                    None => Ok(()),
                }
            }
        }
    }
}

/// Collects the messages of one stream of a watch into checkpoints.
#[derive(Debug)]
pub struct WatchStream {
    is_first: bool,
    changes: BTreeMap<String, u64>,
}

impl WatchStream {
    /// Starts a stream that was opened with `token`.
    pub fn new(token: &str) -> Self {
        Self { is_first: token.is_empty(), changes: BTreeMap::new() }
    }

    /// Records a reported change.
    pub fn change(&mut self, arn: String, revision: u64) {
        let highest = self.changes.entry(arn).or_default();
        *highest = revision.max(*highest);
    }

    /// Records a reset.
    pub fn reset(&mut self) {
        self.is_first = true;
        self.changes.clear();
    }

    /// Returns the event of a checkpoint.
    pub fn checkpoint(&mut self, staleness: Option<Duration>) -> ChangeEvent {
        ChangeEvent::Checkpoint {
            is_first: core::mem::take(&mut self.is_first),
            changes: core::mem::take(&mut self.changes),
            staleness,
        }
    }
}
