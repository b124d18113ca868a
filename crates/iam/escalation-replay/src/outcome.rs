//! The result of replaying a path. All text in it can come from a tenant.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The outcome of each step of a path, and of its goal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// One outcome per step.
    pub steps: Vec<Outcome>,
    /// The outcome of checking the goal after the last step.
    pub goal: Outcome,
}

impl Replay {
    /// Returns `true` if every step and the goal were replayed without an assumption.
    pub fn is_confirmed(&self) -> bool {
        self.outcomes().all(|outcome| *outcome == Outcome::Replayed)
    }

    /// Returns `true` if the copy contradicts the path.
    pub fn has_failed(&self) -> bool {
        self.outcomes().any(|outcome| matches!(outcome, Outcome::Failed(_)))
    }

    fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.steps.iter().chain([&self.goal])
    }
}

/// The outcome of one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", content = "reason", rename_all = "snake_case")]
pub enum Outcome {
    /// It succeeded.
    Replayed,
    /// It succeeded on a copy that met these conditions, which the source may not meet.
    Assumed(String),
    /// The copy cannot show whether it works, for this reason.
    NotReplayed(String),
    /// It was rejected with this error.
    Failed(String),
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replayed => f.write_str("replayed"),
            Self::Assumed(conditions) => write!(f, "replayed, assuming {conditions}"),
            Self::NotReplayed(reason) => write!(f, "not replayed: {reason}"),
            Self::Failed(error) => write!(f, "failed: {error}"),
        }
    }
}
