//! The nodes that gave no [`Sample`](crate::Sample), and why.

use tidegate_service::{NotServing, Reason};

/// Why a node gave no sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It runs, and says why it does not serve.
    Refused(NotServing),
    /// It rejects the time of the request's signature.
    WrongClock,
    /// Its certificate is from another CA.
    WrongCertificate,
    /// It did not respond, or returned another error.
    Other,
}

impl Failure {
    /// Classifies an error response by the name of its reason, and its cause if it has one.
    pub fn of_response(reason: &str, cause: Option<NotServing>) -> Self {
        match cause {
            Some(cause) => Self::Refused(cause),
            None if reason == Reason::RequestTimeTooSkewed.row().0 => Self::WrongClock,
            None => Self::Other,
        }
    }

    /// Returns true if the node refuses requests because it does not advance.
    pub(crate) fn is_stuck(self) -> bool {
        matches!(self, Self::Refused(NotServing::Stuck | NotServing::StuckCatchingUp))
    }

    /// Returns true if the node runs without the store that it had.
    pub(crate) fn has_lost_store(self) -> bool {
        use NotServing::{CatchingUp, StuckCatchingUp, UntrustedStore};
        matches!(self, Self::Refused(CatchingUp | StuckCatchingUp | UntrustedStore))
    }
}

/// A node that gave no sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreachable {
    /// The node's name in the CLI profile.
    pub name: String,
    /// The kind of error.
    pub failure: Failure,
    /// The error's text, which is only displayed.
    pub message: String,
}

#[cfg(test)]
impl Unreachable {
    pub(crate) fn down(name: &str) -> Self {
        Self { name: name.to_owned(), failure: Failure::Other, message: "gone".to_owned() }
    }

    pub(crate) fn refusing(name: &str, cause: NotServing) -> Self {
        Self { failure: Failure::Refused(cause), ..Self::down(name) }
    }
}
